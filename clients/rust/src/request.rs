//! Builds requests and interprets replies for both clients, without I/O.

use crate::codec::{self, Coordinate, Header, Type, HEADER_LEN, MAX_BATCH_RECORDS, MAX_PAYLOAD};
use crate::error::Error;
use crate::Durability;

pub(crate) fn check_record(payload: &[u8]) -> Result<(), Error> {
    if payload.is_empty() {
        return Err(Error::Invalid("the record is empty".into()));
    }
    if payload.len() > MAX_PAYLOAD {
        return Err(Error::Invalid(format!("record has {} bytes, limit is {MAX_PAYLOAD}", payload.len())));
    }
    Ok(())
}

pub(crate) fn check_batch<T: AsRef<[u8]>>(records: &[T]) -> Result<(), Error> {
    if records.is_empty() || records.len() > MAX_BATCH_RECORDS {
        return Err(Error::Invalid(format!("batch has {} records, must have 1 to {MAX_BATCH_RECORDS}", records.len())));
    }
    let mut size = 3;
    for r in records {
        check_record(r.as_ref())?;
        size += 4 + r.as_ref().len();
    }
    if size > MAX_PAYLOAD {
        return Err(Error::Invalid(format!("batch has {size} bytes, limit is {MAX_PAYLOAD}")));
    }
    Ok(())
}

/// Replaces the contents of `out` with a frame whose payload `body` appends.
pub(crate) fn encode(out: &mut Vec<u8>, kind: Type, d: Durability, body: impl FnOnce(&mut Vec<u8>)) {
    out.clear();
    out.resize(HEADER_LEN, 0);
    body(out);
    let payload_len = out.len() - HEADER_LEN;
    out[..HEADER_LEN].copy_from_slice(&codec::header(kind, d, payload_len));
    let crc = crc32fast::hash(&out[HEADER_LEN..]);
    out.extend_from_slice(&crc.to_le_bytes());
}

/// Validates the header of a reply to `asked` before the payload is read.
pub(crate) fn check_reply(head: &[u8; HEADER_LEN], asked: Type) -> Result<Header, Error> {
    let h = codec::parse_header(head).map_err(|v| Error::verdict("the reply", v))?;
    match h.kind.reply_cap(asked) {
        Some(cap) if h.payload_len <= cap => Ok(h),
        _ => Err(Error::protocol(format!("a {:?} of {} bytes does not match a {asked:?}", h.kind, h.payload_len))),
    }
}

/// Returns the payload of a reply's `body`, which ends with its checksum. A Nack becomes an error.
pub(crate) fn payload<'a>(h: &Header, body: &'a [u8]) -> Result<&'a [u8], Error> {
    let (payload, crc) = body.split_at(h.payload_len);
    codec::check_crc(payload, crc).map_err(|v| Error::verdict("the reply", v))?;
    if h.kind != Type::Nack {
        return Ok(payload);
    }
    Err(match codec::parse_nack(payload) {
        Ok((codec::INTERNAL_ERROR, _)) => Error::Transient,
        Ok((reason, daemon_version)) => Error::Refused { reason, daemon_version },
        Err(v) => Error::verdict("a Nack", v),
    })
}

/// Parses an AckTracked payload and verifies its id against the record.
pub(crate) fn coordinate(reply: &[u8], record: &[u8]) -> Result<Coordinate, Error> {
    match codec::parse_coordinate(reply) {
        Ok(c) if codec::record_id(&c.segment, c.index, record) == c.id => Ok(c),
        Ok(_) => Err(Error::protocol("the record id does not match the payload")),
        Err(v) => Err(Error::verdict("the coordinate", v)),
    }
}

pub(crate) fn acks(reply: &[u8], sent: usize) -> Result<Vec<bool>, Error> {
    codec::parse_ack_batch(reply, sent).map_err(|v| Error::verdict("the batch reply", v))
}
