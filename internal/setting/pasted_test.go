package setting

import (
	"encoding/base64"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestASlashDoesNotMakeASecretAPath(t *testing.T) {
	for _, secret := range []string{
		"wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "/k9Qz7RfXw2LpB4vTn8YcHs1MdGe6JuA3oWi5KxZ", "q8Zr/T2mXv9LpK4wYb7NcA==",
		"Bearer q8Zr/T2mXv9LpK4wYb7NcA", "AKIAIOSFODNN7EXAMPLE:wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
		"-----BEGIN PRIVATE KEY-----\nMC4C/AQAw\n-----END PRIVATE KEY-----",
		"1//0gK9Qz7RfXw2LpB4vTn8-YcHs1MdGe6JuA3oWi5KxZ_q8ZrT2mXv9LpK4wYb7NcA",
	} {
		if got := SafeName(secret); got != hidden {
			t.Errorf("%q is shown", got)
		}
	}
	for _, path := range []string{
		"/Users/Ada/Secrets/AWSKey2024", "/run/secrets/DB2PasswordV3", "/tmp/tmp.x9KqAb3dEf/token", "secrets/S3Key",
		"certs/ProdDB2024/ClientKey1", "/DATA/WEIR/PROD/KEY1", "C:/ProgramData/Weir/Key1", "k8s/MyApp-Prod/db_Key1",
		"../Q9x/K7mD3nG/bPxRf1CyZ", "Production2/Postgres16/Password", "etc/ssl/private/weir01", "/srv/aB3dE9xQ/kL7mN2pR",
		"/Volumes/My Disk/aB3dE9xQ/kL7mN2pR", "/var/lib/kubelet/pods/0f3c9a1e-77b2-4c55-9d0e-5a1b2c3d4e5f/volumes/Key",
	} {
		if got := SafeName(path); got != path {
			t.Errorf("%s is hidden", path)
		}
	}
}

// A random text can look like a path by chance, so the test limits how often it does.
func TestRandomKeysAreHidden(t *testing.T) {
	const keys, tolerated = 10_000, 10
	random := rand.NewChaCha8([32]byte{})
	for _, size := range []int{16, 24, 30, 32, 48} {
		key := make([]byte, size)
		var shown []string
		for range keys {
			_, _ = random.Read(key) // cannot fail
			if text := base64.StdEncoding.EncodeToString(key); SafeName(text) == text {
				shown = append(shown, text)
			}
		}
		t.Logf("%d bytes: %d of %d keys are shown", size, len(shown), keys)
		if len(shown) > tolerated {
			t.Errorf("%d bytes: these are shown: %s", size, strings.Join(shown[:tolerated], " "))
		}
	}
}
