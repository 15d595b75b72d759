//! What format 3 adds, and when a head has it.

use super::*;

fn attributes(name: &str, value: &[u8]) -> Option<Attributes> {
    Some(Attributes::default().with(name.as_bytes(), Some(value)))
}

fn entry(file: u64, kind: Kind, name: &str) -> Entry {
    let names = vec![Name { parent: ROOT, name: name.into() }];
    let attributes = Some(Attributes::default());
    Entry { file, kind: kind.into(), names, mode: 0o750, attributes, ..Entry::default() }.with_time(Some(7))
}

fn stored_format(run: &mut Run) -> u32 {
    run.store();
    Head::parse(&run.keyspace[&keys().head()]).unwrap().format
}

#[test]
fn a_head_has_format_3_only_while_a_reader_of_format_2_would_lose_something() {
    let mut run = Run::open(Keyspace::new());
    let [directory, link, file] = [(); 3].map(|()| run.tree.new_file());
    run.tree.set_entry(Entry { mode: 0o3777, ..entry(directory, Kind::Directory, "shared") });
    run.tree.set_entry(entry(link, Kind::Link, "link"));
    let root = Root { mode: Some(0o700), user: Some(999), modified_nanos: Some(7), ..Root::default() };
    run.tree.set_root(root.clone()).unwrap();
    assert_eq!(stored_format(&mut run), 2);
    let plain = entry(file, Kind::File, "a");
    for later in [
        entry(file, Kind::Fifo, "a"),
        Entry { mode: 0o2755, ..plain.clone() },
        Entry { attributes: attributes("user.a", b""), ..plain.clone() },
    ] {
        run.tree.set_entry(later);
        assert_eq!(stored_format(&mut run), 3);
        // The next writer knows it too, whether it has loaded the keys or an index.
        run = Run::open(run.keyspace);
        let mut index = Vec::new();
        run.tree.write_index(Provenance::default(), Ok(&mut index)).unwrap();
        run.tree = Tree::from_index(index.as_slice()).unwrap().0;
        assert_eq!((stored_format(&mut run), run.tree.root()), (3, &root));
        run.tree.set_entry(plain.clone());
        assert_eq!(stored_format(&mut run), 2);
    }
    run.tree.set_entry(entry(file, Kind::Fifo, "a"));
    run.store();
    run.tree.remove(file);
    assert_eq!(stored_format(&mut run), 2);
    run.tree.set_root(Root { attributes: attributes("user.a", b"1"), ..root }).unwrap();
    assert!(run.tree.has_changes());
    assert_eq!(stored_format(&mut run), 3);
}

#[test]
fn only_what_has_changed_about_the_directory_itself_is_stored() {
    let none = Some(Attributes::default());
    let provided =
        Root { mode: Some(0o777), user: Some(0), group: Some(0), modified_nanos: Some(1), attributes: none };
    let stored = Root { mode: Some(0o700), ..Root::default() };
    let given = stored.after_change(&provided, &Root { user: Some(999), ..provided.clone() });
    assert_eq!(given, Root { user: Some(999), ..stored });
    let acl = attributes("system.posix_acl_access", b"acl");
    let shared =
        Root::default().after_change(&provided, &Root { attributes: acl.clone(), ..provided.clone() });
    assert_eq!(shared, Root { mode: Some(0o777), attributes: acl.clone(), ..Root::default() });
    assert_eq!(Root::imported(None, &acl.unwrap()), Root::default());
}

/// The fixture is format 2's with these changes. It must never be written again.
#[test]
fn format_3_opens() {
    let added = [
        entry(6, Kind::Fifo, "control"),
        Entry {
            mode: 0o6755,
            user: 12,
            attributes: attributes("user.etag", b"1\n\0"),
            ..entry(7, Kind::File, "tool")
        },
        Entry {
            attributes: attributes("system.posix_acl_default", b"acl"),
            ..entry(8, Kind::Directory, "shared")
        },
    ];
    let root = Root {
        mode: Some(0o700),
        user: Some(12),
        group: Some(34),
        modified_nanos: Some(1_000_000_000_000_000_001),
        attributes: attributes("user.volume", b"a"),
    };
    let (Loaded { tree, .. }, contents) = load(&fixture(include_str!("../format-3.txt"))).unwrap();
    assert_eq!((tree.head().format, tree.root()), (3, &root));
    assert_eq!(tree.entries().range(6..).map(|(_, entry)| entry).collect::<Vec<_>>(), added);
    // An entry of format 2 does not say that its file has no attributes.
    assert_eq!((tree.entries().get(&4).unwrap().attributes, contents[&4].as_slice()), (None, &b"secret"[..]));
}
