// Package filesink delivers records as lines of a file.
//
// A record is delivered once its line is on stable storage under the file's name. A batch is
// resent after a crash. In the daemon the sink skips the records that it has written already; see
// Options.SetDataFolder.
//
// When the file reaches its size or age limit, it is renamed with the suffix .1, .2 and so on;
// higher numbers are newer. The sink never removes these files. A file whose write or sync failed
// is renamed the same way and never written again. A last line torn by a crash is moved to a
// separate file (.torn.1, …).
//
// If another program such as logrotate renames or truncates the file, the sink opens the name again.
//
// A lock file (.lock) prevents two sinks from using the same file.
package filesink

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/storage/userdir"
	"github.com/weir-agent/weir/internal/system/ownership"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/inorder"
	"github.com/weir-agent/weir/wab/vfs"
)

// The values of Options.Format.
const (
	FormatJSONL = "jsonl"
	FormatLines = "lines"
)

const (
	// maxGroupBytes is the size at which a group of batches that share one sync is full.
	maxGroupBytes = 16 << 20
	// maxPooledBytes is the largest buffer that is kept for the next batch.
	maxPooledBytes = 8 << 20
	// closeTimeout is how long Close waits for a hung disk.
	closeTimeout = 5 * time.Second
)

// Options configures a Sink. Path is required. Zero fields get their defaults; Declare describes
// each field.
type Options struct {
	// FS is the directory that contains Path. The sink does not close it. If it is nil, the sink
	// opens the directory itself.
	FS vfs.FS

	Path        string // if FS is set, only the base name is used
	Format      string
	Base64      bool
	RotateBytes int64 // a single group of batches may exceed it
	RotateAge   time.Duration

	dataFolder string
	journalFS  vfs.FS // replaces dataFolder in tests
}

// Declare declares the settings of the [sink.file] section. Changing them requires a restart,
// because the file is locked while it is open.
func (o *Options) Declare(s *setting.Section) {
	s.Text("path", &o.Path, "", "Output file. Empty: delivered.jsonl in the data directory.")
	s.Choice("format", &o.Format, "jsonl (an object with id, segment, index, appended and payload) or "+
		"lines (the record itself).", FormatJSONL, FormatLines)
	s.Bool("base64", &o.Base64, "With jsonl: write every payload as payload_base64, not only those that "+
		"are not UTF-8.")
	s.Size("rotate_bytes", &o.RotateBytes, 0, "Rotate the file at this size. Rotated files get the suffixes .1, .2 "+
		"and so on. Old files are never removed. 0: no limit.")
	s.Time("rotate_age", &o.RotateAge, 0, "Rotate the file this long after its first line was written. 0: no limit.")
}

// Check validates o and returns all errors, joined. It does not access the file.
func (o Options) Check() error { return resolve(&o).Err() }

// Target returns the path of the file.
func (o *Options) Target() string { return o.Path }

// SetDataFolder defaults Path to delivered.jsonl in the data directory dir. The sink takes its records to
// come from the log there, and keeps a journal in dir so that it writes each of them once.
func (o *Options) SetDataFolder(dir string) {
	o.dataFolder = dir
	if o.Path == "" {
		o.Path = filepath.Join(dir, "delivered.jsonl")
	}
}

// resolve applies the defaults to o and validates it.
func resolve(o *Options) *setting.Faults {
	f := setting.Complete("sink.file", o)
	name := filepath.Base(o.Path)
	f.If(o.Path == "" || name == "." || name == ".." || name == string(filepath.Separator), "path",
		"%q is not a file name", o.Path)
	f.If(o.Base64 && o.Format == FormatLines, "base64", "cannot be used with format lines")
	return f
}

// Sink is the file sink. It is safe for concurrent use.
type Sink struct {
	opts    Options
	lock    io.Closer
	buffers sync.Pool // *[]byte
	jobs    chan job
	stop    chan struct{} // closed by Close
	stopped chan struct{} // closed when the writer is done
	once    sync.Once
	err     error // the writer's result; valid once stopped is closed
}

