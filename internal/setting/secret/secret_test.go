package secret

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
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

// fileWith returns the name of a new file with that text.
func fileWith(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestSecret(t *testing.T) {
	t.Setenv("SECRET_TEST", "from the env ")
	for name, tc := range map[string]struct {
		secret Text
		want   string
		fails  bool
	}{
		"none":               {Text{}, "", false},
		"variable":           {Text{Env: "SECRET_TEST"}, "from the env ", false},
		"file":               {Text{File: fileWith(t, " a b \r\n")}, " a b ", false},
		"no final line feed": {Text{File: fileWith(t, "x")}, "x", false},
		"empty file":         {Text{File: fileWith(t, " \n")}, "", true},
		"no file":            {Text{File: filepath.Join(t.TempDir(), "none")}, "", true},
		"file that is too big": {
			Text{File: fileWith(t, string(bytes.Repeat([]byte("x"), 1<<20+1)))},
			"", true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := tc.secret.Read()
			if got != tc.want || (err != nil) != tc.fails {
				t.Errorf("got %q, %v, want %q", got, err, tc.want)
			}
			if tc.secret.Set() != (name != "none") {
				t.Errorf("Set: %v", tc.secret.Set())
			}
		})
	}
}

// If a secret is mistakenly given as the file or variable name, the error does not reveal it.
func TestMisplacedSecretsAreNotShown(t *testing.T) {
	_, err := Text{File: "s3cret"}.Read()
	var f setting.Faults
	Text{Env: "s3cret"}.Check(&f, "password")
	for _, err := range []error{err, f.Err()} {
		if err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("got %v", err)
		}
	}
}

func TestSystemdCredentials(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte("x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	text := Text{File: "credential:key"}
	t.Setenv("CREDENTIALS_DIRECTORY", "")
	if _, err := text.Read(); err == nil || !strings.Contains(err.Error(), "LoadCredential=") {
		t.Errorf("without credentials: %v", err)
	}
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	if got, err := text.Read(); err != nil || got != "x" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := (Text{File: "credential:../key"}).Read(); err == nil {
		t.Error("a credential outside its directory was read")
	}
}

func TestTLSFaults(t *testing.T) {
	text := fileWith(t, "no PEM")
	for name, tc := range map[string]struct {
		files TLS
		want  string
	}{
		"authorities": {TLS{CAFile: text}, "ca_file: contains no certificate in PEM form"},
		"certificate": {
			TLS{CertFile: text, KeyFile: text},
			"cert_file, key_file: tls: failed to find any PEM data in certificate input",
		},
	} {
		if _, err := tc.files.Config(); err == nil || err.Error() != tc.want {
			t.Errorf("%s: got %v, want %s", name, err, tc.want)
		}
	}
	for name, files := range map[string]TLS{
		"ca_file": {CAFile: text + "x"}, "cert_file": {
			CertFile: text + "x",
			KeyFile:  text,
		}, "key_file": {CertFile: text, KeyFile: text + "x"},
	} {
		if _, err := files.Config(); err == nil || !os.IsNotExist(unwrapped(err)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func unwrapped(err error) error {
	if w, ok := err.(interface{ Unwrap() error }); ok {
		return w.Unwrap()
	}
	return err
}
