package signing

import (
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// CheckScheme validates the setting signing_scheme. Its default is empty and not Standard, so that whoever names a
// scheme and forgets the secret gets an error, instead of requests that are neither signed nor verified.
func CheckScheme(f *setting.Faults, name string, secrets secret.Text) {
	switch {
	case name == "":
	case !slices.Contains(Names(), name):
		f.Add("signing_scheme", "%q is not one of %s", name, strings.Join(Names(), ", "))
	case !secrets.Set():
		f.Add("signing_scheme", "needs signing_secret_file or signing_secret_env")
	}
}

// SettingOf returns the setting that names the secrets.
func SettingOf(secrets secret.Text) string {
	if secrets.File != "" {
		return "signing_secret_file"
	}
	return "signing_secret_env"
}
