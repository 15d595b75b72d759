//! A roll from one feature level to the next, and the rise of a cluster that is below the oldest level.

use super::*;

const HIGHER: Level = Level(Level::OLDEST.0 + 1);

/// Ends the member's process and starts one of another version on its disk.
fn restart(cluster: &mut Cluster, id: u64, level: Level) -> Result<(), Fatal> {
    cluster.settle();
    let known = &cluster.members[&MemberId(id)];
    let own = Route { level, ..route(id, known.node.status().members[id as usize - 1].route.name.as_str()) };
    let member = Member::try_boot(own, known.disk.clone())?;
    cluster.members.insert(MemberId(id), member);
    Ok(())
}

fn levels(cluster: &Cluster) -> Vec<Level> {
    cluster.members.values().map(|member| member.node.status().level).collect()
}

#[test]
fn the_level_rises_when_the_last_member_is_replaced_and_the_older_version_no_longer_starts() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    for id in [3, 2] {
        restart(&mut cluster, id, HIGHER).unwrap();
        (0..300).for_each(|_| cluster.tick());
        assert_eq!(levels(&cluster), [Level::OLDEST; 3], "a still has the older version");
    }
    // Until the level rises, the older version can be put back.
    restart(&mut cluster, 3, Level::OLDEST).unwrap();
    (0..50).for_each(|_| cluster.tick());
    for id in [3, 1] {
        restart(&mut cluster, id, HIGHER).unwrap();
    }
    cluster.until("a higher level", |cluster| levels(cluster) == [HIGHER; 3]);
    cluster.put(2, "more").unwrap();
    let refused = restart(&mut cluster, 3, Level::OLDEST);
    assert!(matches!(refused, Err(Fatal::LevelTooHigh { level: HIGHER, understood: Level::OLDEST, .. })));
    restart(&mut cluster, 3, HIGHER).unwrap();
    cluster.until("the same journal", |cluster| cluster.journal(3) == cluster.journal(1));
}

#[test]
fn a_rolled_back_leader_does_not_raise_the_level_to_the_one_that_it_announced_before() {
    let mut cluster = Cluster::formed(&["a"]);
    let announced = |cluster: &Cluster| cluster.members[&MemberId(1)].node.status().members[0].route.level;
    restart(&mut cluster, 1, HIGHER).unwrap();
    cluster.until("the upgrade is announced", |cluster| announced(cluster) == HIGHER);
    restart(&mut cluster, 1, Level::OLDEST).unwrap();
    cluster.members.get_mut(&MemberId(1)).unwrap().node.config.raise_level_after_ticks = 0;
    cluster.until("the rollback is announced", |cluster| announced(cluster) == Level::OLDEST);
    cluster.put(1, "more").unwrap();
    assert_eq!(levels(&cluster), [Level::OLDEST]);
}

/// A cluster whose log leaves it at this level, as an older version has formed it. Member 1 leads.
///
/// Its leader does not raise the level as long as the members get no ticks.
fn formed_at(level: Level) -> Cluster {
    let mut cluster = Cluster::bootstrapped(&["a", "b", "c"]);
    let leader = &mut cluster.members.get_mut(&MemberId(1)).unwrap().node;
    leader.propose_own(wire::MembershipOp::Form(wire::FormWire { level: level.0 }));
    // Any event makes the member flush.
    cluster.event(MemberId(1), Event::RoundTrip(std::time::Duration::ZERO));
    cluster.settle();
    assert_eq!(levels(&cluster), [level; 3]);
    cluster
}

#[test]
fn no_client_is_served_below_the_oldest_level() {
    let mut cluster = formed_at(Level::THIRD);
    let refusal = Refusal::BelowOldestLevel { level: Level::THIRD };
    // Without a quorum, the level cannot rise.
    cluster.isolate(2);
    assert_eq!(cluster.put(2, "too early"), Err(refusal.clone()));
    assert_eq!(cluster.read(2), Err(refusal.clone()));
    assert_eq!(cluster.members[&MemberId(2)].node.status().unserved(), Some(refusal));
}

#[test]
fn a_leader_raises_a_lower_level_without_the_delay_and_without_an_absent_member() {
    for level in [Level::ZERO, Level::THIRD] {
        let mut cluster = formed_at(level);
        cluster.isolate(3);
        for id in [1, 2] {
            restart(&mut cluster, id, Level::OLDEST).unwrap();
            cluster.members.get_mut(&MemberId(id)).unwrap().node.config.raise_level_after_ticks =
                u64::MAX / 2;
        }
        cluster.until("the oldest level", |cluster| levels(cluster) == [Level::OLDEST, Level::OLDEST, level]);
        cluster.put(2, "served").unwrap();
        cluster.cut.clear();
        cluster.until("the same journal", |cluster| cluster.journal(3) == cluster.journal(2));
        assert_eq!(levels(&cluster), [Level::OLDEST; 3]);
    }
}
