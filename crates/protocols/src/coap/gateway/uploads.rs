//! The bodies that a client sends by Block1. Nothing is published before the last block.

use mqtt::Now;

use super::budget::BudgetLease;
use super::exchange::{Exchange, Resource};
use super::turn::ClientEnvironment;
use crate::coap::block::BlockAssembly;
use crate::coap::code;
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::Peer;

const UPLOADS_MAX: usize = 16;

/// The unfinished uploads of a client, in the order of their latest blocks.
#[derive(Default)]
pub struct Uploads(Vec<Upload>);

struct Upload {
    peer: Peer,
    resource: Resource,
    tag: Option<u64>,
    assembly: BlockAssembly,
    expires_at: Now,
    lease: BudgetLease,
}

impl Uploads {
    /// Adds a block to an upload. After the last block, the request's payload is the whole body. `Err` has the response code
    /// to send, which is 2.31 (Continue) while blocks are missing.
    pub fn assemble_body(&mut self, exchange: &mut Exchange, turn: &ClientEnvironment<'_>) -> Result<(), u8> {
        let Some(block) = exchange.block1 else { return Ok(()) };
        let Exchange { peer, tag, ref resource, .. } = *exchange;
        let is_same = |upload: &Upload| upload.resource == *resource && upload.tag == tag;
        let has_moved = |upload: &Upload| {
            let is_next_or_last = (block.offset()..=block.next().offset()).contains(&upload.assembly.bytes());
            block.number > 0 && is_same(upload) && upload.peer.may_move_to(&peer) && is_next_or_last
        };
        let index = self
            .0
            .iter()
            .position(|upload| upload.peer == peer && is_same(upload))
            .or_else(|| self.0.iter().rposition(has_moved));
        let mut assembly = index.map(|index| self.0.remove(index).assembly).unwrap_or_default();
        if let Some(body) = assembly.add(block, &exchange.payload, exchange.payload_bytes_max(turn.fx.zone()))? {
            exchange.payload = body;
            return Ok(());
        }
        if self.0.len() == UPLOADS_MAX {
            self.0.remove(0);
        }
        let held = self.0.iter().map(|upload| upload.lease.bytes()).sum();
        let bytes = size_of::<Upload>() + resource.topic.len() + assembly.bytes();
        let lease = turn.shared.incoming.try_reserve(bytes, held).ok_or(code::UNAVAILABLE)?;
        let expires_at = turn.now.plus(EXCHANGE_LIFETIME_MS);
        self.0.push(Upload { peer, resource: resource.clone(), tag, assembly, expires_at, lease });
        Err(code::CONTINUE)
    }

    pub fn expire(&mut self, now: Now) {
        self.0.retain(|upload| now < upload.expires_at);
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.0.first().map(|upload| upload.expires_at)
    }
}
