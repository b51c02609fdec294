package sqlsink

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/weir-agent/weir/internal/field"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// DeclareFields declares the settings columns and time_field. The table is behind a pointer so that a sink's
// Options can be compared.
func DeclareFields(s *setting.Section, columns **map[string]string, timeField *string) {
	if *columns == nil {
		*columns = new(map[string]string)
	}
	s.Map("columns", *columns, `Your own columns and their fields, as a table like { customer = "{.customer.id}", `+
		`at = "{time}" }. With these, the table needs no column named payload.`)
	field.DeclareTime(s, timeField)
}

func (d Dialect) checkFields(f *setting.Faults, o Options) {
	field.CheckTime(f, o.TimeField)
	if o.Fields == nil {
		return
	}
	own := []string{o.Columns.ID, o.Columns.Payload, o.Columns.Segment, o.Columns.Index, o.Columns.Appended}
	for name, text := range *o.Fields {
		t, err := field.Parse(text)
		switch {
		case name == "" || len(name) > d.MaxNameBytes || strings.Contains(name, "\x00"):
			f.Add("columns", "%q is not a name of 1 to %d bytes", name, d.MaxNameBytes)
		case slices.Contains(own, name):
			f.Add("columns", "%q is already filled by another setting", name)
		case err != nil:
			f.Add("columns", "%s: %v", name, err)
		case !t.HasFields():
			f.Add("columns", `%s: %q names no field: write "{.%s}"`, name, text, strings.TrimPrefix(text, "."))
		}
	}
}

// Class says how a value must be written for a column's type.
type Class int

// The server parses and checks the text of every class. The classes cover what it would misread.
const (
	Text Class = iota
	Integer
	Time
	Date
	JSON
)

// Field is a column of the setting columns.
type Field struct {
	Name  string
	Class Class
	// InKey says that the column is part of the key that drops repeats, where NULL would equal nothing.
	InKey bool

	template field.Template
}

// IsTime reports whether the column is known to get times, whatever the records say.
func (f Field) IsTime() bool {
	return f.template.With("x") == "x" && f.template.Names("time", "appended")
}

// FieldsOf returns the columns of a setting that has passed Check, sorted by name.
func FieldsOf(columns map[string]string) (all []Field) {
	for _, name := range slices.Sorted(maps.Keys(columns)) {
		t, _ := field.Parse(columns[name])
		all = append(all, Field{Name: name, template: t})
	}
	return all
}

// Row is a record on its way to a table.
type Row struct {
	*record.Record
	// Values has the text for each Field, or nil for NULL.
	Values []*string
	// Outcome is the record's place in the result of Deliver.
	Outcome *sinks.Outcome
}

// Rows returns the records of b that have no outcome in out. It stores a Reject in out for those that fail
// rule, or have a value that its column cannot take. A time is in UTC, and is followed by zone.
func Rows(b sinks.Batch, out []sinks.Outcome, rule Rule, reader *field.Reader, fields []Field, zone string) []Row {
	rows := make([]Row, 0, len(b.Records))
	for i := range b.Records {
		if out[i].Verdict != sinks.Invalid {
			continue
		}
		row := Row{Record: &b.Records[i], Outcome: &out[i]}
		reason := ""
		if rule != nil {
			reason = rule(row.Payload)
		}
		if reason == "" && len(fields) > 0 {
			row.Values, reason = valuesOf(reader.Open(row.Record, b.Shard), fields, zone)
		}
		if reason != "" {
			out[i] = sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: sinks.CleanReason(reason)}
			continue
		}
		rows = append(rows, row)
	}
	return rows
}

func valuesOf(r *field.Record, fields []Field, zone string) (values []*string, reason string) {
	values = make([]*string, len(fields))
	for i, f := range fields {
		v := r.Value(f.template)
		if v.Type == gjson.Null && f.InKey {
			return nil, "the record has no value for the column " + f.Name + ", which is part of the key"
		}
		if v.Type == gjson.Null {
			continue
		}
		text, err := f.Class.format(v, zone)
		if err != nil {
			return nil, fmt.Sprintf("the value for the column %s %v", f.Name, err)
		}
		values[i] = &text
	}
	return values, ""
}

func (c Class) format(v gjson.Result, zone string) (string, error) {
	text := field.TextOf(v)
	if !utf8.ValidString(text) {
		return "", errors.New("is not UTF-8")
	}
	switch c {
	case Integer:
		return formatInteger(text)
	case JSON:
		if v.Raw == "" { // it is not from the record's JSON
			return string(gjson.AppendJSONString(nil, text)), nil
		}
		return v.Raw, nil
	case Time, Date:
		at, ok := field.ParseTime(text)
		if !ok { // the server would take "now", which differs on a resend
			return "", errors.New("is not a time")
		}
		if c == Date {
			return at.Format(time.DateOnly), nil
		}
		return at.Format("2006-01-02 15:04:05.999999") + zone, nil
	}
	return text, nil
}

// formatInteger takes 3.0 and 3e2, which PostgreSQL would refuse, and refuses 3.5, which MySQL would round.
func formatInteger(text string) (string, error) {
	switch text {
	case "true":
		return "1", nil
	case "false":
		return "0", nil
	}
	if strings.Trim(text, "+-0123456789") == "" {
		return text, nil
	}
	x, err := strconv.ParseFloat(text, 64)
	if err != nil || x != math.Trunc(x) || math.Abs(x) >= 1<<53 {
		return "", errors.New("is not a whole number")
	}
	return strconv.FormatInt(int64(x), 10), nil
}

// WithoutPayload is the rule for a table that keeps only fields. Nothing would be left of plain text.
func WithoutPayload(fields []Field) Rule {
	keepsText := slices.ContainsFunc(fields, func(f Field) bool { return f.template.Names("message") })
	if keepsText {
		return nil
	}
	return func(payload []byte) string {
		if field.ParseJSON(string(payload)).Type != gjson.JSON {
			return "the record is not a JSON object, and the table has no payload column"
		}
		return ""
	}
}
