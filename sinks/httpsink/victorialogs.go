package httpsink

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/weir-agent/weir/internal/field"
	"github.com/weir-agent/weir/sinks"
)

// VictoriaLogs drops an entry beyond these limits, and reports success.
const (
	victoriaLineBytes = 256 << 10      // -insert.maxLineSizeBytes
	victoriaFields    = 1000           // -insert.maxFieldsPerLine
	victoriaFuture    = 48 * time.Hour // -futureRetention
	victoriaNameBytes = 128
)

func (s *settings) useVictoriaLogs() {
	s.defaultPath("/insert/elasticsearch/_bulk")
	s.useBulk()
	s.MaxRecordBytes = cmp.Or(s.MaxRecordBytes, victoriaLineBytes)
	s.keepsPart = true
	s.refusal = victoriaRefusal
	s.warning = "VictoriaLogs answers before it writes, and drops records older than its retention period"
	timeNames := s.victoriaNames("_time_field", "Vl-Time-Field", "_time")
	messageNames := s.victoriaNames("_msg_field", "Vl-Msg-Field", "_msg,message,msg,line")
	s.encode = func(dst []byte, r *field.Record) ([]byte, error) {
		dst = appendAction(dst, s.BulkAction, "", r.ID)
		d := beginDocument(dst, r)
		at, hasTime := d.firstTime(timeNames)
		if !hasTime || s.TimeField != "" { // the server takes the first member with the name
			at = r.Time()
			d.add(timeNames[0], at.Format(time.RFC3339Nano))
		}
		isLine := d.isText() || r.Details != nil
		if isLine && !slices.ContainsFunc(messageNames, d.has) {
			d.add(messageNames[0], r.Message())
		}
		d.addOrigin("host")
		text, err := d.end(s.IDField)
		if err != nil {
			return text, err
		}
		return text, s.victoriaDrops(text[len(dst):], d.own, at)
	}
}

// victoriaNames returns the members in which the server looks for something. If neither the URL nor a header
// names them, it has the server look in the usual ones.
func (s *settings) victoriaNames(parameter, header, usual string) []string {
	names := s.url.Query().Get(parameter)
	for name, value := range s.Headers {
		if strings.EqualFold(name, header) {
			names = cmp.Or(names, value)
		}
	}
	if names == "" && !s.overridesHeader(header) {
		s.presetHeader.Set(header, usual)
	}
	return strings.Split(cmp.Or(names, usual), ",")
}

// firstTime returns the time in the first of the members that exists. It is zero if only the server may read it.
func (d *document) firstTime(names []string) (at time.Time, exists bool) {
	for _, name := range names {
		first, _, _ := strings.Cut(name, ".")
		if !strings.Contains(d.own.Raw, first) && !strings.Contains(d.own.Raw, `\u`) { // much faster than Find
			continue
		}
		if v := field.Find(d.own, name); v.Type != gjson.Null {
			at, _ = field.ParseTime(field.TextOf(v))
			return at, true
		}
	}
	return time.Time{}, false
}

// victoriaDrops says why the server would drop a line, or returns nil.
func (s *settings) victoriaDrops(line []byte, own gjson.Result, at time.Time) error {
	if len(line) > s.MaxRecordBytes {
		return fmt.Errorf("the entry has %d bytes, more than the %d of sink.http.max_record_bytes",
			len(line), s.MaxRecordBytes)
	}
	for name := range own.ForEach {
		if len(name.Str) > victoriaNameBytes {
			return fmt.Errorf("VictoriaLogs drops an entry with a field name of more than %d bytes", victoriaNameBytes)
		}
	}
	if s.AcceptLoss {
		return nil
	}
	if time.Until(at) > victoriaFuture {
		return errors.New("VictoriaLogs drops an entry that is more than two days ahead: see sink.http.accept_loss")
	}
	mayBeWide := bytes.Count(line, []byte(":")) > victoriaFields
	if mayBeWide && countFields(gjson.ParseBytes(line), victoriaNameBytes) > victoriaFields {
		return fmt.Errorf("VictoriaLogs drops an entry with more than %d fields: see sink.http.accept_loss", victoriaFields)
	}
	return nil
}

// countFields counts the values of an object once it is flattened, down to names of room bytes.
func countFields(object gjson.Result, room int) (n int) {
	for name, value := range object.ForEach {
		if value.IsObject() && len(name.Str) < room {
			n += countFields(value, room-len(name.Str)-1)
		} else if value.Type != gjson.Null {
			n++
		}
	}
	return n
}

var victoriaStop = regexp.MustCompile(`cannot decode log message #(\d{1,9}) in /_bulk request: (cannot parse)?`)

// victoriaRefusal reads how many entries the server took before it stopped.
func victoriaRefusal(o sinks.Outcome, respBody []byte) reading {
	said := victoriaStop.FindSubmatch(respBody)
	if said == nil || o.Verdict != sinks.Reject {
		return reading{Outcome: o}
	}
	n, _ := strconv.Atoi(string(said[1]))
	return reading{Outcome: o, passed: n, kept: true, blames: said[2] != nil}
}
