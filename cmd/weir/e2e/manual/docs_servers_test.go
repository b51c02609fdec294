//go:build servers

package manual

import (
	"testing"
)

// TestDocumentsWorkWithServers runs the documents that TestDocumentsWork leaves out.
func TestDocumentsWorkWithServers(t *testing.T) { runDocuments(t, true) }
