//! Applies the entries of the Raft log to [`Sessions`], and answers the other calls of [`Machine`].

use std::collections::BTreeSet;
use std::iter::{from_fn, once};

use consensus::{AddressMap, Blob, EntryInfo, Fork, JournaledBytes, Machine, NodeKey, StateSize, WorkSinceCheckpoint};
use model::ConnectionEndCause;
use model::timing::replica::SHARD_LAG_MS;
use model::will_time::ConnectionEnd;
use mqtt::Epoch;

use super::{ITEM_BYTES, MEMORY_PER_IMAGE, QUEUE_MEMORY_BYTES, Sessions, Timer, subscription_bytes};
use crate::division::DivisionProgress;
use crate::image::{ImageLoader, SessionsImage};
use crate::notice::Notice;
use crate::queues::queue::PACKET_IDS;
use crate::request::{Extension, Request, SessionUpdate, WillRequest};
use crate::run::RequestReader;
use crate::session::{DetachReason, Session};

/// Maximum number of sessions whose will or expiry one Raft log entry triggers. The others follow with later entries.
const DUE_MAX: usize = 1_000;

impl Sessions {
    /// Applies a request, with the similar requests that follow it in `others`. Returns false if the work budget ran out
    /// first.
    fn apply_request<'a>(
        &mut self,
        from: NodeKey,
        seen: u64,
        request: Request<'a>,
        others: &mut RequestReader<'a>,
    ) -> bool {
        match request {
            Request::Publish { by, frame } => match Extension::parse(frame.0) {
                Some(Extension::Will(WillRequest::NodeEnded(node))) => return self.end_silence(node, seen),
                Some(Extension::Will(WillRequest::Follows { id, stamp })) => {
                    self.skip_overtaken_will(from, seen, id, stamp, others)
                }
                Some(extension) => self.apply_extension(from, extension, others),
                None => self.publish(from, seen, by, frame.0, others),
            },
            Request::Session(handle, change) => match (self.attached_slot(from, handle), change) {
                (Some(slot), SessionUpdate::Taken(id)) => {
                    self.remove_acknowledged(slot, once(id).chain(from_fn(|| others.next_packet_id_in_series(id))))
                }
                (Some(slot), change) => self.apply_session_update(slot, change, others.proposal),
                (None, SessionUpdate::Detach { will: Some(will), .. }) => self.correct_will_end(from, handle, will),
                // A shard that does not know the connection has no position for it, and knows nothing of its will.
                (None, SessionUpdate::Detach { sent, .. }) if sent < u64::MAX => self.remove_waiting_will(from, handle),
                (None, _) => {}
            },
            Request::Attach(attach) => self.attach(from, seen, attach),
            Request::Absent(id, change) => {
                let is_absent = |slot: &u32| !self.table[*slot].is_attached() && self.table[*slot].attached_in <= seen;
                match (self.table.find(id).filter(is_absent), change) {
                    (Some(slot), SessionUpdate::Retained { message, options, since: u64::MAX })
                        if self.table[slot].kind().is_of_sink() =>
                    {
                        self.append_records(slot, message, options, others)
                    }
                    (Some(slot), change) => {
                        if self.hears(from) {
                            self.report_operator_change(from, slot, &change);
                        }
                        self.apply_session_update(slot, change, others.proposal);
                    }
                    (None, _) => {}
                }
            }
            Request::Prepare(terms, subscriptions) => _ = self.prepare_adoption(from, terms, subscriptions),
            Request::Adopt(adopted) => self.adopt(from, *adopted, others.proposal),
            Request::Unprepare(id) => {
                if let Some(slot) = self.table.find(id).filter(|slot| self.table[*slot].is_still_in_node_memory()) {
                    self.end_session(slot);
                }
            }
            Request::Reset => {
                return self.detach_all_of_node(
                    from,
                    Some(ConnectionEnd::silent_before(self.at.unix)),
                    DetachReason::NodeLost,
                );
            }
        }
        self.fan_out.is_none()
    }

    /// Detaches all sessions that are connected to `node`. Returns false if the work budget ran out first.
    fn detach_all_of_node(&mut self, node: NodeKey, end: Option<ConnectionEnd>, how: DetachReason) -> bool {
        while self.deliver_wills() {
            let Some(&(_, slot)) = self.attached.range((node, 0)..=(node, u32::MAX)).next() else {
                return true;
            };
            end.inspect(|end| self.table[slot].set_will_end_time(*end));
            self.evict_connection(slot, ConnectionEndCause::NoQuorum, how);
            if !self.has_budget() {
                break;
            }
        }
        false
    }

    /// Runs one timer that is due. Returns false if none is due, or if the current entry has run its maximum.
    fn run_timer(&mut self) -> bool {
        let due = self.timers.first().filter(|timer| timer.at <= self.at.time && self.timers_run.0 < DUE_MAX);
        if let Some(&Timer { slot, .. }) = due {
            self.timers_run.0 += 1;
            self.expire_session(slot);
            return true;
        }
        if let Some((_, key)) = self.pauses.first().filter(|(at, _)| *at <= self.at.time).cloned() {
            let time = self.at.time;
            self.change_work_queue(&key, |editor| editor.queue.resume(time));
            self.serve_jobs(&key, None);
            return true;
        }
        self.timers_run.1 += 1;
        self.timers_run.1 <= DUE_MAX && self.publish_orphaned_will()
    }
}

