//go:build !nomysql

package mysqlsink

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/weir-agent/weir/internal/format/redact"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/sqlsink"
	"github.com/weir-agent/weir/sinks/setup"
)

// outcomeOf maps a statement's result to the outcome of all its rows.
func outcomeOf(err error) sinks.Outcome {
	if err == nil {
		return sinks.Outcome{Verdict: sinks.Delivered}
	}
	o := sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason(err.Error())}
	if _, ok := errors.AsType[*setup.ConfigError](err); ok {
		o.Verdict = sinks.Hold
	} else if errors.Is(err, mysql.ErrPktTooLarge) {
		o.Verdict = sinks.Split
	} else if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		o.Verdict = verdictOf(e)
		text := fmt.Sprintf("error %d (%s): %s", e.Number, e.SQLState[:], withoutValues(e))
		if isReadOnly(e) {
			text = "the server is read-only: " + text
		}
		o.Reason = sqlsink.Reason(text, err)
	}
	return o
}

// rowValues matches row data in server messages, so that it can be removed from reasons.
var rowValues = regexp.MustCompile(`(?s)((?:entry|value:?)) '.*'( for )`)

var number = regexp.MustCompile(`-?\d+`)

// withoutValues returns the server's message without the values of rows.
func withoutValues(e *mysql.MySQLError) string {
	switch e.Number {
	case cannotBeNull, 1264, 1265, 1406, 3819: // these quote only a column or a constraint
		return e.Message
	case noPartition:
		return number.ReplaceAllString(e.Message, redact.Mark)
	}
	if rowValues.MatchString(e.Message) {
		return rowValues.ReplaceAllString(e.Message, "$1$2")
	}
	if verdictOf(e) == sinks.Reject || strings.Contains(e.Message, ": '") {
		return redact.Quoted(e.Message)
	}
	return e.Message
}

func isReadOnly(e *mysql.MySQLError) bool {
	switch e.Number {
	case 1792, 1836: // a read-only transaction, read-only mode
		return true
	case 1290: // some option prevents the statement
		return strings.Contains(e.Message, "read-only")
	}
	return false
}

func isFromTrigger(e *mysql.MySQLError) bool {
	return e.Number == signaled || string(e.SQLState[:2]) == "45"
}

// verdictOf implements the table in the package comment.
func verdictOf(e *mysql.MySQLError) sinks.Verdict {
	switch e.Number {
	case 1153, 1390: // larger than max_allowed_packet, too many placeholders
		return sinks.Split
	case 1105: // unknown error
		if strings.Contains(e.Message, "max_allowed_packet") {
			return sinks.Split
		}
	case 1364, 1526: // no default, no partition
		return sinks.Hold
	case 1118, 1265, 1366, 3819, 4025: // row too large, truncated, bad string, CHECK (MySQL, MariaDB)
		return sinks.Reject
	}
	switch string(e.SQLState[:2]) {
	case "28", "42":
		return sinks.Hold
	case "22", "23", "45":
		return sinks.Reject
	}
	return sinks.Retry
}
