package config

import (
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/httpsource"
)

// Source is the [source] section, which configures the inputs other than the socket.
type Source struct {
	HTTP httpsource.Options // disabled if Listen is empty
	File filesource.Options // disabled if Paths is empty
}

func (s *Source) declare(set *setting.Set) {
	set.Options("source.http",
		"Accepts HTTP requests from unmodified clients. Each request is stored before weir responds.", &s.HTTP)
	set.Options("source.file", "Follows files and stores each line appended to them.", &s.File)
}

// sourcesInUse returns the names of the enabled sources.
func (c *Config) sourcesInUse() []string {
	on := []string{"socket"}
	if c.Source.HTTP.Listen != "" {
		on = append(on, "http")
	}
	if len(c.Source.File.Paths) > 0 {
		on = append(on, "file")
	}
	return on
}

// check validates the enabled sources. sinks are the sinks that receive the HTTP source's records.
func (s *Source) check(l *setting.Loader, sinks []*Sink, dataDir string) {
	s.File.SetDataFolder(dataDir)
	if len(s.File.Paths) > 0 {
		l.Join(s.File.Check())
	}
	if s.HTTP.Listen == "" {
		return
	}
	l.Join(s.HTTP.Check())
	for _, sink := range sinks {
		to, ok := sink.byType[sink.Type].Options.(*httpsink.Options)
		l.If(s.HTTP.Format == httpsource.FormatRequest && !(ok && to.Format == httpsink.FormatRequest),
			"source.http.format", "is request, which only an HTTP sink can replay: set sink.type to \"http\" and "+
				"sink.http.format to \"request\", or this key to \"record\" or \"lines\"")
	}
}
