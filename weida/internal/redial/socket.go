package redial

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/transport/quictransport"
)

// socket is a UDP socket for dialling.
type socket struct {
	*quictransport.Dialler
	number int // from 1
	dials  sync.WaitGroup
}

// takeSocket returns the socket for a dial, which must end with dials.Done. It is not the one with the number avoid,
// unless the application has supplied that socket.
func (d *Dialler) takeSocket(avoid int) (*socket, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, message.ErrClosed
	}
	old := d.quic
	if old == nil || old.number == avoid && d.host.Options.DialFrom == nil {
		fresh, err := quictransport.NewDialler(d.host.Options.DialFrom, d.host.Options.QUIC())
		if err != nil {
			return nil, err
		}
		d.quic = &socket{Dialler: fresh, number: avoid + 1}
		if old != nil {
			d.retired[old] = struct{}{}
			go d.closeWhenUnused(old)
		}
	}
	d.quic.dials.Add(1)
	return d.quic, nil
}

func (d *Dialler) closeWhenUnused(old *socket) {
	old.dials.Wait()
	_ = old.Close()                    // always returns nil
	_ = old.Wait(context.Background()) // no link depends on it any more
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.retired, old)
}

// Wait closes the sockets and waits until they are idle or ctx is done. Call it after Close.
func (d *Dialler) Wait(ctx context.Context) (err error) {
	d.mu.Lock()
	sockets := slices.Collect(maps.Keys(d.retired))
	if d.quic != nil {
		sockets = append(sockets, d.quic)
	}
	d.mu.Unlock()
	for _, s := range sockets {
		_ = s.Close() // always returns nil
		err = errors.Join(err, WaitIdle(ctx, s.Wait))
	}
	return err
}
