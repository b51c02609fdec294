package handoff

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

// copyTime is enough for a record to be copied.
const copyTime = 2*simInterval + time.Second

// probePuts is how many writes the test of the bucket makes.
const probePuts = 2

var discard = slog.New(slog.DiscardHandler)

// orphan leaves a backlog in the bucket, with one object for each shard and each of counts.
func (w *world) orphan(counts ...int) *volume {
	w.setOutage(true)
	p := w.start()
	time.Sleep(time.Millisecond) // The first look must not divide the records.
	for _, n := range counts {
		p.push(n)
		time.Sleep(2 * copyTime)
	}
	p.stop()
	w.setOutage(false)
	return p.volume
}

func (w *world) requests() (r Requests) {
	w.locked(func() { r = w.bucket.requests })
	return r
}

func (w *world) wantStatus(p *pod, what string, holds func(*Status) bool) {
	w.t.Helper()
	if st := p.status(); !holds(st) {
		w.t.Errorf("want %s, but the status is %+v", what, st)
	}
}

func (w *world) wantLog(p *pod, text string) {
	w.t.Helper()
	if !strings.Contains(p.log.String(), text) {
		w.t.Errorf("the log output lacks %q:\n%s", text, p.log.String())
	}
}

func TestAHealthyFleetUploadsOnlyItsTest(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.addEndpoint()
		w.endpoints[1].latency = 300 * time.Millisecond
		p := w.start()
		rows := p.outbox.Begin(time.Time{})
		for range 600 {
			p.push(1)
			_, err := rows.Append([]byte(`{"key":"row"}`))
			w.must(err)
			time.Sleep(time.Second / 2)
		}
		time.Sleep(time.Second)
		p.stop()
		if r := w.requests(); r != (Requests{Put: 2, Get: 1, Delete: 1, List: r.List}) || w.missing() > 0 {
			t.Errorf("the requests are %+v, and %d deliveries are missing", r, w.missing())
		}
	})
}

// Of an idle pod, only the directory and the probe make requests, as TestAHealthyFleetUploadsOnlyItsTest shows.
func TestAHundredIdlePodsMakeUnder40000RequestsADay(t *testing.T) {
	simulate(t, 1, func(w *world) {
		c := &client{bucket: connection{w, &pod{w: w}}}
		ctx, cancel := context.WithTimeout(context.Background(), 24*time.Hour)
		defer cancel()
		for range 100 {
			failures := &trouble{failing: map[any]failure{}, log: discard}
			w.background.Go(func() { newDirectory(c, failures).run(ctx) })
			w.background.Go(func() { newProbe(c, "").run(ctx, ctx, failures) })
		}
		w.background.Wait()
		r := w.requests()
		t.Logf("%+v", r)
		if r.Put+r.Get+r.Delete+r.List >= 40_000 || r.Delete < 100*24/4 || r.List < 100*24*60/5 {
			t.Errorf("the requests are %+v", r)
		}
	})
}

// TestReplacedPodsLoseOnlyTheirLastSeconds is the ledger. The oracle checks each stop and each kill.
func TestReplacedPodsLoseOnlyTheirLastSeconds(t *testing.T) {
	simulate(t, 1, func(w *world) {
		produce := func(d time.Duration) {
			for range d / (time.Second / 10) {
				for _, p := range w.pods {
					p.push(1)
				}
				time.Sleep(time.Second / 10)
			}
		}
		for range 3 {
			w.start()
		}
		produce(10 * time.Second)
		w.setOutage(true)
		for i := range 10 {
			produce(3 * time.Second)
			p := w.pods[0]
			if i%2 == 0 {
				p.stop()
			} else {
				p.kill()
			}
			w.excuseUnsafe(p.volume)
			w.start()
		}
		w.setOutage(false)
		w.settle(time.Minute)
		w.wantDuplicates(0)
		expired := uint64(0)
		for _, p := range w.pods {
			expired += p.status().ExpiredAdoptions
		}
		if expired < 4 { // The first pod that was killed may have been adopted by one that has gone since.
			t.Errorf("%d adoptions were from an expired lease", expired)
		}
	})
}

