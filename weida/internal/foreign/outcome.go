package foreign

import "errors"

// What a server's refusal is about. The connection stays usable after both, and after no other error.
var (
	// ErrRefused means that the server does not take this message, but may take others.
	ErrRefused = errors.New("the server refused a message")
	// ErrBusy means that the server takes no messages at present, for example because its queue is full.
	ErrBusy = errors.New("the server takes no messages")
)
