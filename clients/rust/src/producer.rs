use std::collections::hash_map::RandomState;
use std::collections::VecDeque;
use std::hash::{BuildHasher, Hasher};
use std::io::{self, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, TryLockError};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{check_record, check_reply, connect, nack_error};
use crate::codec::{self, Durability, Type, HEADER_LEN};
use crate::error::Error;

const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const OUT_BYTES: usize = 64 << 10;

/// Options for a [`Producer`].
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// The daemon's socket.
    pub path: PathBuf,
    /// The durability of all records.
    pub durability: Durability,
    /// The maximum number of frames in flight.
    pub window: usize,
    /// The reply timeout for the oldest frame, measured from its `send`.
    pub timeout: Duration,
    /// The maximum reconnect delay. The delay doubles from 50 ms, with jitter.
    pub max_backoff: Duration,
}

impl ProducerOptions {
    /// Returns the defaults: durable, a window of 256, a 30 s timeout and a 5 s maximum backoff.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        ProducerOptions {
            path: path.into(),
            durability: Durability::Durable,
            window: 256,
            timeout: Duration::from_secs(30),
            max_backoff: Duration::from_secs(5),
        }
    }
}

/// The result of sending one record.
#[derive(Debug)]
pub struct Outcome<T> {
    /// The tag passed to [`Producer::send`].
    pub tag: T,
    /// `Ok` if the record is stored with the requested durability.
    pub result: Result<(), Error>,
}

/// Keeps many frames in flight on one connection. Every record accepted by `send` gets exactly one
/// [`Outcome`], in send order. After a connection error, the records in flight are unknown and the
/// caller must resend them. The next send reconnects, with exponential backoff.
pub struct Producer<T: Send + 'static> {
    options: ProducerOptions,
    shared: Arc<Shared<T>>,
    link: Option<Link>,
    out: Vec<u8>,
    backoff: Duration,
    random: u64,
    pid: u32, // the process that link and shared belong to
}

struct Link {
    stream: UnixStream,
    reader: thread::JoinHandle<()>,
}

struct Shared<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
    settling: Mutex<()>, // held from removing a record from in_flight until it is reported
    report: Arc<dyn Fn(Outcome<T>) + Send + Sync>,
}

struct State<T> {
    in_flight: VecDeque<(T, Instant)>,
    broken: bool,
    answered: bool, // a reply arrived on this connection
}

