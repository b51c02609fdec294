use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::codec::{self, Coordinate, Durability, Header, Type, HEADER_LEN, MAX_BATCH_RECORDS, MAX_PAYLOAD};
use crate::error::Error;
use crate::listener;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Applies to TLS connections only.
#[cfg(feature = "tls")]
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the daemon's socket: the variable `WEIR_SOCKET`, or else `weir-data/weir.sock`.
pub fn default_path() -> PathBuf {
    match std::env::var_os("WEIR_SOCKET") {
        Some(p) if !p.is_empty() => p.into(),
        _ => "weir-data/weir.sock".into(),
    }
}

/// Sends one frame at a time over a single connection. It connects on demand and drops the
/// connection whenever its state is uncertain.
pub struct Client {
    path: PathBuf,
    timeout: Duration,
    stream: Option<UnixStream>,
    pid: u32, // the process that opened stream
    buf: Vec<u8>,
}

pub(crate) fn check_record(payload: &[u8]) -> Result<(), Error> {
    if payload.is_empty() {
        return Err(Error::Invalid("the record is empty".into()));
    }
    if payload.len() > MAX_PAYLOAD {
        return Err(Error::Invalid(format!("record has {} bytes, limit is {MAX_PAYLOAD}", payload.len())));
    }
    Ok(())
}

/// Validates the header of a reply to `asked` before the payload is read.
pub(crate) fn check_reply(head: &[u8; HEADER_LEN], asked: Type) -> Result<Header, Error> {
    let h = codec::parse_header(head).map_err(|v| Error::verdict("the reply", v))?;
    match h.kind.reply_cap(asked) {
        Some(cap) if h.payload_len <= cap => Ok(h),
        _ => Err(Error::protocol(format!("a {:?} of {} bytes does not match a {asked:?}", h.kind, h.payload_len))),
    }
}

/// Converts a Nack payload to an error.
pub(crate) fn nack_error(payload: &[u8]) -> Error {
    match codec::parse_nack(payload) {
        Ok((codec::INTERNAL_ERROR, _)) => Error::Transient,
        Ok((reason, daemon_version)) => Error::Refused { reason, daemon_version },
        Err(v) => Error::verdict("a Nack", v),
    }
}

pub(crate) fn connect(path: &PathBuf) -> Result<UnixStream, Error> {
    let failed = |e| Error::io(&format!("connect to {}", path.display()), e);
    if let Some(address) = path.to_str().and_then(|p| p.strip_prefix("weir+tls://")) {
        #[cfg(feature = "tls")]
        return crate::tls::connect(address, CONNECT_TIMEOUT).map_err(failed);
        #[cfg(not(feature = "tls"))]
        return Err(Error::Invalid(format!("connect to {address}: this client was built without the tls feature")));
    }
    let stream = UnixStream::connect(path).map_err(failed)?;
    listener::check(&stream, path).map_err(failed)?;
    Ok(stream)
}

impl Client {
    /// Creates a client for the daemon at `path`. It connects on first use.
    pub fn new(path: impl Into<PathBuf>) -> Client {
        Client { path: path.into(), timeout: DEFAULT_TIMEOUT, stream: None, pid: 0, buf: Vec::new() }
    }

    /// Bounds each call; 30 seconds by default.
    pub fn with_timeout(mut self, timeout: Duration) -> Client {
        self.timeout = timeout.max(Duration::from_millis(1));
        self
    }

    /// Sends a record of 1 byte to 16 MiB and waits until it is stored with durability `d`.
    pub fn push(&mut self, d: Durability, payload: &[u8]) -> Result<(), Error> {
        check_record(payload)?;
        self.round_trip(Type::Push, d, |out| out.extend_from_slice(payload)).map(drop)
    }

    /// Like [`Client::push`], but returns the record's coordinate, whose id is verified against the
    /// payload.
    pub fn push_tracked(&mut self, d: Durability, payload: &[u8]) -> Result<Coordinate, Error> {
        check_record(payload)?;
        let reply = self.round_trip(Type::PushTracked, d, |out| out.extend_from_slice(payload))?;
        let checked = match codec::parse_coordinate(&reply) {
            Ok(c) if codec::record_id(&c.segment, c.index, payload) == c.id => Ok(c),
            Ok(_) => Err(Error::protocol("the record id does not match the payload")),
            Err(v) => Err(Error::verdict("the coordinate", v)),
        };
        self.keep_if_ok(checked)
    }