func TestTheStatusFollowsABacklog(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setOutage(true)
		owner := w.start().push(30)
		w.wantStatus(owner, "30 records without a copy", func(h *Status) bool {
			return h.CopiedRecords == 0 && h.UncopiedRecords == 30
		})
		time.Sleep(copyTime)
		owner.push(5)
		w.wantStatus(owner, "30 copies", func(h *Status) bool {
			isRecent := h.UncopiedAgeSeconds <= simInterval.Seconds()
			return h.CopiedRecords == 30 && h.UncopiedRecords == 5 && isRecent && len(h.OwnBacklogs) == 1
		})

		other := w.start()
		other.engine.Deliveries[0].Pause(true)
		time.Sleep(time.Second)
		w.wantStatus(other, "a lease whose holder may be dead", func(h *Status) bool {
			return h.HeldBacklogs() == 1 && h.Backlogs[0].State == BacklogHeld && h.Busy
		})
		time.Sleep(2 * renewalPause)
		w.wantStatus(other, "a living holder", func(h *Status) bool { return h.HeldBacklogs() == 1 && !h.Busy })

		owner.kill()
		time.Sleep(leaseTime + time.Minute)
		w.wantStatus(other, "an unclaimed backlog", func(h *Status) bool {
			waits := h.AdoptionWaits == AdoptionWaitsForSink
			return h.UnclaimedBacklogs == 1 && h.UnclaimedAgeSeconds > 50 && waits && h.Busy
		})

		w.setOutage(false)
		other.engine.Deliveries[0].Pause(false)
		w.settle(10 * time.Second)
		time.Sleep(time.Second)
		w.wantStatus(other, "one finished adoption", func(h *Status) bool {
			isCounted := h.Adoptions == 1 && h.ExpiredAdoptions == 1 && h.AdoptedRecords == 35
			return isCounted && h.OtherBacklogs == 0 && !h.Busy && h.Failure == ""
		})
		w.wantLog(other, "level=WARN msg=\"adopting a backlog from an expired lease")
	})
}

func TestAFailingBucketDelaysNothingAndFailsTheStop(t *testing.T) {
	for name, weather := range map[string]weather{"down": down, "hanging": hanging} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.setWeather(weather)
				w.setOutage(true)
				p := w.start().push(10)
				time.Sleep(time.Minute)
				w.wantStatus(p, "a failure", func(h *Status) bool {
					return h.Failure != "" && h.FailedRequests > 0 && h.UncopiedRecords == 10 && h.UncopiedAgeSeconds > 55
				})
				w.setOutage(false)
				w.await("the deliveries", 10*time.Second, func() bool { return w.missing() == 0 })

				w.setOutage(true)
				p.push(7)
				began := time.Now()
				if result := p.stop()[0]; result.IsComplete || time.Since(began) > simStopTime {
					t.Errorf("after %v, the stop reports %+v", time.Since(began), result)
				}
				w.wantStatus(p, "an incomplete stop", func(h *Status) bool { return h.IncompleteStop })
				w.wantLog(p, `level=ERROR msg="the hand-off is incomplete`)
				w.wantLog(p, "records_not_copied=7")
			})
		})
	}
}

func TestAFailingBucketDoesNotFillTheMemory(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setWeather(down)
		w.orderKey = ""
		w.endpoints[0].latency = 2 * copyTime
		p := w.start()
		for range 10 {
			p.push(4)
			time.Sleep(4 * copyTime)
		}
		p.stop()
		if objects := p.handoff.sinks[0].copier.objects; len(objects) > 0 {
			t.Errorf("the copier keeps %d objects of delivered records", len(objects))
		}
	})
}

func TestAStopWithNothingToCopyNeedsNoBucket(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setWeather(hanging)
		p := w.start().push(10)
		time.Sleep(copyTime)
		began := time.Now()
		if result := p.stop()[0]; !result.IsComplete || time.Since(began) > lastRequestsTime {
			t.Errorf("after %v, the stop reports %+v", time.Since(began), result)
		}
	})
}

