use std::path::Path;

use super::*;

/// Returns the verified bytes. Every step is followed by writes.
fn scan(member: &mut Member) -> usize {
    let (mut scan, mut bytes) = (ValueScan::new(member.store.values()), 0);
    while let Some(step) = scan.step(member.store.values(), || Some(member.space.view())) {
        bytes += step as usize;
        member.put(1000..1010);
    }
    bytes
}

#[test]
fn a_scan_verifies_each_value_once_with_fewer_reads_and_ends_under_writes() {
    let mut member = Member::sparse();
    member.put(500..503);
    let values = member.space.view().stored_values().count();
    assert_eq!(scan(&mut member), values * VALUE_BYTES);
    let stats = member.store.values().stats();
    assert!(stats.damaged_files == 0 && stats.file_reads < values as u64 / 2, "{stats:?}");
}

#[test]
fn a_scan_flags_a_file_for_any_damage() {
    let damages: [fn(&SimFs, &Path, usize) -> bool; 5] = [
        |fs, path, offset| fs.flip(path, offset, 0),
        |fs, path, _| fs.flip(path, 0, 0),
        |fs, path, offset| fs.fail_reads(path, offset..offset + 1),
        |fs, path, offset| fs.truncate(path, offset),
        |fs, path, _| fs.remove_file(path).is_ok(),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let mut member = Member::sparse();
        let view = member.space.view();
        let value = view.stored_values().nth(5 * number).unwrap();
        assert!(damage(
            &member.fs,
            &member.files()[value.file as usize - 1],
            value.extent.end() as usize - 1
        ));
        scan(&mut member);
        assert_eq!(member.store.values().stats().damaged_files, 1, "{number}");
    }
}
