//! The voters' PodDisruptionBudget of a cluster with a stateful application.

use super::*;

#[test]
fn only_a_new_cluster_with_volumes_or_a_leader_service_allows_one_eviction_at_a_time() {
    let claim = json!({
        "metadata": {"name": "pgdata"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    for (spec, defaults, minimum) in [
        (json!({"leaderService": {"key": "leader"}}), Defaults::LATEST, 4),
        (json!({"volumeClaimTemplates": [claim]}), Defaults::LATEST, 4),
        (json!({"leaderService": {"key": "leader"}}), Defaults::Requests, 3),
        (json!({}), Defaults::LATEST, 3),
    ] {
        let children = changed(true, "orders", spec.clone(), 5, |blueprint| blueprint.defaults = defaults);
        let Budget::Wanted(budget) = children.budget else { unreachable!() };
        assert_eq!(json!(budget.spec.unwrap().min_available), minimum, "{spec} {defaults:?}");
    }
}
