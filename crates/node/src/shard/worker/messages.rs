//! Handles the messages that other threads put into the inbox of a shard.

use super::*;

impl Worker {
    pub(super) fn drain_inbox(&mut self, now: Now) {
        let mut messages = std::mem::take(&mut self.messages);
        self.inbox.take(&mut messages);
        self.inbox.suppress_wakes();
        let earlier = self.effects.dirty.len();
        for message in messages.drain(..) {
            if !self.early_batches.is_empty() && replicating::stays_behind_batches(&message) {
                self.submit_early_batches(now);
            }
            self.handle_shard_message(message, now);
        }
        self.defer_connacks(earlier, now);
        self.messages = messages;
    }

    pub(super) fn handle_shard_message(&mut self, message: ShardMessage, now: Now) {
        if let Some(waiting) = self.lending.waiting.as_mut().filter(|_| needs_replica(&message)) {
            return waiting.push(message);
        }
        match message {
            ShardMessage::Adopt(adopted) => self.adopt_connection(*adopted, now),
            ShardMessage::Move(conn, login) => {
                let at = self.insert_connection(*conn, now);
                self.queue_login(at, login);
            }
            ShardMessage::PipeReady(at) => self.handle_pipe_ready(at),
            ShardMessage::HandshakeEnded(conn, outcome) => self.handle_handshake_result(*conn, outcome, now),
            ShardMessage::Forwards { from, mut frames, read_at } => {
                let before = self.shard.stats().messages_sent;
                self.handle_frames(from, &mut frames);
                self.effects.latency.record_sibling_batch(read_at, self.shard.stats().messages_sent - before);
                self.effects.recycle_batch(frames);
            }
            ShardMessage::LaneOut { peer, made } => {
                let now = self.cluster_now(now);
                if !self.effects.lanes.attach_outgoing(peer, *made, self.poll.registry(), now) {
                    self.report_lost_lanes(vec![peer]);
                }
            }
            ShardMessage::LaneIn(lane) => {
                let (peer, mut frames) = (lane.peer, FrameBatch::default());
                let at = self.cluster_now(now);
                self.effects.lanes.attach_incoming(*lane, self.poll.registry(), at, &mut frames);
                self.handle_frames(peer, &mut frames);
            }
            ShardMessage::Replica(message) => self.send_to_replica(message, now),
            ShardMessage::EarlyBatch(batch) => self.early_batches.push(batch),
            ShardMessage::JournalsDivided(parts, wipes) => self.finish_division(*parts, wipes, now),
            ShardMessage::ReplicaTurnEnded => self.collect_replica_thread_result(now),
            ShardMessage::Notices(notices) => self.handle_replica_notifications(notices, now),
            ShardMessage::Control(ShardInput::RoutesIn(REPLICA_ROUTES)) => {
                self.send_to_replica(ReplicaMessage::RoutesVisible, now)
            }
            ShardMessage::Control(input) => {
                self.apply_control_input(&input, now);
                if let ShardInput::Retained(tickets, reason) = input {
                    self.release_receipts(&tickets, reason);
                }
            }
            ShardMessage::Release(ticket, reason) => {
                self.shard.on_hold_released(ticket, reason, now, &mut self.effects);
                self.release_receipts(&[ticket], reason);
            }
            ShardMessage::LoginChecked { connection, check, answer } => {
                self.resume_checked_login(connection, check, Some(answer))
            }
            ShardMessage::AclAnswered(answered) => self.handle_acl_answers(*answered, now),
            ShardMessage::Command(command) => self.execute_command(command, now),
            ShardMessage::Observers(task) => self.run_observer_task(task),
            ShardMessage::Client(command) => self.execute_client_command(command, now),
            ShardMessage::Query(query) => query(self.view(now)),
            ShardMessage::Stop => self.stopping = true,
        }
    }
}
