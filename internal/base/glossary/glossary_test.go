package glossary

import "testing"

func TestAPageDefinesATermAtItsFirstUse(t *testing.T) {
	var page Page
	for _, part := range []struct{ text, want string }{
		{"WEIR_WAL_DIR, WALK", "WEIR_WAL_DIR, WALK"},
		{"in the WAL, the WAL's size", "in the write-ahead log (WAL), the WAL's size"},
		{"the write-ahead log (WAL)", "the WAL"},
		{"Mutual TLS (mTLS), or mutual TLS (mTLS)", "Mutual TLS (mTLS), or mTLS"},
		{"dead-letter queues", "dead-letter queues"},
		{"the dead-letter queue (DLQ)", "the dead-letter queue (DLQ)"},
	} {
		if got := page.Next(part.text); got != part.want {
			t.Errorf("Next(%q) = %q, want %q", part.text, got, part.want)
		}
	}
}
