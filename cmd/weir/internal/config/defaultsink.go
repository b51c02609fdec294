package config

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/givenurl"
)

// DefaultFile is the file in the data directory that a trial delivers to, if no sink is chosen.
const DefaultFile = "delivered.jsonl"

// chooseASink is the remedy wherever the default sink cannot serve.
const chooseASink = "set sink.type, or pass --sink-url"

// selectType gives a sink without a type that of the only section with an address. If no section has one, the only
// section with any setting selects it.
func (s *Sink) selectType(l *setting.Loader) {
	if l.Origin("sink.type") != "" || s.isTypeUnknown {
		return
	}
	var withAddress, withSettings []string
	for _, t := range sinkTypes {
		isGiven := func(key string) bool { return l.Origin("sink."+t.name+"."+key) != "" }
		if slices.ContainsFunc([]string{t.address, givenurl.FileKey, givenurl.EnvKey, "path", "bucket"}, isGiven) {
			withAddress = append(withAddress, t.name)
		}
		if l.SectionOrigin("sink."+t.name) != "" {
			withSettings = append(withSettings, t.name)
		}
	}
	candidates := withAddress
	if len(candidates) == 0 {
		candidates = withSettings
	}
	switch len(candidates) {
	case 0:
		s.unchosen = true
	case 1:
		l.Set("sink.type", l.SectionOrigin("sink."+candidates[0]), candidates[0])
	default:
		l.Add("sink.type", "is not set, and the sinks %s all have settings: set it to one of them, or give each "+
			"destination its own [[sink]]", strings.Join(candidates, " and "))
	}
}

// Unchosen reports whether s writes DefaultFile only because nothing says otherwise. Only a single [sink] can.
func (s *Sink) Unchosen() bool { return s.unchosen }

// checkDefaultSink refuses it where it would take records that are safe elsewhere.
func (c *Config) checkDefaultSink(l *setting.Loader) {
	if !c.Sink.Unchosen() {
		return
	}
	l.If(len(c.Outboxes()) > 0, "sink.type", "is not set, so the rows of the outbox would be written to %s and "+
		"deleted: %s", DefaultFile, chooseASink)
	l.If(c.Handoff.IsOn(), "sink.type", "is not set, and [handoff] needs a sink that delivers to another machine: %s",
		chooseASink)
}

// WritesDefaultFile reports whether s writes DefaultFile, by default or by choice.
func (c *Config) WritesDefaultFile(s *Sink) bool {
	return s.Type == "file" && filepath.Clean(s.Target()) == filepath.Join(c.WAB.Dir, DefaultFile)
}
