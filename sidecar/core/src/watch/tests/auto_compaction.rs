//! Watchers that need revisions below an automatic compaction.

use super::*;

#[test]
fn only_watchers_whose_keys_changed_are_canceled() {
    let mut world = world(Limits::default());
    for op in [put("quiet", "1"), put("gone", "1"), delete("gone", ""), put("busy", "1"), put("quiet", "2")] {
        world.run(op);
    }
    world.auto_compact(6);
    for request in [watch("quiet", "", 3), watch("quiet", "", 2), watch("g", "h", 3), watch("g", "h", 5)] {
        world.create(STREAM, request);
    }
    world.catch_up();
    world.run(put("gone", "2"));
    assert_eq!(
        world.read(STREAM)[4..],
        ["1 compacted at 6", "2 compacted at 6", "0: 6:quiet=2", "3: 7:gone=2"]
    );
}

#[test]
fn a_clients_compaction_cancels_quiet_watchers_even_after_a_later_automatic_one() {
    let mut world = world(Limits::default());
    for value in ["1", "2", "3", "4", "5"] {
        world.run(put("busy", value));
    }
    world.auto_compact(3);
    world.run(compact(4));
    world.auto_compact(6);
    world.create(STREAM, watch("quiet", "", 3));
    world.create(STREAM, watch("quiet", "", 4));
    world.catch_up();
    world.run(put("quiet", "1"));
    assert_eq!(world.read(STREAM)[2..], ["0 compacted at 6", "1: 7:quiet=1"]);
}

#[test]
fn a_quiet_watcher_survives_a_snapshot_install_and_a_compaction_ahead_of_the_hub() {
    let mut world = world(Limits::default());
    world.create(STREAM, watch("quiet", "", 0));
    let installed = world.apply(put("busy", "1")).upto;
    world.hub.distribute(Changes::unknown(installed));
    let later = [put("busy", "2"), put("busy", "3"), put("quiet", "1")].map(|op| world.apply(op));
    world.auto_compact(5);
    assert_eq!(world.hub.catch_up(&world.store.view()), 0, "no revision was left to read");
    for changes in later {
        world.hub.distribute(changes);
    }
    assert_eq!(world.read(STREAM), ["0 created at 1", "0: 5:quiet=1"]);
}
