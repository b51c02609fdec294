package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/httpsource"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// Socket is the name of the source that producers push to.
const Socket = intake.Socket

// Source is one [[source]] table, or the [source] section, in which every type may be on. It holds the
// options for every type in intake.Types.
type Source struct {
	Name, Type string
	byType     map[string]intake.Options
}

// Declare declares the sections of a source.
func (s *Source) Declare(set *setting.Set) {
	section := set.Section("source", "Sources of records in addition to the socket. To define several sources of one "+
		"type, start each with [[source]], followed by its subsection.")
	section.Text("name", &s.Name, "", "Name of a [[source]], by which sinks select it: up to 32 lowercase letters, "+
		"digits, - and _, and not socket. Empty: its type.")
	section.Text("type", &s.Type, "", "Type of a [[source]]: "+listSourceTypes("or")+".")
	if s.byType == nil {
		s.byType = map[string]intake.Options{}
		for _, t := range intake.Types {
			s.byType[t.Name] = t.NewOptions()
		}
	}
	for _, t := range intake.Types {
		options := set.Options("source."+t.Name, t.Help, s.byType[t.Name])
		if o, isOutbox := s.byType[t.Name].(*outboxsource.Options); isOutbox {
			o.DeclareGivenURL(options)
		}
	}
}

func listSourceTypes(conjunction string) string {
	var names []string
	for _, t := range intake.Types {
		names = append(names, t.Name)
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// Options returns the options for the source's type. The caller must not change them.
func (s *Source) Options() intake.Options { return s.optionsOf(s.Type) }

func (s *Source) optionsOf(kind string) intake.Options {
	if s.byType == nil { // the zero Config has declared nothing
		return intake.TypeNamed(kind).NewOptions()
	}
	return s.byType[kind]
}

func (s *Source) isOn(kind string) bool { return intake.TypeNamed(kind).IsOn(s.optionsOf(kind)) }

func (s *Source) file() *filesource.Options { return s.optionsOf(intake.File).(*filesource.Options) }

// Server returns the options of a source that takes requests, or nil.
func (s *Source) Server() *httpsource.Options {
	switch o := s.Options().(type) {
	case *httpsource.Options:
		return o
	case *httpsource.OTLPOptions:
		return &o.Server
	}
	return nil
}

// hasPaths reports whether sinks can select the source's records by their path.
func (s *Source) hasPaths() bool {
	t := intake.TypeNamed(s.Type)
	return t != nil && t.HasPaths
}

// form returns how the source stores its records.
func (s *Source) form() opening.Form {
	t := intake.TypeNamed(s.Type)
	if t == nil { // checkSources reports that
		return opening.Payload
	}
	return t.Form(s.Options())
}

func (s *Source) setDataFolder(dir string) {
	for _, o := range s.byType {
		if user, ok := o.(dataFolderUser); ok {
			user.SetDataFolder(dir)
		}
	}
}

// AllSources returns the sources that are on, without the socket. Each has a name and a type.
func (c *Config) AllSources() []Source {
	all := slices.Clone(c.Sources)
	for _, t := range intake.Types {
		if c.Source.isOn(t.Name) {
			all = append(all, Source{Name: t.Name, Type: t.Name, byType: c.Source.byType})
		}
	}
	return all
}

// checkSources validates the sources, and returns the loader of each by its name.
func (c *Config) checkSources(l *setting.Loader) map[string]*setting.Loader {
	loaders := map[string]*setting.Loader{}
	c.Source.setDataFolder(c.WAB.Dir)
	l.If(c.Source.Name != "", "source.name", "requires [[source]]: replace [source] with [[source]]")
	l.If(c.Source.Type != "", "source.type", "requires [[source]]: replace [source] with [[source]]")
	for _, t := range intake.Types {
		section := "source." + t.Name
		if origin := l.SectionOrigin(section); origin != "" && len(c.Sources) > 0 {
			l.Fault(origin, section, errors.New("has no effect when the file uses [[source]]: set it in the file"))
		} else if key := section + "." + t.Key; l.Origin(key) == "" && !c.Source.isOn(t.Name) {
			// An empty value turns it off on purpose.
			l.Unused(section, key, "without "+key+": set that too, or remove the section")
		} else if loaders[t.Name] = l; c.Source.isOn(t.Name) {
			checkSourceOptions(l, c.Source.optionsOf(t.Name))
		}
	}
	for i, part := range l.Parts("source") {
		s := &c.Sources[i]
		s.setDataFolder(c.WAB.Dir)
		s.Name = cmp.Or(s.Name, s.Type)
		if intake.TypeNamed(s.Type) == nil {
			part.Add("source.type", "%q is not one of %s", s.Type, listSourceTypes("and"))
			continue
		}
		part.If(!validName(s.Name), "source.name", "%q must be at most 32 lowercase letters, digits, - or _", s.Name)
		part.If(loaders[s.Name] != nil || s.Name == Socket || s.Name == "tls", "source.name",
			"%q is already used: give each source a unique name", s.Name)
		loaders[s.Name] = part
		for _, t := range intake.Types {
			if t.Name != s.Type {
				part.Unused("source."+t.Name, "source.type", fmt.Sprintf("because source.type is %q: remove the "+
					"section, or give it its own [[source]]", s.Type))
			}
		}
		for _, pattern := range s.file().Paths {
			if j := slices.IndexFunc(c.Sources[:i], func(o Source) bool { return o.file().Covers(pattern) }); j >= 0 {
				part.Add("source.file.paths", "%q has no effect, because a file belongs to the first source that "+
					"matches it: put this source before %s, or exclude the files there", pattern, c.Sources[j].Name)
			}
		}
		checkSourceOptions(part, s.Options())
	}
	return loaders
}

func checkSourceOptions(l *setting.Loader, options intake.Options) {
	if o, isOutbox := options.(*outboxsource.Options); isOutbox {
		o.Load(l)
		return
	}
	l.Join(options.Check())
}

// replayKey is the key of the fault that a sink cannot deliver OTLP.
const replayKey = "source.otlp"

// sourceNames returns the names that a sink may list.
func (c *Config) sourceNames() []string {
	names := []string{Socket, intake.HTTP, intake.File}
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
