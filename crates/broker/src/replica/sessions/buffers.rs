//! The records of sink buffers, and the requests of the nodes that send the records to the sinks (ADR 0043).

use std::iter::{from_fn, once};

use consensus::{NodeKey, codec};
use mqtt::message::EncodedMessage;
use serde::{Deserialize, Serialize};

use super::Sessions;
use crate::replica::item::{ArrivingMessage, QueueItem};
use crate::replica::queue::FlowControl;
use crate::replica::request::{BufferRequest, CheckedMessageBytes};
use crate::replica::run::RequestReader;
use crate::replica::session::Session;

/// Maximum number of records that are queued in one step.
const RUN_MAX: usize = 256;
/// Prefix of an encoded lease. It is invalid as `ConnectionFacts`, so client lists omit the buffer's session.
const LEASE_TAG: &[u8] = &[0xff, 0xff];

/// The right to send the records of a buffer to its sink. It is stored in the `facts` field of the buffer's session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::replica) struct Lease {
    pub owner: Option<NodeKey>,
    /// The indexes of the Raft log entries in which the owner took the lease, and in which it last renewed the lease.
    pub since: u64,
    pub renewed: u64,
    /// True if the owner cannot reach the sink.
    pub is_failing: bool,
}

impl Lease {
    pub fn from_session(session: &Session) -> Lease {
        session.facts.strip_prefix(LEASE_TAG).and_then(|mut bytes| codec::take(&mut bytes)).unwrap_or_default()
    }
}

impl Sessions {
    pub(in crate::replica) fn find_buffer(&self, id: &str) -> Option<u32> {
        self.table.find(id).filter(|slot| self.table[*slot].is_buffer())
    }

    /// Queues a record, together with the records for the same buffer that directly follow it.
    pub(super) fn append_records<'a>(
        &mut self,
        slot: u32,
        CheckedMessageBytes(first): CheckedMessageBytes<'a>,
        options: u32,
        others: &mut RequestReader<'a>,
    ) {
        let Ok(encoded) = EncodedMessage::check(first) else { return };
        let (proposal, head) = (others.whole, &first[..first.len() - encoded.message().payload.len()]);
        let read = |next: &'a [u8]| next.starts_with(head).then_some(next);
        let run = from_fn(|| others.next_message_in_series(first, read)).take(RUN_MAX - 1);
        let mut count = 0;
        self.change_queue(slot, |editor| {
            for bytes in once(first).chain(run) {
                let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
                editor.publish(&arrival, QueueItem { options, ..QueueItem::default() });
                count += 1;
            }
        });
        self.spend_budget(count - 1);
    }

    pub(super) fn apply_buffer_request(&mut self, from: NodeKey, id: &str, request: BufferRequest<'_>) {
        let Some(slot) = self.find_buffer(id) else { return };
        let (lease, index) = (Lease::from_session(&self.table[slot]), self.at.index);
        let is_owner = lease.owner == Some(from);
        match request {
            BufferRequest::Claim { renewed, is_failing } if is_owner || renewed == lease.renewed => {
                let since = if is_owner { lease.since } else { index };
                self.set_lease(slot, Lease { owner: Some(from), since, renewed: index, is_failing });
            }
            BufferRequest::Release if is_owner => self.set_lease(slot, Lease { renewed: index, ..Lease::default() }),
            BufferRequest::Claim { .. } | BufferRequest::Release => {}
            BufferRequest::Take(marks) => self.change_queue(slot, |editor| editor.queue.remove_records(&marks)),
            BufferRequest::Move { before, to } => match to.map(|id| self.find_buffer(id)) {
                Some(None) => {}
                to => self.move_records(slot, before, to.flatten()),
            },
            BufferRequest::Delete => drop(self.remove(slot)),
        }
    }

    fn set_lease(&mut self, slot: u32, lease: Lease) {
        let mut facts = LEASE_TAG.to_vec();
        codec::put(&mut facts, &lease);
        self.update_session(slot, |session| session.facts = facts.into());
    }

    fn move_records(&mut self, from: u32, before: u64, to: Option<u32>) {
        let moved = self.change_queue(from, |editor| editor.queue.backlog.take_before(before));
        self.work.effort += 16 * moved.len;
        if let Some(to) = to {
            self.change_queue(to, |editor| {
                moved.iter(0).for_each(|item| _ = editor.queue.push(item, FlowControl::Stopped))
            });
        }
    }
}