impl<T: Send + 'static> Producer<T> {
    /// Creates a producer that passes each outcome to `report`, from a background thread or from
    /// `send`. `report` must not use the producer.
    pub fn new(options: ProducerOptions, report: impl Fn(Outcome<T>) + Send + Sync + 'static) -> Self {
        let seed = RandomState::new().build_hasher().finish() | 1;
        Producer {
            options,
            shared: Shared::new(Arc::new(report)),
            link: None,
            out: Vec::with_capacity(OUT_BYTES),
            backoff: Duration::ZERO,
            random: seed,
            pid: std::process::id(),
        }
    }

    /// Buffers a record of 1 byte to 16 MiB, blocking while the window is full. Records are written
    /// only when 64 KiB are buffered, the window is full, or the producer is flushed.
    ///
    /// The only error is [`Error::Invalid`]; such a record is not accepted and gets no outcome.
    pub fn send(&mut self, payload: &[u8], tag: T) -> Result<(), Error> {
        check_record(payload)?;
        self.check_process();
        if self.shared.lock().in_flight.len() >= self.options.window.max(1) {
            self.write();
            self.wait(self.options.window.max(1) / 2);
        }
        self.drop_broken();
        if self.link.is_none() {
            if let Err(e) = self.connect() {
                (self.shared.report)(Outcome { tag, result: Err(e) });
                return Ok(());
            }
        }
        self.enqueue(payload, tag);
        Ok(())
    }

    /// Starts afresh in a forked child, which inherits the parent's connection and locks but not its
    /// reader thread.
    fn check_process(&mut self) {
        let pid = std::process::id();
        if std::mem::replace(&mut self.pid, pid) == pid {
            return;
        }
        if let Some(link) = self.link.take() {
            // The stream is only closed: a shutdown would end the parent's connection too.
            std::mem::forget(link.reader); // no such thread to join or detach
        }
        self.out.clear();
        self.backoff = Duration::ZERO;
        self.random ^= u64::from(pid) << 1;
        let fresh = Shared::new(Arc::clone(&self.shared.report));
        let inherited = std::mem::replace(&mut self.shared, fresh);
        let records = match inherited.state.try_lock() {
            Ok(mut state) => std::mem::take(&mut state.in_flight),
            Err(TryLockError::Poisoned(e)) => std::mem::take(&mut e.into_inner().in_flight),
            Err(TryLockError::WouldBlock) => return, // forked mid-update: only the parent can report them
        };
        for (tag, _) in records {
            let error = Error::protocol("the record was sent before a fork; its reply goes to the parent");
            self.shared.run_callback(Outcome { tag, result: Err(error) });
        }
    }

    /// Buffers a record for the current connection.
    fn enqueue(&mut self, payload: &[u8], tag: T) {
        let mut state = self.shared.lock();
        if state.broken {
            // The reader may have exited. Left in in_flight, the record would take the next
            // connection's first ack.
            drop(state);
            self.hang_up(); // earlier outcomes come first
            let error = Error::protocol("the connection closed before the record was sent");
            return (self.shared.report)(Outcome { tag, result: Err(error) });
        }
        state.in_flight.push_back((tag, Instant::now()));
        drop(state);
        codec::append_frame(&mut self.out, Type::Push, self.options.durability, payload);
        if self.out.len() >= OUT_BYTES {
            self.write();
        }
    }

    /// Writes the buffered records and waits until every record has an outcome.
    pub fn flush(&mut self) {
        self.check_process();
        self.write();
        self.wait(0);
        drop(self.shared.settling.lock()); // the last callback may still be running
        self.drop_broken();
    }

    /// Writes the buffered frames. A failed write ends the connection.
    fn write(&mut self) {
        if self.out.is_empty() {
            return;
        }
        if let Some(link) = &mut self.link {
            let wrote = link
                .stream
                .set_write_timeout(Some(self.options.timeout))
                .and_then(|()| link.stream.write_all(&self.out));
            if let Err(e) = wrote {
                // After a hang-up, let the reader drain the remaining replies.
                if !matches!(e.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) {
                    let _ = link.stream.shutdown(Shutdown::Both); // wakes the reader
                }
            }
        }
        self.out.clear();
        if self.out.capacity() > 4 * OUT_BYTES {
            self.out = Vec::with_capacity(OUT_BYTES);
        }
    }

    /// Waits until at most `limit` records are in flight. Closes the connection if the oldest one
    /// times out.
    fn wait(&mut self, limit: usize) {
        let mut state = self.shared.lock();
        while state.in_flight.len() > limit {
            let due = match state.in_flight.front() {
                Some((_, sent)) => *sent + self.options.timeout,
                None => return,
            };
            let now = Instant::now();
            if now >= due {
                if let Some(link) = &self.link {
                    let _ = link.stream.shutdown(Shutdown::Both); // the reader settles the records
                }
                state = self.shared.changed.wait(state).unwrap_or_else(|e| e.into_inner());
                continue;
            }
            state = self.shared.changed.wait_timeout(state, due - now).unwrap_or_else(|e| e.into_inner()).0;
        }
    }

    fn drop_broken(&mut self) {
        if self.shared.lock().broken {
            self.hang_up();
        }
    }

    fn hang_up(&mut self) {
        if let Some(link) = self.link.take() {
            let _ = link.stream.shutdown(Shutdown::Both); // may already be closed
            let _ = link.reader.join(); // the reader settles all records before it exits
        }
        self.out.clear();
    }

    fn connect(&mut self) -> Result<(), Error> {
        {
            let mut state = self.shared.lock();
            if state.answered {
                self.backoff = Duration::ZERO;
            }
            state.broken = false;
            state.answered = false;
        }
        if !self.backoff.is_zero() {
            self.random ^= self.random << 13;
            self.random ^= self.random >> 7;
            self.random ^= self.random << 17;
            thread::sleep(self.backoff / 2 + self.backoff.mul_f64((self.random >> 11) as f64 / (1u64 << 54) as f64));
        }
        self.backoff = (self.backoff * 2).clamp(FIRST_BACKOFF, self.options.max_backoff.max(FIRST_BACKOFF));
        let stream = connect(&self.options.path)?;
        let read = stream.try_clone().map_err(|e| Error::io("connect", e))?;
        let shared = Arc::clone(&self.shared);
        let reader = thread::spawn(move || shared.read(read));
        self.link = Some(Link { stream, reader });
        Ok(())
    }
}

