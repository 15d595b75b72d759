//! Chooses the etcd member to read from.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use outrigger_connect::{ConnectError, Endpoints};
use tokio::time::timeout;

use super::store::Store;
use crate::error::MigrateError;

/// How long the other endpoints have once one serves. One that is frozen must not lengthen the writers' pause.
const GRACE: Duration = Duration::from_secs(1);

/// The first endpoint that serves a linearizable read, which a learner or a member without a quorum does not.
pub(super) async fn choose(all: &Endpoints) -> Result<Endpoints, MigrateError> {
    let probe = async |(position, endpoint): (usize, Endpoints)| {
        let cluster = Store::connect(&endpoint).await?.header().await?.cluster_id;
        Ok::<_, MigrateError>((position, endpoint, cluster))
    };
    let mut probes = FuturesUnordered::from_iter(all.each().enumerate().map(probe));
    let (mut serving, mut known, mut errors) = (BTreeMap::new(), None, Vec::new());
    while let Ok(Some(probed)) = timeout(known.map_or(Duration::MAX, |_| GRACE), probes.next()).await {
        match probed {
            Ok((_, _, cluster)) if *known.get_or_insert(cluster) != cluster => {
                return Err(MigrateError::SeveralClusters);
            }
            Ok((position, endpoint, _)) => drop(serving.insert(position, endpoint)),
            Err(error) => errors.push(error),
        }
    }
    // A member's response says more than a failed connection.
    let error = errors.into_iter().min_by_key(|error| error.is_connect(ConnectError::is_transport));
    serving
        .into_values()
        .next()
        .ok_or(error.unwrap_or(MigrateError::Connect(ConnectError::NoEndpoint { problems: Vec::new() })))
}
