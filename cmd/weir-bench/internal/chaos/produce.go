package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	weir "github.com/weir-agent/weir/clients/go"
)

// ProduceOptions configures a producer process.
type ProduceOptions struct {
	Socket string
	Acked  string // file to which the numbers of sent and of acked records are written
	First  uint64 // number of the first record
	Rate   int    // records per second
	Bytes  int    // payload size
}

// One record in poisonEvery is poison: no consumer can process it.
const poisonEvery = 500

const (
	burstsPerSecond = 100             // minimum; determines the burst size
	closeTimeout    = 5 * time.Second // for the acks outstanding at exit
	ackTimeout      = 5 * time.Second
)

// The events in a producer's log.
const (
	sentEvent  = "sent"
	ackedEvent = "acked"
)

// numberBytes is the maximum length of a record number in decimal.
const numberBytes = 20

// payload returns the record number n, padded to size.
func payload(n uint64, size int) []byte {
	b := fmt.Appendf(make([]byte, 0, size), "%d ", n)
	for len(b) < size {
		b = append(b, byte('a'+(n+uint64(len(b)))%26))
	}
	return b
}

// numberOf parses the record number from a payload, and checks the bytes that follow it.
func numberOf(body []byte) (n uint64, err error) {
	if _, err := fmt.Sscan(string(body[:min(len(body), numberBytes)]), &n); err != nil {
		return 0, fmt.Errorf("chaos: parse record number: %w", err)
	}
	if !bytes.Equal(body, payload(n, len(body))) {
		return 0, fmt.Errorf("chaos: record %d is corrupt: %q", n, body)
	}
	return n, nil
}

func isPoison(n uint64) bool { return n%poisonEvery == poisonEvery-1 }

// Produce pushes records until ctx is done, and logs each before it is sent and when it is acked.
// The log is unbuffered, so killing the process loses no entries. No record is sent twice.
func Produce(ctx context.Context, o ProduceOptions) (err error) {
	file, err := os.OpenFile(o.Acked, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	var mu sync.Mutex
	var writeErr error // guarded by mu
	log := func(event string, n uint64) {
		_, err := fmt.Fprintln(file, event, n) // a single write keeps lines whole
		mu.Lock()
		defer mu.Unlock()
		writeErr = errors.Join(writeErr, err)
	}
	p := weir.NewProducer(weir.ProducerOptions{
		Path: o.Socket, BatchRecords: 32, MaxBackoff: 200 * time.Millisecond,
		Timeout: ackTimeout,
	})
	pace := rate.NewLimiter(rate.Limit(o.Rate), max(1, o.Rate/burstsPerSecond))
	for n := o.First; pace.Wait(ctx) == nil; n++ {
		log(sentEvent, n)
		_ = p.Send(ctx, payload(n, o.Bytes), func(out weir.Outcome) { // an unsent record is never acked
			if out.State == weir.Acked {
				log(ackedEvent, n)
			}
		})
	}
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_ = p.Close(limit) // records without a reply have an unknown outcome
	mu.Lock()
	defer mu.Unlock()
	return errors.Join(writeErr, file.Close())
}
