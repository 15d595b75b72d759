//! A target for snapshots in etcd's format.

use std::io::{Cursor, Write as _};

use outrigger_bolt::{WriteError, Writer};
use outrigger_proto::mvccpb::KeyValue;
use outrigger_server::etcd_file;
use prost::Message as _;

/// What the keys of a restored file may take.
const QUOTA_BYTES: u64 = 1 << 24;

/// Restores a file of any bytes.
pub fn etcd_file(bytes: &[u8]) {
    let tried = restore(bytes);
    assert!(tried.is_ok(), "the input could not be written: {tried:?}");
}

fn restore(bytes: &[u8]) -> std::io::Result<()> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(bytes)?;
    if let Ok((found, state)) = etcd_file::restore(file.path(), Some(1), QUOTA_BYTES) {
        assert_eq!(found.keys, state.view.len(), "keys were lost on the way");
        assert!(state.view.size_bytes() <= QUOTA_BYTES);
    }
    Ok(())
}

/// A file with some keys, one of them larger than a page.
pub(crate) fn etcd_file_seeds() -> Vec<Vec<u8>> {
    let file = small_file();
    assert!(file.is_ok(), "no file could be made: {file:?}");
    file.into_iter().collect()
}

fn small_file() -> Result<Vec<u8>, WriteError> {
    let row = |number: u8| {
        let revision = i64::from(number) + 2;
        let key = [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat();
        let pair = KeyValue {
            key: vec![number].into(),
            value: vec![7; if number == 3 { 5000 } else { 10 }].into(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            ..KeyValue::default()
        };
        Ok::<_, WriteError>((key, pair.encode_to_vec()))
    };
    let mut file = Writer::new(Cursor::new(Vec::new()))?;
    file.bucket("key", (0..60).map(row))?;
    file.bucket("lease", std::iter::empty::<Result<(Vec<u8>, Vec<u8>), WriteError>>())?;
    Ok(file.finish()?.into_inner())
}
