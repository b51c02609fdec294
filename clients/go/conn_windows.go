package weir

import (
	"context"
	"errors"
	"fmt"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/weir-agent/weir/ingest/tlsdial"
)

const errRefused = windows.WSAECONNREFUSED

// dialSocket refuses, because whoever listens at the path could ack records without storing them.
func dialSocket(_ context.Context, path string) (*conn, error) {
	return nil, fmt.Errorf("weir: connect to %s: %w: on Windows, the client cannot check which user listens on a Unix "+
		"socket; use an address of the form %sHOST:PORT", path, errors.ErrUnsupported, tlsdial.Scheme)
}

var wsaPoll = windows.NewLazySystemDLL("ws2_32.dll").NewProc("WSAPoll")

// pollFD is WSAPOLLFD.
type pollFD struct {
	socket uintptr
	events int16
	_      int16 // the events that have occurred
}

// isQuiet reports whether a read from the socket would wait. WSAPoll reports a closed connection without being asked.
func isQuiet(fd uintptr) bool {
	const readable = 0x100 // POLLRDNORM
	poll := pollFD{socket: fd, events: readable}
	ready, _, _ := wsaPoll.Call(uintptr(unsafe.Pointer(&poll)), 1, 0)
	return int32(ready) == 0
}
