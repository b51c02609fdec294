package queue_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/queue"
	"github.com/weir-agent/weir/weida/wire"
)

// sendTo sends a message to a replier that gives the answers in turn, and then repeats the last.
func (r *rig) sendTo(answers ...*weida.ReplyError) (attempts int, err error) {
	replier, err := r.listener.Replier("/scripted")
	r.must(err)
	var count atomic.Int64
	go replier.Serve(r.Context(), func(_ context.Context, in *weida.IncomingRequest) error {
		if _, err := in.Body().Collect(100); err != nil {
			return err
		}
		return answers[min(int(count.Add(1)), len(answers))-1]
	})
	_, err = r.producer("/scripted").Send(r.briefly(), queue.Message{Body: []byte("x")})
	return int(count.Load()), err
}

func TestAPermanentRefusalIsNotRetried(t *testing.T) {
	for name, tc := range map[string]struct {
		refusal   weida.ReplyError
		permanent bool
	}{
		"a reason":               {weida.ReplyError{Message: "denied", Reason: wire.ReasonNotAuthorized}, true},
		"a reason of the future": {weida.ReplyError{Reason: 99}, true},
		"a full queue":           {weida.ReplyError{Message: "the queue is full"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *rig) {
				tc.refusal.Code = weida.CodeRejected
				attempts, err := r.sendTo(&tc.refusal)
				if err == nil || (attempts == 1) != tc.permanent {
					r.Errorf("got %v after %d attempts", err, attempts)
				}
			})
		})
	}
}

// An attempt without a reply may have stored the message, whatever the later attempts are told.
func TestALaterRefusalLeavesTheOutcomeUnknown(t *testing.T) {
	for name, refusal := range map[string]*weida.ReplyError{
		"permanent": {Code: weida.CodeRejected, Reason: wire.ReasonNotAuthorized},
		"temporary": {Code: weida.CodeRejected},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *rig) {
				attempts, err := r.sendTo(&weida.ReplyError{Code: weida.CodeNoReply}, refusal)
				if attempts < 2 || !errors.Is(err, weida.ErrIndeterminate) || weida.IsDefinite(err) {
					r.Errorf("got %v after %d attempts, want an unknown outcome", err, attempts)
				}
			})
		})
	}
}
