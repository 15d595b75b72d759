//! The voters' PodDisruptionBudget of a cluster with a stateful application.

use super::*;

#[test]
fn only_a_cluster_with_volumes_or_a_leader_service_allows_one_eviction_at_a_time() {
    let claim = json!({
        "metadata": {"name": "pgdata"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    for (spec, minimum) in [
        (json!({"leaderService": {"key": "leader"}}), 4),
        (json!({"volumeClaimTemplates": [claim]}), 4),
        (json!({}), 3),
    ] {
        let children = with_pods(spec.clone(), 5);
        let Budget::Wanted(budget) = children.budget else { unreachable!() };
        assert_eq!(json!(budget.spec.unwrap().min_available), minimum, "{spec}");
    }
}
