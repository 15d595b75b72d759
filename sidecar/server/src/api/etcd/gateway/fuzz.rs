//! Runs any bytes through the JSON stream framing and both conversions, for tests and fuzzing.

use bytes::Bytes;
use prost_reflect::MessageDescriptor;

use super::decode::decode;
use super::encode::{Encoder, Progress};
use super::routes;
use super::split::{Found, Splitter};

/// Splits `body` into requests, whole and in pieces of `piece_bytes`, and converts each valid one to protobuf and back.
///
/// # Panics
/// If the size of the pieces changes the result, or a request changes on its way.
pub fn json_stream(body: &[u8], piece_bytes: usize) {
    let objects = split(body, piece_bytes);
    assert_eq!(objects, split(body, usize::MAX));
    for route in ["watch", "lease/keepalive", "kv/txn"].into_iter().filter_map(routes::get) {
        for message in objects.iter().filter_map(|json| decode(&route.request, json, 64).ok()) {
            let json = encode(&route.request, &message, piece_bytes);
            let again = json.and_then(|json| decode(&route.request, &json, 64).ok());
            assert_eq!(again, Some(message));
        }
    }
}

/// The complete objects before any other text.
pub(super) fn split(body: &[u8], piece_bytes: usize) -> Vec<Vec<u8>> {
    let (mut splitter, mut objects) = (Splitter::default(), Vec::new());
    for mut piece in body.chunks(piece_bytes).map(Bytes::copy_from_slice) {
        loop {
            match splitter.push(&mut piece) {
                Found::Object(json) => objects.push(json),
                Found::NeedsMore => break,
                Found::OtherText => return objects,
            }
        }
    }
    objects
}

/// The JSON of one message with gRPC's prefix; `None` if it is invalid or incomplete.
pub(super) fn encode(descriptor: &MessageDescriptor, message: &[u8], piece_bytes: usize) -> Option<Vec<u8>> {
    let (mut encoder, mut json) = (Encoder::new(descriptor.clone()), Vec::new());
    for mut piece in message.chunks(piece_bytes) {
        loop {
            match encoder.push(&mut piece, &mut json).ok()? {
                Progress::Started(_) => {}
                Progress::NeedsMore => break,
                Progress::Finished => return Some(json),
            }
        }
    }
    None
}
