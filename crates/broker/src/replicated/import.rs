//! Brings the sessions of one history of the log into another one: after a join, a split of two nodes, or a fork (ADR 0034). The
//! proposals are adoptions, which nodes of format 1 know too.

use std::collections::BTreeMap;

use consensus::codec::{self, Raw};
use consensus::{Contents, Draft, Fork};

use super::item::Item;
use super::queue::packet_id;
use super::request::{Adopted, Checked, Extension, Publisher, Request, Terms};
use super::session::{Presence, Session};
use super::sessions::Sessions;
use super::walk::{Owner, Walk};
use crate::frame::{self, HOPS_MAX, Head, Publication, Reach};
use crate::groups::Pick;
use crate::routes::shared;

/// Bytes from which a proposal takes no further message, and those that a session or a message takes beside its contents, roughly.
const PROPOSAL_BYTES: u64 = 256 << 10;
const PART_BYTES: u64 = 32;

/// The queues of the history that goes on. Their messages are not imported again.
pub struct Known(Walk);

/// The proposals of an import.
pub struct Import {
    walk: Walk,
    fork: Fork,
    known: Walk,
    slots: BTreeMap<Box<str>, u32>,
    /// The checksums of the messages that the present owner has there, with their numbers.
    there: BTreeMap<u64, u32>,
    /// Messages that have been looked at, and all.
    pub done: u64,
    pub total: u64,
}

enum Part {
    Session(Box<Session>, Vec<Item>),
    Group(Box<str>, Vec<Item>),
}

impl Sessions {
    pub fn known(&self) -> Known {
        Known(Walk::new(self))
    }

    pub fn import(&self, fork: Fork, Known(known): Known) -> Import {
        let filled =
            |slot| Some((known.pages.get(slot).filter(|session| session.queue.len() > 0)?.id.clone(), slot));
        let slots = (0..known.pages.end()).filter_map(filled).collect();
        Import {
            walk: Walk::new(self),
            fork,
            known,
            slots,
            there: BTreeMap::new(),
            done: 0,
            total: self.queued,
        }
    }

    /// Proposals with the sessions that a client has used since the fork, without their messages.
    pub(super) fn import_subscriptions(&self, fork: Fork) -> Vec<Vec<u8>> {
        let (mut proposals, mut open) = (Vec::new(), Vec::new());
        for session in self.table.iter().map(|(_, session)| session).filter(|session| was_used(session, fork))
        {
            // The client may hold these identifiers. It would take a later message with one of them for a repetition.
            let held = session.queue.window.iter().filter(|item| item.qos() == 2);
            put_session(
                &mut open,
                session,
                fork,
                held.map(|item| (packet_id(item.position), None, item.options, 0)).collect(),
            );
            if open.len() as u64 >= PROPOSAL_BYTES {
                proposals.push(std::mem::take(&mut open));
            }
        }
        proposals.extend(Some(open).filter(|open| !open.is_empty()));
        proposals
    }
}

fn was_used(session: &Session, fork: Fork) -> bool {
    !matches!(session.presence, Presence::Detached { index, .. } if index <= fork.index)
}

impl Iterator for Import {
    type Item = Draft;

    fn next(&mut self) -> Option<Draft> {
        let (mut parts, mut blobs, mut bytes, fork) = (Vec::new(), Vec::new(), 0, self.fork);
        while bytes < PROPOSAL_BYTES
            && let Some(mut step) = self.walk.step()
        {
            if step.is_first {
                let slot = self.slots.get(step.name).copied().map(Owner::Session);
                let owner = if step.session.is_some() { slot.as_ref() } else { Some(step.owner) };
                let queue = owner.and_then(|owner| owner.find(&self.known.pages, &self.known.groups));
                self.there.clear();
                for stored in
                    queue.into_iter().flat_map(|(_, queue)| queue.iter(0)).filter_map(|item| item.stored)
                {
                    *self.there.entry(stored.blob.sum).or_default() += 1;
                }
            }
            let mut items = Vec::new();
            step.take_items(|item| {
                self.done += 1;
                let Some(blob) = item.stored.map(|stored| stored.blob) else { return true };
                if let Some(count @ 1..) = self.there.get_mut(&blob.sum) {
                    *count -= 1;
                } else if blob.address >= fork.address {
                    blobs.push(blob);
                    items.push(item);
                    bytes += PART_BYTES + item.bytes();
                }
                bytes < PROPOSAL_BYTES
            });
            match step.session {
                Some(session) if items.is_empty() && !was_used(session, fork) => {}
                Some(session) => {
                    bytes += PART_BYTES * (4 + session.subscriptions.len() as u64);
                    let will = session.will.clone().filter(|_| step.is_first);
                    parts.push(Part::Session(Box::new(Session { will, ..session.without_queue() }), items));
                }
                None => parts.push(Part::Group(step.name.into(), items)),
            }
        }
        (!parts.is_empty())
            .then(|| Draft { blobs, finish: Box::new(move |contents| encode(&parts, fork, &contents)) })
    }
}

fn encode(parts: &[Part], fork: Fork, contents: &Contents) -> Vec<u8> {
    let (mut out, mut contents, mut bytes) = (Vec::new(), contents.iter(), Vec::new());
    for part @ (Part::Session(_, items) | Part::Group(_, items)) in parts {
        let intact =
            items.iter().zip(&mut contents).filter_map(|(item, body)| Some((item, body.as_deref()?)));
        match part {
            Part::Session(session, _) => {
                let messages = intact.map(|(item, body)| (0, Some(Checked(body)), item.options, item.group));
                put_session(&mut out, session, fork, messages.collect());
            }
            Part::Group(key, _) => {
                let (name, filter) = shared(key).unwrap_or_default();
                for (item, body) in intact {
                    let (publication, reach) = (Publication::default(), Reach::Picks(HOPS_MAX));
                    frame::begin(&mut bytes, Head { publication, reach, retained: None, is_burst: false });
                    let pick = item
                        .affinity
                        .checked_sub(1)
                        .map_or(Pick::Index(0), |token| Pick::Sticky(token.into()));
                    frame::pick(&mut bytes, name, filter, pick);
                    bytes.extend_from_slice(body);
                    codec::put(&mut out, &Request::Publish { by: Publisher::Any, frame: Raw(&bytes) });
                }
            }
        }
    }
    out
}

fn put_session(
    out: &mut Vec<u8>,
    session: &Session,
    fork: Fork,
    messages: Vec<(u16, Option<Checked<'_>>, u32, u32)>,
) {
    let terms = Terms { id: &session.id, rules: session.rules, facts: Raw(&session.facts) };
    // The other side knows the will of an earlier connection.
    let will = session.will.as_deref().filter(|_| session.attached_in > fork.index).cloned();
    let (subscriptions, awaiting_rel) = (session.subscriptions.to_vec(), Vec::new());
    Extension::Import { subscribes: fork.index == 0 || session.has_been_attached_since(fork.index) }.put(out);
    codec::put(
        out,
        &Request::Adopt(Box::new(Adopted { terms, subscriptions, will, awaiting_rel, messages })),
    );
}