var _ sinks.Sink = (*Sink)(nil)

// job passes a batch's lines to the writer, which takes ownership of them.
type job struct {
	lines *[]byte
	spans []span       // the records of the lines, in order
	done  chan<- error // capacity 1
}

var errClosed = errors.New("filesink: the sink is closed")

// New locks and opens the file, repairs a torn last line, and returns the sink. If opening fails
// with a possibly temporary error, such as a full disk or an I/O error, New succeeds and Deliver
// tries again.
func New(o Options) (*Sink, error) {
	if err := resolve(&o).Err(); err != nil {
		return nil, err
	}
	var dirCloser io.Closer = io.NopCloser(nil)
	if o.FS == nil {
		dir, err := userdir.OpenShared(filepath.Dir(o.Path))
		if err != nil {
			return nil, fmt.Errorf("sink.file.path: %w", err)
		}
		o.FS, dirCloser = dir, dir
	}
	name := filepath.Base(o.Path)
	lock, err := o.FS.Lock(name + ".lock")
	if err != nil {
		return nil, errors.Join(fmt.Errorf("sink.file.path: %w", err), dirCloser.Close())
	}
	out := &output{fs: o.FS, name: name}
	closeJournal, err := out.useJournal(o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("sink.file: %w", err), lock.Close(), dirCloser.Close())
	}
	if err := out.open(); errors.Is(err, vfs.ErrNotRegular) || errors.Is(err, fs.ErrPermission) ||
		errors.Is(err, fs.ErrNotExist) || errors.Is(err, ownership.ErrForeign) {
		return nil, errors.Join(fmt.Errorf("sink.file.path: %w", err), closeJournal(), lock.Close(), dirCloser.Close())
	}
	s := &Sink{opts: o, lock: lock, jobs: make(chan job), stop: make(chan struct{}), stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		s.err = errors.Join(s.writeLoop(out), closeJournal(), s.lock.Close(), dirCloser.Close())
	}()
	return s, nil
}

// useJournal opens the journal for the file of opts, if that has a data directory.
func (o *output) useJournal(opts Options) (release func() error, err error) {
	var dir io.Closer = io.NopCloser(nil)
	if opts.journalFS == nil {
		if opts.dataFolder == "" {
			return dir.Close, nil
		}
		opened, err := userdir.OpenShared(opts.dataFolder)
		if err != nil {
			return nil, err
		}
		opts.journalFS, dir = opened, opened
	}
	path := opts.Path // relative to the data directory if it is inside, so that both can move together
	if inside, err := filepath.Rel(opts.dataFolder, path); err == nil && filepath.IsLocal(inside) {
		path = inside
	}
	sum := sha256.Sum256([]byte(path))
	if o.journal, err = openJournal(opts.journalFS, fmt.Sprintf("sink-file-%x", sum[:8])); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return func() error {
		o.journal.close()
		return dir.Close()
	}, nil
}

// Abilities implements sinks.Able.
func (s *Sink) Abilities() sinks.Abilities { return sinks.Abilities{KeepsOrder: true} }

// Deliver writes the records of b and returns when they are on stable storage. See sinks.Sink.
func (s *Sink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	out := make([]sinks.Outcome, len(b.Records))
	lines, ok := s.buffers.Get().(*[]byte)
	if !ok {
		lines = new([]byte)
	}
	*lines = s.encode((*lines)[:0], b, out)
	inorder.SkipAfterRejection(b, out)
	o := sinks.Outcome{Verdict: sinks.Delivered}
	var spans []span
	for i := range b.Records {
		if out[i].Verdict == sinks.Invalid {
			segment, index := opening.LocalPosition(&b.Records[i])
			spans = appendRecord(spans, segment, index)
		}
	}
	if err := s.submit(ctx, lines, spans); err != nil {
		o = sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason(err.Error())}
	}
	for i := range out {
		if out[i].Verdict == sinks.Invalid {
			out[i] = o
		}
	}
	return inorder.Finish(b, out)
}

