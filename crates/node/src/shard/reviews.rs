//! The messages of a shard's clients that wait for a review (ADR 0040).

use std::collections::{BTreeMap, VecDeque};

use broker::{Postponed, Revision};

/// Above so many waiting bytes, wills are published without a review. Connections need no limit: each has one message here.
const BYTES_MAX: usize = 64 << 20;
/// An estimate for the memory of a review beside its message.
const REVIEW_BYTES: usize = 4 << 10;

/// Starts a review without blocking. It must call its argument within a time limit, on any thread.
pub type Review = Box<dyn FnOnce(Box<dyn FnOnce(Revision) + Send>)>;

#[derive(Default)]
pub(super) struct Reviews {
    /// By client id, in order: a will must not overtake, or fall behind, other messages of its client.
    open: BTreeMap<Box<[u8]>, VecDeque<Entry>>,
    started: u64,
    bytes: usize,
    /// The connections that wait for a review, or for the ACL before it.
    pub conns: BTreeMap<u32, WaitingConn>,
}

struct Entry {
    number: u64,
    postponed: Postponed,
    revision: Option<Revision>,
}

/// Events that are put off until the review of a connection has ended.
#[derive(Default)]
pub(super) struct WaitingConn {
    /// The stream has ended behind the message.
    pub is_lost: bool,
    /// Pending connections with the same client id, and the numbers of their waits.
    pub successors: Vec<(u32, u64)>,
}

/// Identifies an open review.
pub struct ReviewId(Box<[u8]>, u64);

impl Reviews {
    /// `None`: there is no room.
    pub fn open(&mut self, postponed: Postponed) -> Option<ReviewId> {
        match postponed.conn() {
            Some(conn) => drop(self.conns.insert(conn.0, WaitingConn::default())),
            None if self.bytes > BYTES_MAX => return None,
            None => {}
        }
        self.started += 1;
        self.bytes += bytes(&postponed);
        let id = ReviewId(postponed.message.view().publisher.into(), self.started);
        self.open.entry(id.0.clone()).or_default().push_back(Entry {
            number: id.1,
            postponed,
            revision: None,
        });
        Some(id)
    }

    /// Returns the messages that can go on now.
    pub fn close(
        &mut self,
        ReviewId(client, number): ReviewId,
        revision: Revision,
    ) -> Vec<(Postponed, Revision)> {
        let Some(queue) = self.open.get_mut(&client) else { return Vec::new() };
        if let Some(entry) = queue.iter_mut().find(|entry| entry.number == number) {
            entry.revision = Some(revision);
        }
        let ready = queue.iter().take_while(|entry| entry.revision.is_some()).count();
        let ready: Vec<_> = queue.drain(..ready).map(Entry::result).collect();
        if queue.is_empty() {
            self.open.remove(&client);
        }
        self.bytes -= ready.iter().map(|(postponed, _)| bytes(postponed)).sum::<usize>();
        ready
    }

    /// Gives up all reviews, as if they had timed out.
    pub fn close_all(&mut self) -> Vec<(Postponed, Revision)> {
        self.bytes = 0;
        std::mem::take(&mut self.open).into_values().flatten().map(Entry::result).collect()
    }

    pub fn clients(&self) -> usize {
        self.open.len()
    }
}

impl Entry {
    fn result(self) -> (Postponed, Revision) {
        (self.postponed, self.revision.unwrap_or(Revision::Keep))
    }
}

fn bytes(postponed: &Postponed) -> usize {
    REVIEW_BYTES + postponed.message.as_bytes().len()
}
