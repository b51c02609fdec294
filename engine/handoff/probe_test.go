package handoff

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func denial(of operation) func(operation, string, Condition) error {
	return func(o operation, _ string, _ Condition) error {
		if o == of {
			return ErrDenied
		}
		return nil
	}
}

func TestAMissingRightOrFeatureShowsAtTheStart(t *testing.T) {
	for want, refuses := range map[string]func(operation, string, Condition) error{
		"s3:PutObject":    denial(writing),
		"s3:GetObject":    denial(getting),
		"s3:DeleteObject": denial(deleting),
		"s3:ListBucket":   denial(enumerating),
		"If-Match": func(_ operation, _ string, c Condition) error {
			if c.HasTag != "" {
				return ErrChanged
			}
			return nil
		},
		"does not return an object": func(o operation, _ string, _ Condition) error {
			if o == getting {
				return ErrMissing
			}
			return nil
		},
	} {
		t.Run(want, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.bucket.refuses = refuses
				p := w.start().push(10)
				time.Sleep(5 * time.Second)
				w.wantStatus(p, want, func(h *Status) bool { return strings.Contains(h.Failure, want) && w.missing() == 0 })
				if err := Probe(context.Background(), connection{w, p}, ""); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("Probe: %v", err)
				}

				w.locked(func() { w.bucket.refuses = nil })
				time.Sleep(5 * time.Minute)
				w.wantStatus(p, "no failure", func(h *Status) bool { return h.Failure == "" && h.OtherBacklogs == 0 })
				w.locked(func() {
					if left := w.bucket.objects; len(left) > 0 {
						t.Errorf("%d objects of the tests are left", len(left))
					}
				})
			})
		})
	}
}

func TestARightThatIsWithdrawnShowsLater(t *testing.T) {
	simulate(t, 1, func(w *world) {
		p := w.start()
		time.Sleep(time.Minute)
		w.locked(func() { w.bucket.refuses = denial(writing) })
		time.Sleep(probePause)
		w.wantStatus(p, "a failure", func(h *Status) bool { return strings.Contains(h.Failure, "s3:PutObject") })
	})
}

func TestTheProbeSuitsOneWriteASecondForEachName(t *testing.T) {
	simulate(t, 1, func(w *world) {
		writtenAt := map[string]time.Time{}
		w.bucket.refuses = func(o operation, name string, _ Condition) error {
			if o != writing && o != deleting {
				return nil
			}
			if time.Since(writtenAt[name]) < time.Second {
				return errors.New("429 TooManyRequests")
			}
			writtenAt[name] = time.Now()
			return nil
		}
		p := w.start()
		time.Sleep(time.Minute)
		if log := p.log.String(); strings.Contains(log, "the hand-off fails") {
			t.Error(log)
		}
	})
}

func TestAClaimThatKeepsFailingIsReported(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(10)
		w.locked(func() {
			w.bucket.refuses = func(o operation, name string, _ Condition) error {
				if o == writing && !isProbe(Entry{Name: name}) {
					return ErrChanged
				}
				return nil
			}
		})
		p := w.start()
		time.Sleep(30 * time.Second)
		w.wantStatus(p, "a failing claim", func(h *Status) bool { return strings.Contains(h.Failure, "claim a backlog") })
		w.locked(func() { w.bucket.refuses = nil })
		w.settle(time.Minute)
		time.Sleep(time.Second)
		w.wantStatus(p, "no failure", func(h *Status) bool { return h.Failure == "" })
	})
}

func TestAWrongAnswerToAReadIsNotDamage(t *testing.T) {
	for name, c := range map[string]struct {
		times  int
		answer func(data []byte) []byte
	}{
		"a maintenance page": {times: 10, answer: func([]byte) []byte { return []byte("<html>Back soon</html>") }},
		"a flipped bit":      {times: 1, answer: func(data []byte) []byte { return withByte(data, 30, ^data[30]) }},
		"404":                {times: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.orphan(10, 10)
				first := w.objectNames()[0]
				isWrong := func(name string) bool {
					if name == first {
						c.times--
					}
					return name == first && c.times >= 0
				}
				w.locked(func() {
					w.bucket.refuses = func(o operation, name string, _ Condition) error {
						if c.answer == nil && o == getting && isWrong(name) {
							return ErrMissing
						}
						return nil
					}
					w.bucket.garbles = func(name string, data []byte) []byte {
						if c.answer != nil && isWrong(name) {
							return c.answer(data)
						}
						return data
					}
				})
				p := w.start()
				w.settle(time.Minute) // The oracle checks the order.
				if log := p.log.String(); strings.Contains(log, "cannot adopt an object") {
					t.Error(log)
				}
			})
		})
	}
}

func TestAServerThatMisdatesItsObjectsCostsALivingOwnerItsLeaseOnlyOnce(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.bucket.ageError = 45 * time.Second
		w.startWith(podOptions{isRefused: true}).push(10)
		time.Sleep(copyTime)
		idle := w.startWith(podOptions{isRefused: true})
		time.Sleep(10 * time.Minute)
		w.wantStatus(idle, "one adoption at most", func(h *Status) bool { return h.ExpiredAdoptions <= 1 })
	})
}
