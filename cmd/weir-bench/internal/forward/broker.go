// Package forward benchmarks the path from weir through a weida broker to consumers. The broker
// runs in a child process, keeps its queues on disk, and confirms with Stored(Flushed).
package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// The paths of the queues.
const (
	Orders = "/orders"
	Dead   = "/dead"
)

// retireTime is how long a graceful shutdown waits for deliveries in flight.
const retireTime = 2 * time.Second

// BrokerOptions configures a broker with two queues, Orders and Dead.
type BrokerOptions struct {
	Dir        string // holds the identity and the queues; must exist
	QueueBytes int    // capacity of each queue
}

// hello is the first line that the broker process prints.
type hello struct{ Fingerprint, Addr string }

// url returns the address of a queue.
func (h hello) url(path string) string { return "weida://" + h.Fingerprint + "@" + h.Addr + path }

// Stats is the state of the broker's queues.
type Stats struct{ Orders, Dead broker.QueueStats }

func openStore(o BrokerOptions, path string) (*wabstore.Store, error) {
	dir := filepath.Join(o.Dir, filepath.Base(path))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("forward: %w", err)
	}
	return wabstore.Open(dir, wabstore.Options{Log: wab.Options{MinFreeBytes: -1}})
}

// server is a broker running in this process.
type server struct {
	rt     *weida.Runtime
	broker *broker.Broker
	stores []*wabstore.Store
	hello  hello
}

func newServer(o BrokerOptions) (*server, error) {
	id, err := weida.OpenIdentityDir(filepath.Join(o.Dir, "identity"))
	if err != nil {
		return nil, err
	}
	s := &server{}
	s.rt, err = weida.NewRuntime(weida.Options{
		Offered: weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed},
	})
	if err != nil {
		return nil, err
	}
	var queues []broker.QueueOptions
	for _, path := range []string{Orders, Dead} {
		store, err := openStore(o, path)
		if err != nil {
			return nil, errors.Join(err, s.close())
		}
		s.stores = append(s.stores, store)
		queues = append(queues, broker.QueueOptions{
			Path: path, Store: store,
			Config: broker.Config{Bytes: o.QueueBytes},
		})
	}
	l := s.rt.Listener()
	if s.broker, err = broker.New(l, broker.Options{Queues: queues}); err != nil {
		return nil, errors.Join(err, s.close())
	}
	// Bind only once the queues exist, so that no client finds them missing.
	binding, err := l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: id})
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	own, err := id.Current()
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	s.hello = hello{own.Fingerprint().String(), binding.Addr().String()}
	return s, nil
}

func (s *server) close() error {
	errs := []error{s.rt.Shutdown()}
	for _, store := range s.stores {
		errs = append(errs, store.Close())
	}
	return errors.Join(errs...)
}

func (s *server) stats() Stats {
	orders, _ := s.broker.Stats(Orders) // both queues exist
	dead, _ := s.broker.Stats(Dead)
	orders.StoreError, dead.StoreError = nil, nil // errors do not round-trip through JSON
	return Stats{orders, dead}
}

// ServeProcess is the main function of the broker process. It prints its address, then replies to
// each input line with Stats, first releasing unused memory if requested. It shuts down gracefully
// at EOF or when ctx is done.
func ServeProcess(ctx context.Context, o BrokerOptions, in io.Reader, out io.Writer) error {
	s, err := newServer(o)
	if err != nil {
		return err
	}
	serving, stop := context.WithCancel(context.Background())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- s.broker.Serve(serving) }()
	asked := make(chan error, 1)
	go func() { asked <- proc.ServeParent(in, out, s.hello, s.handle) }()
	select {
	case err = <-asked:
	case <-ctx.Done(): // the reading goroutine exits with the process
	case err = <-ended:
		ended <- nil
	}
	s.broker.Retire(retireTime)
	stop()
	return errors.Join(err, <-ended, s.close())
}

func (s *server) handle(line string) any {
	if line == freeMemory {
		debug.FreeOSMemory()
	}
	return s.stats()
}
