package secret

// InURL is the password or token that weir has taken out of a URL. It is no setting, so that nothing prints it.
// The zero value stands for a URL without a secret.
type InURL struct {
	// Name is that of the secret which it replaces, such as password for password_file and password_env.
	Name  string
	Value *Live[string]
}

// Or returns the source of the secret with that name: the URL if it has the secret, and otherwise t.
func (u InURL) Or(name string, t Text) Source {
	if u.Name != name {
		return Source{Text: t}
	}
	return Source{Text: t, inURL: u.Value}
}

// Source is like Text for a secret that a URL can have too.
type Source struct {
	Text
	inURL *Live[string]
}

// Set reports whether the secret is configured.
func (s Source) Set() bool { return s.inURL != nil || s.Text.Set() }

// Read returns the secret, or "" if none is configured. If the file with the URL has become invalid, or names another
// server, Read returns the last secret that belonged to the URL in use. The daemon reports that file by itself.
func (s Source) Read() (string, error) {
	if s.inURL == nil {
		return s.Text.Read()
	}
	value, err := s.inURL.Get()
	if value != "" {
		return value, nil
	}
	return "", err
}