func TestAnOutageOfTheBucketDoesNotExpireTheLeases(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setOutage(true)
		w.start().push(10)
		time.Sleep(copyTime)
		var idle []*pod
		for range 10 {
			idle = append(idle, w.start())
		}
		time.Sleep(time.Minute)
		w.setWeather(hanging)
		time.Sleep(3 * time.Minute)
		w.setWeather(fine)
		time.Sleep(time.Minute)
		for _, p := range idle {
			w.wantStatus(p, "no adoption", func(h *Status) bool { return h.Adoptions == 0 && h.Failure == "" })
		}
	})
}

func TestRowsOfAnOutboxAreNeverCopied(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.setOutage(true)
		p := w.start()
		rows := p.outbox.Begin(time.Time{})
		for range 10 {
			p.push(2)
			_, err := rows.Append([]byte(`{"key":"row"}`)) // The oracle refuses an object with this record.
			w.must(err)
		}
		time.Sleep(time.Minute)
		if result := p.stop()[0]; result != (Result{HandedOff: 20, IsComplete: true}) {
			t.Errorf("the stop reports %+v", result)
		}
	})
}

func TestARestartContinuesItsBacklog(t *testing.T) {
	for name, end := range map[string]func(*pod){"stop": func(p *pod) { p.stop() }, "kill": (*pod).kill} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.setOutage(true)
				p := w.start()
				for range 3 {
					p.push(20)
					time.Sleep(copyTime)
					before := w.objectNames()
					end(p)
					p = w.restart(p.volume)
					time.Sleep(copyTime)
					if after := w.objectNames(); !slices.Equal(before, after) {
						t.Errorf("a restart has changed the bucket from %q to %q", before, after)
					}
				}
				w.wantStatus(p, "all copies", func(h *Status) bool { return h.CopiedRecords == 60 })
				w.start()
				time.Sleep(2 * leaseTime)
				w.setOutage(false)
				w.settle(time.Minute)
				w.wantDuplicates(0)
				if markers, _ := listMarkers(p.volume.disk); len(markers) > 0 {
					t.Errorf("the markers %v are left", markers)
				}
			})
		})
	}
}

// An object then reaches from a letter, which is older than the new source, across delivered records into the log.
func TestARestartAccountsForTheCopiesOfASinkThatHasGainedASource(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.endpoints[0].rejects = true
		p := w.startWith(podOptions{lacksOutbox: true})
		p.pushRejected()
		p.push(8)
		time.Sleep(time.Minute)
		w.setOutage(true)
		p.push(8)
		p.stop()
		w.takeObjects()
		w.restart(p.volume).stop()

		p = w.restart(p.volume)
		time.Sleep(copyTime)
		w.locked(func() { w.endpoints[0].rejects = false })
		w.setOutage(false)
		p.requeueDead()
		w.settle(2 * time.Minute)
		w.wantDuplicates(0)
	})
}

// In each case, the cursor passes positions whose records only the bucket has.
func TestADirectoryThatLacksItsRecordsLeavesTheirObjects(t *testing.T) {
	for name, lose := range map[string]func(*world, *pod){
		"a restored backup": func(w *world, p *pod) {
			backup := p.volume.disk.Clone()
			p.push(40)
			time.Sleep(copyTime)
			p.kill()
			p.volume.disk = backup
		},
		"a power cut": func(w *world, p *pod) {
			w.durability = record.Buffered
			p.push(40)
			w.await("the copies", copyTime, func() bool { return p.status().CopiedRecords == 80 })
			image := p.volume.disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			p.kill()
			p.volume.disk = image
		},
		"a deleted segment": func(w *world, p *pod) {
			p.stop()
			w.must(p.volume.disk.Remove(p.volume.files("shard_00/seg_00000001")[0]))
		},
		"a damaged record": func(w *world, p *pod) {
			p.stop()
			p.volume.damageRecord(w, "shard_00/seg_00000001")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.setOutage(true)
				p := w.start().push(40)
				p.volume.isDisordered = true
				time.Sleep(copyTime)
				lose(w, p)
				w.setOutage(false)
				w.restart(p.volume).push(100)
				w.settle(time.Minute)
			})
		})
	}
}

