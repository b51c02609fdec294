package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/opening"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/weidasource"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/httpsource"
)

// The values of Source.Type.
const (
	HTTPSource  = "http"
	FileSource  = "file"
	OTLPSource  = "otlp"
	WeidaSource = "weida"
)

// Socket is the name of the source that producers push to.
const Socket = "socket"

// sourceTypes lists the types of source, each with the usual key that turns it on.
var sourceTypes = []struct{ name, key string }{
	{HTTPSource, "listen"}, {FileSource, "paths"}, {OTLPSource, "listen"}, {WeidaSource, "listen"},
}

// Source is one [[source]] table, or the [source] section, in which every type may be on. It holds the
// options for every type.
type Source struct {
	Name, Type string

	HTTP  httpsource.Options     // disabled if Listen is empty
	File  filesource.Options     // disabled if Paths is empty
	OTLP  httpsource.OTLPOptions // disabled if Listen is empty
	Weida weidasource.Options    // disabled unless it listens or has a URL
}

// Declare declares the sections of a source.
func (s *Source) Declare(set *setting.Set) {
	section := set.Section("source", "Sources of records in addition to the socket. To define several sources of one "+
		"type, start each with [[source]], followed by its subsection.")
	section.Text("name", &s.Name, "", "Name of a [[source]], by which sinks select it: up to 32 lowercase letters, "+
		"digits, - and _, and not socket. Empty: its type.")
	section.Text("type", &s.Type, "", "Type of a [[source]]: http, otlp, file or weida.")
	set.Options("source.http",
		"Stores HTTP requests from unmodified clients.", &s.HTTP)
	set.Options("source.otlp", "Accepts OpenTelemetry logs, metrics and traces over gRPC and HTTP.", &s.OTLP)
	set.Options("source.file", "Tails files and stores each line appended to them.", &s.File)
	set.Options("source.weida",
		"Makes this weir a hub, which receives records from other weir instances (edges). See docs/hub.md.", &s.Weida)
}

func (s *Source) isOn(kind string) bool {
	switch kind {
	case HTTPSource:
		return s.HTTP.Listen != ""
	case FileSource:
		return len(s.File.Paths) > 0
	case OTLPSource:
		return len(s.OTLP.Listen) > 0
	case WeidaSource:
		return s.Weida.On()
	}
	return false
}

// Server returns the options of a source that takes requests, or nil.
func (s *Source) Server() *httpsource.Options {
	return map[string]*httpsource.Options{HTTPSource: &s.HTTP, OTLPSource: &s.OTLP.Server}[s.Type]
}

// hasPaths reports whether sinks can select the source's records by their path.
func (s *Source) hasPaths() bool { return s.Server() != nil || s.Type == WeidaSource }

// form returns how the source stores its records.
func (s *Source) form() opening.Form {
	switch {
	case s.Type == OTLPSource, s.Type == HTTPSource && s.HTTP.Format == httpsource.FormatRequest:
		return opening.Request
	case s.Type == FileSource && s.File.Format == filesource.FormatJSON:
		return opening.FileLine
	case s.Type == WeidaSource:
		return opening.Forwarded
	}
	return opening.Payload
}

// AllSources returns copies of the sources that are on, without the socket. Each has a name and a type.
func (c *Config) AllSources() []Source {
	all := slices.Clone(c.Sources)
	for _, t := range sourceTypes {
		if s := c.Source; s.isOn(t.name) {
			s.Name, s.Type = t.name, t.name
			all = append(all, s)
		}
	}
	return all
}

// checkSources validates the sources, and returns the loader of each by its name.
func (c *Config) checkSources(l *setting.Loader) map[string]*setting.Loader {
	loaders := map[string]*setting.Loader{}
	c.Source.File.SetDataFolder(c.WAB.Dir)
	c.Source.Weida.SetDataFolder(c.WAB.Dir)
	l.If(c.Source.Name != "", "source.name", "requires [[source]]: replace [source] with [[source]]")
	l.If(c.Source.Type != "", "source.type", "requires [[source]]: replace [source] with [[source]]")
	for _, t := range sourceTypes {
		section := "source." + t.name
		if origin := l.SectionOrigin(section); origin != "" && len(c.Sources) > 0 {
			l.Fault(origin, section, errors.New("has no effect when the file uses [[source]]: set it in the file"))
		} else if key := section + "." + t.key; l.Origin(key) == "" && !c.Source.isOn(t.name) {
			// An empty value turns it off on purpose.
			l.Unused(section, key, "without "+key+": set that too, or remove the section")
		} else if loaders[t.name] = l; c.Source.isOn(t.name) {
			l.Join(c.Source.check(t.name))
		}
	}
	for i, part := range l.Parts("source") {
		s := &c.Sources[i]
		s.File.SetDataFolder(c.WAB.Dir)
		s.Weida.SetDataFolder(c.WAB.Dir)
		s.Name = cmp.Or(s.Name, s.Type)
		if !s.hasPaths() && s.Type != FileSource {
			part.Add("source.type", "%q is not one of http, otlp, file and weida", s.Type)
			continue
		}
		part.If(!validName(s.Name), "source.name", "%q must be at most 32 lowercase letters, digits, - or _", s.Name)
		part.If(loaders[s.Name] != nil || s.Name == Socket || s.Name == "tls", "source.name",
			"%q is already used: give each source a unique name", s.Name)
		loaders[s.Name] = part
		for _, t := range sourceTypes {
			if t.name != s.Type {
				part.Unused("source."+t.name, "source.type", fmt.Sprintf("because source.type is %q: remove the "+
					"section, or give it its own [[source]]", s.Type))
			}
		}
		for _, pattern := range s.File.Paths {
			if j := slices.IndexFunc(c.Sources[:i], func(o Source) bool { return o.File.Covers(pattern) }); j >= 0 {
				part.Add("source.file.paths", "%q has no effect, because a file belongs to the first source that "+
					"matches it: put this source before %s, or exclude the files there", pattern, c.Sources[j].Name)
			}
		}
		part.Join(s.check(s.Type))
	}
	return loaders
}

func (s *Source) check(kind string) error {
	switch kind {
	case HTTPSource:
		return s.HTTP.Check()
	case OTLPSource:
		return s.OTLP.Check()
	case WeidaSource:
		return s.Weida.Check()
	}
	return s.File.Check()
}

// replayKey is the key of the fault that a sink cannot deliver OTLP.
const replayKey = "source.otlp"

// sourceNames returns the names that a sink may list.
func (c *Config) sourceNames() []string {
	names := []string{Socket, HTTPSource, FileSource}
	for _, s := range c.AllSources() {
		if !slices.Contains(names, s.Name) {
			names = append(names, s.Name)
		}
	}
	return names
}

func (c *Config) checkSourceList(l *setting.Loader, s *Sink) {
	for _, name := range s.Source {
		l.If(!slices.Contains(c.sourceNames(), name), "sink.source", "%q is not one of %s", name,
			strings.Join(c.sourceNames(), ", "))
	}
}
