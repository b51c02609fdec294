use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::log_queue::Queue;
use crate::per_process::PerProcess;

const ACK_WAIT: Duration = Duration::from_secs(5);

/// Options for a [`LogWriter`].
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The daemon's socket.
    pub path: PathBuf,
    /// The maximum total size of unacked lines.
    pub queue_bytes: usize,
    /// How long a write may block on a full queue. If weir is down, the write then drops its line,
    /// and later ones drop theirs immediately until space is freed.
    pub wait: Duration,
}

impl LogOptions {
    /// Returns the defaults: an 8 MiB queue and a 100 ms wait.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        LogOptions { path: path.into(), queue_bytes: 8 << 20, wait: Duration::from_millis(100) }
    }
}

/// A writer for loggers that stores each line as a record. Clones share one queue. With `tracing`
/// and `tracing-subscriber`:
///
/// ```no_run
/// let log = weir::LogWriter::new(weir::LogOptions::new(weir::default_path()));
/// tracing_subscriber::fmt().json().with_writer(move || log.clone()).init();
/// ```
///
/// A write never fails. Lines are resent until acked, so a daemon restart may duplicate lines but
/// loses none. If weir is down and the queue is full, lines are dropped, which is reported on
/// standard error and in a WARN record.
///
/// The end of the process waits for the acks. In a forked child, which may end with `_exit`, every
/// write does.
pub struct LogWriter {
    shared: Arc<Shared>,
    acked: bool,
    ack_wait: Duration,
    line: Vec<u8>, // the current, unterminated line
}

struct Shared {
    options: LogOptions,
    pid: u32, // the process that created the writer
    queue: PerProcess<Arc<Queue>>,
}

impl LogWriter {
    /// Creates a writer, which connects on demand.
    pub fn new(options: LogOptions) -> LogWriter {
        let shared = Arc::new(Shared { options, pid: std::process::id(), queue: PerProcess::new() });
        LogWriter { shared, acked: false, ack_wait: ACK_WAIT, line: Vec::new() }
    }

    /// Bounds each wait for acks, at exit and in an [acked](LogWriter::acked) writer; 5 seconds by
    /// default. Set it before cloning the writer.
    pub fn with_ack_wait(mut self, limit: Duration) -> LogWriter {
        self.ack_wait = limit;
        self
    }

    /// Returns a clone whose writes wait for the ack of their line.
    pub fn acked(&self) -> LogWriter {
        let mut writer = self.clone();
        writer.acked = true;
        writer
    }

    /// Returns the number of lines dropped so far.
    pub fn dropped(&self) -> usize {
        self.shared.queue.get().dropped()
    }

    /// Waits at most `limit` for all lines to be stored. Returns the number of lines that are still
    /// unacked, or were dropped and not yet reported in a record.
    pub fn flush_for(&self, limit: Duration) -> usize {
        self.shared.queue.get().flush(limit)
    }

    /// Queues the current line, or counts it as dropped.
    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        if !line.is_empty() {
            let acked = self.acked || self.shared.pid != std::process::id();
            self.shared.queue.get().add(line, &self.shared.options, acked, self.ack_wait);
        }
    }
}

impl Clone for LogWriter {
    fn clone(&self) -> LogWriter {
        LogWriter { shared: Arc::clone(&self.shared), acked: self.acked, ack_wait: self.ack_wait, line: Vec::new() }
    }
}

impl Write for LogWriter {
    /// Consumes all of `text` and always succeeds.
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        for part in text.split_inclusive(|&b| b == b'\n') {
            self.line.extend_from_slice(part);
            if self.line.last() == Some(&b'\n') {
                self.line.pop();
                self.end_line();
            }
        }
        Ok(text.len())
    }

    /// Does nothing: see [`LogWriter::flush_for`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.end_line();
    }
}
