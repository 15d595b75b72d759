//! `lease grant`, `lease revoke`, `lease keep-alive`, `lease timetolive`, `lease list`.

use outrigger_connect::follow::{FollowError, lease};
use outrigger_proto::etcdserverpb as pb;
use outrigger_text::lease_hex as hex;
use serde_json::json;
use tonic::Code;

use super::args::LeaseVerb;
use super::connect::Endpoints;
use super::error::CliError;
use super::kv::{header_json, lease_id};
use super::watch::output_closed;
use crate::output::{Format, Output, insert_bytes, note};

pub(super) async fn run(endpoints: &Endpoints, verb: LeaseVerb, output: &mut Output) -> Result<(), CliError> {
    match verb {
        LeaseVerb::Grant { seconds, id } => grant(endpoints, (seconds, id.as_deref()), output).await,
        LeaseVerb::Revoke { id } => revoke(endpoints, lease_id(&id)?, output).await,
        LeaseVerb::KeepAlive { id, once } => {
            let id = lease_id(&id)?;
            tokio::select! {
                ended = keep_alive(endpoints, (id, once), output) => ended,
                _ = tokio::signal::ctrl_c() => Ok(()),
                () = output_closed() => Ok(()),
            }
        }
        LeaseVerb::Timetolive { id, keys } => time_to_live(endpoints, (lease_id(&id)?, keys), output).await,
        LeaseVerb::List => list(endpoints, output).await,
    }
}

/// Prints the lease's id alone, so that a script can keep it.
async fn grant(
    endpoints: &Endpoints,
    (seconds, id): (i64, Option<&str>),
    output: &mut Output,
) -> Result<(), CliError> {
    let id = id.map(lease_id).transpose()?.unwrap_or(0);
    let mut asked = endpoints.lease().await?;
    let request = pb::LeaseGrantRequest { id, ttl: seconds };
    let answer = asked.within.answer(asked.client.lease_grant(request)).await;
    let answer = answer.map_err(|status| asked.refused(&status))?.into_inner();
    if answer.ttl != seconds {
        note(&format!("granted for {} seconds, the minimum TTL of this cluster", answer.ttl));
    }
    match output.format() {
        Format::Json => output.json(&json!({
            "header": header_json(answer.header.as_ref()),
            "id": hex(answer.id),
            "ttl_seconds": answer.ttl,
        }))?,
        Format::Table => output.line(&hex(answer.id))?,
    }
    Ok(())
}

async fn revoke(endpoints: &Endpoints, id: i64, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.lease().await?;
    let answer = asked.within.answer(asked.client.lease_revoke(pb::LeaseRevokeRequest { id })).await;
    let answer = answer.map_err(|status| {
        if status.code() == Code::NotFound {
            CliError::Follow(FollowError::NoLease(hex(id)))
        } else {
            asked.refused(&status).into()
        }
    });
    let answer = answer?.into_inner();
    match output.format() {
        Format::Json => output.json(&json!({ "header": header_json(answer.header.as_ref()) }))?,
        Format::Table => output.line(&format!("lease {} is revoked, and its keys are deleted", hex(id)))?,
    }
    Ok(())
}

async fn keep_alive(
    endpoints: &Endpoints,
    (id, once): (i64, bool),
    output: &mut Output,
) -> Result<(), CliError> {
    let mut show = |seconds| match output.format() {
        Format::Json => output.json_line(&json!({ "id": hex(id), "ttl_seconds": seconds })),
        Format::Table => output.line(&format!("lease {} lives {seconds} seconds more", hex(id))),
    };
    Ok(lease::keep_alive(endpoints, (id, once), note, &mut show).await?)
}

async fn time_to_live(
    endpoints: &Endpoints,
    (id, keys): (i64, bool),
    output: &mut Output,
) -> Result<(), CliError> {
    let mut asked = endpoints.lease().await?;
    let request = pb::LeaseTimeToLiveRequest { id, keys };
    let answer = asked.within.answer(asked.client.lease_time_to_live(request)).await;
    let answer = answer.map_err(|status| asked.refused_read(&status))?.into_inner();
    if answer.granted_ttl == 0 {
        return Err(CliError::Follow(FollowError::NoLease(hex(id))));
    }
    match output.format() {
        Format::Json => {
            let key = |key: &[u8]| {
                let mut shown = serde_json::Map::new();
                insert_bytes(&mut shown, "key", key);
                shown
            };
            output.json(&json!({
                "header": header_json(answer.header.as_ref()),
                "id": hex(id),
                "ttl_seconds": answer.granted_ttl,
                "left_seconds": answer.ttl,
                "keys": keys.then(|| answer.keys.iter().map(|bytes| key(bytes)).collect::<Vec<_>>()),
            }))?;
        }
        Format::Table => {
            let (left, granted) = (answer.ttl, answer.granted_ttl);
            output.line(&format!("lease {} has {left} of {granted} seconds left", hex(id)))?;
            output.bytes(&answer.keys)?;
        }
    }
    Ok(())
}

async fn list(endpoints: &Endpoints, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.lease().await?;
    let answer = asked.within.answer(asked.client.lease_leases(pb::LeaseLeasesRequest {})).await;
    let answer = answer.map_err(|status| asked.refused_read(&status))?.into_inner();
    let mut ids = answer.leases.iter().map(|lease| hex(lease.id));
    match output.format() {
        Format::Json => output.json(&json!({
            "header": header_json(answer.header.as_ref()),
            "leases": ids.collect::<Vec<_>>(),
        }))?,
        Format::Table => ids.try_for_each(|id| output.line(&id))?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_printed() {
        for id in [1, -1, i64::MAX, i64::MIN, 0x694d_7a1e_0000_00ff] {
            assert_eq!(lease_id(&hex(id)).unwrap(), id);
        }
        assert!(lease_id("seven").is_err());
    }
}
