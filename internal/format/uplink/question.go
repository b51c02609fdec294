package uplink

import (
	"encoding/binary"
	"time"
)

// A delivery question asks a hub whether it has delivered all of the sender's records. See docs/weida/protocol.md,
// "Record batches".
const (
	// QuestionExtension makes an empty batch a question, and holds the sender's hop. On the confirm, it means yes.
	QuestionExtension = 73
	// QuestionTimeout is how long a hub tries to answer yes, and how long an edge withholds records for that answer.
	QuestionTimeout = 2 * time.Second
)

// answersQuestions is a flag of a share, like inOrder.
const answersQuestions = 2

// ShareOfHub is like Share for a receiver that answers delivery questions.
func ShareOfHub(batches int, needsOrder bool) string {
	flags := byte(answersQuestions)
	if needsOrder {
		flags |= inOrder
	}
	return string(append(binary.AppendUvarint(nil, uint64(batches)), flags))
}

// IsOfHub reports whether the BatchExtension of a confirm is from a hub that answers delivery questions.
func IsOfHub(share string) bool { return hasFlag(share, answersQuestions) }

// LastHop returns the entry in Via of the weir that has sent the record, or "" if there is none.
func (h *Head) LastHop() string { return h.Via[max(len(h.Via)-HopBytes, 0):] }

// HopOfQuestion returns the hop in the QuestionExtension of a request, or "" if it names none.
func HopOfQuestion(question string) string {
	if len(question) < HopBytes {
		return ""
	}
	return question[:HopBytes]
}