    /// Sends 1 to 2048 records in one frame of at most 16 MiB. The daemon's record limit may be
    /// lower (1024 by default). Element i of the result is true if record i was acked. If it is
    /// false, the outcome is unknown and the record should be resent. An error applies to all
    /// records.
    pub fn push_batch<T: AsRef<[u8]>>(&mut self, d: Durability, records: &[T]) -> Result<Vec<bool>, Error> {
        if records.is_empty() || records.len() > MAX_BATCH_RECORDS {
            return Err(Error::Invalid(format!(
                "batch has {} records, must have 1 to {MAX_BATCH_RECORDS}",
                records.len()
            )));
        }
        let mut size = 3;
        for r in records {
            check_record(r.as_ref())?;
            size += 4 + r.as_ref().len();
        }
        if size > MAX_PAYLOAD {
            return Err(Error::Invalid(format!("batch has {size} bytes, limit is {MAX_PAYLOAD}")));
        }
        let reply = self.round_trip(Type::PushBatch, d, |out| codec::append_batch(out, records))?;
        let checked = codec::parse_ack_batch(&reply, records.len()).map_err(|v| Error::verdict("the batch reply", v));
        self.keep_if_ok(checked)
    }

    /// Checks that the daemon responds.
    pub fn health(&mut self) -> Result<(), Error> {
        self.round_trip(Type::HealthCheck, Durability::Durable, |_| {}).map(drop)
    }

    fn keep_if_ok<T>(&mut self, r: Result<T, Error>) -> Result<T, Error> {
        if r.is_err() {
            self.stream = None;
        }
        r
    }

    /// Sends a frame and returns the reply's payload. Any error except a transient Nack drops the
    /// connection.
    fn round_trip(&mut self, kind: Type, d: Durability, body: impl FnOnce(&mut Vec<u8>)) -> Result<Vec<u8>, Error> {
        self.buf.clear();
        self.buf.resize(HEADER_LEN, 0);
        body(&mut self.buf);
        let payload_len = self.buf.len() - HEADER_LEN;
        self.buf[..HEADER_LEN].copy_from_slice(&codec::header(kind, d, payload_len));
        let crc = crc32fast::hash(&self.buf[HEADER_LEN..]);
        self.buf.extend_from_slice(&crc.to_le_bytes());
        let pid = std::process::id();
        if std::mem::replace(&mut self.pid, pid) != pid {
            // Processes that share a connection take each other's replies. This closes only the
            // child's descriptor.
            self.stream = None;
        }
        let mut stream = match self.stream.take() {
            Some(s) => s,
            None => connect(&self.path)?,
        };
        let answer = exchange(&mut stream, &self.buf, kind, Instant::now() + self.timeout);
        if matches!(answer, Ok(_) | Err(Error::Transient)) {
            self.stream = Some(stream);
        }
        if self.buf.capacity() > 1 << 20 {
            self.buf = Vec::new();
        }
        answer
    }
}

fn exchange(stream: &mut UnixStream, request: &[u8], kind: Type, deadline: Instant) -> Result<Vec<u8>, Error> {
    write_all(stream, request, deadline)?;
    let mut head = [0; HEADER_LEN];
    read_all(stream, &mut head, deadline)?;
    let h = check_reply(&head, kind)?;
    let mut body = vec![0; h.payload_len + 4];
    read_all(stream, &mut body, deadline)?;
    let (payload, crc) = body.split_at(h.payload_len);
    codec::check_crc(payload, crc).map_err(|v| Error::verdict("the reply", v))?;
    if h.kind == Type::Nack {
        return Err(nack_error(payload));
    }
    body.truncate(h.payload_len);
    Ok(body)
}

fn left(deadline: Instant) -> io::Result<Duration> {
    match deadline.checked_duration_since(Instant::now()) {
        Some(d) if !d.is_zero() => Ok(d),
        _ => Err(io::ErrorKind::TimedOut.into()),
    }
}

fn write_all(stream: &mut UnixStream, mut b: &[u8], deadline: Instant) -> Result<(), Error> {
    while !b.is_empty() {
        let wrote = left(deadline).and_then(|d| stream.set_write_timeout(Some(d))).and_then(|()| stream.write(b));
        match wrote {
            Ok(n) => b = &b[n..],
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            // The daemon hung up, but its reply may still be readable.
            Err(e) if matches!(e.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) => return Ok(()),
            Err(e) => return Err(Error::io("write", e)),
        }
    }
    Ok(())
}

fn read_all(stream: &mut UnixStream, mut b: &mut [u8], deadline: Instant) -> Result<(), Error> {
    while !b.is_empty() {
        match left(deadline).and_then(|d| stream.set_read_timeout(Some(d))).and_then(|()| stream.read(b)) {
            Ok(0) => return Err(Error::protocol("the daemon closed the connection")),
            Ok(n) => b = &mut b[n..],
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(Error::io("read", e)),
        }
    }
    Ok(())
}
