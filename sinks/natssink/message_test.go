//go:build !nonats

package natssink

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestMessageCarriesAppendTime(t *testing.T) {
	r := sinktest.BatchOf("a").Records[0]
	r.Appended = time.Date(2026, 12, 1, 9, 11, 12, 0, time.UTC)
	m, err := new(Sink).message("s", field.NewReader("", "").Open(&r, 0))
	if err != nil {
		t.Fatal(err)
	}
	if got := m.Header.Get(AppendedHeader); got != "2026-12-01T09:11:12Z" {
		t.Errorf("%s is %q, want 2026-12-01T09:11:12Z", AppendedHeader, got)
	}
}

func TestAValueStaysOneToken(t *testing.T) {
	s := sinktest.Open(t, New, Options{URL: "nats://127.0.0.1:1", Subject: "orders.to-{.to}.new"})
	got := fmt.Sprint(s.subjectsOf(sinktest.BatchOf(`{"to":"a.> *\r\nb"}`, "text")))
	if want := "[orders.to-a______b.new orders.to-unknown.new] [orders.*.new]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
