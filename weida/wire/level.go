package wire

import "fmt"

// Level is the stage a message has reached, as stated in a report or a confirm
// (docs/weida/protocol.md, "Levels"). Levels 0 to 5 are defined and 6 to 15 are reserved. Levels
// from 16 up are application-defined; weida passes them through.
type Level uint64

// The defined levels.
const (
	LevelNone             Level = 0
	LevelTransportReceipt Level = 1
	LevelAccepted         Level = 2
	LevelStored           Level = 3
	LevelReplicated       Level = 4
	LevelProcessed        Level = 5
	// FirstApplicationLevel is the lowest application-defined level.
	FirstApplicationLevel Level = 16
)

// Defined reports whether l is valid on the wire, that is, not reserved.
func (l Level) Defined() bool { return l <= LevelProcessed || l >= FirstApplicationLevel }

// String returns the name of a defined level, or the number.
func (l Level) String() string {
	names := [...]string{"none", "transport receipt", "accepted", "stored", "replicated", "processed"}
	if l < Level(len(names)) {
		return names[l]
	}
	return fmt.Sprintf("level %d", uint64(l))
}
