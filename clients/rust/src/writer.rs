//! Numbered pushes, without I/O to the daemon. See docs/spec/wire.md, "Numbered pushes".
//!
//! [`Type`] lacks the two message types, because programs match on it exhaustively.

use std::collections::hash_map::RandomState;
use std::fs::File;
use std::hash::BuildHasher;
use std::io::{self, Read};
use std::time::SystemTime;

use crate::codec::{self, Durability, Header, Type, HEADER_LEN};
use crate::error::Error;
use crate::request;

const PUSH_NUMBERED: u8 = 0xf0;
const PROGRESS: u8 = 0xf1;
const PROGRESS_LEN: usize = 10;
const STANDING_LEN: usize = PROGRESS_LEN + 16;
pub(crate) const MAX_POSITION: usize = 255;
const OLDEST: u8 = 1;
const RESENT: u8 = 2;
const CLAIM: u8 = 4;
const POSITION: u8 = 16;
const MAYBE_TWICE: u8 = 1;
const FENCED: u8 = 2;
const UNKNOWN_MESSAGE: u8 = 0x08;
const TOO_OLD: &str =
    "the daemon does not support numbered pushes, so records that are sent again may be stored twice; upgrade weir";
const TWICE: &str = "the daemon could not tell whether it had some records already, so they may be stored twice";

/// Writes to standard error without std's lock, which a thread that logs may hold.
pub(crate) fn complain(text: &str) {
    let _ = rustix::io::write(io::stderr(), format!("weir: {text}\n").as_bytes());
    // there is nowhere else to say it
}

fn header(kind: u8, d: Durability, payload_len: usize) -> [u8; HEADER_LEN] {
    let mut head = codec::header(Type::Push, d, payload_len);
    head[5] = kind;
    let crc = crc32fast::hash(&head[..12]);
    head[12..].copy_from_slice(&crc.to_le_bytes());
    head
}

/// Validates the header of the reply to a numbered push. A Progress is returned as an Ack with a
/// payload, so an empty one is a plain Ack.
pub(crate) fn check_reply(head: &[u8; HEADER_LEN]) -> Result<Header, Error> {
    let declared = usize::from(u16::from_le_bytes([head[8], head[9]]));
    let payload_len = declared.clamp(PROGRESS_LEN, STANDING_LEN + MAX_POSITION);
    match [Durability::Durable, Durability::Buffered].into_iter().find(|d| *head == header(PROGRESS, *d, payload_len)) {
        Some(durability) => Ok(Header { kind: Type::Ack, durability, payload_len }),
        None => request::check_reply(head, Type::Push),
    }
}

/// Returns the status and the number in the payload of a Progress.
pub(crate) fn parse_progress(reply: &[u8]) -> Result<(u8, u64), Error> {
    match *reply {
        [1, status @ 0..=FENCED, a, b, c, d, e, f, g, h] => Ok((status, u64::from_le_bytes([a, b, c, d, e, f, g, h]))),
        _ => Err(Error::protocol("the reply is no valid Progress")),
    }
}

/// How far a named producer has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// The number of its last stored record, or 0.
    pub last: u64,
    /// The latest position that was stored with a record, or empty.
    pub position: Vec<u8>,
    /// How many records before the last are not stored.
    pub refused: u64,
    /// The number of the latest of those, or 0.
    pub last_refused: u64,
}

fn parse_standing(reply: &[u8]) -> Option<Standing> {
    let (progress, rest) = reply.split_at_checked(PROGRESS_LEN)?;
    let (refused, rest) = rest.split_first_chunk()?;
    let (last_refused, position) = rest.split_first_chunk()?;
    Some(Standing {
        last: parse_progress(progress).ok()?.1,
        position: position.to_vec(),
        refused: u64::from_le_bytes(*refused),
        last_refused: u64::from_le_bytes(*last_refused),
    })
}

/// Returns a token that no other process has, also after a fork, which copies std's random keys.
fn new_token() -> [u8; 16] {
    let mut token = [0; 16];
    if File::open("/dev/urandom").and_then(|mut f| f.read_exact(&mut token)).is_err() {
        for half in token.chunks_mut(8) {
            half.copy_from_slice(&RandomState::new().hash_one((std::process::id(), SystemTime::now())).to_le_bytes());
        }
    }
    token
}

/// Numbers the records of a producer or a log queue, whose outcomes arrive in order. It must not be
/// used across a fork.
#[derive(Clone, Default)]
pub(crate) struct Writer {
    token: [u8; 16],
    pub(crate) name: Vec<u8>,
    /// Every frame has a position, which may be empty.
    pub(crate) positioned: bool,
    /// The number of the latest record with an outcome.
    pub(crate) settled: u64,
    /// Records up to this number were sent without a reply.
    pub(crate) unanswered: u64,
    understood: bool, // a daemon has sent a Progress
    told: Vec<&'static str>,
}

impl Writer {
    pub(crate) fn new() -> Writer {
        Writer { token: new_token(), ..Writer::default() }
    }

