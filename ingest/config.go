package ingest

import (
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Appender stores records; see wab.Shard for the methods. Append copies the payloads and preserves their
// order. If it returns an error, nothing was appended. A connection always uses the same Appender for it.
type Appender interface {
	Append(d record.Durability, payloads ...[]byte) (wab.Ticket, error)
	AppendNumbered(n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte) (wab.Receipt, error)
	Resume(n wab.Numbering, claim bool) (wab.Name, error)
	Names(name string) []wab.Name
}

var _ Appender = (*wab.Shard)(nil)

// Config configures a Server. Only Path is required. Zero fields get their defaults; Declare
// describes each field.
type Config struct {
	Path            string
	MaxConnections  int
	FrameTimeout    time.Duration
	WriteTimeout    time.Duration
	MaxPayloadBytes int
	MaxBatchRecords int
	PipelineRecords int
	PipelineBytes   int
	MemoryBytes     int64
	Mode, Group     string
	PeerUIDs        []uint32

	// Observer is notified of events that need more detail than Stats gives.
	Observer Observer
}

// Declare declares the settings of the section [socket].
func (c *Config) Declare(s *setting.Section) {
	s.Text("path", &c.Path, "", "Path of the socket, at most 107 bytes (103 on macOS). A lock file "+
		"with the suffix .lock is created next to it. Empty: weir.sock in the data directory.")
	s.Choice("mode", &c.Mode, "Who can connect: 0600 allows the daemon's user and root, 0660 adds "+
		"the group, 0666 allows everyone. They also need access to the socket's directory.", unixsocket.ModeOwner,
		unixsocket.ModeGroup, unixsocket.ModeEverybody)
	s.Text("group", &c.Group, "", "Name or id of the group that can connect with mode 0660. The "+
		"daemon's user must be a member. Empty: the daemon's own group.")
	s.Int("max_connections", &c.MaxConnections, 1024, "Maximum open connections. Additional connections are refused.").
		Between(1, 1<<20)
	s.Time("frame_timeout", &c.FrameTimeout, 30*time.Second, "Timeout for receiving a frame, counted from its first "+
		"byte. There is no idle timeout between frames.").AtLeast(time.Millisecond)
	s.Time("write_timeout", &c.WriteTimeout, 30*time.Second, "A producer that does not read its replies "+
		"for this long is disconnected.").AtLeast(time.Millisecond)
	s.Bytes("max_payload_bytes", &c.MaxPayloadBytes, frame.MaxPayloadBytes, "Maximum size of a record.").
		Between(1, frame.MaxPayloadBytes)
	s.Int("max_batch_records", &c.MaxBatchRecords, 1024, "Maximum records in one batch "+
		"frame.").Between(1, frame.MaxBatchRecords)
	s.Int("pipeline_records", &c.PipelineRecords, 1024, "Maximum unacknowledged records per connection. At this "+
		"limit, weir applies backpressure by not reading from the connection.").Between(1, 1<<20)
	s.Bytes("pipeline_bytes", &c.PipelineBytes, 4<<20,
		"Maximum unacknowledged payload bytes per connection. One frame is always accepted.").
		Between(1, 1<<30)
	s.Size("memory_bytes", &c.MemoryBytes, 128<<20, "Total memory for the frames "+
		"of all connections.").Between(1, 1<<40)
	s.IDs("peer_uids", &c.PeerUIDs, "User ids that can connect, if mode allows them too. Empty: any.")
}

// Check validates c and returns all errors, joined. It has no side effects.
func (c Config) Check() error {
	_, err := c.fill()
	return err
}

// Observer holds optional callbacks. They must not block.
type Observer struct {
	// AcceptFailed is called when accept fails, for example on running out of file descriptors. The
	// server retries with backoff.
	AcceptFailed func(error)
}

func (c Config) fill() (Config, error) {
	f := setting.Complete("socket", &c)
	if err := unixsocket.CheckPath(c.Path); err != nil {
		f.Add("path", "%w", err)
	}
	f.If(c.Group != "" && c.Mode == unixsocket.ModeOwner, "group", "has no effect with mode 0600: use 0660")
	least := int64(slabBytes(c.MaxPayloadBytes + frame.Overhead))
	f.If(c.MemoryBytes < least, "memory_bytes", "%s is too small for max_payload_bytes: use at least %s",
		units.FormatSize(c.MemoryBytes), units.FormatSize(least))
	return c, f.Err()
}
