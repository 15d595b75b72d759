//! Follows the leader and the membership, across reconnections.

use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::member::{PAUSE, Stub};
use crate::wire::{WatchRequest, WatchResponse};

/// Starts a task that runs until the receiver is dropped.
pub(crate) fn start(stub: Stub) -> mpsc::Receiver<WatchResponse> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        tokio::select! {
            _ = follow(stub, &sender) => {}
            () = sender.closed() => {}
        }
    });
    receiver
}

/// Returns only when the receiver is gone.
async fn follow(mut stub: Stub, sender: &mpsc::Sender<WatchResponse>) -> Option<()> {
    loop {
        if let Ok(stream) = stub.watch(WatchRequest {}).await {
            let (mut stream, mut leaderless) = (stream.into_inner(), None);
            while let Ok(Some(cluster)) = stream.message().await {
                leaderless = Some(WatchResponse { leader_id: 0, ..cluster.clone() });
                sender.send(cluster).await.ok()?;
            }
            if let Some(leaderless) = leaderless {
                sender.send(leaderless).await.ok()?;
            }
        }
        sleep(PAUSE).await;
    }
}
