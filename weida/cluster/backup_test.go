//go:build cluster

package cluster

import (
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"
)

func TestLaterBackupIsRefused(t *testing.T) {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write([]byte(`{"replicas":"of another type","version":2}` + "\n"))
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	if err := new(Node).Restore(t.Context(), &b); err == nil || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("got %v, want an error that names the version", err)
	}
}
