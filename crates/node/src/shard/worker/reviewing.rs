//! Resumes connections and batches after a review, in which an external hook inspects their messages (decisions/rules.md#hook-servers).

use broker::{ConnId, PostponedMessage, ReviewResult};
use mqtt::{Message, Now};
use tokio::sync::oneshot;

use super::{CHECK_LIMIT_MS, Worker};
use crate::shard::conn::Conn;
use crate::shard::message::{BatchUnderReview, FullQueuePolicy, Reply, ShardCommand, send_reply};
use crate::shard::output::InputPause;
use crate::shard::pending::PendingStep;
use crate::shard::reviews::PendingReviews;

/// Maximum time that a login waits for the remaining messages of the connection that it replaces.
const SUCCESSOR_WAIT_MS: u64 = 5_000;

impl Worker {
    pub(super) fn publish_finished_reviews(
        &mut self,
        close: impl FnOnce(&mut PendingReviews) -> Vec<(PostponedMessage, ReviewResult)>,
        now: Now,
    ) {
        for (postponed, revision) in close(&mut self.effects.reviews) {
            match self.shard.directory().connection_awaiting_review(&postponed) {
                Some(conn) => self.resume_conn_after_review(conn, postponed, revision, now),
                None => self.shard.on_review_done(postponed, revision, now, &mut self.effects),
            }
        }
    }

    fn resume_conn_after_review(
        &mut self,
        conn: ConnId,
        postponed: PostponedMessage,
        revision: ReviewResult,
        now: Now,
    ) {
        let is_lost = self.end_review_wait(conn.0);
        if let ReviewResult::Change { topic, .. } = &revision
            && self.would_use_full_lane(topic)
        {
            self.effects.observers.follow_up_topics.entry(conn.0).or_default().push(topic.clone());
        }
        self.effects.output(conn).pause = InputPause::None;
        self.shard.on_review_done(postponed, revision, now, &mut self.effects);
        self.resume_reading_after_review(conn.0, is_lost, now);
    }

    pub(super) fn resume_reading_after_review(&mut self, at: u32, is_lost: bool, now: Now) {
        if is_lost {
            return self.handle_connection_lost(at, now);
        }
        // Pass this connection's next message to the external hook before a new connection of the same client can take over.
        self.process_buffered_input(at, now);
        self.queue_deferred_input(at);
    }

    /// Resumes the logins that wait to replace this connection. Returns whether the client closed it during the hook call.
    pub(super) fn end_review_wait(&mut self, at: u32) -> bool {
        let Some(waiting) = self.effects.reviews.conns.remove(&at) else { return false };
        waiting.successors.into_iter().for_each(|(successor, wait)| self.resume_checked_login(successor, wait, None));
        waiting.is_lost
    }

    /// Postpones the handling of a closed connection while an external hook checks its message. Returns true if postponed.
    pub(super) fn defer_connection_loss(&mut self, at: u32) -> bool {
        let is_open = self.effects.output(ConnId(at)).ended.is_none();
        self.effects.reviews.conns.get_mut(&at).filter(|_| is_open).map(|waiting| waiting.is_lost = true).is_some()
    }

    /// Returns whether a queued login must wait until the previous connection of its client has been processed. Otherwise a
    /// device that reconnects for each message would lose the packets that it sent on the previous connection.
    #[cold]
    pub(super) fn awaits_previous_connection(&mut self, at: u32, now: Now) -> bool {
        let Some(pending) = self.conns.get_mut(at as usize).and_then(Conn::pending) else { return false };
        let PendingStep::Queued(login) = &mut pending.step else { return false };
        if let Some(earlier) = self.shard.directory().connection(&login.client_id)
            && let Some(waiting) = self.effects.reviews.conns.get_mut(&earlier.0)
            && now.since(*login.waits_since.get_or_insert(now)) < SUCCESSOR_WAIT_MS
            && let Some(login) = pending.step.take_login_if(|_| true)
        {
            self.login_checks += 1;
            waiting.successors.push((at, self.login_checks));
            pending.step = PendingStep::Check { login, id: self.login_checks, _cancels_on_drop: Default::default() };
            pending.deadline =
                now.plus(CHECK_LIMIT_MS + self.shared.access_control.back_end_time_limit().as_millis() as u64);
            return true;
        }
        false
    }

    /// Sends the messages of a batch to the review hook one by one, and then publishes all of them or none.
    pub(super) fn begin_batch_review(
        &mut self,
        mut messages: Vec<Message>,
        admission: FullQueuePolicy,
        reply: Reply<Option<oneshot::Receiver<()>>>,
    ) {
        // Check capacity first: a refused caller retries, and its messages would be reviewed again on each retry.
        if !self.can_publish_own_messages() {
            return send_reply(reply, None);
        }
        self.shard.reporter().rewrite_all(&mut messages, &mut self.effects);
        self.review_next_batch_message(BatchUnderReview {
            unreviewed: messages.into_iter(),
            reviewed: Vec::new(),
            admission,
            reply,
        });
    }

    pub(super) fn resume_batch_review(
        &mut self,
        (mut batch, message, revision): (BatchUnderReview, Message, ReviewResult),
    ) {
        batch.reviewed.extend(self.shard.reporter().apply_review_result(None, message, revision, &mut self.effects));
        self.review_next_batch_message(batch);
    }

    fn review_next_batch_message(&mut self, mut batch: BatchUnderReview) {
        while let Some(message) = batch.unreviewed.next() {
            let (fx, view) = (&mut self.effects, message.view());
            if self.shard.is_reviewable(&view)
                && let Some(review) = fx.observers.review(None, &view, fx.epoch)
            {
                let home = fx.siblings[self.number].clone();
                return review(Box::new(move |revision| {
                    home.tell(ShardCommand::BatchReviewed(Box::new((batch, message, revision))))
                }));
            }
            batch.reviewed.push(message);
        }
        send_reply(batch.reply, self.publish_all(&batch.reviewed, batch.admission));
    }
}