impl<T: Send + 'static> Drop for Producer<T> {
    /// Flushes, then closes.
    fn drop(&mut self) {
        self.flush();
        self.hang_up();
    }
}

impl<T> Shared<T> {
    fn new(report: Arc<dyn Fn(Outcome<T>) + Send + Sync>) -> Arc<Self> {
        Arc::new(Shared {
            state: Mutex::new(State { in_flight: VecDeque::new(), broken: false, answered: false }),
            changed: Condvar::new(),
            settling: Mutex::new(()),
            report,
        })
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Reads replies until the connection closes, then settles the records still in flight.
    fn read(&self, stream: UnixStream) {
        let mut input = BufReader::with_capacity(OUT_BYTES, stream);
        let error = loop {
            match self.reply(&mut input) {
                Ok(result) => {
                    let refused = matches!(result, Err(Error::Refused { .. }));
                    if !self.settle(result) {
                        break Error::protocol("unsolicited reply");
                    }
                    if refused {
                        break Error::protocol("the daemon closed the connection after a refusal");
                    }
                }
                Err(e) => break e,
            }
        };
        let rest = {
            let mut state = self.lock();
            state.broken = true;
            std::mem::take(&mut state.in_flight)
        };
        for (tag, _) in rest {
            self.run_callback(Outcome { tag, result: Err(error.duplicate()) });
        }
        self.changed.notify_all();
    }

    /// Reports the oldest record's outcome. A refusal marks the connection as broken, so that no
    /// further record is sent on it.
    fn settle(&self, result: Result<(), Error>) -> bool {
        let _settling = self.settling.lock();
        let oldest = {
            let mut state = self.lock();
            state.answered = true;
            state.broken |= matches!(result, Err(Error::Refused { .. }));
            state.in_flight.pop_front()
        };
        let Some((tag, _)) = oldest else { return false };
        self.run_callback(Outcome { tag, result });
        self.changed.notify_all();
        true
    }

    /// Reports an outcome from the reader, which must survive a panic to settle the other records.
    fn run_callback(&self, outcome: Outcome<T>) {
        // The panic hook has already printed the message.
        let _ = catch_unwind(AssertUnwindSafe(|| (self.report)(outcome)));
    }

    fn reply(&self, input: &mut impl Read) -> Result<Result<(), Error>, Error> {
        let mut head = [0; HEADER_LEN];
        input.read_exact(&mut head).map_err(|e| Error::io("read", e))?;
        let h = check_reply(&head, Type::Push)?;
        let mut body = [0; 2 + 4];
        let body = &mut body[..h.payload_len + 4];
        input.read_exact(body).map_err(|e| Error::io("read", e))?;
        let (payload, crc) = body.split_at(h.payload_len);
        codec::check_crc(payload, crc).map_err(|v| Error::verdict("the reply", v))?;
        if h.kind != Type::Nack {
            return Ok(Ok(()));
        }
        match nack_error(payload) {
            e @ Error::Unknown { .. } => Err(e),
            e => Ok(Err(e)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;
    use std::sync::mpsc;

    /// The connection fails in the middle of `send`, after it was checked. That record must not get
    /// the ack of the first record on the next connection.
    #[test]
    fn a_record_that_misses_its_connection_is_not_acked() {
        let path = std::env::temp_dir().join(format!("weir-rust-{}-race.sock", std::process::id()));
        let listener = UnixListener::bind(&path).unwrap();
        let (report, outcomes) = mpsc::channel();
        let mut p =
            Producer::new(ProducerOptions::new(&path), move |o| report.send((o.tag, o.result.is_ok())).unwrap());
        p.connect().unwrap();
        drop(listener.accept().unwrap());
        drop(p.shared.changed.wait_while(p.shared.lock(), |state| !state.broken));
        p.enqueue(b"a", "never sent");

        p.send(b"b", "sent").unwrap();
        p.write();
        let (mut peer, _) = listener.accept().unwrap();
        std::fs::remove_file(&path).unwrap();
        peer.read_exact(&mut [0; codec::OVERHEAD + 1]).unwrap();
        let mut ack = Vec::new();
        codec::append_frame(&mut ack, Type::Ack, Durability::Durable, &[]);
        peer.write_all(&ack).unwrap();
        drop(peer);
        drop(p);
        assert_eq!(outcomes.iter().collect::<Vec<_>>(), [("never sent", false), ("sent", true)]);
    }
}
