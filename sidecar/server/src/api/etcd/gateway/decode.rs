//! Converts a JSON request to a gRPC message.
//!
//! prost-reflect applies protobuf's JSON mapping. A first pass covers where Go's protojson, and so etcd, differs from it:
//! integers such as `"1e2"` and line breaks in base64 are accepted, and duplicate fields are not. That pass also drops
//! unknown fields and limits lists, so that a small request cannot take much memory.

use std::cell::Cell;
use std::fmt;

use bytes::{BufMut as _, Bytes};
use prost::Message as _;
use prost_reflect::{DeserializeOptions, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};
use tonic::Status;

/// Unknown enum names are ignored, as unknown fields are.
const OPTIONS: DeserializeOptions = DeserializeOptions::new().deny_unknown_fields(false);
/// serde_json's limit on nested objects and arrays.
const MAX_DEPTH: usize = 127;
/// The first bytes of gzip data (RFC 1952 §2.3.1).
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

/// The first JSON value of `json` as a message with gRPC's prefix. As in etcd, no value is an empty message, and text after
/// the value is ignored.
///
/// # Errors
/// `InvalidArgument` for invalid JSON, and for more than `max_elements` in all lists together.
pub(super) fn decode(
    descriptor: &MessageDescriptor,
    json: &[u8],
    max_elements: usize,
) -> Result<Bytes, Status> {
    let json: &[u8] = if json.trim_ascii().is_empty() { b"{}" } else { json };
    let elements_left = Cell::new(Some(max_elements));
    let kind = Kind::Message(descriptor.clone());
    let root = Expected { name: "the request", kind: &kind, is_list: false, elements_left: &elements_left };
    let decoded = root
        .deserialize(&mut serde_json::Deserializer::from_slice(json))
        .and_then(|value| DynamicMessage::deserialize_with_options(descriptor.clone(), value, &OPTIONS));
    let message = decoded.map_err(|error| {
        Status::invalid_argument(match (elements_left.get(), error.to_string()) {
            (None, _) if descriptor.name() == "TxnRequest" => {
                "etcdserver: too many operations in txn request".to_owned()
            }
            (None, _) => format!("invalid JSON request: its lists have more than {max_elements} elements"),
            _ if json.starts_with(GZIP_MAGIC) => {
                "invalid JSON request: the body is compressed with gzip; send it uncompressed".to_owned()
            }
            (_, text) if text.starts_with("recursion limit") => {
                format!("invalid JSON request: it is nested more than {MAX_DEPTH} levels deep")
            }
            (_, text) => format!("invalid JSON request: {text}"),
        })
    })?;
    let length = message.encoded_len();
    let mut framed = Vec::with_capacity(5 + length);
    framed.put_u8(0);
    framed.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode_raw(&mut framed);
    Ok(framed.into())
}

/// Reads one value of a known type. Its errors never repeat the value, which may be a password.
#[derive(Clone, Copy)]
struct Expected<'a> {
    name: &'a str,
    kind: &'a Kind,
    is_list: bool,
    /// `None` once the limit is exceeded.
    elements_left: &'a Cell<Option<usize>>,
}

impl Expected<'_> {
    /// The type of a value that is not a list.
    fn single(&self) -> Option<&Kind> {
        (!self.is_list).then_some(self.kind)
    }

    fn mismatch<E: Error>(&self) -> E {
        E::custom(format_args!("{} must be {}", self.name, self as &dyn serde::de::Expected))
    }

    /// An integer from a number in any notation. etcd's protocol has no floating-point fields.
    fn integer<E: Error>(&self, number: Option<Number>) -> Result<Value, E> {
        let whole = number.and_then(|number| match number.as_f64() {
            // The shortest digits that give this float are those that the client wrote.
            Some(float) if number.is_f64() => float.to_string().parse().ok(),
            Some(_) | None => number.as_i128(),
        });
        let value = whole.and_then(|whole: i128| match self.single() {
            Some(Kind::Int64) => i64::try_from(whole).ok().map(Value::from),
            Some(Kind::Uint64) => u64::try_from(whole).ok().map(Value::from),
            Some(Kind::Enum(_)) => i32::try_from(whole).ok().map(Value::from),
            Some(_) | None => None,
        });
        value.ok_or_else(|| self.mismatch())
    }
}

impl<'de> DeserializeSeed<'de> for Expected<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Expected<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self.single() {
            None => "an array",
            Some(Kind::Message(_)) => "an object",
            Some(Kind::Bool) => "true or false",
            Some(Kind::String) => "a string",
            Some(Kind::Bytes) => "a base64 string",
            Some(Kind::Enum(_)) => "the name or number of an enum value",
            Some(Kind::Uint64) => "an unsigned 64-bit integer",
            Some(_) => "a 64-bit integer",
        })
    }

    /// The library takes `null` for an unset field, and refuses it elsewhere.
    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        if self.single() == Some(&Kind::Bool) { Ok(value.into()) } else { Err(self.mismatch()) }
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.integer(Some(value.into()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.integer(Some(value.into()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.integer(Number::from_f64(value))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        match self.single() {
            Some(Kind::Bytes) if text.contains('\n') || text.contains('\r') => {
                Ok(text.replace(['\n', '\r'], "").into())
            }
            Some(Kind::Bytes | Kind::String | Kind::Enum(_)) => Ok(text.into()),
            Some(_) | None => self.integer(text.parse().ok()),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        if !self.is_list {
            return Err(self.mismatch());
        }
        let mut list = Vec::new();
        while let Some(element) = elements.next_element_seed(Self { is_list: false, ..self })? {
            let left = self.elements_left.get().and_then(|left| left.checked_sub(1));
            self.elements_left.set(left);
            if left.is_none() {
                return Err(A::Error::custom("too many elements"));
            }
            list.push(element);
        }
        Ok(list.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let Some(Kind::Message(message)) = self.single() else { return Err(self.mismatch()) };
        let mut object = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            let Some(field) = field(message, &key) else {
                entries.next_value::<IgnoredAny>()?;
                continue;
            };
            let (name, kind) = (field.name(), field.kind());
            let expected =
                Expected { name, kind: &kind, is_list: field.is_list(), elements_left: self.elements_left };
            if object.insert(name.to_owned(), entries.next_value_seed(expected)?).is_some() {
                return Err(A::Error::custom(format_args!("duplicate field {name}")));
            }
        }
        Ok(object.into())
    }
}

fn field(message: &MessageDescriptor, key: &str) -> Option<FieldDescriptor> {
    message.get_field_by_name(key).or_else(|| message.get_field_by_json_name(key))
}
