package preset

import (
	"net/url"
	"testing"
)

func settingsFor(t *testing.T, address string) *Settings {
	parsed, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return &Settings{Address: address, URL: parsed}
}

func TestALongerPathKeepsItsEscapesAndItsQuery(t *testing.T) {
	s := settingsFor(t, "http://host/a%2Fb/?c=d")
	s.appendPath("/_bulk")
	if want := "http://host/a%2Fb/_bulk?c=d"; s.Address != want || s.URL.String() != want {
		t.Errorf("got %s and %s, want %s", s.Address, s.URL, want)
	}
}

func TestWithoutAPresetOnlyDatadogLimitsARecord(t *testing.T) {
	for path, isLimited := range map[string]bool{datadogPath: true, "/events": false} {
		s := settingsFor(t, "http://host"+path)
		newPlain(s)
		if (s.MaxRecordBytes == datadogRecordBytes) != isLimited {
			t.Errorf("%s: the limit is %d", path, s.MaxRecordBytes)
		}
	}
}
