package config

import (
	"path/filepath"

	"github.com/weir-agent/weir/cmd/weir/internal/weidasource"
	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/sources/httpsource"
)

// OwnDirs returns the directories in which weir keeps a socket, a key or a file sink's output. They may be in the
// data directory.
func (c *Config) OwnDirs() []string {
	dirs := []string{filepath.Dir(c.Socket.Path), filepath.Dir(c.Admin.Socket)}
	for _, s := range c.AllSinks() {
		switch o := s.byType[s.Type].Options.(type) {
		case *filesink.Options:
			dirs = append(dirs, filepath.Dir(o.Target()))
		case *weidasink.Options:
			dirs = append(dirs, o.IdentityDir)
		}
	}
	for _, s := range c.AllSources() {
		var addresses []string
		switch o := s.Options().(type) {
		case *weidasource.Options:
			dirs = append(dirs, o.IdentityDir)
		case *httpsource.Options:
			addresses = []string{o.Listen}
		case *httpsource.OTLPOptions:
			addresses = o.Listen
		}
		for _, address := range addresses {
			if filepath.IsAbs(address) {
				dirs = append(dirs, filepath.Dir(address))
			}
		}
	}
	return dirs
}
