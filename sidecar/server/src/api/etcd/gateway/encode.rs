//! Converts gRPC messages to JSON as their bytes arrive.
//!
//! prost-reflect converts a small message at once. A large one is taken apart by its protobuf encoding: small fields go to
//! the library one by one, and large `bytes` fields become base64 in pieces. So no message is ever whole in memory.
//! The elements of a list must be adjacent, as every service of this port writes them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use tonic::Status;

/// A message or field up to this size is converted at once. It is a multiple of 3, so that base64 needs no padding between pieces.
pub(super) const SMALL_BYTES: usize = 6 << 10;
/// gRPC's prefix: a compression flag and the length.
const PREFIX_BYTES: usize = 5;
const OPTIONS: SerializeOptions = SerializeOptions::new().use_proto_field_name(true);

/// Why [`Encoder::push`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// A message of this many protobuf bytes follows.
    Started(usize),
    /// The input is used up.
    NeedsMore,
    /// The message's JSON is complete.
    Finished,
}

/// The part of the protobuf encoding that the encoder expects next.
#[derive(Debug)]
enum Next {
    Prefix,
    SmallMessage,
    /// A field's key, and its integer or its length.
    Head,
    /// The rest of a field whose head has this length.
    Field(FieldDescriptor, usize),
    /// A piece of a large `bytes` field, after which this many bytes follow.
    Base64(usize),
}

/// A large message whose JSON object is open.
#[derive(Debug)]
struct Object {
    descriptor: MessageDescriptor,
    /// The bytes of the fields that have not started.
    left: usize,
    last: Option<FieldDescriptor>,
}

/// Converts a sequence of messages of one type.
#[derive(Debug)]
pub(super) struct Encoder {
    descriptor: MessageDescriptor,
    next: Next,
    /// Collects the `wanted` bytes of `next`.
    buffer: Vec<u8>,
    wanted: usize,
    /// The outermost first.
    open: Vec<Object>,
}

impl Encoder {
    pub(super) const fn new(descriptor: MessageDescriptor) -> Self {
        Self { descriptor, next: Next::Prefix, buffer: Vec::new(), wanted: PREFIX_BYTES, open: Vec::new() }
    }

    /// Takes bytes from `input` and appends their JSON to `out`, up to the start or end of a message.
    ///
    /// # Errors
    /// `Internal` if the bytes are not such a message.
    pub(super) fn push(&mut self, input: &mut &[u8], out: &mut Vec<u8>) -> Result<Progress, Status> {
        loop {
            let (taken, rest) = input.split_at(input.len().min(self.wanted - self.buffer.len()));
            self.buffer.extend_from_slice(taken);
            *input = rest;
            if self.buffer.len() < self.wanted {
                return Ok(Progress::NeedsMore);
            }
            match self.step(out) {
                Some(Progress::NeedsMore) => {}
                Some(progress) => return Ok(progress),
                None => {
                    return Err(Status::internal(format!(
                        "a {} cannot be converted to JSON",
                        self.descriptor.name()
                    )));
                }
            }
        }
    }

    /// Handles the full buffer; `None` if it is invalid.
    fn step(&mut self, out: &mut Vec<u8>) -> Option<Progress> {
        match std::mem::replace(&mut self.next, Next::Head) {
            Next::Prefix => {
                let length = usize::try_from(u32::from_be_bytes(*self.buffer.last_chunk()?)).ok()?;
                if length <= SMALL_BYTES {
                    self.expect(Next::SmallMessage, length);
                } else {
                    self.open_object(self.descriptor.clone(), length, out);
                }
                return Some(Progress::Started(length));
            }
            Next::SmallMessage => write_message(self.descriptor.clone(), &self.buffer, out)?,
            // Each of the two varints ends with a byte below 0x80.
            Next::Head if self.buffer.iter().filter(|byte| **byte < 0x80).count() < 2 => {
                self.wanted += 1;
                return Some(Progress::NeedsMore);
            }
            Next::Head => return self.start_field(out).map(|()| Progress::NeedsMore),
            Next::Field(field, head) => self.open.last_mut()?.write_field(field, &self.buffer, head, out)?,
            Next::Base64(left) => {
                let start = out.len();
                out.resize(start + base64::encoded_len(self.buffer.len(), true)?, 0);
                STANDARD.encode_slice(&self.buffer, out.get_mut(start..)?).ok()?;
                if left > 0 {
                    self.expect_base64(left);
                    return Some(Progress::NeedsMore);
                }
                out.push(b'"');
            }
        }
        Some(self.close_objects(out))
    }

