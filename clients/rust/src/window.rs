//! A producer's records without an outcome, and the connection that they are written to. Nothing
//! here blocks.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::codec::{self, Durability, Type, HEADER_LEN, OVERHEAD};
use crate::error::Error;
use crate::producer::Outcome;
use crate::{dial, request};

const READ_BYTES: usize = 16 << 10;
const KEPT_BYTES: usize = 1 << 20; // of an empty window's buffer

/// The frames lie in `frames` in send order, and stay there until their outcome:
///
/// ```text
/// 0 .. settled .. head .. in flight .. written .. queued .. frames.len()
/// ```
pub(crate) struct Window<T> {
    records: VecDeque<(T, usize)>, // with the length of each frame
    frames: Vec<u8>,
    head: usize,
    written: usize,
    input: Vec<u8>, // the start of a reply
    timeout: Duration,
    /// Non-blocking.
    pub(crate) stream: Option<Arc<UnixStream>>,
    /// For the next reply, or for a connection if nothing is in flight.
    pub(crate) deadline: Instant,
    /// The socket's buffer is full.
    pub(crate) blocked: bool,
    /// A reply arrived on this connection.
    pub(crate) answered: bool,
    /// Outcomes that are not reported yet.
    pub(crate) outcomes: Vec<Outcome<T>>,
}

impl<T> Window<T> {
    pub(crate) fn new(timeout: Duration) -> Self {
        Window {
            records: VecDeque::new(),
            frames: Vec::new(),
            head: 0,
            written: 0,
            input: Vec::new(),
            timeout,
            stream: None,
            deadline: Instant::now(),
            blocked: false,
            answered: false,
            outcomes: Vec::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.frames.len() - self.head
    }

    pub(crate) fn queued_bytes(&self) -> usize {
        self.frames.len() - self.written
    }

    fn in_flight(&self) -> bool {
        self.written > self.head
    }

    pub(crate) fn add(&mut self, d: Durability, payload: &[u8], tag: T) {
        if self.records.is_empty() {
            self.deadline = dial::deadline(self.timeout);
        }
        if self.head > self.bytes() {
            self.frames.drain(..self.head);
            self.written -= self.head;
            self.head = 0;
        }
        codec::append_frame(&mut self.frames, Type::Push, d, payload);
        self.records.push_back((tag, OVERHEAD + payload.len()));
    }

    /// Writes as many queued frames as the socket takes. [`Window::read`] notices a failure.
    pub(crate) fn write(&mut self) {
        let Some(mut stream) = self.stream.as_deref() else { return };
        let idle = !self.in_flight();
        if self.queued_bytes() == 0 || idle && !dial::is_idle(stream) {
            return;
        }
        let wrote = stream.write(&self.frames[self.written..]);
        self.blocked = wrote.as_ref().map_or_else(|e| e.kind() == ErrorKind::WouldBlock, |n| *n < self.queued_bytes());
        self.written += wrote.unwrap_or(0);
        if idle && self.in_flight() {
            self.deadline = dial::deadline(self.timeout);
        }
    }

    /// Settles a record for each reply that has arrived. Ends the connection if it failed or is late.
    pub(crate) fn read(&mut self) {
        match self.read_replies() {
            Err(e) => self.hang_up(&e),
            Ok(()) if Instant::now() < self.deadline => {}
            Ok(()) if self.in_flight() => self.hang_up(&Error::io("read", ErrorKind::TimedOut.into())),
            Ok(()) => {}
        }
    }

    fn read_replies(&mut self) -> Result<(), Error> {
        let Some(mut stream) = self.stream.as_deref() else { return Ok(()) };
        let mut buffer = [0; READ_BYTES];
        let kept = self.input.len();
        buffer[..kept].copy_from_slice(&self.input);
        let mut rest = match stream.read(&mut buffer[kept..]) {
            Ok(0) => return Err(Error::protocol("the daemon closed the connection")),
            Ok(n) => &buffer[..kept + n],
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => return Ok(()),
            Err(e) => return Err(Error::io("read", e)),
        };
        while !rest.is_empty() {
            if !self.in_flight() {
                return Err(Error::protocol("unsolicited reply"));
            }
            let Some(head) = rest.first_chunk::<HEADER_LEN>() else { break };
            let h = request::check_reply(head, Type::Push)?;
            let Some((frame, after)) = rest.split_at_checked(OVERHEAD + h.payload_len) else { break };
            rest = after;
            self.reply(request::payload(&h, &frame[HEADER_LEN..]).map(drop))?;
        }
        self.input.clear();
        self.input.extend_from_slice(rest);
        self.deadline = dial::deadline(self.timeout);
        Ok(())
    }

    fn reply(&mut self, result: Result<(), Error>) -> Result<(), Error> {
        let whole = self.records.front().is_some_and(|(_, len)| self.head + len <= self.written);
        let refused = matches!(result, Err(Error::Refused { .. }));
        match result {
            Err(e @ Error::Unknown { .. }) => return Err(e),
            _ if !whole && !refused => return Err(Error::protocol("a reply to a frame that was not fully written")),
            result => self.settle(result),
        }
        self.answered = true;
        if refused {
            return Err(Error::protocol("the daemon closed the connection after a refusal"));
        }
        Ok(())
    }

    fn settle(&mut self, result: Result<(), Error>) {
        let Some((tag, len)) = self.records.pop_front() else { return };
        self.outcomes.push(Outcome { tag, result });
        self.head += len;
        self.written = self.written.max(self.head);
        if self.records.is_empty() && self.frames.capacity() > KEPT_BYTES {
            (self.frames, self.head, self.written) = (Vec::new(), 0, 0);
        }
    }

    /// Closes the connection and fails the records in flight. Queued ones wait for the next.
    fn hang_up(&mut self, error: &Error) {
        self.stream = None;
        self.blocked = false;
        self.input.clear();
        if self.in_flight() {
            self.deadline = dial::deadline(self.timeout);
        }
        while self.in_flight() {
            self.settle(Err(error.duplicate()));
        }
    }

    /// Closes the connection and fails all records.
    pub(crate) fn fail(&mut self, error: &Error) {
        self.hang_up(error);
        while !self.records.is_empty() {
            self.settle(Err(error.duplicate()));
        }
    }
}
