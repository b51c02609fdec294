//go:build nopostgres

package outboxsource

const built = false

// TryLogin does nothing, because Check has refused the options.
func (o *Options) TryLogin() error { return nil }
