package condition

import (
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// configuration finds out whether weir runs with other settings than the last reload asked for.
func (j *judge) configuration() {
	if len(j.InvalidSecrets) > 0 {
		j.add(admin.Condition{
			Name: "secret_invalid", Level: admin.Warn, Fact: "A secret or certificate file is invalid.",
			Remedy: strings.Join(j.InvalidSecrets, ". ") + ". Correct the file, or a new connection or the next " +
				"start may fail",
		})
	}
	if j.ReloadError != "" {
		j.add(admin.Condition{
			Name: "reload_failed", Level: admin.Warn, Fact: "The last reload failed.",
			Remedy: lastError(j.ReloadError) + "Correct the configuration, then run: weir reload",
		})
	}
	if len(j.NeedRestart) == 0 {
		return
	}
	remedy := "Restart weir, or undo the change and run: weir reload"
	if j.has("restart_loses_lines") {
		remedy = "Wait until weir has read the deleted files, and only then restart it"
	}
	j.add(admin.Condition{
		Name: "restart_pending", Level: admin.Warn, Remedy: remedy,
		Fact: "A restart is needed to apply " + strings.Join(j.NeedRestart, ", ") + ".",
	})
}
