package config

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sources/httpsource"
)

// Reader is a part of the daemon that does not start without its secrets and certificates.
type Reader struct {
	Owner   string // for errors; empty if they name it
	Secrets []secretwatch.Secret
	// UsesEnvironment is set if variables or a library's own files can make Try fail.
	UsesEnvironment bool
	// Try reads what a start reads. It leaves nothing behind, and contacts no server.
	Try func() error
}

// UsesPipe reports whether a secret comes from a pipe or a terminal.
func (r Reader) UsesPipe() bool { return slices.ContainsFunc(r.Secrets, secretwatch.Secret.UsesPipe) }

// Readers returns the readers of the keys, the sinks and the sources.
func (c *Config) Readers() []Reader {
	all := []Reader{c.WAB.reader()}
	for _, s := range c.AllSinks() {
		if err := s.givenURL().Unread; err != nil {
			all = append(all, Reader{Secrets: urlFile(s.givenURL(), "sink."+s.Type), Try: func() error { return err }})
			continue
		}
		switch s.Type {
		case "file", "weida": // opening them creates files, and they read no secret
		case "http": // PrintSample opens it
		default:
			all = append(all, s.reader())
		}
	}
	for _, in := range c.AllSources() {
		if o := in.Server(); o != nil {
			all = append(all, newReader("source "+in.Name, in.Options().Declare, func() error { return tryServer(o) }))
		}
		if o := in.outbox(); o != nil {
			all = append(all, outboxReader(in.Name, o))
		}
	}
	if o := c.TLS; o.Listen != "" {
		all = append(all, newReader("listener.tls", o.Declare, func() error {
			_, err := secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile}.Config()
			return err
		}))
	}
	if h := c.Handoff; h.IsOn() && h.CAFile != "" {
		all = append(all, newReader("handoff", h.declare, func() error {
			_, err := secret.TLS{CAFile: h.CAFile}.Config()
			return err
		}))
	}
	return all
}

func newReader(owner string, declare func(*setting.Section), try func() error) Reader {
	r := Reader{Owner: owner, Secrets: secretsOf(owner, declare, false, signing.ForSource), Try: try}
	for key := range setting.Texts(declare) {
		r.UsesEnvironment = r.UsesEnvironment || strings.HasSuffix(key, "_env")
	}
	return r
}

// reader does not run key_command, which may contact a server.
func (w *WAB) reader() Reader {
	if len(w.KeyCommand) > 0 {
		return Reader{Owner: "wab.key_command", UsesEnvironment: true, Try: func() error {
			_, err := exec.LookPath(w.KeyCommand[0])
			return err
		}}
	}
	r := Reader{UsesEnvironment: w.Key.Env != "", Try: func() error {
		_, err := w.Codec()
		return err
	}}
	if w.Key.File != "" {
		r.Secrets = []secretwatch.Secret{{Key: "wab.key_file", Files: []string{w.Key.File}}}
	}
	return r
}

// reader opens the sink, which connects only when it delivers.
func (s *Sink) reader() Reader {
	r := newReader("sink "+s.Name, s.Options().Declare, func() error {
		sink, err := s.Open()
		if err != nil {
			return err
		}
		return sink.Close()
	})
	libraryReadsEnvironment := s.Type == "s3" || s.Type == "postgres"
	r.UsesEnvironment = r.UsesEnvironment || libraryReadsEnvironment
	return r
}

func tryServer(o *httpsource.Options) error {
	if _, err := (secret.Text{File: o.TokenFile}).Read(); err != nil {
		return fmt.Errorf("token_file: %w", err)
	}
	if _, err := (secret.TLS{CertFile: o.CertFile, KeyFile: o.KeyFile, CAFile: o.CAFile}).Config(); err != nil {
		return err
	}
	from := secret.Text{File: o.SigningSecretFile, Env: o.SigningSecretEnv}
	if !from.Set() {
		return nil
	}
	if _, err := signing.Follow(from, signing.ForSource(o.SigningScheme, o.SigningHeader)); err != nil {
		return fmt.Errorf("%s: %w", signing.SettingOf(from), err)
	}
	return nil
}
