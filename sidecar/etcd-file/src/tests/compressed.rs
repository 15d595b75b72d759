//! gzip and zip files.

use flate2::write::{DeflateEncoder, GzEncoder};
use rawzip::{CompressionMethod, ZipArchiveWriter};

use super::super::unpack::{Compression, Unpacker};
use super::*;

fn snapshot() -> Vec<u8> {
    std::fs::read(with_checksum(&pages()).path()).unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn zip(method: CompressionMethod, files: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut archive = ZipArchiveWriter::new(&mut bytes);
    for (number, file) in files.iter().enumerate() {
        let name = format!("backup/{number}");
        let (mut entry, config) = archive.new_file(name.as_str()).compression_method(method).start().unwrap();
        let encoder: Box<dyn io::Write> = if method == CompressionMethod::DEFLATE {
            Box::new(DeflateEncoder::new(&mut entry, flate2::Compression::fast()))
        } else {
            Box::new(&mut entry)
        };
        let mut writer = config.wrap(encoder);
        writer.write_all(file).unwrap();
        let (encoder, descriptor) = writer.finish().unwrap();
        drop(encoder);
        entry.finish(descriptor).unwrap();
    }
    archive.finish().unwrap();
    bytes
}

#[test]
fn a_compressed_file_restores_the_same_state_and_leaves_no_file() {
    let plain = snapshot();
    let (expected, state) = restore(saved(&plain).path(), Some(1), QUOTA).unwrap();
    let (first, second) = plain.split_at(10);
    for bytes in [
        gzip(&plain),
        [gzip(first), gzip(second)].concat(),
        zip(CompressionMethod::DEFLATE, &[&plain]),
        zip(CompressionMethod::STORE, &[b"", b"notes", &plain, b"more notes"]),
    ] {
        let work_dir = tempfile::tempdir().unwrap();
        let (found, restored) = restore_in(saved(&bytes).path(), Some(1), QUOTA, work_dir.path()).unwrap();
        let (bytes, unpacked_bytes) = (bytes.len() as u64, Some(plain.len() as u64));
        assert_eq!(found, Found { bytes, unpacked_bytes, ..expected.clone() });
        assert_eq!(KeySpace::digest(&restored.view), KeySpace::digest(&state.view));
        assert_eq!(std::fs::read_dir(work_dir.path()).unwrap().count(), 0);
    }
}

#[test]
fn an_unusable_compressed_file_is_rejected_with_the_reason() {
    let plain = snapshot();
    let half = |bytes: Vec<u8>| bytes[..bytes.len() / 2].to_vec();
    let mut flipped = zip(CompressionMethod::STORE, &[&plain]);
    flipped[plain.len() / 2] ^= 1;
    for (bytes, words) in [
        (half(gzip(&plain)), "cannot decompress the gzip file"),
        (half(zip(CompressionMethod::DEFLATE, &[&plain])), "cannot decompress the zip file"),
        (flipped, "cannot decompress the zip file"),
        (gzip(&plain[..plain.len() - 1]), "another checksum"),
        (gzip(&gzip(&plain)), "decompresses to something else"),
        (zip(CompressionMethod::DEFLATE, &[]), "contains no snapshot"),
        (zip(CompressionMethod::DEFLATE, &[b"notes"]), "contains no snapshot"),
        (zip(CompressionMethod::DEFLATE, &[&plain, &plain]), "several snapshots"),
        (zip(CompressionMethod::LZMA, &[&plain]), "unsupported method"),
        (vec![0x28, 0xb5, 0x2f, 0xfd, 0], "zstd"),
    ] {
        let error = outrigger_text::error_chain(&read(saved(&bytes).path()).unwrap_err());
        assert!(error.contains(words), "{words}: {error}");
    }
    let folder = tempfile::tempdir().unwrap();
    let error =
        restore_in(saved(&gzip(&plain)).path(), None, QUOTA, &folder.path().join("missing")).unwrap_err();
    assert!(matches!(error, FileError::WorkDir { .. }), "{error}");
}

#[test]
fn decompression_stops_at_the_limit() {
    let (plain, work_dir) = (snapshot(), tempfile::tempdir().unwrap());
    for (compression, bytes) in
        [(Compression::Gzip, gzip(&plain)), (Compression::Zip, zip(CompressionMethod::DEFLATE, &[&plain]))]
    {
        let file = saved(&bytes);
        let unpack = |limit_bytes| {
            Unpacker { path: file.path(), compression, work_dir: work_dir.path(), limit_bytes }
                .unpack(file.reopen().unwrap())
        };
        unpack(plain.len() as u64).unwrap();
        assert!(matches!(unpack(plain.len() as u64 - 1), Err(FileError::UnpackedTooLarge { .. })));
    }
}