impl Session {
    /// The part of this session in [`Machine::size`].
    pub(crate) fn size(&self) -> StateSize {
        let (queue, subscriptions) = (self.queue(), self.subscriptions.iter().map(subscription_bytes).sum::<u64>());
        state_size(self.snapshot_bytes() + subscriptions, queue.len().min(1), queue.len(), queue.bytes())
    }
}

/// `sessions` is their size in a snapshot, without the queues.
fn state_size(sessions: u64, queues: u64, items: u64, blobs: u64) -> StateSize {
    let backlog = items * ITEM_BYTES;
    let memory = MEMORY_PER_IMAGE * sessions + backlog + queues * QUEUE_MEMORY_BYTES;
    StateSize { image: sessions + backlog, blobs, backlog, memory }
}

impl Machine for Sessions {
    type Image = SessionsImage;
    type Loader = ImageLoader;

    fn begin(&mut self, position: EntryInfo) {
        debug_assert!(self.due_wills.is_empty(), "a will is delivered within the entry that publishes it");
        debug_assert!(self.applied_bytes == 0 && self.fan_out.is_none(), "the previous entry is completely applied");
        self.at = position;
        self.audience.forget_old(position.time);
        self.slots_after_gap.take_if(|_| position.own.is_some());
        if position.machine_version != self.counters.machine_version {
            self.change_machine_version(position.machine_version);
        }
    }

    fn apply(&mut self, from: NodeKey, seen: u64, proposal: JournaledBytes<'_>, position: EntryInfo) -> bool {
        self.at = position;
        self.delayed.lost.remove(&from);
        if !self.missed_wills.all.is_empty() && position.own == Some(from) {
            self.announce_missed_wills();
        }
        if !self.silent.is_empty() && !self.end_silence(from, seen) {
            return false;
        }
        let mut requests = RequestReader::starting_at(proposal, self.applied_bytes);
        while self.deliver_wills() {
            let Some(request) = requests.next_request() else {
                self.applied_bytes = 0;
                return true;
            };
            if !self.apply_request(from, seen, request, &mut requests) {
                return false;
            }
            self.spend_budget(1);
            self.applied_bytes = requests.offset();
            if !self.has_budget() && self.applied_bytes < proposal.bytes.len() {
                return false;
            }
        }
        false
    }

    fn apply_node_loss(&mut self, node: NodeKey, settled: Option<u64>, position: EntryInfo) -> bool {
        self.at = position;
        let end = settled.map(|unix| ConnectionEnd::Silent(Epoch(unix.saturating_sub(SHARD_LAG_MS))));
        let how = if self.has_version_4() { DetachReason::NodeSilent } else { DetachReason::NodeLost };
        let is_done = self.detach_all_of_node(node, end, how);
        if is_done {
            self.start_wills_of_lost_node(node, end);
            if self.has_version_3() {
                self.delayed.lost.entry(node).or_insert(position.unix);
            }
            self.delayed.mark_node_lost(node, position.unix);
        }
        is_done
    }