    /// Appends the frame that claims the name.
    pub(crate) fn question(&self, out: &mut Vec<u8>) {
        self.encode::<&[u8]>(out, Durability::Durable, CLAIM, 0, &[], &[]);
    }

    /// Parses the reply to that frame.
    pub(crate) fn answer(&mut self, reply: Result<&[u8], Error>) -> Result<Standing, Error> {
        if self.positioned {
            return parse_standing(reply?).ok_or_else(|| Error::protocol("the reply is no valid Progress"));
        }
        Ok(Standing { last: parse_progress(reply?)?.1, ..Standing::default() })
    }

    /// Appends the frame of records that follow `ahead` others without an outcome.
    pub(crate) fn frame<T: AsRef<[u8]>>(
        &self,
        out: &mut Vec<u8>,
        d: Durability,
        ahead: usize,
        position: &[u8],
        records: &[T],
    ) {
        let first = self.settled + ahead as u64 + 1;
        let flags = if ahead == 0 { OLDEST } else { 0 } | if first <= self.unanswered { RESENT } else { 0 };
        self.encode(out, d, flags, first, position, records);
    }

    fn encode<T: AsRef<[u8]>>(
        &self,
        out: &mut Vec<u8>,
        d: Durability,
        flags: u8,
        first: u64,
        position: &[u8],
        records: &[T],
    ) {
        let body = out.len() + HEADER_LEN;
        out.resize(body, 0);
        out.extend_from_slice(&[1, if self.positioned { flags | POSITION } else { flags }]);
        out.extend_from_slice(&self.token);
        out.extend_from_slice(&first.to_le_bytes());
        out.push(self.name.len() as u8);
        out.extend_from_slice(&self.name);
        if self.positioned {
            out.push(position.len() as u8);
            out.extend_from_slice(position);
        }
        if !records.is_empty() {
            codec::append_batch(out, records);
        }
        let (head, crc) = (header(PUSH_NUMBERED, d, out.len() - body), crc32fast::hash(&out[body..]));
        out[body - HEADER_LEN..body].copy_from_slice(&head);
        out.extend_from_slice(&crc.to_le_bytes());
    }

    /// Interprets the reply to the oldest `count` records: `true` if they are acked, and `false` if
    /// the daemon lacks numbered pushes.
    pub(crate) fn check(&mut self, reply: Result<&[u8], Error>, count: usize) -> Result<bool, Error> {
        let old = match &reply {
            Ok(payload) => payload.is_empty() && !self.understood,
            Err(e) => matches!(e, Error::Refused { reason: UNKNOWN_MESSAGE, .. }),
        };
        if old {
            self.tell(TOO_OLD);
            return Ok(false);
        }
        let ((status, number), last) = (parse_progress(reply?)?, self.settled + count as u64);
        if number != last {
            return Err(Error::protocol(format!("the reply is for record {number}, not {last}")));
        }
        self.understood = true;
        match status {
            FENCED => return Err(Error::Fenced),
            MAYBE_TWICE => self.tell(TWICE),
            _ => {}
        }
        Ok(true)
    }

    fn tell(&mut self, notice: &'static str) {
        if !self.told.contains(&notice) {
            self.told.push(notice);
            complain(notice);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        (0..text.len()).step_by(2).map(|i| u8::from_str_radix(&text[i..i + 2], 16).unwrap()).collect()
    }

    #[test]
    fn the_vectors() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../conformance/vectors/numbered.json");
        let json = std::fs::read_to_string(path).unwrap().replace([' ', '\n', '"'], "");
        let exchanges: Vec<&str> = json.split("fields:").skip(1).collect();
        assert!(exchanges.len() > 10);
        for exchange in exchanges {
            let field = |key, end| exchange.split_once(key).unwrap().1.split_once(end).unwrap().0;
            let token = hex(field("token:", ',')).try_into().unwrap();
            let writer = Writer { token, name: hex(field("name:", ',')), ..Writer::default() };
            let records: Vec<_> = field("records:[", ']').split_terminator(',').map(hex).collect();
            let (flags, first) = (field("flags:", ',').parse().unwrap(), field("first:", ',').parse().unwrap());
            let mut request = Vec::new();
            writer.encode(&mut request, Durability::Durable, flags, first, &[], &records);
            assert_eq!(request, hex(field("request:", ',')));

            let reply = hex(field("reply:", ','));
            let h = check_reply(reply.first_chunk().unwrap()).unwrap();
            let got = request::payload(&h, &reply[HEADER_LEN..]).and_then(parse_progress);
            if reply[5] == Type::Nack as u8 {
                assert!(matches!(got, Err(Error::Transient)));
                continue;
            }
            let answer = u64::from_le_bytes(reply[18..26].try_into().unwrap());
            assert_eq!(got.unwrap(), (reply[17], if first == 0 { answer } else { first + records.len() as u64 - 1 }));
        }
    }
}
