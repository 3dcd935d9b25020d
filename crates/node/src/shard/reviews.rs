//! The messages of a shard's clients that wait for a review, that is, a check by an external hook (decisions/rules.md#hook-servers).

use std::collections::{BTreeMap, VecDeque};

use broker::{PostponedMessage, ReviewResult};

/// Maximum bytes of messages that wait for an external hook; above it, wills skip the hook. Messages from connections need
/// no limit, because each connection has at most one waiting message.
const BYTES_MAX: usize = 64 << 20;
/// Estimated memory in bytes for one pending hook call (review), in addition to its message.
const REVIEW_BYTES: usize = 4 << 10;

/// Starts the external check of a message without blocking. It must call the given callback within a time limit, on any
/// thread.
pub type MessageReviewStarter = Box<dyn FnOnce(Box<dyn FnOnce(ReviewResult) + Send>)>;

#[derive(Default)]
pub(super) struct PendingReviews {
    /// Pending hook calls by client id, oldest first, so that a will stays in order with the other messages of its client.
    open: BTreeMap<Box<[u8]>, VecDeque<PendingReview>>,
    started: u64,
    bytes: usize,
    /// The connections that wait for an external hook to check a message, or for the ACL check that precedes the hook.
    pub conns: BTreeMap<u32, ConnectionAwaitingReview>,
}

struct PendingReview {
    number: u64,
    postponed: PostponedMessage,
    revision: Option<ReviewResult>,
}

/// Events of a connection that are postponed until an external hook has checked its message.
#[derive(Default)]
pub(super) struct ConnectionAwaitingReview {
    /// True if the client closed the connection while an external hook was checking its message.
    pub is_lost: bool,
    /// New connections with the same client id that wait until the hook has answered, each with the id of its wait.
    pub successors: Vec<(u32, u64)>,
}

/// Identifies a pending check of a message by an external hook.
pub struct ReviewId(Box<[u8]>, u64);

impl PendingReviews {
    /// Registers a message that waits for an external hook. Returns `None` if the memory limit is reached.
    pub fn start_review(&mut self, postponed: PostponedMessage) -> Option<ReviewId> {
        match postponed.conn() {
            Some(conn) => drop(self.conns.insert(conn.0, ConnectionAwaitingReview::default())),
            None if self.bytes > BYTES_MAX => return None,
            None => {}
        }
        self.started += 1;
        self.bytes += review_memory_bytes(&postponed);
        let id = ReviewId(postponed.message.view().publisher.into(), self.started);
        self.open.entry(id.0.clone()).or_default().push_back(PendingReview { number: id.1, postponed, revision: None });
        Some(id)
    }

    /// Records the answer of an external hook. Returns the messages of that client that can now be published, in order.
    pub fn finish_review(
        &mut self,
        ReviewId(client, number): ReviewId,
        revision: ReviewResult,
    ) -> Vec<(PostponedMessage, ReviewResult)> {
        let Some(queue) = self.open.get_mut(&client) else { return Vec::new() };
        if let Some(entry) = queue.iter_mut().find(|entry| entry.number == number) {
            entry.revision = Some(revision);
        }
        let ready = queue.iter().take_while(|entry| entry.revision.is_some()).count();
        let ready: Vec<_> = queue.drain(..ready).map(PendingReview::into_result).collect();
        if queue.is_empty() {
            self.open.remove(&client);
        }
        self.bytes -= ready.iter().map(|(postponed, _)| review_memory_bytes(postponed)).sum::<usize>();
        ready
    }

    /// Abandons all pending hook calls, as if they had timed out.
    pub fn abandon_all(&mut self) -> Vec<(PostponedMessage, ReviewResult)> {
        self.bytes = 0;
        std::mem::take(&mut self.open).into_values().flatten().map(PendingReview::into_result).collect()
    }

    pub fn client_count(&self) -> usize {
        self.open.len()
    }
}

impl PendingReview {
    fn into_result(self) -> (PostponedMessage, ReviewResult) {
        (self.postponed, self.revision.unwrap_or(ReviewResult::Keep))
    }
}

fn review_memory_bytes(postponed: &PostponedMessage) -> usize {
    REVIEW_BYTES + postponed.message.as_bytes().len()
}
