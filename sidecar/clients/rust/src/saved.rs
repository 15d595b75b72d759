//! Encodes and decodes a `SessionState` without holding its `data` field in memory.
//!
//! The output is what prost writes, except that `method` comes first, so every client library can load it.

use std::io::{self, BufRead, Cursor, Read};

use prost::Message as _;
use prost::encoding::encode_varint;

use crate::machine::LoadError;
use crate::wire::SessionState;

/// The protobuf key of `SessionState.data`: field 2, length-delimited.
const DATA_KEY: u64 = (2 << 3) | 2;
/// No protobuf message begins with this byte, so libraries before 0.6.0 refuse the state.
const FORMAT_2: u8 = 0x17;

/// Bytes of a known length, in memory or in a file.
pub(crate) struct Saved {
    pub(crate) reader: Box<dyn Read + Send>,
    pub(crate) total_bytes: u64,
}

impl From<Vec<u8>> for Saved {
    fn from(bytes: Vec<u8>) -> Self {
        Self { total_bytes: bytes.len() as u64, reader: Box::new(Cursor::new(bytes)) }
    }
}

/// Encodes `state` with `data` as its data field.
pub(crate) fn frame(mut state: SessionState, data: Saved, needs_record: bool) -> Saved {
    let (method, sessions) = (std::mem::take(&mut state.method), std::mem::take(&mut state.sessions));
    let mut head = Vec::from_iter(needs_record.then_some(FORMAT_2));
    head.extend(SessionState { method, ..SessionState::default() }.encode_to_vec());
    head.extend(SessionState { sessions, ..SessionState::default() }.encode_to_vec());
    if data.total_bytes > 0 {
        encode_varint(DATA_KEY, &mut head);
        encode_varint(data.total_bytes, &mut head);
    }
    let tail = state.encode_to_vec();
    Saved {
        total_bytes: (head.len() + tail.len()) as u64 + data.total_bytes,
        reader: Box::new(Cursor::new(head).chain(data.reader).chain(Cursor::new(tail))),
    }
}

/// Decodes a state. Its data field goes to `load` with its `method`, and is empty in the returned message.
pub(crate) fn read<T>(
    reader: &mut dyn BufRead,
    load: impl Fn(&mut dyn BufRead, i32) -> Result<T, LoadError>,
) -> Result<(SessionState, T), LoadError> {
    if reader.fill_buf().map_err(malformed)?.first() == Some(&FORMAT_2) {
        reader.consume(1);
    }
    let (mut other_fields, mut loaded) = (Vec::new(), None);
    while let Some(length) = copy_until_data(reader, &mut other_fields).map_err(malformed)? {
        let method = SessionState::decode(other_fields.as_slice()).map_err(malformed)?.method;
        let mut data = Read::take(&mut *reader, length);
        loaded = Some((load(&mut data, method)?, method));
        // A decoder may stop before the end.
        let unread = data.limit();
        copy(&mut data, unread, &mut io::sink()).map_err(malformed)?;
    }
    let state = SessionState::decode(other_fields.as_slice()).map_err(malformed)?;
    let machine = match loaded {
        Some((machine, method)) if method == state.method => machine,
        Some(_) => return Err(malformed("its method comes after its data")),
        None => load(&mut io::empty(), state.method)?,
    };
    Ok((state, machine))
}

fn malformed(error: impl std::fmt::Display) -> LoadError {
    format!("the saved state is not of a client library: {error}").into()
}

/// Copies fields to `fields`. Returns the length of the data field once the reader is at its first byte, or `None` at the end.
fn copy_until_data(reader: &mut dyn BufRead, fields: &mut Vec<u8>) -> io::Result<Option<u64>> {
    while !reader.fill_buf()?.is_empty() {
        let key = varint(reader)?;
        if key == DATA_KEY {
            return varint(reader).map(Some);
        }
        encode_varint(key, fields);
        // The low bits are the wire type.
        match key & 7 {
            0 => encode_varint(varint(reader)?, fields),
            1 => copy(reader, 8, fields)?,
            2 => {
                let length = varint(reader)?;
                encode_varint(length, fields);
                copy(reader, length, fields)?;
            }
            5 => copy(reader, 4, fields)?,
            other => return Err(io::Error::other(format!("invalid wire type {other}"))),
        }
    }
    Ok(None)
}

fn copy(reader: &mut dyn BufRead, length: u64, writer: &mut impl io::Write) -> io::Result<()> {
    if io::copy(&mut Read::take(reader, length), writer)? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

fn varint(reader: &mut dyn BufRead) -> io::Result<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let mut byte = 0;
        reader.read_exact(std::slice::from_mut(&mut byte))?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(io::Error::other("invalid varint"))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::wire::Session;

    fn state(data_bytes: usize) -> SessionState {
        let session = Session { session: "a".into(), sequence: 300, digest: 7, ..Session::default() };
        SessionState {
            sessions: vec![session; 2],
            // As a key this byte has an invalid wire type, so data that is mistaken for fields fails.
            data: vec![b'o'; data_bytes].into(),
            begun: 2,
            applied: 1 << 40,
            method: 0,
        }
    }

    fn decode(mut bytes: &[u8]) -> Option<SessionState> {
        let (state, data) = read(&mut bytes, |data, _| Ok(io::read_to_string(data)?)).ok()?;
        Some(SessionState { data: data.into(), ..state })
    }

    #[test]
    fn a_state_is_encoded_and_decoded_as_by_prost() {
        for whole in [SessionState::default(), state(0), state(1), state(128), state(70_000)] {
            let without_data = SessionState { data: Bytes::new(), ..whole.clone() };
            let (mut saved, mut bytes) = (frame(without_data, whole.data.to_vec().into(), false), Vec::new());
            saved.reader.read_to_end(&mut bytes).unwrap();
            assert_eq!((&bytes, saved.total_bytes), (&whole.encode_to_vec(), bytes.len() as u64));
            assert_eq!(decode(&bytes), Some(whole));
        }
    }

    #[test]
    fn truncated_states_and_unknown_fields_are_treated_as_by_prost() {
        let unknown = [&[0x49][..], &[1; 8], &[0x55], &[1; 4], &[0x5a, 1, 1]].concat();
        let bytes = [unknown, state(200).encode_to_vec()].concat();
        for length in 0..=bytes.len() {
            assert_eq!(decode(&bytes[..length]), SessionState::decode(&bytes[..length]).ok(), "{length}");
        }
    }

    #[test]
    fn a_method_that_arrives_after_the_data_fails_the_load() {
        assert_eq!(decode(&SessionState { method: 1, ..state(1) }.encode_to_vec()), None);
    }

    #[test]
    fn the_fields_after_data_are_found_when_load_stops_early() {
        let (decoded, ()) = read(&mut state(200).encode_to_vec().as_slice(), |_, _| Ok(())).unwrap();
        assert_eq!(decoded, state(0));
    }
}
