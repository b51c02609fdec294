package weidasink

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/web"
)

func TestAnUnusableHubIsReportedAndCostsLittle(t *testing.T) {
	testtier.Extended(t)
	for fault, want := range map[string]struct{ state, reason string }{
		"stale fingerprint": {"refused", "different key"},
		"unknown edge":      {"refused", "handshake failed"},
		"wrong path":        {"refused", `no queue at "` + path + `x"`},
		"never up":          {"down", "not responding"},
		"lost":              {"down", "not responding"},
		"broken":            {"failing", ""},
	} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				healthy, bad := s.hub(), s.hub()
				stranger := checked(weida.GenerateIdentity()).Fingerprint()
				switch fault {
				case "stale fingerprint":
					bad.url = strings.Replace(bad.url, bad.key.Fingerprint().String(), stranger.String(), 1)
				case "unknown edge":
					bad = s.hubTrusting(new(weida.TrustPins(stranger)))
				case "wrong path":
					bad.url += "x"
				}
				bad.fault.Store(fault)
				bad.socket.isCut.Store(fault == "never up")
				sink := s.connected(healthy.url, bad.url)
				lines := make(logLines, 100)
				sink.Abilities().LogTo(slog.New(slog.NewTextHandler(lines, nil)))
				bad.socket.isCut.Store(want.state == "down")
				time.Sleep(15 * time.Second)
				send := func(d time.Duration) {
					for began := time.Now(); time.Since(began) < d; time.Sleep(testtier.Size(5, time.Duration(1)) * time.Second) {
						if out := sink.Deliver(s.Context(), noise(1, 100)); !allDelivered(out) {
							s.Fatalf("got %+v", out)
						}
						sink.reportBacklog(uint64(time.Since(began)))
					}
				}
				send(5 * time.Minute)
				bad.socket.bytes.Store(0)
				send(20 * time.Minute)
				daily := float64(bad.socket.bytes.Load()) * 3 * 24 / 1e6
				s.Logf("%.1f MB a day", daily)
				if daily > 20 || daily == 0 {
					s.Error("want further attempts, of at most 20 MB a day")
				}
				got := sink.Abilities().Receivers()
				if got[0].State != "reachable" || got[1].State != want.state || !strings.Contains(got[1].LastError, want.reason) {
					s.Errorf("got %+v, want %+v", got, want)
				}
				if len(lines) != 1 || !strings.Contains(<-lines, bad.url) {
					s.Error("want one log line that names the hub")
				}
			})
		})
	}
}

func TestTheBackoffEndsWhenAStandbyIsNeeded(t *testing.T) {
	for _, wasUp := range []bool{false, true} {
		for _, fault := range []string{"down", "out of room"} {
			simulate(t, func(s *simulation) {
				first, standby := s.hub(), s.hub()
				standby.socket.isCut.Store(!wasUp)
				sink := s.connected(first.url, standby.url)
				standby.socket.isCut.Store(true)
				s.run(func(ctx context.Context) error { // as the daemon does
					for beat.Sleep(ctx, time.Second) {
						sink.reportBacklog(0)
					}
					return nil
				})
				time.Sleep(10 * time.Minute)
				standby.socket.isCut.Store(false)
				first.fault.Store(fault)
				first.socket.isCut.Store(fault == "down")
				began := time.Now()
				for !allDelivered(sink.Deliver(s.Context(), noise(1, 10))) && time.Since(began) < time.Minute {
					time.Sleep(time.Second)
				}
				if took := time.Since(began); took > 12*time.Second {
					s.Errorf("%s, was up %t: the standby was used after %v", fault, wasUp, took)
				}
			})
		}
	}
}

func TestASlowHubDelaysABacklogLittle(t *testing.T) {
	testtier.Extended(t)
	// The rates are those of the hubs' networks, in bytes a second.
	drainTo := func(rates ...int64) (took time.Duration) {
		simulate(t, func(s *simulation) {
			var hubs []*hub
			for i, rate := range rates {
				hubs = append(hubs, s.hub())
				hubs[i].socket.perSecond.Store(rate)
			}
			began := time.Now()
			s.awaitStored(len(s.edge(strings.Join(urlsOf(hubs), ","), 8<<20, []int{1000})), hubs...)
			took = time.Since(began)
		})
		return took
	}
	const healthy, slow = 4_000_000, 60_000
	alone := drainTo(healthy)
	for rates, most := range map[[2]int64]float64{{healthy, slow}: 1.3, {slow, healthy}: 1.3, {healthy, healthy}: 1} {
		ratio := float64(drainTo(rates[:]...)) / float64(alone)
		t.Logf("%v: %.2f times %v", rates, ratio, alone)
		if ratio > most {
			t.Errorf("want at most %v", most)
		}
	}
}

// It runs in real time, because TCP is not simulated.
func TestAFallbackRelievesAFullHub(t *testing.T) {
	for _, keepOrder := range []bool{false, true} {
		s := &simulation{T: t, network: simnet.New(1, simnet.Conditions{})}
		direct, fallback := s.hub(), s.hub()
		overTCP := checked(web.Bind(fallback.listener, "127.0.0.1:0", weida.ServerTLS{Identity: fallback.key}, web.Options{}))
		o := Options{URL: overTCP.URL(path) + "," + direct.url, SilenceTimeout: long, ConnectTimeout: long, Timeout: long}
		sink := checked(newSink(o, s.network.Listen()))
		t.Cleanup(func() { _ = sink.Close() })
		sink.Abilities().AwaitReceivers(t.Context())
		batch := sinktest.BatchOf("a", "b")
		batch.KeepOrder = keepOrder
		for _, fault := range []string{"", "", "out of room"} {
			direct.fault.Store(fault)
			if out := sink.Deliver(t.Context(), batch); !allDelivered(out) {
				t.Errorf("got %+v", out)
			}
		}
		if direct.stored.Load() != 4 || fallback.stored.Load() != 2 {
			t.Errorf("in order %t: the hub has %d records, and the fallback %d", keepOrder, direct.stored.Load(),
				fallback.stored.Load())
		}
	}
}
