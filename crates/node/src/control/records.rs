//! Applies commands and expiry to the records that all nodes replicate: retained messages, users, ACL rules and bans.

use auth::Lists;
use mqtt::Message;

use super::Control;
use super::message::RecordCommand;
use super::wire_ids::{ACCESS, REGISTRATIONS, RETAINED};
use crate::shard::message::{Reply, send_reply};

/// Maximum number of expired retained messages that one command deletes.
const EXPIRE_MAX: usize = 10_000;

/// True for the records of users, accounts, tenants, rights and bans.
fn decides_access(key: &[u8]) -> bool {
    (Lists::owns_key(key) && !Lists::is_digest_key(key)) || key.starts_with(crate::acl_file::ACL_FILE.0.as_bytes())
}

impl Control {
    pub(super) fn execute_record_command(&mut self, command: RecordCommand) {
        match command {
            RecordCommand::DeleteRetained { topics, reply } => {
                let count = topics.iter().filter(|topic| self.delete_retained(topic)).count() as u64;
                match count == 0 || self.shared.disk.is_stuck() {
                    true => send_reply(reply, count),
                    false => self.shared.disk.sync(Box::new(move || send_reply(reply, count))),
                }
            }
            RecordCommand::ExpireRetained(reply) => send_reply(reply, self.expire_retained()),
            RecordCommand::ExpireBans => self.expire_bans(),
            RecordCommand::Write { records, syncs, reply } => {
                for (key, value) in records {
                    self.machine.input(|node, now, fx| node.write_map_record(ACCESS, &key, value.as_deref(), now, fx));
                    if syncs && decides_access(&key) {
                        self.machine.secure_record(ACCESS, &key);
                    }
                }
                self.reply_when_on_disk(reply, syncs);
            }
            RecordCommand::AwaitMajority(reply) => {
                self.machine.await_majority(Box::new(|names| send_reply(reply, names)))
            }
            RecordCommand::WriteRegistration { key, value, reply } => {
                self.machine
                    .input(|node, now, fx| node.write_map_record(REGISTRATIONS, &key, value.as_deref(), now, fx));
                self.reply_when_on_disk(reply, false);
            }
            RecordCommand::ExpireRegistrations { after, reply } => {
                let (expired, last) =
                    self.io().data.registrations.scan_expired(after.as_deref(), self.agreed_cluster_time().0);
                for key in expired {
                    let stamp = self
                        .machine
                        .driver_mut()
                        .data
                        .registrations
                        .remove_with_minimal_stamp(&key, self.shared.clock.stamp().node);
                    self.announce(REGISTRATIONS, &key, stamp);
                }
                send_reply(reply, last);
            }
            RecordCommand::Read(map, read) => {
                if let Some(records) = self.data().records(map) {
                    read(records);
                }
                self.data().release_retained_lock();
            }
            RecordCommand::Snapshot(reply) => send_reply(reply, self.data().access.snapshot()),
            RecordCommand::WriteRetained { messages, reply } => {
                let is_refused = |message: &Message| !self.write_retained(message);
                let refused: Vec<Message> = messages.into_iter().filter(is_refused).collect();
                let topics = refused.iter().map(|message| message.view().topic.to_owned()).collect();
                self.shared.disk.sync(Box::new(move || send_reply(reply, topics)));
            }
            RecordCommand::WriteLowPriority { records, reply } => {
                for (key, value) in records {
                    self.write_access_low_priority(&key, value.as_deref());
                }
                send_reply(reply, ());
            }
            RecordCommand::Create { records, reply } => {
                let mut created = 0;
                for (key, value) in records {
                    let mut exists = false;
                    cluster::Records::read(&self.data().access, &key, &mut |_, known| exists = known.is_some());
                    if !exists {
                        self.write_access_low_priority(&key, Some(&value));
                        created += 1;
                    }
                }
                send_reply(reply, created);
            }
        }
    }

    fn announce(&mut self, map: cluster::MapId, key: &[u8], stamp: cluster::Stamp) {
        self.machine.input(|node, _, fx| node.announce_map_record(map, key, stamp, fx));
    }

    fn reply_when_on_disk(&self, reply: Reply<bool>, syncs: bool) {
        if self.shared.disk.is_stuck() {
            send_reply(reply, false);
        } else if syncs {
            self.shared.disk.sync(Box::new(move || send_reply(reply, true)));
        } else {
            self.shared.disk.when_written(Box::new(move || send_reply(reply, true)));
        }
    }

    /// Writes a record, or removes it (`None`), with the lowest timestamp that replaces the current record, so that
    /// any later write of another node wins.
    fn write_access_low_priority(&mut self, key: &[u8], value: Option<&[u8]>) {
        let stamp = self.data().access.write_low_priority(key, value);
        self.announce(ACCESS, key, stamp);
    }

    /// Returns the wall-clock time that the members agree on.
    fn agreed_cluster_time(&self) -> mqtt::Epoch {
        mqtt::Epoch(self.machine.node.cluster_time(self.shared.clock.cluster_now()))
    }

    /// Removes expired bans from the whole cluster. A ban is kept until it has expired even on a clock that is a minute
    /// slow.
    fn expire_bans(&mut self) {
        let by_all_clocks = self.agreed_cluster_time().0.saturating_sub(cluster::maps::SKEW_MAX) / 1_000;
        let expired = self.data().access.lists().read().expired_bans(by_all_clocks);
        for key in expired {
            self.write_access_low_priority(&key, None);
        }
    }

    /// Writes a retained message in the whole cluster. Returns `false` if the retainer refuses it.
    fn write_retained(&mut self, message: &Message) -> bool {
        let written = self.shared.retained.write().write(message);
        if let Ok(stamp) = written {
            self.announce(RETAINED, message.topic_bytes(), stamp);
            self.data().release_retained_lock();
        }
        written.is_ok()
    }

    /// Deletes a retained message in the whole cluster. Returns `false` if there is none.
    fn delete_retained(&mut self, topic: &str) -> bool {
        let deleted = self.shared.retained.write().delete(topic);
        if let Some(stamp) = deleted {
            self.announce(RETAINED, topic.as_bytes(), stamp);
            self.machine.secure_record(RETAINED, topic.as_bytes());
            self.data().release_retained_lock();
        }
        deleted.is_some()
    }

    /// Deletes up to [`EXPIRE_MAX`] expired retained messages. Returns `true` if there may be more.
    fn expire_retained(&mut self) -> bool {
        let mut retained = self.shared.retained.write();
        let expired = retained.expire(self.agreed_cluster_time(), EXPIRE_MAX);
        self.retained_digest = cluster::Records::buckets(&*retained).digest();
        drop(retained);
        let more = expired.len() == EXPIRE_MAX;
        for (topic, stamp) in expired {
            self.announce(RETAINED, topic.as_bytes(), stamp);
        }
        self.data().release_retained_lock();
        more
    }
}
