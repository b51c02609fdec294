package handoff

import (
	"bytes"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/wab/record"
)

func TestAFilteredRecordIsCopiedOnlyOnceARuleWantsIt(t *testing.T) {
	changes := map[string]func(*world, *pod) *pod{
		"reload": func(w *world, p *pod) *pod {
			d := p.engine.Deliveries[0]
			sink, options, _ := p.describeSinks(p.records)[0].Open(d)
			w.must(d.Restart(sink, &options))
			return p
		},
		"restart": func(w *world, p *pod) *pod {
			p.kill()
			return w.restart(p.volume)
		},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.rules = host.Rules{ID: 1, Match: func(r *record.Record) bool { return bytes.Contains(r.Payload, []byte(`"k0"`)) }}
				w.setOutage(true)
				p := w.start()
				p.engine.Deliveries[0].Pause(true) // or else the drain would finish the unwanted records
				p.push(100)
				time.Sleep(3 * copyTime)
				w.locked(func() {
					for _, r := range p.volume.pushed {
						if hasCopy := r.fates[0].objects > 0; hasCopy != (r.key == 0) {
							t.Fatalf("record %d of key %d has a copy: %t", r.number, r.key, hasCopy)
						}
						r.fates[0].isExcused = r.key != 0
					}
				})

				w.rules = host.Rules{}
				p = change(w, p)
				if result := p.stop()[0]; result != (Result{HandedOff: 100, IsComplete: true}) {
					t.Errorf("the stop reports %+v", result)
				}
				w.locked(func() {
					for _, r := range p.volume.pushed {
						r.fates[0].isExcused = false
					}
				})
				w.setOutage(false)
				w.start()
				w.settle(2 * time.Minute)
			})
		})
	}
}
