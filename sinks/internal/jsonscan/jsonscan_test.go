package jsonscan

import (
	"encoding/json"
	"strings"
	"testing"
)

var documents = map[string]string{
	`{"a":{"a":1},"b":[{"a":1},{"a":"a"}],"c":"}\\","d":"\":"}`:              "",
	`[18446744073709551615,-9223372036854775808,0.1,0.10000000000000001,-0]`: "",
	`[1e300,1.50,0.0,"12345678901234567890123","\ud83d\ude00\\ud800"]`:       "",

	`{"a":1,"b":{},"a" :2}`:  "",
	`{"a":1,"\u0061":2}`:     "",
	`"\ud800"`:               "surrogate",
	`"\ude00\ud83d"`:         "surrogate",
	`18446744073709551617`:   "rounded",
	`[0.123456789012345678]`: "rounded",
	`1e-999`:                 "rounded",
	`1e999`:                  "rounded",
}

func TestLoss(t *testing.T) {
	for doc, want := range documents {
		if got := Loss([]byte(doc), true); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, want %q", doc, got, want)
		}
		if got := Loss([]byte(doc), false); want == "rounded" && got != "" {
			t.Errorf("%s, with exact numbers: %q", doc, got)
		}
	}
}

func FuzzLoss(f *testing.F) {
	for doc := range documents {
		f.Add([]byte(doc))
	}
	f.Fuzz(func(t *testing.T, doc []byte) {
		if json.Valid(doc) && Loss(doc, false) != "" && Loss(doc, true) == "" {
			t.Errorf("%q loses less with doubles", doc)
		}
	})
}
