//! The evidence on which one history replaces another.

use super::*;

/// Stores a record and a backup, as a Job does.
fn save(files: &mut Files, writer: &Writer, taken: i64) {
    files.record(writer, taken * 1000);
    let mark = writer.site.as_deref().map(|site| Mark { site, is_confirmed: true });
    files.backup(u64::from_str_radix(&writer.cluster, 16).unwrap(), taken, Some(taken as u64 + 5), mark);
}

#[test]
fn a_restore_or_a_recovery_replaces_a_cluster_only_as_the_same_raftcluster_or_after_a_take_over() {
    // The site and the Kubernetes cluster of each of the two.
    for (first, second, is_proven) in [
        ((Some("a"), Some("a")), (Some("a"), Some("a")), true),
        ((Some("eu"), Some("a")), (Some("eu"), Some("a")), true),
        // The operator of 0.4.0 names only the site.
        ((Some("a"), None), (Some("a"), Some("a")), true),
        ((Some("a"), Some("a")), (Some("b"), Some("b")), false),
        ((Some("eu"), Some("a")), (Some("eu"), Some("b")), false),
        ((Some("eu"), Some("a")), (Some("us"), Some("a")), false),
        ((Some("a"), Some("a")), (Some("a"), None), false),
        ((Some("eu"), None), (Some("eu"), None), false),
        ((None, None), (None, None), false),
        ((None, None), (Some("a"), Some("a")), false),
    ] {
        for retired in [vec![], vec![cluster_id(1)]] {
            let (mut files, mut restored) = (Files::default(), at(second.0, second.1, writer(2, &[1])));
            restored.ancestry.as_mut().unwrap().retired = retired;
            save(&mut files, &at(first.0, first.1, writer(1, &[])), 1);
            save(&mut files, &restored, 2);
            assert_eq!(files.chosen(None, &[]), is_proven.then_some(2), "{first:?} {restored:?}");
            let warning = restored.warning(&files.catalog(), true);
            assert_eq!(
                warning.is_some_and(|it| it.contains("--take-over")),
                !is_proven,
                "{first:?} {restored:?}"
            );
            save(&mut files, &Writer { takes_over: true, ..restored }, 3);
            assert_eq!(files.chosen(None, &[]), Some(2), "{first:?} {second:?}");
        }
    }
}

#[test]
fn a_running_cluster_records_its_kubernetes_cluster_once() {
    let mut files = Files::default();
    save(&mut files, &at(Some("eu"), None, writer(1, &[])), 1);
    let upgraded = at(Some("eu"), Some("a"), writer(1, &[]));
    assert_eq!(upgraded.record(&files.record(&upgraded, 0), 0), None);
    save(&mut files, &at(Some("eu"), Some("a"), writer(2, &[1])), 2);
    assert_eq!(files.chosen(None, &[]), Some(2));
}

#[test]
fn a_cluster_without_an_ancestry_replaces_none_because_it_may_have_started_empty() {
    let mut files = Files::default();
    files.backup(1, 1, Some(5), Some(HERE));
    save(&mut files, &Writer { ancestry: None, ..writer(2, &[]) }, 2);
    assert_eq!(files.chosen(None, &[]), None);
}

#[test]
fn without_records_no_successor_is_inferred_across_sites() {
    for (first, second, expected) in [(None, None, Some(2)), (None, Some("b"), None), (Some("a"), None, None)]
    {
        let mut files = Files::default();
        let mark = |site: Option<&'static str>| site.map(|site| Mark { site, is_confirmed: true });
        files.backup(1, 1, Some(5), mark(first));
        files.backup(2, 2, Some(9), mark(second));
        assert_eq!(files.chosen(None, &[]), expected, "{first:?} {second:?}");
    }
}

#[test]
fn the_end_of_a_cluster_id_is_outdated_by_a_successor_but_not_by_a_drill() {
    let mut files = Files::default();
    save(&mut files, &writer(1, &[]), 1);
    save(&mut files, &at(Some("b"), Some("b"), writer(2, &[1])), 2);
    assert_eq!(check_not_replaced(&files.catalog(), &cluster_id(1)), Ok(()));
    save(&mut files, &writer(3, &[1]), 3);
    let refusal = check_not_replaced(&files.catalog(), &cluster_id(1)).unwrap_err();
    assert!(refusal.to_string().contains(&folder(3)), "{refusal}");
}

#[test]
fn the_heirs_of_a_cluster_are_its_last_successor_with_data_and_any_possible_drill() {
    let of = |files: &Files, cluster: u64, is_chosen: bool, discarded: &[u64]| {
        let (catalog, discarded) =
            (files.catalog(), Vec::from_iter(discarded.iter().copied().map(cluster_id)));
        Vec::from_iter(heirs(&catalog, &cluster_id(cluster), is_chosen, &discarded).into_iter().map(number))
    };
    let mut files = Files::default();
    save(&mut files, &writer(1, &[]), 1);
    assert_eq!((of(&files, 1, false, &[]), of(&files, 9, false, &[])), (vec![1], vec![]));
    save(&mut files, &writer(2, &[1]), 2);
    assert_eq!((of(&files, 1, true, &[]), of(&files, 1, false, &[2])), (vec![2], vec![1]));
    save(&mut files, &at(Some("b"), Some("b"), writer(3, &[2, 1])), 3);
    assert_eq!((of(&files, 2, true, &[]), of(&files, 2, false, &[])), (vec![2], vec![2, 3]));
    files.record(&writer(4, &[2, 1]), 4000);
    assert_eq!(of(&files, 1, false, &[3]), [2]);
}
