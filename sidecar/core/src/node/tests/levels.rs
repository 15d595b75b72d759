//! A roll from one feature level to the next.

use super::*;

const HIGHER: Level = Level(2);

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
        assert_eq!(levels(&cluster), [Level::FIRST; 3], "a still has the older version");
    }
    // Until the level rises, the older version can be put back.
    restart(&mut cluster, 3, Level::FIRST).unwrap();
    (0..50).for_each(|_| cluster.tick());
    for id in [3, 1] {
        restart(&mut cluster, id, HIGHER).unwrap();
    }
    cluster.until("a higher level", |cluster| levels(cluster) == [HIGHER; 3]);
    cluster.put(2, "more").unwrap();
    let refused = restart(&mut cluster, 3, Level::FIRST);
    assert!(matches!(refused, Err(Fatal::LevelTooHigh { level: HIGHER, understood: Level::FIRST, .. })));
    restart(&mut cluster, 3, HIGHER).unwrap();
    cluster.until("the same journal", |cluster| cluster.journal(3) == cluster.journal(1));
}

#[test]
fn a_rolled_back_leader_does_not_raise_the_level_to_the_one_that_it_announced_before() {
    let mut cluster = Cluster::formed(&["a"]);
    let announced = |cluster: &Cluster| cluster.members[&MemberId(1)].node.status().members[0].route.level;
    restart(&mut cluster, 1, HIGHER).unwrap();
    cluster.until("the upgrade is announced", |cluster| announced(cluster) == HIGHER);
    restart(&mut cluster, 1, Level::FIRST).unwrap();
    cluster.members.get_mut(&MemberId(1)).unwrap().node.config.raise_level_after_ticks = 0;
    cluster.until("the rollback is announced", |cluster| announced(cluster) == Level::FIRST);
    cluster.put(1, "more").unwrap();
    assert_eq!(levels(&cluster), [Level::FIRST]);
}

/// Gives member 1 a handshake without a boot count from member 3, as a level 0 release sends it.
fn handshake_of_level_zero(cluster: &mut Cluster, nonce: u64) {
    let route = Route { level: Level::ZERO, ..route(3, "c") };
    cluster.event(MemberId(1), Event::Handshake { route, boot: Boot { count: 0, nonce } });
}

#[test]
fn a_handshake_without_a_boot_count_is_completed_only_at_level_zero_and_by_its_own_process() {
    for (level, nonce, is_accepted) in
        [(Level::ZERO, 77, true), (Level::ZERO, 78, false), (Level::FIRST, 77, false)]
    {
        let mut cluster = Cluster::formed_at(level, &["a", "b", "c"]);
        handshake_of_level_zero(&mut cluster, 77);
        let boot = Boot { count: 5, nonce };
        let envelope = Envelope { from: boot, ..forged_envelope(&cluster, 3, 1) };
        let bytes = wire::encode_core(&envelope, PeerOp::Report(wire::ReportWire::default()));
        cluster.event(MemberId(1), Event::Peer { from: MemberId(3), bytes });
        let known = cluster.members[&MemberId(1)].node.peers.newest_boot(MemberId(3));
        assert_eq!(known == Some(boot), is_accepted, "level {level}, nonce {nonce}");
    }
}

#[test]
fn the_leader_announces_a_rollback_to_level_zero() {
    let mut cluster = Cluster::formed_at(Level::ZERO, &["a", "b", "c"]);
    let level_of_c = |cluster: &Cluster| cluster.members[&MemberId(2)].node.status().members[2].route.level;
    restart(&mut cluster, 3, Level::FIRST).unwrap();
    cluster.until("the upgrade is announced", |cluster| level_of_c(cluster) == Level::FIRST);
    cluster.isolate(3);
    handshake_of_level_zero(&mut cluster, 77);
    cluster.until("the rollback is announced", |cluster| level_of_c(cluster) == Level::ZERO);
}

#[test]
fn level_zero_rises_after_the_leader_has_lost_the_announced_levels() {
    let mut cluster = Cluster::formed_at(Level::ZERO, &["a", "b", "c"]);
    for id in 1..=3 {
        restart(&mut cluster, id, Level::FIRST).unwrap();
    }
    let knows_all =
        |member: &Member| member.node.status().members.iter().all(|one| one.route.level == Level::FIRST);
    cluster.until("all levels are announced", |cluster| cluster.members.values().all(knows_all));
    assert_eq!(levels(&cluster), [Level::ZERO; 3]);

    let leader = cluster.leader().unwrap();
    let members = &mut cluster.members.get_mut(&leader).unwrap().node.members;
    let mut stripped = members.membership().clone();
    stripped.routes.values_mut().for_each(|route| route.level = Level::ZERO);
    members.install(stripped, members.conf_state().clone());
    cluster.until("level 1", |cluster| levels(cluster) == [Level::FIRST; 3]);
}
