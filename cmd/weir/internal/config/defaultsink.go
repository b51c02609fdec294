package config

import (
	"fmt"
	"path/filepath"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/givenurl"
)

// DefaultFile is the file in the data directory that records go to if no sink is chosen.
const DefaultFile = "delivered.jsonl"

// choice says how a sink got its type.
type choice struct {
	unchosen bool   // neither the type nor a file is set
	intended string // without a type: the type whose address is set, if any
}

func readChoice(l *setting.Loader) choice {
	if l.Origin("sink.type") != "" {
		return choice{}
	}
	c := choice{unchosen: l.Origin("sink.file.path") == ""}
	for _, t := range sinkTypes {
		for _, key := range []string{t.address, givenurl.FileKey, givenurl.EnvKey} {
			if l.Origin("sink."+t.name+"."+key) != "" {
				c.intended = t.name
			}
		}
	}
	return c
}

// Unchosen reports whether s writes DefaultFile only because nothing says otherwise.
func (s *Sink) Unchosen() bool { return s.choice.unchosen }

// MissingType says what to set if s has the address of a destination but no type. Otherwise it returns "".
func (s *Sink) MissingType() string {
	if s.choice.intended == "" {
		return ""
	}
	return fmt.Sprintf("[sink.%s] has no effect, because sink.type is not set. To deliver there, give the sink "+
		"type = %[1]q and restart weir", s.choice.intended)
}

// WritesDefaultFile reports whether s writes DefaultFile, by default or by choice.
func (c *Config) WritesDefaultFile(s *Sink) bool {
	return s.Type == "file" && filepath.Clean(s.Target()) == filepath.Join(c.WAB.Dir, DefaultFile)
}
