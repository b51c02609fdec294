package weida_test

import (
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/web"
)

// Package web imports weida, so only an external test can hand it to the rig.
func init() {
	weida.RigDialWeb = web.Dial
	weida.RigBindWeb = func(l *weida.Listener, addr string, conf weida.ServerTLS) (*weida.Binding, error) {
		return web.Bind(l, addr, conf, web.Options{})
	}
}
