package localtransport

// ErrNoSockets means that this system has no Unix sockets.
//
// Deprecated: Use [ErrUnavailable].
var ErrNoSockets = ErrUnavailable