    fn start_field(&mut self, out: &mut Vec<u8>) -> Option<()> {
        let mut head = self.buffer.as_slice();
        let (number, wire_type) = decode_key(&mut head).ok()?;
        let length = match wire_type {
            WireType::Varint => 0,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut head).ok()?).ok()?,
            // etcd's protocol has none of these.
            WireType::SixtyFourBit | WireType::ThirtyTwoBit | WireType::StartGroup | WireType::EndGroup => {
                return None;
            }
        };
        let object = self.open.last_mut()?;
        object.left = object.left.checked_sub(self.buffer.len())?.checked_sub(length)?;
        let field = object.descriptor.get_field(number)?;
        match (length > SMALL_BYTES).then(|| field.kind()) {
            Some(Kind::Message(descriptor)) => {
                object.write_name(field, out);
                self.open_object(descriptor, length, out);
            }
            Some(Kind::Bytes) => {
                object.write_name(field, out);
                out.push(b'"');
                self.expect_base64(length);
            }
            Some(_) | None => {
                self.next = Next::Field(field, self.buffer.len());
                self.wanted += length;
            }
        }
        Some(())
    }

    fn expect(&mut self, next: Next, bytes: usize) {
        self.buffer.clear();
        (self.next, self.wanted) = (next, bytes);
    }

    fn expect_base64(&mut self, left: usize) {
        let piece = left.min(SMALL_BYTES);
        self.expect(Next::Base64(left - piece), piece);
    }

    fn open_object(&mut self, descriptor: MessageDescriptor, length: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        self.open.push(Object { descriptor, left: length, last: None });
        self.expect(Next::Head, 2);
    }

    /// Closes the objects whose last field was written.
    fn close_objects(&mut self, out: &mut Vec<u8>) -> Progress {
        while let Some(object) = self.open.pop_if(|object| object.left == 0) {
            object.close_list(out);
            out.push(b'}');
        }
        if !self.open.is_empty() {
            self.expect(Next::Head, 2);
            return Progress::NeedsMore;
        }
        // An idle watch keeps no buffer.
        self.buffer = Vec::new();
        self.expect(Next::Prefix, PREFIX_BYTES);
        Progress::Finished
    }
}

impl Object {
    /// Writes what precedes a value of the field.
    fn write_name(&mut self, field: FieldDescriptor, out: &mut Vec<u8>) {
        if field.is_list() && self.last.as_ref() == Some(&field) {
            out.push(b',');
            return;
        }
        self.close_list(out);
        let separator = if self.last.is_some() { ",\"" } else { "\"" };
        for part in [separator, field.name(), if field.is_list() { "\":[" } else { "\":" }] {
            out.extend_from_slice(part.as_bytes());
        }
        self.last = Some(field);
    }

    fn close_list(&self, out: &mut Vec<u8>) {
        if self.last.as_ref().is_some_and(FieldDescriptor::is_list) {
            out.push(b']');
        }
    }

    /// Writes a small field, whose value starts at `head` in `encoded`.
    fn write_field(
        &mut self,
        field: FieldDescriptor,
        encoded: &[u8],
        head: usize,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        if let Kind::Message(descriptor) = field.kind() {
            self.write_name(field, out);
            return write_message(descriptor, encoded.get(head..)?, out);
        }
        // The library converts only messages, so the value is cut out of `{"name":value}` or `{"name":[value]}`.
        let mut alone = Vec::new();
        write_message(self.descriptor.clone(), encoded, &mut alone)?;
        let brackets = usize::from(field.is_list());
        // A default value gives `{}`, and is omitted.
        if let Some(value) = alone.get(field.name().len() + 4 + brackets..alone.len() - 1 - brackets) {
            self.write_name(field, out);
            out.extend_from_slice(value);
        }
        Some(())
    }
}

fn write_message(descriptor: MessageDescriptor, encoded: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let message = DynamicMessage::decode(descriptor, encoded).ok()?;
    message.serialize_with_options(&mut serde_json::Serializer::new(out), &OPTIONS).ok()
}