// files returns the files whose names contain some text.
func (v *volume) files(text string) []string {
	return slices.DeleteFunc(v.disk.Names(), func(name string) bool { return !strings.Contains(name, text) })
}

// damageRecord damages the last payload in each file whose name contains some text.
func (v *volume) damageRecord(w *world, text string) {
	w.t.Helper()
	damaged := 0
	for _, name := range v.files(text) {
		content, _ := v.disk.Bytes(name)
		if at := strings.LastIndex(string(content), "confidential"); at >= 0 {
			w.must(v.disk.FlipBit(name, int64(at), 0))
			damaged++
		}
	}
	if damaged == 0 {
		w.t.Fatalf("no file %s has a record", text)
	}
}

func TestTwoWeirsOnCopiesOfOneDirectoryLoseNothing(t *testing.T) {
	for _, ignoresConditions := range []bool{false, true} {
		simulate(t, 1, func(w *world) {
			w.bucket.ignoresConditions = ignoresConditions
			w.setOutage(true)
			first := w.start().push(20)
			time.Sleep(copyTime)
			second := w.restart(first.volume.snapshot(w))
			for range 10 { // Both use the same positions for different records.
				first.push(5)
				second.push(7)
				time.Sleep(copyTime)
			}
			second.kill()
			w.setOutage(false)
			w.settle(2 * time.Minute)
		})
	}
}

func TestALostDeadLetterComesBackFromTheBucket(t *testing.T) {
	for name, lose := range map[string]func(*world, *volume){
		"damaged": func(w *world, v *volume) { v.damageRecord(w, "letters_") },
		"deleted": func(w *world, v *volume) { w.must(v.disk.Remove(v.files("letters_")[0])) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.endpoints[0].rejects = true
				p := w.start()
				p.pushRejected()
				p.push(10)
				time.Sleep(time.Minute)
				p.stop()
				lose(w, p.volume)
				w.locked(func() { w.endpoints[0].rejects = false })
				p = w.restart(p.volume)
				w.await("the letter", time.Minute, func() bool { return p.letters(deadletter.Dead) == 1 })
				p.requeueDead()
				w.settle(time.Minute)
			})
		})
	}
}

func TestDamageWhileRunningLosesNothing(t *testing.T) {
	readLittleAhead := func(w *world) {
		w.orderKey = ""
		w.batchRecords = 1
		w.padding = strings.Repeat("x", 20_000)
	}
	t.Run("at the owner", func(t *testing.T) {
		simulate(t, 1, func(w *world) {
			readLittleAhead(w)
			p := w.start()
			p.volume.isDisordered = true
			p.engine.Deliveries[0].Pause(true)
			p.push(600)
			time.Sleep(copyTime)
			p.volume.damageRecord(w, "shard_00/seg_00000050")
			p.engine.Deliveries[0].Pause(false)
			w.settle(time.Minute)
			w.wantLog(p, "the data directory has lost some of their records")
		})
	})
	t.Run("at the adopter", func(t *testing.T) {
		simulate(t, 1, func(w *world) {
			readLittleAhead(w)
			w.orphan(600)
			p := w.start()
			w.await("the adoption", time.Second, func() bool { return p.status().AdoptedBacklogs == 1 })
			p.engine.Deliveries[0].Pause(true)
			time.Sleep(copyTime)
			p.volume.damageRecord(w, "shard_00/seg_00000100")
			p.engine.Deliveries[0].Pause(false)
			w.settle(time.Minute)
			w.wantLog(p, "reading them from the bucket again")
			w.wantDuplicates(0)
		})
	})
}

func TestRivalsAdoptABacklogOnce(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(100, 100)
		for range 4 {
			w.start()
		}
		w.settle(10 * time.Second)
		w.wantDuplicates(0)
	})
}

