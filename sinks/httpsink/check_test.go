package httpsink

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/auth"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestACheckRejectsOnlyWhatNeedsNoServer(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	token := sinktest.File(t, "key\n")
	oauth := auth.OAuth{TokenURL: e.URL, ClientID: "weir", SecretFile: token}
	for name, c := range map[string]struct {
		o     Options
		ahead time.Duration
		want  string
	}{
		"a missing field": {o: Options{URL: e.URL + "/{.order}"}, want: "{.order} is missing"},
		"OAuth":           {o: Options{URL: e.URL, OAuth: oauth}},
		"requests":        {o: Options{URL: e.URL, Format: FormatRequest}},
		"Loki":            {o: Options{URL: e.URL, Preset: PresetLoki}},
		"Splunk":          {o: Options{URL: e.URL, Preset: PresetSplunk, TokenFile: token}},
		"InfluxDB":        {o: Options{URL: e.URL + "?db=a", Preset: PresetInfluxDB}},
		"Elasticsearch":   {o: Options{URL: e.URL + "/logs", Preset: PresetElasticsearch}},
		"a limit that the server may have raised": {
			o: Options{URL: e.URL, Preset: PresetVictoriaLogs}, ahead: 1000 * time.Hour,
		},
	} {
		cfg, _ := resolve(c.o)
		r := &sinktest.BatchOf(string(cfg.sample().Payload)).Records[0]
		r.Appended = time.Now().Add(c.ahead)
		check := sinks.AbilitiesOf(sinktest.Open(t, New, c.o)).Check
		for range 2 {
			if got := check(t.Context(), 0, r); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		}
	}
	if got := e.all(); len(got) > 0 {
		t.Errorf("the server got %+v", got)
	}
}
