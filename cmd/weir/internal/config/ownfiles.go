package config

import (
	"path/filepath"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/system/ownfiles"
	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/sources/httpsource"
	"github.com/weir-agent/weir/sources/weidasource"
)

// OwnFiles returns the files that weir creates (docs/spec/format.md).
func (c *Config) OwnFiles() ownfiles.Set {
	own := ownfiles.Set{DataDir: c.WAB.Dir, Locked: []string{c.Socket.Path, c.Admin.Socket}}
	own.Patterns = datadir.Patterns()
	for _, s := range c.AllSinks() {
		switch o := s.byType[s.Type].Options.(type) {
		case *filesink.Options:
			own.Locked = append(own.Locked, o.Target())
		case *weidasink.Options:
			own.IdentityDirs = append(own.IdentityDirs, o.IdentityDir)
		}
	}
	for _, s := range c.AllSources() {
		var addresses []string
		switch o := s.Options().(type) {
		case *weidasource.Options:
			own.IdentityDirs = append(own.IdentityDirs, o.IdentityDir)
		case *httpsource.Options:
			addresses = []string{o.Listen}
		case *httpsource.OTLPOptions:
			addresses = o.Listen
		}
		for _, address := range addresses {
			if filepath.IsAbs(address) {
				own.Locked = append(own.Locked, address)
			}
		}
	}
	return own
}
