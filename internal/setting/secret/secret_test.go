package secret

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestAMissingFileIsNamedUnlessItsNameCouldBeTheSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, wantNamed := range map[string]bool{
		"app-stripe.secret": true, "weir.password": true, "ca.pem": true, "db_password": true, "token": true,
		"./x9Kq": true, "hunter2": false, "correct.horse": false, "SG.x9Kq.Ab1": false, "x9Kq-token": false,
	} {
		_, err := ReadFile(name)
		if !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), name) != wantNamed {
			t.Errorf("%s: %v", name, err)
		}
	}
}
