package pasted

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
)

// timeout takes a number of units, a duration like 5s, or one like PT5S, as R2DBC has it.
func timeout(key string, unit time.Duration) action {
	return func(t *translation, o option) error {
		d, err := parseTimeout(o.value, unit)
		if err != nil {
			return errValue
		}
		if d <= 0 { // weir never waits forever
			return drop(t, o)
		}
		t.Set(key, units.FormatDuration(d))
		return nil
	}
}

func parseTimeout(value string, unit time.Duration) (time.Duration, error) {
	if isNumber := strings.Trim(value, "-.0123456789") == ""; isNumber {
		return time.ParseDuration(value + strings.TrimPrefix(unit.String(), "1"))
	}
	return time.ParseDuration(strings.TrimPrefix(strings.ToLower(value), "pt"))
}

// maxPlainSeconds is the largest number that the option timeout of a URL is believed to count in seconds.
const maxPlainSeconds = 300

// plainTimeout translates the option that is only called timeout. .NET and Python count the time to connect in
// seconds, and Go gives it a unit. Rails counts milliseconds, and uses them only for SQLite, although many of its URLs
// for other servers have pool=5&timeout=5000.
func plainTimeout(t *translation, o option) error {
	n, err := strconv.Atoi(o.value)
	hasPool := slices.ContainsFunc(t.options, func(other option) bool { return other.name == "pool" })
	isNumberInURL := err == nil && !t.isDotNet
	looksLikeRails := hasPool || n > maxPlainSeconds
	if isNumberInURL && looksLikeRails {
		return drop(t, o)
	}
	return timeout("connect_timeout", time.Second)(t, o)
}

// mysqlConnectTimeout translates connectTimeout, which Java and Node count in milliseconds, and .NET in seconds.
func mysqlConnectTimeout(t *translation, o option) error {
	if t.isDotNet {
		return timeout("connect_timeout", time.Second)(t, o)
	}
	return timeout("connect_timeout", time.Millisecond)(t, o)
}
