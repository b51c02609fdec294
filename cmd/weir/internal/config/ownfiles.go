package config

import (
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weir/internal/weidasource"
	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/sources/httpsource"
)

// OwnFiles returns the files that weir creates (docs/reference/format.md).
func (c *Config) OwnFiles() service.OwnFiles {
	own := service.OwnFiles{DataDir: c.WAB.Dir, Locked: []string{c.Socket.Path, c.Admin.Socket}}
	own.Patterns = append(service.LogPatterns(""), "routes.json", "routes.json.new*", "source-file.json*",
		"source-weida-*", "sink-file-"+strings.Repeat("[0-9a-f]", 16)+"*",
		"other-sink", "history", "replay-*.resume")
	for _, queue := range []string{"deadletter/", "deadletter.*/", "deadletter/dropped/", "deadletter.*/dropped/"} {
		own.Patterns = append(own.Patterns, queue, queue+"LOCK", queue+"letters_*", queue+"reserve")
	}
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