// encode appends a line for each record of b. Records that the format cannot encode get a Reject in
// out. With b.KeepOrder, the lines end there.
func (s *Sink) encode(dst []byte, b sinks.Batch, out []sinks.Outcome) []byte {
	for i := range b.Records {
		r := &b.Records[i]
		switch {
		case s.opts.Format == FormatJSONL:
			dst = AppendLine(dst, r, s.opts.Base64)
		case isLine(r.Payload):
			dst = append(append(dst, r.Payload...), '\n')
		default:
			out[i] = sinks.Outcome{
				Verdict: sinks.Reject, Isolated: true,
				Reason: "the record contains a line feed or carriage return, which format lines does not allow",
			}
			if b.KeepOrder {
				return dst
			}
		}
	}
	return dst
}

// submit passes lines to the writer and waits until they are synced or ctx is done.
func (s *Sink) submit(ctx context.Context, lines *[]byte, spans []span) error {
	if err := ctx.Err(); err != nil || len(*lines) == 0 {
		s.putBuffer(lines)
		return err
	}
	done := make(chan error, 1)
	select {
	case s.jobs <- job{lines, spans, done}:
	case <-ctx.Done():
		s.putBuffer(lines)
		return ctx.Err()
	case <-s.stop:
		return errClosed
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Sink) putBuffer(lines *[]byte) {
	if cap(*lines) <= maxPooledBytes {
		s.buffers.Put(lines)
	}
}

// Close waits for the write in progress and closes the file. It returns an error if the disk hangs
// for five seconds. It may be called more than once.
func (s *Sink) Close() error {
	s.once.Do(func() { close(s.stop) })
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	select {
	case <-s.stopped:
		return s.err
	case <-timer.C:
		return fmt.Errorf("filesink: close %s: the disk is not responding", s.opts.Path)
	}
}

// writeLoop is the writer goroutine, which owns the file.
func (s *Sink) writeLoop(out *output) error {
	age := time.NewTimer(s.opts.RotateAge)
	defer age.Stop()
	aging := 0 // out.opened of the file that the age timer runs for; 0 if none
	var group []job
	for {
		if s.opts.RotateAge == 0 || out.file == nil || out.size == 0 {
			age.Stop()
			aging = 0
		} else if aging != out.opened {
			age.Reset(s.opts.RotateAge)
			aging = out.opened
		}
		select {
		case <-s.stop:
			return out.close()
		case <-age.C:
			// If rotation fails, the file stays in use and the next append reports any persistent
			// error.
			_ = out.rotate()
		case first := <-s.jobs:
			group = s.gather(append(group[:0], first))
			err := s.writeGroup(out, group)
			for _, j := range group {
				j.done <- err
				s.putBuffer(j.lines)
			}
			clear(group)
		}
	}
}

// gather adds the jobs that are already waiting to group.
func (s *Sink) gather(group []job) []job {
	size := len(*group[0].lines)
	for size < maxGroupBytes {
		select {
		case j := <-s.jobs:
			group = append(group, j)
			size += len(*j.lines)
		default:
			return group
		}
	}
	return group
}

func (s *Sink) writeGroup(out *output, group []job) error {
	if err := out.ready(); err != nil {
		return err
	}
	parts := make([][]byte, len(group))
	var spans []span
	var inGroup written
	size := out.size
	for i, j := range group {
		if parts[i] = *j.lines; out.journal != nil {
			parts[i], j.spans = out.journal.fresh(parts[i], j.spans, &inGroup)
			inGroup.add(j.spans...)
			spans = append(spans, j.spans...)
		}
		size += int64(len(parts[i]))
	}
	if size == out.size {
		return nil
	}
	if limit := s.opts.RotateBytes; limit > 0 && out.size > 0 && size > limit {
		if err := out.rotate(); err != nil {
			return err
		}
	}
	err := out.append(spans, parts...)
	for reopens := 0; errors.Is(err, errChanged) && reopens < maxReopens; reopens++ {
		err = out.append(spans, parts...)
	}
	return err
}
