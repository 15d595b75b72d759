//! `has_writer` finds every descriptor and mapping that can write to a file.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use libc::{MAP_SHARED, PROT_READ, PROT_WRITE};
use outrigger_seccomp::has_writer;

use crate::Case;
use crate::program::{MAPPED_BYTES, NOBODY, call, create, map};
use crate::run::Directory;

pub(crate) const CASES: &[Case] = &[
    Case::new("has_writer_finds_descriptors_and_mappings", || ()).with_wrapper(|_| find_writers(None)),
    Case::new("has_writer_examines_the_file_of_another_user", || ())
        .with_wrapper(|_| find_writers(Some(NOBODY)))
        .for_root(),
    Case::new("has_writer_fails_on_an_unknown_file_system", || ()).with_wrapper(|_| {
        let error = has_writer(&File::open("/proc/self/status").unwrap()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported);
    }),
];

fn find_writers(owner: Option<u32>) {
    // The temporary directory may be on overlayfs.
    let directory = Directory::new(Path::new("/dev/shm"));
    let path = directory.0.join("a");
    let (writer, reader) = (create(&path), File::open(&path).unwrap());
    std::os::unix::fs::chown(&path, owner, owner).unwrap();
    assert!(has_writer(&reader).unwrap());
    drop(writer);
    let read_only = map(&reader, PROT_READ, MAP_SHARED).unwrap();
    assert!(!has_writer(&reader).unwrap());
    // The second mapping cannot write yet, but `mprotect` would let it.
    for protection in [PROT_READ | PROT_WRITE, PROT_READ] {
        let address = map(&create(&path), protection, MAP_SHARED).unwrap();
        assert!(has_writer(&reader).unwrap(), "a mapping outlasts its descriptor");
        call!(libc::SYS_munmap, address, MAPPED_BYTES).unwrap();
        assert!(!has_writer(&reader).unwrap());
    }
    call!(libc::SYS_munmap, read_only, MAPPED_BYTES).unwrap();
}
