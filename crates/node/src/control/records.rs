//! Records that all nodes replicate: retained messages, users, ACL rules and bans. Commands and the passing of time change them
//! here.

use mqtt::Message;

use super::Control;
use super::message::RecordCommand;
use super::wire_ids::{ACCESS, REGISTRATIONS, RETAINED};
use crate::shard::message::{Reply, answer};

/// Most retained messages that one command deletes because they have expired.
const EXPIRE_MAX: usize = 10_000;

impl Control {
    pub(super) fn execute_on_records(&mut self, command: RecordCommand) {
        match command {
            RecordCommand::DeleteRetained { topics, reply } => {
                answer(reply, topics.iter().filter(|topic| self.delete_retained(topic)).count() as u64);
            }
            RecordCommand::ExpireRetained(reply) => answer(reply, self.expire_retained()),
            RecordCommand::ExpireBans => self.expire_bans(),
            RecordCommand::WriteAccess { records, reply } => {
                let now = self.fx.clock.cluster_now();
                for (key, value) in records {
                    self.node.write(ACCESS, &key, value.as_deref(), now, &mut self.fx);
                }
                self.answer_when_written(reply);
            }
            RecordCommand::WriteRegistration { key, value, reply } => {
                let now = self.fx.clock.cluster_now();
                self.node.write(REGISTRATIONS, &key, value.as_deref(), now, &mut self.fx);
                self.answer_when_written(reply);
            }
            RecordCommand::ExpireRegistrations { after, reply } => {
                let (expired, last) =
                    self.fx.data.registrations.expired(after.as_deref(), self.common_time().0);
                for key in expired {
                    let stamp = self.fx.data.registrations.remove_yielding(&key, self.fx.clock.stamp().node);
                    self.node.written(REGISTRATIONS, &key, stamp, &mut self.fx);
                }
                answer(reply, last);
            }
            RecordCommand::AccessSnapshot(reply) => answer(reply, self.fx.data.access.snapshot()),
            RecordCommand::WriteRetained { messages, reply } => {
                let is_refused = |message: &Message| !self.write_retained(message);
                let refused: Vec<Message> = messages.into_iter().filter(is_refused).collect();
                let topics = refused.iter().map(|message| message.view().topic.to_owned()).collect();
                self.fx.data.disk.when_written(Box::new(move || answer(reply, topics)));
            }
            RecordCommand::CreateUser { kind, name, record, reply } => {
                let is_new = self.fx.data.access.lists().read().user(kind, &name).is_none();
                if is_new {
                    self.write_access_yielding(&auth::User::key(kind, &name), Some(&record));
                }
                answer(reply, is_new);
            }
        }
    }

    fn answer_when_written(&self, reply: Reply<bool>) {
        if self.fx.data.disk.is_stuck() {
            answer(reply, false);
        } else {
            self.fx.data.disk.when_written(Box::new(move || answer(reply, true)));
        }
    }

    /// Writes an access record, or removes it (`None`), with the lowest stamp that replaces the present one. Any later write of
    /// another node wins.
    fn write_access_yielding(&mut self, key: &[u8], value: Option<&[u8]>) {
        let stamp = self.fx.data.access.write_yielding(key, value);
        self.node.written(ACCESS, key, stamp, &mut self.fx);
    }

    /// Returns the wall-clock time that the members agree on.
    fn common_time(&self) -> mqtt::Epoch {
        mqtt::Epoch(self.node.common_time(self.fx.clock.cluster_now()))
    }

    /// Removes expired bans from the whole cluster. A ban stays until it has expired also by a clock that is a minute behind.
    fn expire_bans(&mut self) {
        let by_all_clocks = self.common_time().0.saturating_sub(cluster::replica::SKEW_MAX) / 1_000;
        let expired = self.fx.data.access.lists().read().expired_bans(by_all_clocks);
        for key in expired {
            self.write_access_yielding(&key, None);
        }
    }

    /// Writes a retained message in the whole cluster. Returns `false` if the retainer does not take it.
    fn write_retained(&mut self, message: &Message) -> bool {
        let written = self.fx.data.retained.write().write(message);
        if let Ok(stamp) = written {
            self.node.written(RETAINED, message.topic_bytes(), stamp, &mut self.fx);
            self.fx.data.release_lock();
        }
        written.is_ok()
    }

    /// Deletes a retained message in the whole cluster. Returns `false` if there is none.
    fn delete_retained(&mut self, topic: &str) -> bool {
        let deleted = self.fx.data.retained.write().delete(topic);
        if let Some(stamp) = deleted {
            self.node.written(RETAINED, topic.as_bytes(), stamp, &mut self.fx);
            self.fx.data.release_lock();
        }
        deleted.is_some()
    }

    /// Deletes up to [`EXPIRE_MAX`] expired retained messages. Returns `true` if there may be more.
    fn expire_retained(&mut self) -> bool {
        let mut retained = self.fx.data.retained.write();
        let expired = retained.expire(self.common_time(), EXPIRE_MAX);
        self.retained_digest = cluster::Records::buckets(&*retained).digest();
        drop(retained);
        let more = expired.len() == EXPIRE_MAX;
        for (topic, stamp) in expired {
            self.node.written(RETAINED, topic.as_bytes(), stamp, &mut self.fx);
        }
        self.fx.data.release_lock();
        more
    }
}
