package forward

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/internal/test/sampledata"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// Publish sends messages with record ids to a queue, inFlight at a time, and counts those confirmed
// as stored. It stops after d, or after count messages if count is positive.
func Publish(ctx context.Context, url string, inFlight, bytes int, count int64, d time.Duration) (load.Result, error) {
	rt, err := weida.NewRuntime(weida.Options{Limits: weida.Limits{NoReceipts: true}})
	if err != nil {
		return load.Result{}, err
	}
	r := rt.Requester(weida.ClientTLS{})
	if err := r.Connect(ctx, url); err != nil {
		return load.Result{}, errors.Join(err, rt.Shutdown())
	}
	var taken atomic.Int64
	began := time.Now()
	total, err := load.Parallel(inFlight, func() (load.Result, error) {
		out := load.Result{Latency: load.NewHistogram()}
		body := sampledata.Event(bytes)
		for ctx.Err() == nil && time.Since(began) < d {
			n := taken.Add(1)
			if count > 0 && n > count {
				break
			}
			if err := publishOne(ctx, r, n, body, &out); err != nil {
				return out, err
			}
		}
		return out, nil
	})
	return total, errors.Join(err, ctx.Err(), rt.Shutdown())
}

func publishOne(ctx context.Context, r *weida.Requester, n int64, body []byte, into *load.Result) error {
	var seed [8]byte
	binary.LittleEndian.PutUint64(seed[:], uint64(n))
	id := sha256.Sum256(seed[:])
	meta := weida.Meta{
		ContentLen: uint64(len(body)),
		Extensions: []weida.Extension{{Key: broker.RecordIDExtension, Value: string(id[:])}},
	}
	at := time.Now()
	in, err := r.Request(ctx, meta, body)
	if err != nil {
		return err
	}
	if _, err := in.Collect(0); err != nil {
		return err
	}
	if level := in.Meta().Achieved.Value; level < weida.LevelStored {
		return fmt.Errorf("forward: confirmed as %v only", level)
	}
	into.Records++
	return into.Latency.RecordValue(max(int64(time.Since(at)), 1))
}

// Consume receives count messages from a queue and reports each as processed. It then calls settled
// to wait for reports still in flight. The elapsed time includes that wait.
func Consume(ctx context.Context, url string, count int64, settled func() error) (load.Result, error) {
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		return load.Result{}, err
	}
	s := rt.Subscriber(weida.ClientTLS{})
	err = errors.Join(s.Subscribe(""), s.Connect(ctx, url))
	if err == nil {
		err = s.Grant("", uint64(count))
	}
	began := time.Now()
	r := load.Result{Latency: load.NewHistogram()}
	for err == nil && r.Records < count {
		if err = consumeOne(ctx, s); err == nil {
			r.Records++
		}
	}
	if err == nil {
		err = settled()
	}
	r.Elapsed = time.Since(began)
	return r, errors.Join(err, rt.Shutdown())
}

// maxMessageBytes is the largest message that a consumer reads.
const maxMessageBytes = 16 << 20

func consumeOne(ctx context.Context, s *weida.Subscriber) error {
	in, err := s.Recv(ctx)
	if err != nil {
		return err
	}
	body, err := in.Collect(maxMessageBytes)
	if err != nil {
		return err
	}
	if report := in.Reporter(); report != nil {
		report.Report(weida.LevelProcessed, uint64(len(body)))
		report.Finish()
	}
	return nil
}
