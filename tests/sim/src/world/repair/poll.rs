//! A blocked applier's round of requests. It asks one peer after the other while the cluster goes on, so the responses are from different moments.
//!
//! The unblocker's step then gets the recorded replies.

use std::collections::BTreeMap;

use outrigger_core::mvcc::View;
use outrigger_core::types::MemberId;
use outrigger_core::values::{NoCopy, ValueId};
use outrigger_shell::repair::{Network, Reply, Response};

use super::network::Endpoint;
use crate::world::Time;

#[derive(Debug)]
pub(super) struct Poll {
    id: Option<ValueId>,
    peers: Vec<MemberId>,
    replies: BTreeMap<MemberId, Reply>,
}

impl Poll {
    pub(super) fn new(network: &Endpoint, id: Option<ValueId>) -> Self {
        Self { id, peers: network.peers(), replies: BTreeMap::new() }
    }

    /// Asks the next peer, and returns how long that takes, or `None` if all were asked.
    pub(super) fn ask_next(&mut self, network: &Endpoint) -> Option<Time> {
        let peer = *self.peers.get(self.replies.len())?;
        let (reply, time) = network.timed(|| network.ask(peer, self.id.as_ref()));
        self.replies.insert(peer, reply);
        Some(time)
    }

    pub(super) const fn replay<'a>(&'a self, network: &'a Endpoint) -> Replay<'a> {
        Replay { poll: self, network }
    }
}

#[derive(Debug)]
pub(super) struct Replay<'a> {
    poll: &'a Poll,
    network: &'a Endpoint,
}

impl Network for Replay<'_> {
    fn peers(&self) -> Vec<MemberId> {
        self.poll.peers.clone()
    }

    fn ask(&self, peer: MemberId, id: Option<&ValueId>) -> Reply {
        match self.poll.replies.get(&peer).cloned() {
            Some(reply) if id == self.poll.id.as_ref() => reply,
            // An applier that holds its entry asks for no value.
            Some(Reply::Responded(response)) if id.is_none() => {
                Reply::Responded(Response { copy: Err(NoCopy::Lost), ..response })
            }
            Some(Reply::Silent) => Reply::Silent,
            Some(Reply::Responded(_)) | None => self.network.ask(peer, id),
        }
    }

    fn view(&self) -> Option<View> {
        self.network.view()
    }

    fn pause(&self) -> bool {
        self.network.pause()
    }
}
