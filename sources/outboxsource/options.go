package outboxsource

import (
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/givenurl"
	"github.com/weir-agent/weir/internal/setting/pgurl"
	"github.com/weir-agent/weir/internal/setting/secret"
)

const (
	section = "source.outbox"
	// Delete is the value of Options.Done that deletes a delivered row.
	Delete = "delete"
	// maxNameBytes is the length at which PostgreSQL truncates identifiers.
	maxNameBytes = 63
)

// Options configures the source. URL and Done are required. Declare describes each field.
type Options struct {
	URL                       string
	PasswordFile, PasswordEnv string
	CertFile, KeyFile, CAFile string
	ConnectTimeout            time.Duration

	Table      string
	Body       string
	OrderBy    string
	Done       string
	LeaseTable string
	Lease      time.Duration
	Poll       time.Duration
	MaxRows    int

	// Given has url_file and url_env, from which Load derives URL.
	Given givenurl.URL

	// InURL is set by the daemon, if it has taken a secret out of the URL.
	InURL secret.InURL
}

// URLSecret returns the field InURL, for package givenurl to set.
func (o *Options) URLSecret() *secret.InURL { return &o.InURL }

// Declare declares the settings of the section [source.outbox], except those of DeclareGivenURL.
func (o *Options) Declare(s *setting.Section) {
	s.Text("url", &o.URL, "", "postgres://user@host:port/database?sslmode=verify-full, in libpq's format, without a "+
		"password. Empty: the source is off, unless url_env or url_file is set.").Address()
	secret.Declare(s, "password", "the password", &o.PasswordFile, &o.PasswordEnv)
	s.Text("cert_file", &o.CertFile, "", "Client certificate for mutual TLS (mTLS), PEM.")
	s.Text("key_file", &o.KeyFile, "", "Private key of the client certificate, PEM.")
	s.Text("ca_file", &o.CAFile, "",
		"Certificate authorities to trust, PEM. Implies sslmode=verify-full unless the URL sets sslmode.")
	s.Time("connect_timeout", &o.ConnectTimeout, 10*time.Second, "Timeout for connecting and logging in, per host.")
	s.Text("done", &o.Done, "", "What happens to a row once every sink has confirmed it: delete, or the name of a "+
		"timestamp or boolean column to set. Required.")
	s.Text("table", &o.Table, "outbox", "The outbox table, as name or schema.name.")
	s.Text("body", &o.Body, "payload", "The column that becomes the record. Each other column is the field "+
		"{header.COLUMN}.")
	s.Text("order_by", &o.OrderBy, "", "The column that orders the rows. Empty: the primary key, which must then be "+
		"an integer.")
	s.Text("lease_table", &o.LeaseTable, "weir_leases", "The table that says which weir relays, as name or schema.name.")
	s.Time("lease", &o.Lease, 10*time.Second, "How long a relay may be silent before a standby takes over.").
		Between(time.Second, time.Hour)
	s.Time("poll", &o.Poll, 100*time.Millisecond, "Longest pause between two looks for new rows. While rows keep coming, "+
		"weir looks sooner.").Between(time.Millisecond, time.Hour)
	s.Int("max_rows", &o.MaxRows, 50_000, "Maximum rows that are read and not yet confirmed by every sink. So it is how far "+
		"a sink can be ahead of another.").Between(1, 1_000_000)
}

// DeclareGivenURL adds url_file and url_env to the section.
func (o *Options) DeclareGivenURL(s *setting.Section) {
	o.Given.Declare(s)
	s.Key(givenurl.FileKey).Reload = false
	s.Key(givenurl.EnvKey).Reload = false
}

// On reports whether the options name a database.
func (o *Options) On() bool { return o.URL != "" || o.Given.File != "" || o.Given.Env != "" }

// Load turns a URL from a variable or a file into the settings, and reports all faults to l.
func (o *Options) Load(l *setting.Loader) {
	o.Given.Load(l, givenurl.Section{Name: section, Key: "url", Dialect: "postgres", Options: o})
}

// Check validates the options and returns all errors, joined. It does no I/O.
func (o *Options) Check() error {
	set := *o
	f := setting.Complete(section, &set)
	f.If(!built, "url", "cannot be used, because PostgreSQL was left out of this build of weir (build tag "+
		"nopostgres): use the full build")
	checkURL(f, set.URL)
	if u, err := pgurl.Parse(set.URL); err == nil {
		pgurl.CheckTLS(f, u, set.CAFile)
	}
	set.login().Password.Check(f, "password")
	set.login().TLS.Check(f)
	checkTableName(f, "table", set.Table)
	checkTableName(f, "lease_table", set.LeaseTable)
	f.If(set.Table == set.LeaseTable, "lease_table", "must differ from table")
	checkName(f, "body", set.Body)
	if set.OrderBy != "" {
		checkName(f, "order_by", set.OrderBy)
	}
	switch set.Done {
	case "":
		f.Add("done", `is required: set it to "delete", or to the timestamp or boolean column that marks a delivered row`)
	case Delete:
	case set.Body, set.OrderBy:
		f.Add("done", "%q is already used for body or order_by", set.Done)
	default:
		checkName(f, "done", set.Done)
	}
	return f.Err()
}

func (o *Options) login() pgurl.Login {
	return pgurl.Login{
		URL:            o.URL,
		Password:       o.InURL.Or("password", secret.Text{File: o.PasswordFile, Env: o.PasswordEnv}),
		TLS:            secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile},
		ConnectTimeout: o.ConnectTimeout,
	}
}

// checkURL never quotes the URL in an error, because it may contain a password.
func checkURL(f *setting.Faults, text string) {
	if text == "" {
		f.Add("url", "is required")
		return
	}
	u, err := pgurl.Parse(text)
	if err != nil {
		f.Add("url", "is not a URL")
		return
	}
	f.If(u.Scheme != "postgres" && u.Scheme != "postgresql", "url", "must start with postgres:// or postgresql://")
	_, hasPassword := u.User.Password()
	f.If(hasPassword || u.Query().Has("password") || u.Query().Has("sslpassword"), "url",
		"contains a password: use %s.password_file", section)
	pgurl.CheckOptions(f, section, u)
}

func checkTableName(f *setting.Faults, key, table string) {
	parts := strings.Split(table, ".")
	if len(parts) > 2 {
		f.Add(key, "%q is neither name nor schema.name", table)
		return
	}
	for _, part := range parts {
		checkName(f, key, part)
	}
}

func checkName(f *setting.Faults, key, name string) {
	isValid := name != "" && len(name) <= maxNameBytes && !strings.Contains(name, "\x00")
	f.If(!isValid, key, "%q is not a name of 1 to %d bytes", name, maxNameBytes)
}
