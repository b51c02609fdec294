package brokerd

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/system/listeners"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/weida"
)

// socketWatch restores the files of the broker's sockets, and reports the listeners that nobody can reach.
type socketWatch struct {
	watch stages.Watch
}

// add tends listeners until ctx is done. Nobody waits for their goroutines, because a mount may hang.
func (w *socketWatch) add(ctx context.Context, log *slog.Logger, all ...net.Listener) {
	for _, l := range all {
		watched := l.(*listeners.Listener)
		watched.Service = "weida-broker"
		w.watch.Add(stages.ID{Kind: stages.Listener, Name: l.Addr().String()}, watched.Work)
		go watched.Tend(ctx, log)
	}
}

// bind binds l to the socket at path, and tends that until ctx is done.
func (w *socketWatch) bind(ctx context.Context, log *slog.Logger, l *weida.Listener, path string) error {
	if err := unixsocket.MakeDir(filepath.Dir(path)); err != nil {
		return err
	}
	opened, err := unixsocket.Listen(path)
	if err != nil {
		return err
	}
	socket := listeners.New(opened)
	if _, err := l.BindUnixListener(socket); err != nil {
		return errors.Join(err, socket.Close())
	}
	w.add(ctx, log, socket)
	return nil
}

// run looks at the listeners until ctx is done.
func (w *socketWatch) run(ctx context.Context, log *slog.Logger) {
	for beat.Sleep(ctx, beat.Delay(0)) {
		for _, stall := range w.watch.Look(time.Now()) {
			if stall.Lasts() {
				log.Error("clients cannot connect", "address", stall.Name, "why", stall.Subject)
			} else {
				log.Info("clients can connect again", "address", stall.Name)
			}
		}
	}
}

// warnings describes the listeners that nobody can reach.
func (w *socketWatch) warnings() (all []string) {
	for _, stall := range w.watch.Report(time.Now()).Stalls {
		if stall.Lasts() {
			all = append(all, "clients cannot connect to "+stall.Name+". "+stall.Subject)
		}
	}
	return all
}
