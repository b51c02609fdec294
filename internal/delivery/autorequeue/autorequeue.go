// Package autorequeue tells the letters that weir has requeued by itself from those that an operator has requeued. An
// operator asks for a record again, but weir only asks for another attempt. So if such a letter moves to another sink,
// only an operator's requeue may repeat a record there.
//
// The difference is stored in the letter's reason, which earlier releases show as any other. The next failure of the
// letter replaces that reason.
package autorequeue

import "strings"

// suffix is stored, and must not change. It follows the reason, because scripts select letters by how that begins.
const suffix = " (requeued automatically)"

// Mark returns the reason of a letter that weir requeues by itself.
func Mark(reason string) string { return Unmark(reason) + suffix }

// Unmark is the inverse of Mark. It returns any other reason as it is.
func Unmark(reason string) string { return strings.TrimSuffix(reason, suffix) }

// IsMarked reports whether a reason comes from Mark.
func IsMarked(reason string) bool { return strings.HasSuffix(reason, suffix) }