func TestAStoppedAdopterLeavesOnlyTheUndeliveredRecords(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(3000)
		for range 3 {
			p := w.start()
			time.Sleep(time.Second)
			p.stop()
		}
		if missing := w.missing(); missing == 0 || missing == 3000 {
			t.Fatalf("%d records are missing, so no adopter has stopped halfway", missing)
		}
		w.start()
		w.settle(time.Minute)
		w.wantDuplicates(0)
	})
}

func TestTheManySmallObjectsOfALongOutageAreAdoptedQuickly(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orderKey = ""
		w.setOutage(true)
		p := w.start()
		for range 10 * time.Minute / simInterval {
			p.push(2)
			time.Sleep(simInterval)
		}
		p.stop()
		if objects := len(w.objectNames()); objects < 500 || objects > 600 {
			t.Errorf("300 intervals have left %d objects of two shards", objects)
		}
		w.setOutage(false)
		w.start()
		w.settle(10 * time.Second)
	})
}

func TestAnObjectThatVanishesOrIsDeniedDoesNotBlockTheAdopter(t *testing.T) {
	for _, vanishes := range []bool{true, false} {
		simulate(t, 1, func(w *world) {
			w.orphan(4)
			backlog, _, _ := strings.Cut(w.objectNames()[0], "/")
			first := backlogName(backlog).path(objectName{records: 1, token: env{}.token()})
			w.plant(first, nil)
			w.locked(func() {
				w.bucket.denies = func(name string) bool {
					if name == first && vanishes {
						delete(w.bucket.objects, first)
					}
					return name == first
				}
			})
			p := w.start()
			time.Sleep(copyTime)
			w.wantStatus(p, "a refusal only of an object that exists", func(h *Status) bool {
				return (h.RefusedObjects == 0) == vanishes && (w.missing() == 0) == vanishes && !h.Busy
			})
		})
	}
}

func TestTheSpilledRecordsOfABusyKeyKeepTheirOrder(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.durability = record.Buffered
		w.batchRecords = 10
		w.thresholds = new(threshold.Set)
		w.thresholds.Values[threshold.WindowBytes] = 32 << 10
		w.endpoints[0].latency = 200 * time.Millisecond
		p := w.start()
		for range 2000 {
			p.pushOne(0, sound)
		}
		p.push(orderKeys)
		time.Sleep(copyTime)
		if p.engine.Deliveries[0].Undelivered().Spill() == nil {
			t.Fatal("nothing is spilled")
		}
		p.kill()
		w.locked(func() { w.endpoints[0].latency = time.Millisecond })
		w.start()
		w.settle(time.Minute)
	})
}

// An adopter cannot know whether an owner will return, so the bucket must never have a record without the earlier ones.
func TestAFailedUploadIsNotOvertaken(t *testing.T) {
	simulate(t, 1, func(w *world) {
		const failing = 40
		w.padding = strings.Repeat("x", 10_000) // Each shard gets several segments, and so several objects.
		w.bucket.failsUpload = func(records []*pushed) bool {
			return slices.ContainsFunc(records, func(r *pushed) bool { return r.number == failing })
		}
		w.setOutage(true)
		owner := w.start().push(100)
		time.Sleep(copyTime)
		copied := int(owner.status().CopiedRecords)
		w.setWeather(down) // The oracle expects no copies from a bucket that fails.
		owner.kill()
		time.Sleep(time.Second) // A request that began at the kill must still meet the failure.

		w.locked(func() { w.bucket.failsUpload = nil })
		w.setWeather(fine)
		w.setOutage(false)
		w.start()
		w.await("the adoption", time.Minute, func() bool { return len(w.objectNames()) == 0 })
		if delivered := 100 - w.missing(); delivered != copied || copied == 0 {
			t.Errorf("the adopter has delivered %d records, and the owner had reported %d copies", delivered, copied)
		}
		w.restart(owner.volume)
		w.settle(time.Minute)
	})
}