    fn set_budget(&mut self, steps: u64) {
        self.budget = steps;
    }

    fn has_budget(&self) -> bool {
        self.budget > 0
    }

    fn finish(&mut self, position: EntryInfo) -> bool {
        self.at = position;
        while self.deliver_wills() {
            if !self.run_timer() {
                self.timers_run = (0, 0);
                return true;
            }
            if !self.has_budget() {
                break;
            }
        }
        false
    }

    fn take_blobs(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.new_blobs)
    }

    fn due_at(&self) -> Option<u64> {
        let timers = [self.timers.first().map(|timer| timer.at), self.pauses.first().map(|(at, _)| *at)];
        timers.into_iter().flatten().chain(self.wills.due_at()).min()
    }

    fn is_ending(&self) -> bool {
        matches!(self.division.progress, DivisionProgress::Closing(_))
    }

    fn has_ended(&self) -> bool {
        self.division.has_ended()
    }

    fn applied_version(&self) -> u8 {
        self.counters.machine_version
    }

    /// Makes the two nodes of a split cluster use different packet identifiers, so that a client that changes nodes does not
    /// mistake a new message for a duplicate.
    fn begin_fork(&mut self, is_first: bool) {
        self.counters.forked_until = u64::MAX;
        self.fork_streams(is_first);
        // Add 3,000: with exact thirds, a node that splits off twice would reach the other node's packet identifiers.
        let step = PACKET_IDS / 3 * (1 + u64::from(is_first)) + 3_000;
        for slot in self.table.iter().map(|(slot, _)| slot).collect::<Vec<_>>() {
            let session = &mut self.table[slot];
            session.queue_mut().next += step;
            if !session.is_attached() {
                session.shrink_queue();
            }
        }
    }

    fn on_entries_lost(&mut self) {
        self.slots_after_gap.get_or_insert_default();
    }

    fn salvage(&self, fork: Fork) -> Vec<Vec<u8>> {
        self.import_subscriptions(fork).into_iter().chain(self.salvage_wills(fork.index)).collect()
    }

    fn salvage_emitted_output(&self, fork: Fork) -> Vec<Vec<u8>> {
        self.salvage_wills(fork.index)
    }

    fn has_clients(&self, node: NodeKey) -> bool {
        self.attached.range((node, 0)..=(node, u32::MAX)).next().is_some()
    }

    fn take_work_since_checkpoint(&mut self) -> WorkSinceCheckpoint {
        std::mem::take(&mut self.work)
    }

    fn size(&self) -> StateSize {
        let sessions = self.session_bytes + self.wills.bytes + self.ended.bytes;
        self.delayed.add_to_size(state_size(sessions, self.used_queues, self.queued, self.queued_bytes))
    }

    fn locate_blobs(&self, hint: Option<u32>, sums: BTreeSet<u64>) -> Vec<Blob> {
        self.find_blobs(hint, sums)
    }

    fn lowest_loadable_address(&self) -> Option<u64> {
        self.loans.lowest_address()
    }

    fn image(&self) -> SessionsImage {
        SessionsImage::new(self)
    }

    fn loader(&self) -> ImageLoader {
        ImageLoader::new(self.new_empty_like())
    }

    fn load_image_piece(loader: &mut ImageLoader, piece: &[u8], moves: &AddressMap) -> bool {
        loader.load(piece, moves).is_some()
    }

    fn load_format_1(loader: &mut ImageLoader, piece: JournaledBytes<'_>) -> bool {
        loader.load_format_1(piece).is_some()
    }

    fn install(&mut self, ImageLoader { mut sessions, .. }: ImageLoader) {
        self.audience.on_state_replaced();
        if !self.audience.is_served {
            for filter in std::mem::take(&mut self.refusing).into_keys() {
                self.notify_all_shards(|| Notice::Refusing(filter.clone(), false));
            }
            self.notices.iter_mut().zip(&mut sessions.notices).for_each(|(earlier, later)| earlier.append(later));
        }
        *self = Sessions {
            notices: std::mem::take(&mut self.notices),
            audience: std::mem::take(&mut self.audience),
            dropped: self.dropped,
            loans: self.loans,
            wanted: self.wanted,
            trace: self.trace.take(),
            ..sessions
        };
    }
}
