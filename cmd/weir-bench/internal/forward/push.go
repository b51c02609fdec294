package forward

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"

	"github.com/weir-agent/weir/internal/test/sampledata"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// Push sends the messages with numbers from first to last to a queue, one-way and with record ids. It then
// calls stored to wait until the queue has them.
func Push(ctx context.Context, url string, first, last int64, bytes int, stored func() error) error {
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		return err
	}
	p, body := rt.Pusher(weida.ClientTLS{}), sampledata.Event(bytes)
	err = p.Connect(ctx, url)
	for n := first; n <= last && err == nil; n++ {
		id := idOf(n)
		err = p.Send(ctx, weida.Meta{
			ContentLen: uint64(bytes),
			Extensions: []weida.Extension{{Key: broker.RecordIDExtension, Value: string(id[:])}},
		}, body)
	}
	if err == nil {
		err = stored()
	}
	return errors.Join(err, rt.Shutdown())
}

func idOf(n int64) broker.ID { return sha256.Sum256(binary.LittleEndian.AppendUint64(nil, uint64(n))) }

// Preload is like Push, but writes to the directory of a stopped broker's queue, which is much faster.
func Preload(dir string, first, last int64, bytes int) error {
	store, err := wabstore.Open(dir, wabstore.Options{Log: wab.Options{MaxBytes: 1 << 50}})
	if err != nil {
		return err
	}
	backlog, err := store.Resume()
	for body := sampledata.Event(bytes); first <= last && err == nil; {
		var ops []broker.Op
		for seq := backlog.Summary().Next; first <= last && len(ops)*(bytes+100) < 1<<20; first, seq = first+1, seq+1 {
			m := &broker.Message{ID: idOf(first), Body: body}
			ops = append(ops, broker.Op{Kind: broker.OpAdmit, Seq: seq, Message: m})
		}
		err = errors.Join(store.Append(ops)...)
	}
	return errors.Join(err, store.Close())
}
