//go:build !nos3

package s3client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnErrorDoesNotQuoteACredentialProcess(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte("[default]\ncredential_process = echo note ZQsecret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", file)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file+".none")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE"} {
		t.Setenv(name, "")
	}
	client, err := New(t.Context(), Options{Endpoint: "http://127.0.0.1:1"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = client.Credentials.Retrieve(t.Context())
	if err == nil || strings.Contains(err.Error(), "ZQ") || !strings.Contains(err.Error(), "credential_process") {
		t.Error(err)
	}
}