func TestARecordThatBecomesALetterAfterALookIsNotOvertaken(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.padding = strings.Repeat("x", 10_000)
		w.endpoints[0].rejects = true
		p := w.start()
		p.engine.Deliveries[0].Pause(true)
		p.pushRejected()
		p.push(40)
		c := newCopier(p.handoff.shared, p.handoff.sinks[0].copier.sink, func(bool) {})
		defer c.waiting.Close()
		c.look(handOver)
		p.engine.Deliveries[0].Pause(false)
		w.await("the end of the first segment", time.Minute, func() bool {
			return strings.HasSuffix(p.volume.files("shard_00/seg_00000001")[0], ".spare")
		})
		if o := c.copyNext(0); o != nil {
			t.Fatalf("%s is copied before the letter", o.name)
		}
		c.look(handOver)
		if o := c.copyNext(0); o == nil || o.name.segment != 1 {
			t.Errorf("want a copy of the letter, but got %+v", o)
		}
	})
}

// The uploads of a shard follow each other, so their number decides how long a burst takes.
func TestABurstNeedsFewUploads(t *testing.T) {
	testtier.Extended(t)
	simulate(t, 1, func(w *world) {
		const records = 40_000
		w.orderKey = ""
		w.segmentBytes = 64 << 20
		w.durability = record.Buffered
		w.padding = strings.Repeat("x", 200)
		w.setOutage(true)
		p := w.start()
		time.Sleep(time.Millisecond) // The first look must not divide the records.
		for range records {
			p.pushOne(0, sound)
		}
		w.await("the copies", copyTime, func() bool { return p.status().CopiedRecords == records })
		if names := w.objectNames(); len(names) != 2+1 {
			t.Errorf("want two objects and a lease, but the bucket has %q", names)
		}
		p.stop()
		w.setOutage(false)
		w.start()
		w.settle(time.Minute)
		w.wantDuplicates(0)
	})
}

func TestASlowSinkAdoptsAllTheSame(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orderKey = ""
		w.orphan(30)
		w.locked(func() { w.endpoints[0].latency = 3 * time.Second })
		w.setWeather(down)
		p := w.start()
		for i := range 120 {
			if i == 20 {
				w.setWeather(fine)
			}
			p.push(1)
			time.Sleep(time.Second / 2)
		}
		w.wantStatus(p, "an adoption", func(h *Status) bool { return h.AdoptedRecords == 30 })
	})
}

func TestOnlyASinkOfTheSameNameAndTypeAdopts(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(10)
		p := w.startWith(podOptions{sinkType: "kafka"})
		time.Sleep(time.Minute)
		w.wantStatus(p, "a backlog for another sink", func(h *Status) bool {
			b := h.Backlogs[0]
			isDescribed := b.State == BacklogNoSink && b.Sink == "sink-0" && b.SinkType == "http"
			return isDescribed && h.BacklogsWithoutSink == 1 && h.Requests.Put == probePuts && !h.Busy
		})
	})
}

func TestDeadLettersTravelWithoutTheirNeighborsAndShareALease(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.endpoints[0].rejects = true
		w.setOutage(true)
		for range 3 {
			w.start().push(10).pushRejected()
		}
		time.Sleep(copyTime)
		for len(w.pods) > 0 {
			w.pods[0].stop()
		}
		w.setOutage(false)
		p := w.start()
		time.Sleep(time.Minute)
		if names := w.objectNames(); len(names) != 3+1 {
			t.Errorf("want three dead letters and one lease, but the bucket has %q", names)
		}
		w.wantStatus(p, "no work", func(h *Status) bool { return h.AdoptedBacklogs == 1 && !h.Busy })
		p.kill()
		w.locked(func() { w.endpoints[0].rejects = false })
		p = w.start()
		w.await("the dead letters", time.Minute, func() bool { return p.letters(deadletter.Dead) == 3 })
		p.requeueDead()
		w.settle(time.Minute)
		w.wantDuplicates(0)
	})
}

