package launchtest

import (
	"os"
	"os/signal"
	"syscall"
)

// ignoredAtStart says which signals the test program has inherited as ignored: SIGHUP under nohup, and SIGINT in the
// background of a script.
var ignoredAtStart = map[os.Signal]bool{
	syscall.SIGHUP: signal.Ignored(syscall.SIGHUP),
	syscall.SIGINT: signal.Ignored(syscall.SIGINT),
}

// catchIgnoredSignals gives the children that start before restore the default action for each signal. An ignored
// signal stays ignored across exec, but a caught one does not stay caught.
func catchIgnoredSignals() (restore func()) {
	discarded := make(chan os.Signal, 1)
	for s, ignored := range ignoredAtStart {
		if ignored {
			signal.Notify(discarded, s)
		}
	}
	return func() { signal.Stop(discarded) }
}
