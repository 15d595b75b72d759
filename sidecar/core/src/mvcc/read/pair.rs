//! A pair of an answer: encoded from its row, without being unpacked first.
//!
//! In the encoding the value comes last, so that a large one can be sent from the memory of the key space. Decoders accept fields
//! in any order.

use std::cell::OnceCell;

use bytes::{Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

use crate::mvcc::commands::command::{Range, SortTarget};
use crate::mvcc::response::KeyValue;
use crate::mvcc::state::row::{Meta, Row, Unpacked};
use crate::mvcc::values::value_reader::ValueReader;
use crate::values::{Access, Unreadable, Value};

/// Fields of [`KeyValue`].
const KEY: u32 = 1;
const VALUE: u32 = 5;

/// Which fields of its pairs an answer has; it always has the key, the revisions and the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::mvcc) enum Fields {
    All,
    NoValue,
    NoValueNoLease,
}

impl Fields {
    /// Keys without values have no lease either, as in etcd 3.7, except where the values had to be read to sort by them.
    pub(in crate::mvcc) fn of(request: &Range) -> Self {
        match (request.keys_only, request.target()) {
            (false, _) => Self::All,
            (true, SortTarget::Value) => Self::NoValue,
            (true, SortTarget::Key | SortTarget::Version | SortTarget::Create | SortTarget::Mod) => {
                Self::NoValueNoLease
            }
        }
    }
}

/// A pair of an answer, which borrows from its row. A stored value is read when it is first asked for.
#[derive(Debug)]
pub struct Pair<'a> {
    row: &'a Row,
    key: &'a [u8],
    meta: Meta,
    mod_revision: i64,
    value_len: usize,
    value: OnceCell<Value<'a>>,
    encoded_len: usize,
}

impl<'a> Pair<'a> {
    pub(in crate::mvcc) fn of(row: &'a Row, fields: Fields) -> Self {
        let Unpacked { mark, key, mut meta, contents } = row.unpack();
        let (value_len, value) = if fields == Fields::All {
            (contents.len(), OnceCell::new())
        } else {
            (0, OnceCell::from(Value::Inline(&[])))
        };
        if fields == Fields::NoValueNoLease {
            meta.lease = 0;
        }
        let mut pair = Self { row, key, meta, mod_revision: mark.revision, value_len, value, encoded_len: 0 };
        let numbers = pair.numbers().into_iter().filter(|(_, number)| *number != 0);
        let numbers = numbers.map(|(field, number)| key_len(field) + encoded_len_varint(number));
        pair.encoded_len = bytes_len(KEY, key.len()) + bytes_len(VALUE, value_len) + numbers.sum::<usize>();
        pair
    }

    /// The fields of [`KeyValue`] that hold numbers.
    fn numbers(&self) -> [(u32, u64); 4] {
        let Meta { create_revision, version, lease } = self.meta;
        let numbers = [(2, create_revision), (3, self.mod_revision), (4, version), (6, lease)];
        numbers.map(|(field, number)| (field, number.cast_unsigned()))
    }

    /// The length of the pair, encoded as a [`KeyValue`].
    #[must_use]
    pub const fn encoded_len(&self) -> usize {
        self.encoded_len
    }

    /// Appends the encoded pair up to [`Pair::value`], whose bytes are the rest.
    pub fn encode_up_to_value(&self, out: &mut BytesMut) {
        let bytes = |field, len: usize, out: &mut BytesMut| {
            if len > 0 {
                encode_key(field, WireType::LengthDelimited, out);
                encode_varint(len as u64, out);
            }
        };
        bytes(KEY, self.key.len(), out);
        out.extend_from_slice(self.key);
        for (field, number) in self.numbers().into_iter().filter(|(_, number)| *number != 0) {
            encode_key(field, WireType::Varint, out);
            encode_varint(number, out);
        }
        bytes(VALUE, self.value_len, out);
    }

    /// Reads the value unless that would block, and returns whether the pair has it now.
    #[must_use]
    pub fn try_load(&self) -> bool {
        self.load(Access::NonBlocking) == Ok(true)
    }

    /// Reads the value if `access` allows that, and returns whether the pair has it now.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn load(&self, access: Access) -> Result<bool, Unreadable> {
        Ok(self.value.get().is_some()
            || self.row.value_with(access)?.is_some_and(|value| self.value.set(value).is_ok()))
    }

    /// Whether the value is wanted, and is in a file with known damage.
    #[must_use]
    pub fn is_suspect(&self) -> bool {
        self.value_len > 0 && self.row.is_suspect()
    }

    /// A reader of the value; `None` if it is in memory or not wanted.
    #[must_use]
    pub fn reader(&self) -> Option<ValueReader> {
        (self.value_len > 0 && self.row.is_stored()).then(|| ValueReader::new(self.row.clone()))
    }

    /// The length of [`Pair::value`], without reading it.
    #[must_use]
    pub const fn value_len(&self) -> usize {
        self.value_len
    }

    /// The revision that created the key.
    #[must_use]
    pub const fn create_revision(&self) -> i64 {
        self.meta.create_revision
    }

    fn loaded(&self) -> Result<&Value<'a>, Unreadable> {
        match self.value.get() {
            Some(value) => Ok(value),
            None => self.row.value().map(|value| self.value.get_or_init(|| value)),
        }
    }

    /// The value; empty if the request did not want it. May block, unless [`Pair::try_load`] succeeded.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn value(&self) -> Result<&[u8], Unreadable> {
        Ok(self.loaded()?)
    }

    /// The value of a pair without a [`Pair::reader`], without a copy.
    #[must_use]
    pub fn shared_value(&self) -> Bytes {
        let value = self.row.inline_value().filter(|_| self.value_len > 0);
        value.map_or_else(Bytes::new, |value| Bytes::from_owner(self.row.clone()).slice_ref(value))
    }

    /// The pair, unpacked. An inline value and its key share the row's bytes. May block like [`Pair::value`].
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn to_key_value(&self) -> Result<KeyValue, Unreadable> {
        let (key, value) = match self.loaded()? {
            Value::Inline([]) => (Bytes::copy_from_slice(self.key), Bytes::new()),
            Value::Inline(value) => {
                let shared = Bytes::from_owner(self.row.clone());
                (shared.slice_ref(self.key), shared.slice_ref(value))
            }
            Value::Read(value) => (Bytes::copy_from_slice(self.key), value.clone()),
        };
        let Meta { create_revision, version, lease } = self.meta;
        Ok(KeyValue { key, create_revision, mod_revision: self.mod_revision, version, value, lease })
    }
}

/// The length of a field with `len` bytes, which is left out if there are none.
fn bytes_len(field: u32, len: usize) -> usize {
    if len == 0 { 0 } else { key_len(field) + encoded_len_varint(len as u64) + len }
}
