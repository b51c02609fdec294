//go:build cluster

package cluster

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/cluster/internal/compaction"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

// A backup is a gzip stream, which provides the checksum. It contains:
//
//	a backupHeader as one line of JSON
//	(length, journal record)…   length: unsigned varint

// backupVersion is the format version of a backup. A backup without one has version 1.
const backupVersion = 1

type backupHeader struct {
	Version int `json:"version"`
	Spec
}

// restoreWait is how long a restore waits for enough nodes with free space.
const restoreWait = 20 * time.Second

// maxBackupLine bounds the spec in a backup, and maxBackupRecord a record.
const (
	maxBackupLine   = 1 << 20
	maxBackupRecord = backlog.PartBytes + 1<<16
)

// Backup writes a queue's spec, messages and known ids. The queue stays available. The backup has every
// message that was in the queue from the start of the call to its end.
func (n *Node) Backup(ctx context.Context, path string, to io.Writer) error {
	q := n.queue(path)
	if q == nil {
		return fmt.Errorf("queue %s: %w", path, ErrNotFound)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := newStore(ctx, cancel, n.engine, q.Stream, q.Spec.KnownIDs)
	if err := s.snapshot(); err != nil {
		return err
	}
	next := s.backlog.Summary().Next
	z := gzip.NewWriter(to)
	if _, err := z.Write(append(encode(backupHeader{backupVersion, q.Spec}), '\n')); err != nil {
		return err
	}
	write := func(records [][]byte) error {
		for _, r := range records {
			if _, err := z.Write(append(binary.AppendUvarint(nil, uint64(len(r))), r...)); err != nil {
				return err
			}
		}
		return nil
	}
	if err := write([][]byte{backlog.Next(next)}); err != nil {
		return err
	}
	if err := write(backlog.AppendIDs(nil, s.backlog.SettledIDs())); err != nil {
		return err
	}
	for after := broker.Seq(0); after+1 < next; {
		some, err := s.readUnfenced(after)
		if err != nil {
			return err
		}
		if len(some) == 0 {
			break
		}
		for _, m := range some {
			if err := write(backlog.AppendMessage(nil, m.Seq, m.Attempts, m.Message)); err != nil {
				return err
			}
			after = m.Seq
		}
	}
	return z.Close()
}

// snapshot indexes the current log without fencing its owner.
func (s *store) snapshot() error {
	for tries := 1; ; tries++ {
		err := s.index()
		if err == nil || tries == loadTries {
			return err
		}
		if err := s.pause(); err != nil {
			return err
		}
	}
}

// readUnfenced reads messages of a snapshot. If the owner has meanwhile settled or copied them, and purged
// the log, it takes a new one.
func (s *store) readUnfenced(after broker.Seq) ([]broker.Stored, error) {
	for tries := 1; ; tries++ {
		some, err := s.backlog.Read(after)
		if err == nil || tries == loadTries {
			return some, err
		}
		if err := s.snapshot(); err != nil {
			return nil, err
		}
	}
}

// Restore creates a queue from a backup. Its path must not be in use.
func (n *Node) Restore(ctx context.Context, from io.Reader) error {
	z, err := gzip.NewReader(from)
	if err != nil {
		return fmt.Errorf("%w: not a backup file: %w", ErrSpec, err)
	}
	r := bufio.NewReaderSize(z, maxBackupLine)
	line, err := r.ReadSlice('\n')
	var header backupHeader
	if err == nil {
		err = json.Unmarshal(line, &header) // sets Version even if another field has the wrong type
	}
	if header.Version > backupVersion {
		return fmt.Errorf("%w: the backup has format version %d, and this node reads up to %d: upgrade weida", ErrSpec,
			header.Version, backupVersion)
	}
	if err != nil {
		return fmt.Errorf("%w: not a backup file: %w", ErrSpec, err)
	}
	spec := header.Spec
	if to := n.queue(spec.DeadLetter); spec.DeadLetter != "" && (to == nil || to.Deleting) {
		// If the user created it instead, a later restore would skip its messages.
		return fmt.Errorf("queue %s: %w: its dead-letter queue %s does not exist; restore that queue first",
			spec.Path, ErrSpec, spec.DeadLetter)
	}
	if err := n.check(&spec); err != nil {
		return err
	}
	if n.queue(spec.Path) != nil {
		return fmt.Errorf("queue %s: %w", spec.Path, ErrExists)
	}
	// The log has no owner until a resource refers to it.
	q := Queue{Generation: 1, Stream: "Q" + randomName(), Spec: spec}
	if err := n.checkCapacity(n.engine.Survey(ctx), q); err != nil {
		return err
	}
	if err := n.reconcileWithRetry(ctx, q); err != nil {
		return err
	}
	err = n.restoreRecords(ctx, q, r)
	if err == nil {
		err = n.add(ctx, q)
		if errors.Is(err, errUnavailable) { // the queue may be serving from this log already, so it must stay
			return fmt.Errorf("queue %s may or may not have been restored; check weida queue list: %w", spec.Path, err)
		}
	}
	if err == nil {
		return nil
	}
	clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return errors.Join(fmt.Errorf("queue %s was not restored: %w", spec.Path, err),
		n.engine.JS.DeleteStream(clean, q.Stream))
}

// reconcileWithRetry retries reconcile for up to restoreWait. The cluster may have just started,
// and a restarted node counts as down for a few seconds.
func (n *Node) reconcileWithRetry(ctx context.Context, q Queue) error {
	deadline := time.After(restoreWait)
	for {
		err := n.reconcile(ctx, q)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(controlInterval):
		case <-deadline:
			return unavailable(err)
		case <-ctx.Done():
			return unavailable(err)
		}
	}
}

// restoreRecords writes the records of a backup to a new log.
func (n *Node) restoreRecords(ctx context.Context, q Queue, r *bufio.Reader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := newStore(ctx, cancel, n.engine, q.Stream, q.Spec.KnownIDs)
	var records [][]byte
	space := compaction.Limit(q.Spec.MaxBytes)
	for bytes := 0; ; {
		length, err := binary.ReadUvarint(r)
		if errors.Is(err, io.EOF) {
			return s.write(records)
		}
		if err == nil && length > maxBackupRecord {
			err = backlog.ErrFormat
		}
		record := make([]byte, min(length, maxBackupRecord))
		if err == nil {
			_, err = io.ReadFull(r, record)
		}
		if err != nil {
			return fmt.Errorf("%w: the backup is damaged: %w", ErrSpec, err)
		}
		space -= int64(len(record))
		if space < 0 {
			return fmt.Errorf("%w: the backup exceeds the space that its max_bytes reserves", errFull)
		}
		records = append(records, record)
		if bytes += len(record); bytes > chunkBytes {
			if err := s.write(records); err != nil {
				return err
			}
			records, bytes = nil, 0
		}
	}
}