func TestADeadLetterOfTheLargestSizeTravels(t *testing.T) {
	testtier.Extended(t)
	simulate(t, 1, func(w *world) {
		w.endpoints[0].rejects = true
		p := w.start()
		w.padding = strings.Repeat("x", record.MaxBytes-len(`{"key":"k4","n":0,"text":"confidential "}`))
		p.pushRejected()
		w.padding = ""
		isDead := func() bool {
			p.push(1) // A record dies only while others are accepted.
			return p.engine.Deliveries[0].Undelivered().Letters(deadletter.Dead) == 1
		}
		w.await("the owner's letter", time.Minute, isDead)
		p.stop()
		p = w.start()
		w.await("the adopter's letter", time.Minute, isDead)
		w.locked(func() { w.endpoints[0].rejects = false })
		p.requeueDead()
		w.settle(time.Minute)
		w.wantDuplicates(0)
	})
}

func TestAdoptionWaitsWhileTheQueueIsHalfFull(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.endpoints[0].rejects = true
		w.setWeather(down)
		p := w.startWith(podOptions{queueBytes: 8 << 10})
		for range 4 {
			p.pushRejected()
		}
		time.Sleep(time.Minute)
		w.setWeather(fine)
		w.orphan(10)
		time.Sleep(time.Minute)
		w.wantStatus(p, "a wait for room", func(h *Status) bool {
			return h.AdoptionWaits == AdoptionWaitsForRoom && h.UnclaimedBacklogs == 1
		})

		w.locked(func() { w.endpoints[0].rejects = false })
		p.requeueDead()
		w.settle(time.Minute)
	})
}

func TestADiscardDeletesTheCopies(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(10)
		w.setOutage(true)
		p := w.start().push(10)
		time.Sleep(copyTime)
		w.locked(func() { w.givesUp = true })
		_, err := p.engine.Deliveries[0].Discard(context.Background(), tally.Discarded, 0)
		w.must(err)
		w.must(p.handoff.Tidy(context.Background()))
		if names := w.objectNames(); len(names) > 0 {
			t.Errorf("the bucket still has %q", names)
		}
	})
}

func TestAWeirWithoutTheKeyAdoptsOnceItHasIt(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.keys = testKeys[:1]
		w.orphan(10, 10)
		p := w.startWith(podOptions{keys: testKeys[1:]})
		time.Sleep(time.Minute)
		w.wantStatus(p, "a refusal", func(h *Status) bool {
			isRefused := h.Backlogs[0].State == BacklogRefused && h.RefusedObjects == 1
			needsKey := strings.Contains(h.LastRefusal, "needs the key") && h.LastRefusalNeeds == RefusalNeedsKey
			return isRefused && needsKey && h.Requests.Put == probePuts+1 && !h.Busy
		})
		w.locked(func() { p.keys = [][]byte{testKeys[1], testKeys[0]} })
		w.settle(20 * time.Second)
		time.Sleep(time.Second)
		w.wantStatus(p, "no refusal", func(h *Status) bool { return h.RefusedObjects == 0 })
	})
}

func TestANewKeyReachesTheObjectsThatExist(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.keys = testKeys[:1]
		w.setOutage(true)
		p := w.start().push(10)
		time.Sleep(copyTime)
		w.locked(func() { p.keys = [][]byte{testKeys[1], testKeys[0]} })
		time.Sleep(copyTime)
		p.kill()
		w.setOutage(false)
		w.startWith(podOptions{keys: testKeys[1:]})
		w.settle(time.Minute)
		w.wantDuplicates(0)
	})
}

// Some servers keep listing a folder whose objects are deleted.
func TestEmptyFoldersAreNeitherClaimedNorReported(t *testing.T) {
	simulate(t, 1, func(w *world) {
		const folders = 200
		w.bucket.keepsFolders = true
		for i := range folders {
			sink := SinkID{Name: []string{"sink-0", "renamed"}[i%2], Type: "http"}
			w.bucket.folders[newBacklogName(sink, w.token()).folder()] = true
		}
		p := w.start()
		time.Sleep(time.Hour)
		w.wantStatus(p, "no backlog, and few requests", func(h *Status) bool {
			return h.OtherBacklogs == 0 && h.Requests.Put == probePuts && h.Requests.List < 4*folders && !h.Busy
		})
	})
}
