//! The records of sink buffers, and the requests of the nodes that send the records to the sinks (decisions/rules.md#buffers-in-the-raft-log).

use std::iter::{from_fn, once};

use consensus::{NodeKey, codec};
use model::SessionGroup;
use mqtt::message::EncodedMessage;
use serde::{Deserialize, Serialize};

use super::Sessions;
use crate::queues::item::{ArrivingMessage, QueueItem};
use crate::queues::queue::FlowControl;
use crate::records::RECORDS;
use crate::request::{BufferRequest, CheckedMessageBytes};
use crate::run::RequestReader;
use crate::session::Session;

/// Maximum number of records that are queued in one step.
const RUN_MAX: usize = 256;
/// Prefix of an encoded lease. It is invalid as `ConnectionFacts`, so client lists omit the buffer's session.
const LEASE_TAG: &[u8] = &[0xff, 0xff];

/// The right to send the records of a buffer to its sink. It is stored in the `facts` field of the buffer's session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub owner: Option<NodeKey>,
    /// The indexes of the Raft log entries in which the owner took the lease, and in which it last renewed the lease.
    pub since: u64,
    pub renewed: u64,
    /// True if the owner cannot reach the sink.
    pub is_failing: bool,
    /// Only a divided cluster stores this field, after the others.
    #[serde(skip)]
    pub inheritance: Option<Inheritance>,
}

/// Keeps the records of a buffer in order across the division. All earlier records go to the first subgroup, because their order
/// keys are only on disk. The other subgroups must not send their later records before those have been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Inheritance {
    /// The records before this position are from before the division.
    Until(u64),
    /// No node may take the lease before it knows that the first group has sent those records. The first claim ends this
    /// state, so that the group does not depend on the first group for ever.
    AwaitsFirst,
}

impl Lease {
    pub fn from_session(session: &Session) -> Lease {
        let Some(mut bytes) = session.facts.strip_prefix(LEASE_TAG) else { return Lease::default() };
        let lease: Lease = codec::take(&mut bytes).unwrap_or_default();
        Lease { inheritance: codec::take(&mut bytes), ..lease }
    }

    /// True if the session with this lease has records from before the division.
    pub fn has_inherited(self, session: &Session) -> bool {
        let Some(Inheritance::Until(end)) = self.inheritance else { return false };
        session.queue().iter(0).next().is_some_and(|first| first.position < end)
    }

    fn encode(self) -> Box<[u8]> {
        let mut facts = LEASE_TAG.to_vec();
        codec::put(&mut facts, &self);
        self.inheritance.iter().for_each(|inheritance| codec::put(&mut facts, inheritance));
        facts.into()
    }
}

/// The `facts` with which a subgroup gets the session of a buffer at the division; `None` if it does not get the session. Only
/// the first subgroup gets the queued records.
pub(crate) fn facts_in_subgroup(session: &Session, subgroup: SessionGroup) -> Option<Box<[u8]>> {
    let (queue, is_first) = (session.queue(), subgroup == SessionGroup::FIRST);
    if !session.id.starts_with(RECORDS) || queue.len() == 0 {
        return is_first.then(Box::default);
    }
    let inheritance = Some(if is_first { Inheritance::Until(queue.next) } else { Inheritance::AwaitsFirst });
    Some(Lease { inheritance, ..Lease::default() }.encode())
}

impl Sessions {
    pub(crate) fn find_buffer(&self, id: &str) -> Option<u32> {
        self.table.find(id).filter(|slot| self.table[*slot].kind().is_of_sink())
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
        let (proposal, head) = (others.proposal, &first[..first.len() - encoded.message().payload.len()]);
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
        let inheritance = lease.inheritance.filter(|it| *it != Inheritance::AwaitsFirst);
        match request {
            BufferRequest::Claim { renewed, is_failing } if is_owner || renewed == lease.renewed => {
                let since = if is_owner { lease.since } else { index };
                self.set_lease(slot, Lease { owner: Some(from), since, renewed: index, is_failing, inheritance });
            }
            BufferRequest::Release if is_owner => {
                self.set_lease(slot, Lease { renewed: index, inheritance, ..Lease::default() })
            }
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
        self.update_session(slot, |session| session.facts = lease.encode());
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
