use std::collections::VecDeque;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::client::Client;
use crate::codec::{Durability, MAX_PAYLOAD};

const BATCH_RECORDS: usize = 512;
const BATCH_BYTES: usize = 1 << 20;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Options for a [`LogWriter`].
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The daemon's socket.
    pub path: PathBuf,
    /// The maximum total size of unacked lines.
    pub queue_bytes: usize,
    /// How long a write may block on a full queue. After one write times out, later ones drop their
    /// lines immediately until space is freed.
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
/// let writer = log.clone();
/// tracing_subscriber::fmt().json().with_writer(move || writer.clone()).init();
/// // Before exiting:
/// log.flush_for(std::time::Duration::from_secs(5));
/// ```
///
/// A write never fails and blocks for at most [`LogOptions::wait`]. Lines are resent until acked,
/// so a daemon restart may duplicate lines but loses none. Lines that do not fit in the queue are
/// dropped, and a WARN record reports how many.
pub struct LogWriter {
    options: LogOptions,
    shared: Arc<Shared>,
    line: Vec<u8>, // the current, unterminated line
}

struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Vec<u8>>,
    waiting: usize, // lines queued or in flight
    bytes: usize,   // their total size
    full: bool,
    unreported: usize, // drops not yet reported in a record
    dropped: usize,
    running: bool, // the thread was started
}

impl LogWriter {
    /// Creates a writer, which connects on demand.
    pub fn new(options: LogOptions) -> LogWriter {
        LogWriter {
            options,
            shared: Arc::new(Shared { queue: Mutex::default(), changed: Condvar::new() }),
            line: Vec::new(),
        }
    }

    /// Returns the number of lines dropped so far.
    pub fn dropped(&self) -> usize {
        self.shared.lock().dropped
    }

    /// Waits at most `limit` for all lines to be stored. Returns the number of lines that are still
    /// unacked, or were dropped and not yet reported.
    pub fn flush_for(&self, limit: Duration) -> usize {
        let until = Instant::now() + limit;
        let mut queue = self.shared.lock();
        while queue.waiting + queue.unreported > 0 {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            queue = self.shared.changed.wait_timeout(queue, left).unwrap_or_else(|e| e.into_inner()).0;
        }
        queue.waiting + queue.unreported
    }

    /// Queues the current line, or counts it as dropped.
    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        if !line.is_empty() && !self.add(line) {
            let mut queue = self.shared.lock();
            queue.dropped += 1;
            queue.unreported += 1;
        }
    }

    /// Queues a line, waiting for space if necessary. Returns false if the line is dropped.
    fn add(&self, line: Vec<u8>) -> bool {
        let until = Instant::now() + self.options.wait;
        let mut queue = self.shared.lock();
        while queue.bytes > 0 && queue.bytes + line.len() > self.options.queue_bytes {
            let left = until.saturating_duration_since(Instant::now());
            if queue.full || left.is_zero() {
                queue.full = true;
                return false;
            }
            queue = self.shared.changed.wait_timeout(queue, left).unwrap_or_else(|e| e.into_inner()).0;
        }
        if line.len() > MAX_PAYLOAD / 2 {
            return false;
        }
        if !queue.running {
            let (shared, path) = (Arc::clone(&self.shared), self.options.path.clone());
            let spawned = thread::Builder::new().name("weir-log".into()).spawn(move || shared.send(Client::new(path)));
            if spawned.is_err() {
                return false;
            }
            queue.running = true;
        }
        queue.waiting += 1;
        queue.bytes += line.len();
        queue.lines.push_back(line);
        drop(queue);
        self.shared.changed.notify_all();
        true
    }
}

impl Clone for LogWriter {
    fn clone(&self) -> LogWriter {
        LogWriter { options: self.options.clone(), shared: Arc::clone(&self.shared), line: Vec::new() }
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

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Sends queued lines until the program exits.
    fn send(&self, mut client: Client) {
        loop {
            let (batch, unreported) = self.next();
            if unreported > 0 {
                push(&mut client, &[drop_notice(unreported)]);
            }
            let refused = if batch.is_empty() { 0 } else { push(&mut client, &batch) };
            let mut queue = self.lock();
            queue.unreported = queue.unreported - unreported + refused;
            queue.dropped += refused;
            queue.waiting -= batch.len();
            queue.bytes -= batch.iter().map(Vec::len).sum::<usize>();
            queue.full = false;
            drop(queue);
            self.changed.notify_all();
        }
    }

    /// Waits for lines and dequeues a batch. Also returns the number of unreported drops.
    fn next(&self) -> (Vec<Vec<u8>>, usize) {
        let mut queue = self.lock();
        while queue.lines.is_empty() && queue.unreported == 0 {
            queue = self.changed.wait(queue).unwrap_or_else(|e| e.into_inner());
        }
        let (mut batch, mut size) = (Vec::new(), 0);
        while let Some(line) = queue.lines.front() {
            size += line.len();
            if batch.len() == BATCH_RECORDS || !batch.is_empty() && size > BATCH_BYTES {
                break;
            }
            batch.extend(queue.lines.pop_front());
        }
        (batch, queue.unreported)
    }
}

/// Retries until each line is acked or permanently refused. Returns the number refused.
fn push(client: &mut Client, batch: &[Vec<u8>]) -> usize {
    let mut rest: Vec<&Vec<u8>> = batch.iter().collect();
    let mut pause = FIRST_PAUSE;
    loop {
        match client.push_batch(Durability::Durable, &rest) {
            Ok(acked) => {
                let mut acked = acked.into_iter();
                rest.retain(|_| acked.next() != Some(true));
                if rest.is_empty() {
                    return 0;
                }
            }
            Err(e) if e.may_retry() => {}
            Err(_) if rest.len() == 1 => return 1,
            Err(_) => {
                let (first, second) = batch.split_at(batch.len() / 2);
                return push(client, first) + push(client, second);
            }
        }
        thread::sleep(pause);
        pause = (2 * pause).min(MAX_PAUSE);
    }
}

fn drop_notice(lines: usize) -> Vec<u8> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let message = "log lines were dropped: weir was not accepting them";
    format!(r#"{{"timestamp":{now:.3},"level":"WARN","fields":{{"message":"{message}","dropped":{lines}}}}}"#)
        .into_bytes()
}
