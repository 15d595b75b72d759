//! The revision in a cancel response.

use super::*;

fn canceled_at(world: &mut World) -> Vec<i64> {
    let revision =
        |response| if let Response::Canceled { revision, .. } = response { Some(revision.0) } else { None };
    std::iter::from_fn(|| world.hub.take(STREAM)).filter_map(revision).collect()
}

#[test]
fn a_watcher_is_canceled_at_the_revision_that_it_has_reached() {
    let mut world = world(Limits { slice_rows: 2, ..Limits::default() });
    for value in ["1", "2", "3", "4", "5"] {
        world.run(put("a", value));
    }
    for start in [3, 2, 6, 0] {
        world.create(STREAM, watch("a", "", start));
    }
    world.hub.cancel(STREAM, 0);
    world.hub.catch_up(&world.store.view());
    for id in 1..=3 {
        world.hub.cancel(STREAM, id);
    }
    assert_eq!(canceled_at(&mut world), [2, 3, 5, 6]);
}

#[test]
fn a_queued_cancel_response_does_not_cover_events_that_are_withdrawn_later() {
    let mut world = world(Limits { queues_bytes: 4000, ..Limits::default() });
    let large = "v".repeat(1200);
    world.create(STREAM, watch("a", "", 0));
    world.create(OTHER, watch("b", "", 0));
    world.run(put("a", ""));
    world.run(put("a", &large));
    world.hub.cancel(STREAM, 0);
    world.run(put("b", ""));
    world.run(put("b", &large));
    assert_eq!(canceled_at(&mut world), [2]);
}
