package wabstore_test

import (
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/lyingfs"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestWrongAttributesRefuseAndLoseNoMessage(t *testing.T) {
	for _, lie := range lyingfs.All() {
		t.Run(string(lie), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := options(lyingfs.New(vfstest.NewDisk(), lie))
				w := newFixture()
				const perRun = 20
				for run := range 3 {
					if err := w.open(opts); err != nil {
						t.Fatal(err)
					}
					w.q.Grant(w.key, 100)
					for range perRun {
						w.admit(w.message(5000))
						w.run()
					}
					want := (run + 1) * perRun
					if len(w.confirmed) != want || len(w.out) != want || len(w.refused) > 0 {
						t.Errorf("%d messages are confirmed and %d delivered, want %d; refusals: %v", len(w.confirmed),
							len(w.out), want, w.refused)
					}
					if err := w.store.Close(); err != nil {
						t.Fatal(err)
					}
				}
			})
		})
	}
}
