package httpclient

import (
	"os"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks/internal/auth"
)

// Login says how a client proves who it is. Its fields are the settings of the same names.
type Login struct {
	// Section is the sink's section in the configuration file.
	Section string

	TokenFile, TokenEnv string
	// The token goes into TokenHeader, after TokenPrefix.
	TokenHeader, TokenPrefix string

	Username, Password        string
	PasswordFile, PasswordEnv string
	// InURL is the password that the daemon has taken out of the URL, if any.
	InURL secret.Source

	OAuth                 auth.OAuth
	AWSService, AWSRegion string
	AWS                   auth.AWS
}

func (l Login) hasToken() bool { return l.TokenFile != "" || l.TokenEnv != "" }

func (l Login) isStatic() bool { return l.Username != "" || l.hasToken() }

func (l Login) isHosted() bool { return l.OAuth.Set() || l.AWSService != "" }

// Authorizes reports whether there are any credentials.
func (l Login) Authorizes() bool { return l.isStatic() || l.isHosted() }

// Check validates l and adds any errors to f. It reads no file.
func (l Login) Check(f *setting.Faults) {
	hasPassword := l.PasswordFile != "" || l.PasswordEnv != ""
	f.If(l.TokenFile != "" && l.TokenEnv != "", "token_file", "cannot be combined with %s.token_env", l.Section)
	f.If(l.PasswordFile != "" && l.PasswordEnv != "", "password_file",
		"cannot be combined with %s.password_env", l.Section)
	f.If(l.hasToken() && l.Username != "", "username", "cannot be combined with a bearer token")
	f.If(hasPassword && l.Username == "", "username", "is required with a password")
	f.If(strings.Contains(l.Username, ":"), "username", "contains a colon, which basic authentication does not allow")
	token := FromEnv(f, "token_env", l.TokenEnv)
	f.If(!ValidHeaderValue(token), "token_env",
		"the variable %s contains characters not allowed in a header", l.TokenEnv)
	FromEnv(f, "password_env", l.PasswordEnv)

	l.OAuth.Check(f)
	f.If(l.OAuth.Set() && l.isStatic(), "oauth_token_url", "cannot be combined with a token or user name")
	if l.AWSService == "" {
		f.If(l.AWS.Set() || l.AWSRegion != "", "aws_service", "is required with the other aws_ settings")
		return
	}
	l.AWS.Check(f, "aws_service")
	f.If(l.AWSRegion == "", "aws_region", "is required with aws_service")
	f.If(l.isStatic() || l.OAuth.Set(), "aws_service", "cannot be combined with a token, a user name or OAuth")
}

// FromEnv returns the variable that the setting key names, if it names one. An empty variable is a fault.
func FromEnv(f *setting.Faults, key, name string) string {
	if name == "" {
		return ""
	}
	v := strings.TrimSpace(os.Getenv(name))
	if v == "" {
		f.Add(key, "the variable %s is empty or not set", setting.SafeName(name))
	}
	return v
}

// ValidHeaderValue reports whether s is free of control characters other than tab.
func ValidHeaderValue(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f })
}
