//go:build !nopostgres

package outboxsource

const built = true

// TryLogin reads the password and the TLS files, as a connection would. It contacts no server.
func (o *Options) TryLogin() error {
	_, err := o.login().Config()
	return err
}
