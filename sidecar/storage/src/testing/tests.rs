//! Each fault reaches a file that is already open.

use super::*;
use crate::fs::{File, OpenMode};

/// A durable, cached file that holds `abcdef`.
fn written() -> (SimFs, PathBuf, Arc<dyn File>) {
    let (fs, path) = (SimFs::new(), data_dir().join("values-1"));
    fs.set_cached(true);
    let file = fs.create(&path).unwrap();
    file.write_at(b"abcdef", 0).unwrap();
    file.sync_all().unwrap();
    fs.sync_dir(&data_dir()).unwrap();
    (fs, path, file)
}

/// Reads two bytes, or returns the error number. A non-blocking read must agree.
fn read(file: &dyn File, offset: u64) -> Result<String, i32> {
    let (mut bytes, mut cached) = ([0; 2], [0; 2]);
    let count = file.read_at(&mut bytes, offset).map_err(|error| error.raw_os_error().unwrap());
    assert_eq!(file.try_read_at(&mut cached, offset).then_some(cached), (count == Ok(2)).then_some(bytes));
    Ok(String::from_utf8_lossy(&bytes[..count?]).into_owned())
}

#[test]
fn a_flipped_bit_is_read_and_survives_a_power_cut() {
    let (fs, path, file) = written();
    assert!(!fs.flip(&path, 6, 5) && !fs.is_damaged(&path));
    assert!(fs.flip(&path, 1, 5) && fs.is_damaged(&path));
    assert_eq!(read(&*file, 0).unwrap(), "aB");
    assert_eq!(fs.crash(|| false).bytes(&path), b"aBcdef");
}

#[test]
fn reads_that_overlap_a_bad_range_fail_until_it_is_healed() {
    let (fs, path, file) = written();
    assert!(fs.fail_reads(&path, 2..4));
    file.write_at(b"CD", 2).unwrap();
    for file in [&file, &fs.crash(|| false).open(&path, OpenMode::Read).unwrap()] {
        let reads = [0, 1, 2, 3, 4].map(|offset| read(&**file, offset));
        assert_eq!(reads, [Ok("ab".into()), Err(5), Err(5), Err(5), Ok("ef".into())]);
    }
    assert_eq!(fs.counts().unreadable, 3);
    assert!(fs.heal(&path));
    assert_eq!(read(&*file, 2).unwrap(), "CD");
}

#[test]
fn a_hung_read_blocks_only_its_thread_until_it_is_released() {
    let (fs, path, file) = written();
    let other = data_dir().join("other");
    fs.with_faults(|faults| faults.hung_reads = Some(VALUE_FILE_PREFIX));
    assert!(fs.is_hung(&path) && !fs.is_hung(&other) && !file.try_read_at(&mut [0], 0));
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| read(&*file, 0));
        fs.wait_until_blocked(1);
        assert_eq!(read(&*fs.create(&other).unwrap(), 0).unwrap(), "");
        file.write_at(b"AB", 0).unwrap();
        fs.set_faults(Faults::default());
        assert_eq!(reader.join().unwrap().unwrap(), "AB");
    });
}

#[test]
fn a_truncated_file_stays_short_after_a_power_cut() {
    let (fs, path, file) = written();
    assert!(!fs.truncate(&path, 6) && fs.truncate(&path, 3));
    assert_eq!(read(&*file, 2).unwrap(), "c");
    assert_eq!(fs.crash(|| false).bytes(&path), b"abc");
}

#[test]
fn a_lost_file_is_empty_and_no_power_cut_brings_a_name_back() {
    for surviving_names in [0, 1] {
        let (fs, path, file) = written();
        let renamed = data_dir().join("renamed");
        fs.rename(&path, &renamed).unwrap();
        assert!(fs.lose(&renamed) && !fs.exists(&renamed).unwrap());
        assert_eq!(read(&*file, 0).unwrap(), "");
        fs.cut_power(surviving_names, || Fate::Written);
        assert_eq!(fs.list(&data_dir()).unwrap(), []);
    }
}
