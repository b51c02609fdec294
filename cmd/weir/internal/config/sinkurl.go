package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/givenurl"
	"github.com/weir-agent/weir/internal/setting/pasted"
)

// declareURLs adds url_file and url_env to the sections of the types whose URL can have a secret, and the variables
// that set them whatever the type is.
func (s *Sink) declareURLs(set *setting.Set, sections map[string]*setting.Section) {
	var files, variables []*setting.Key
	for _, t := range sinkTypes {
		if u := s.byType[t.name].url; u != nil {
			u.Declare(sections[t.name])
			files = append(files, sections[t.name].Key(givenurl.FileKey))
			variables = append(variables, sections[t.name].Key(givenurl.EnvKey))
		}
	}
	set.Share(setting.Shared{Variable: "WEIR_SINK_URL_FILE", Choose: s.chooseURLFile}, files...)
	set.Share(setting.Shared{Variable: "WEIR_SINK_URL_ENV", Choose: s.chooseURLEnv}, variables...)
}

// chooseAddress returns the key that --sink-url sets. If the sink type is not set, the address's
// scheme selects it.
func (s *Sink) chooseAddress(l *setting.Loader, origin, address string) string {
	t, found := s.chooseType(l, origin, address)
	if !found {
		return ""
	}
	if t.address != "" {
		return "sink." + t.name + "." + t.address
	}
	isFileURL := t.name == "file" && pasted.SinkOf(address) == "file"
	if d, err := pasted.Translate(t.name, address); isFileURL && err == nil {
		l.Set("sink.file.path", origin, d.Text("path"))
		return ""
	}
	l.Fault(origin, "sink.type", fmt.Errorf("is %s, which has no address", s.Type))
	return ""
}

func (s *Sink) chooseURLEnv(l *setting.Loader, origin, name string) string {
	if l.Origin("sink.type") == "" && l.Getenv(name) == "" {
		s.failToChooseType(l, origin, fmt.Errorf("is not set, and the variable %s, whose URL would select it, is empty "+
			"or not set", setting.SafeName(name)))
		return ""
	}
	return s.chooseURLKey(l, origin, l.Getenv(name), givenurl.EnvKey)
}

func (s *Sink) chooseURLFile(l *setting.Loader, origin, name string) string {
	address, err := givenurl.ReadFile(name)
	if l.Origin("sink.type") == "" && err != nil {
		s.isTypeUnknown = true
		l.Fault(origin, "", fmt.Errorf("cannot read the sink's URL: %w", err))
		return ""
	}
	return s.chooseURLKey(l, origin, address, givenurl.FileKey)
}

// chooseURLKey is like chooseAddress for url_file or url_env.
func (s *Sink) chooseURLKey(l *setting.Loader, origin, address, key string) string {
	t, found := s.chooseType(l, origin, address)
	if !found {
		return ""
	}
	if s.byType[t.name].url == nil {
		l.Fault(origin, "sink.type", fmt.Errorf("is %s, which has no %s", s.Type, key))
		return ""
	}
	return "sink." + t.name + "." + key
}

// chooseType returns the type of s. If that is not set, the address selects it.
func (s *Sink) chooseType(l *setting.Loader, origin, address string) (t sinkType, found bool) {
	if l.Origin("sink.type") == "" {
		name := SinkTypeOf(address)
		if name == "" && setting.RankOf(origin) == setting.FromVariable { // a flag is not translated
			name = pasted.SinkOf(strings.TrimSpace(address))
		}
		if name == "" {
			s.failToChooseType(l, origin, errors.New("is not set, and cannot be inferred from the address: "+
				"pass --sink too"))
			return sinkType{}, false
		}
		l.Set("sink.type", origin, name)
	}
	for _, t := range sinkTypes {
		if t.name == s.Type {
			return t, true
		}
	}
	return sinkType{}, false // the check of sink.type reports it
}

// failToChooseType reports that a URL was to select the type, and cannot.
func (s *Sink) failToChooseType(l *setting.Loader, origin string, err error) {
	s.isTypeUnknown = true
	l.Fault(origin, "sink.type", err)
}

// checkOptions turns a URL from a variable or a file into the settings of s, whose type is t, and validates those.
func (s *Sink) checkOptions(l *setting.Loader, t sinkType) {
	o := s.byType[t.name]
	options, takesURL := o.Options.(givenurl.Options)
	if !takesURL {
		l.Join(o.Check())
		return
	}
	o.url.Load(l, givenurl.Section{Name: "sink." + t.name, Key: t.address, Dialect: t.name, Options: options})
}

// givenURL returns the zero value unless the URL of s is from a variable or a file.
func (s *Sink) givenURL() givenurl.URL {
	if u := s.byType[s.Type].url; u != nil {
		return *u
	}
	return givenurl.URL{}
}

// unreadURLs returns the errors for the files with URLs that could not be read.
func (c *Config) unreadURLs() error {
	var all []error
	for _, s := range c.AllSinks() {
		all = append(all, s.givenURL().Unread)
	}
	for _, in := range c.AllSources() {
		all = append(all, in.givenURL().Unread)
	}
	return errors.Join(all...)
}

// urlFile returns the file with the URL, if there is one. section is the name of its settings.
func urlFile(u givenurl.URL, section string) []secretwatch.Secret {
	if u.CheckFile == nil && u.Unread == nil {
		return nil
	}
	return []secretwatch.Secret{{Key: section + "." + givenurl.FileKey, Files: []string{u.File}, Check: u.CheckFile}}
}

// urlsWithOtherLogin returns url_file for each sink whose URL has gained or lost its secret in next. No setting shows
// that change, and a running sink only follows a secret that it has.
func (c *Config) urlsWithOtherLogin(next *Config) (keys []string) {
	was := c.AllSinks()
	for i, s := range next.AllSinks() {
		isSameSink := i < len(was) && was[i].Name == s.Name && was[i].Type == s.Type
		if isSameSink && was[i].givenURL().HasSecret != s.givenURL().HasSecret {
			keys = append(keys, next.SinkKeyPrefix(i)+s.Type+"."+givenurl.FileKey)
		}
	}
	return keys
}
