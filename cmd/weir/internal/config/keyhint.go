package config

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
)

// KeyHints says that nothing is encrypted, if wab.key_env names a variable that has no key. Earlier releases start
// with such a configuration, so it is no error, and fails neither config check --strict nor status --check.
func (c *Config) KeyHints() []string {
	name := c.WAB.Key.Env
	if name == "" || strings.TrimSpace(os.Getenv(name)) != "" {
		return nil
	}
	where := "on disk"
	if c.Handoff.IsOn() {
		where = "on disk or in the hand-off's bucket"
	}
	return []string{fmt.Sprintf("wab.key_env: the variable %s is empty or not set, so records are NOT encrypted %s. "+
		"Set it to a key of 64 hex digits in weir's environment, and restart weir", setting.SafeName(name), where)}
}

// printKeyHints avoids the word warning, because scripts may fail on each warning that is not about a sink or a source.
func (c *Config) printKeyHints(w io.Writer) error {
	for _, hint := range c.KeyHints() {
		_, err := fmt.Fprintf(w, "hint: %s. If only this command lacks the variable, there is nothing to do\n", hint)
		if err != nil {
			return err
		}
	}
	return nil
}
