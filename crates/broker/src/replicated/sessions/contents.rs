//! Walks through all sessions: for their size, and to bring them into another history of the log.

use consensus::Size;
use consensus::codec::{self, Raw};
use foldhash::fast::FixedState;
use hashbrown::HashSet;

use super::Sessions;
use crate::replicated::queue::Item;
use crate::replicated::request::{Adopted, Body, Request, Terms};
use crate::replicated::session::Session;

/// Bytes of a session, a subscription and a message beside their contents, roughly.
const SESSION_BYTES: usize = 96;
const PART_BYTES: usize = 16;
/// Bytes from which a proposal takes no further message.
const PROPOSAL_BYTES: usize = 1 << 20;

impl Sessions {
    pub(super) fn measure(&self) -> Size {
        let (mut size, mut counted) = (Size::default(), HashSet::<usize, FixedState>::default());
        for session in self.all() {
            let filters: usize = session.subscriptions.iter().map(|s| PART_BYTES + s.filter.len()).sum();
            let will = session.will.as_ref().map_or(0, |will| will.message.0.as_bytes().len());
            size.all += SESSION_BYTES + session.id.len() + session.facts.len() + filters + will;
            // Sessions share their messages.
            let messages =
                session.queue.items.iter().filter_map(|item| Some(item.message.as_ref()?.as_bytes()));
            let new = messages.filter(|bytes| counted.insert(bytes.as_ptr().addr()));
            let bytes: usize = new.map(|bytes| PART_BYTES + bytes.len()).sum();
            size.backlog += bytes + session.queue.items.len() * size_of::<Item>();
        }
        size.all += size.backlog;
        size
    }

    /// Proposals that adopt all sessions. A session that exists gets only the messages.
    pub(super) fn adoptions(&self) -> Vec<Vec<u8>> {
        let (mut proposals, mut open) = (Vec::new(), Vec::new());
        for session in self.all() {
            // Adopted messages go before those that wait, so the last ones come first.
            let mut rest = session.queue.items.iter().rev().peekable();
            loop {
                let (mut messages, mut bytes) = (Vec::new(), 0);
                while let Some(item) = rest.next_if(|_| bytes < PROPOSAL_BYTES) {
                    bytes += PART_BYTES + item.bytes();
                    messages.push((0, item.message.clone().map(Body), item.options, item.group));
                }
                messages.reverse();
                let terms = Terms { id: &session.id, rules: session.rules, facts: Raw(&session.facts) };
                let (subscriptions, awaiting_rel) = (session.subscriptions.to_vec(), Vec::new());
                let adopted = Adopted { terms, subscriptions, will: None, awaiting_rel, messages };
                codec::put(&mut open, &Request::Adopt(Box::new(adopted)));
                if open.len() >= PROPOSAL_BYTES {
                    proposals.push(std::mem::take(&mut open));
                }
                if rest.peek().is_none() {
                    break;
                }
            }
        }
        proposals.push(open);
        proposals
    }

    fn all(&self) -> impl Iterator<Item = &Session> {
        (0..self.table.pages.end()).filter_map(|slot| self.table.pages.get(slot))
    }
}
