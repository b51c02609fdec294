package host

import (
	"errors"

	"github.com/weir-agent/weir/sinks"
)

// CheckSink refuses a program's sink that asks for order with a method that is never called.
func CheckSink(sink sinks.Sink) error {
	switch sink.(type) {
	case sinks.Able:
	case interface{ InOrder() bool }, interface{ KeepsOrder() bool }, interface{ OneByOne() bool }:
		return errors.New("the sink has a method InOrder, KeepsOrder or OneByOne, which weir does not call: return that " +
			"field from a method Abilities")
	}
	return nil
}
