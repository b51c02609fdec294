use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout_at};

use crate::client::DEFAULT_TIMEOUT;
use crate::codec::{self, Coordinate, Durability, Type, HEADER_LEN};
use crate::error::Error;
use crate::{dial, request};

/// The tokio version of [`Client`](crate::Client). It needs a runtime with I/O and time enabled.
///
/// Dropping a call's future drops the connection and leaves the record's outcome unknown. The next
/// call reconnects.
///
/// ```no_run
/// # async fn example() -> Result<(), weir::Error> {
/// let mut client = weir::AsyncClient::new(weir::default_path());
/// client.push(weir::Durability::Durable, b"hello").await
/// # }
/// ```
pub struct AsyncClient {
    path: PathBuf,
    timeout: Duration,
    tls: dial::Tls,
    stream: Option<UnixStream>, // only while it has no request in flight
    pid: u32,                   // the process that opened stream
}

impl AsyncClient {
    /// Creates a client for the daemon at `path`. It connects on first use.
    pub fn new(path: impl Into<PathBuf>) -> AsyncClient {
        AsyncClient { path: path.into(), timeout: DEFAULT_TIMEOUT, tls: dial::Tls::default(), stream: None, pid: 0 }
    }

    /// Bounds each call; 30 seconds by default.
    pub fn with_timeout(mut self, timeout: Duration) -> AsyncClient {
        self.timeout = timeout;
        self
    }

    /// See [`Client::with_tls`](crate::Client::with_tls).
    #[cfg(feature = "tls")]
    pub fn with_tls(mut self, config: std::sync::Arc<rustls::ClientConfig>) -> AsyncClient {
        self.tls = dial::Tls::new(config);
        self
    }

    /// See [`Client::push`](crate::Client::push).
    pub async fn push(&mut self, d: Durability, payload: &[u8]) -> Result<(), Error> {
        request::check_record(payload)?;
        self.call(Type::Push, d, |out| out.extend_from_slice(payload), |_| Ok(())).await
    }

    /// See [`Client::push_tracked`](crate::Client::push_tracked).
    pub async fn push_tracked(&mut self, d: Durability, payload: &[u8]) -> Result<Coordinate, Error> {
        request::check_record(payload)?;
        self.call(Type::PushTracked, d, |out| out.extend_from_slice(payload), |r| request::coordinate(r, payload)).await
    }

    /// See [`Client::push_batch`](crate::Client::push_batch).
    pub async fn push_batch<T: AsRef<[u8]>>(&mut self, d: Durability, records: &[T]) -> Result<Vec<bool>, Error> {
        request::check_batch(records)?;
        self.call(Type::PushBatch, d, |out| codec::append_batch(out, records), |r| request::acks(r, records.len()))
            .await
    }

    /// Checks that the daemon responds.
    pub async fn health(&mut self) -> Result<(), Error> {
        self.call(Type::HealthCheck, Durability::Durable, |_| {}, |_| Ok(())).await
    }

    async fn call<R>(
        &mut self,
        kind: Type,
        d: Durability,
        body: impl FnOnce(&mut Vec<u8>),
        parse: impl FnOnce(&[u8]) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let deadline = dial::deadline(self.timeout);
        let mut frame = Vec::new();
        request::encode(&mut frame, kind, d, body);
        let call = async {
            let mut stream = self.take_stream(deadline).await?;
            let answer = exchange(&mut stream, &frame, kind).await.and_then(|reply| parse(&reply));
            if matches!(answer, Ok(_) | Err(Error::Transient)) {
                self.stream = Some(stream);
            }
            answer
        };
        timeout_at(deadline.into(), call).await.unwrap_or_else(|_| Err(Error::io("call", ErrorKind::TimedOut.into())))
    }

    async fn take_stream(&mut self, deadline: Instant) -> Result<UnixStream, Error> {
        let pid = std::process::id();
        if std::mem::replace(&mut self.pid, pid) != pid {
            // Dropping it would remove it from the poller that a forked child shares with its parent.
            std::mem::forget(self.stream.take());
        }
        if let Some(stream) = self.stream.take().filter(|s| dial::is_idle(s)) {
            return Ok(stream);
        }
        loop {
            let path = self.path.clone();
            let tls = self.tls.clone();
            let dialed = tokio::task::spawn_blocking(move || dial::connect(&path, &tls)).await;
            match dialed.unwrap_or_else(|e| Err(Error::protocol(format!("connect: {e}")))) {
                Ok(stream) => {
                    let stream = stream.set_nonblocking(true).and_then(|()| UnixStream::from_std(stream));
                    return stream.map_err(|e| Error::io("connect", e));
                }
                Err(e) if dial::worth_retrying(&e, deadline) => sleep(dial::RETRY).await,
                Err(e) => return Err(e),
            }
        }
    }
}

async fn exchange(stream: &mut UnixStream, frame: &[u8], kind: Type) -> Result<Vec<u8>, Error> {
    match stream.write_all(frame).await {
        // The daemon hung up, but its reply may still be readable.
        Err(e) if matches!(e.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {}
        wrote => wrote.map_err(|e| Error::io("write", e))?,
    }
    let mut head = [0; HEADER_LEN];
    stream.read_exact(&mut head).await.map_err(|e| Error::io("read", e))?;
    let h = request::check_reply(&head, kind)?;
    let mut body = vec![0; h.payload_len + 4];
    stream.read_exact(&mut body).await.map_err(|e| Error::io("read", e))?;
    request::payload(&h, &body).map(<[u8]>::to_vec)
}
