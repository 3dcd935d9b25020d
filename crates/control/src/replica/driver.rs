//! The machine around [`Replicas`]: it creates and wipes them, answers their messages, and orders their output.
//!
//! A turn has three steps: [`ReplicaDriver::prepare_turn`], [`ReplicaDriver::run_turn`] and [`ReplicaDriver::finish_turn`]. The
//! second may run on another thread, and all messages wait until the third. The caller executes all effects after each message and
//! each turn.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker::replica::{
    BufferAnswer, DelayedCopyAnswer, DivisionRefusal, FilterTest, LayoutChange, Notices, ParticipantTurn,
    ReadRuleSource, Recoveries, Replicas, ReplicasOutput, RequestBatch, SessionGroup,
};
use broker::routing::routes::Destination;
use broker::{QueueLimitSource, Selection};
use cluster::NodeId;
use config::Zones;
use consensus::{Bytes, Capacity, Effect, Event, Fork, MemberState, NodeKey, Now, Setup, StopRisk, Uptime};

use super::load::LoadMeter;
use super::{ClusterView, ImportCounts, LeaveProgress, REPLICA_ROUTES, ReplicaMessage, ReplicaSettings, Resources};
use crate::{Reply, ShardNotification};

/// Iterator over routes: each is a topic filter with the name of a node.
pub type Routes = Box<dyn Iterator<Item = (Arc<str>, Arc<str>)> + Send>;

/// Owns the replicas of a node. It creates them from the recovered journals once the node id is known.
pub struct ReplicaDriver {
    pub settings: ReplicaSettings,
    /// The time at which the replicas have to run next.
    pub wake_at: Option<u64>,
    running: Option<(Replicas, ClusterView)>,
    /// The state recovered from the journal, kept until the replica starts. `early` holds the batches submitted before then.
    recovery: Option<Recoveries>,
    early: Vec<RequestBatch>,
    read_rule_source: Option<ReadRuleSource>,
    queue_limit_source: Option<QueueLimitSource>,
    /// True while a replaced session state is still in memory. See [`Capacity::holds_old_state`].
    holds_old_state: bool,
    /// Callers that wait until their import proposals are applied.
    importers: VecDeque<Reply<Option<()>>>,
    import: Option<ImportCounts>,
    copy_queries: PendingQueries<DelayedCopyAnswer>,
    buffer_queries: PendingQueries<BufferAnswer>,
    load: LoadMeter,
    /// The last value that the control machine has got.
    quorum: Option<(consensus::CommitOutlook, usize)>,
    effects: VecDeque<ReplicaEffect>,
}

/// Work for the caller, which keeps its order.
pub enum ReplicaEffect {
    /// A frame for a data lane of shard 0. The replica repeats lost frames.
    Send(Destination, Vec<u8>),
    Event(SessionGroup, Event),
    /// The disk effects of a group.
    Journal(SessionGroup, Vec<Effect>),
    /// The `Fork` is that of the wipe which unites the journals.
    Layout(Box<LayoutChange>, Option<Fork>),
    /// Tells whether the node is about to leave. Its backup then needs the journals of the replicas that move away.
    SetLeaving(bool),
    /// News for the control machine. [`ReplicaMessage::RoutesVisible`] is the answer to changes of the routes.
    Notify(ShardNotification),
    /// Notices for the shard with this number.
    Notices(usize, Notices),
    /// The replicas are gone. The reply is due when the disk has carried out all earlier effects.
    Wiped(Reply<()>),
}

impl ReplicaDriver {
    pub fn new(settings: ReplicaSettings, recovery: Recoveries) -> ReplicaDriver {
        ReplicaDriver {
            settings,
            wake_at: None,
            running: None,
            recovery: Some(recovery),
            early: Vec::new(),
            read_rule_source: None,
            queue_limit_source: None,
            holds_old_state: false,
            importers: VecDeque::new(),
            import: None,
            copy_queries: PendingQueries(BTreeMap::new()),
            buffer_queries: PendingQueries(BTreeMap::new()),
            load: LoadMeter::default(),
            quorum: None,
            effects: VecDeque::new(),
        }
    }

    #[inline]
    pub fn replicas(&self) -> Option<&Replicas> {
        self.running.as_ref().map(|(replica, _)| replica)
    }

    /// Returns the replica so that the caller can give it an input, and schedules the replica to run.
    pub fn replicas_mut(&mut self) -> Option<&mut Replicas> {
        let (replica, _) = self.running.as_mut()?;
        self.wake_at = Some(0);
        Some(replica)
    }

    pub fn view(&self) -> Option<&ClusterView> {
        self.running.as_ref().map(|(_, view)| view)
    }

    /// The progress of the import, while one runs.
    pub fn import(&self) -> Option<ImportCounts> {
        self.import
    }

    /// Returns routes with node names. A node that is unknown or not running is replaced by this node.
    pub fn routes(&self, wanted: FilterTest) -> Option<Routes> {
        let (replicas, view) = self.running.as_ref()?;
        let running = view.others.iter().filter(|other| other.standing == MemberState::Running);
        let names = Vec::from_iter(running.map(|other| (other.key, Arc::<str>::from(&*other.name))));
        let own = Arc::<str>::from(&*view.name);
        let name = move |node| names.iter().find(|(key, _)| *key == node).map_or(&own, |(_, name)| name).clone();
        Some(Box::new(replicas.routes(wanted).map(move |(filter, node)| (filter, name(node)))))
    }

    pub fn set_zones(&mut self, zones: &Zones) {
        self.settings.zones.clone_from(zones);
        self.replicas_mut().into_iter().for_each(|replica| replica.set_zones(zones));
    }

    pub fn set_queue_limit_source(&mut self, source: QueueLimitSource) {
        self.replicas_mut().into_iter().for_each(|replica| replica.set_queue_limit_source(source.clone()));
        self.queue_limit_source = Some(source);
    }

    pub fn set_read_rule_source(&mut self, source: ReadRuleSource) {
        self.replicas_mut().into_iter().for_each(|replica| replica.set_read_rule_source(source.clone()));
        self.read_rule_source = Some(source);
    }

    #[inline]
    pub fn next_effect(&mut self) -> Option<ReplicaEffect> {
        self.effects.pop_front()
    }

    /// Handles a message. A reply fails only if its caller has given up, so that is ignored.
    pub fn handle(&mut self, message: ReplicaMessage, now: Now, host: &mut impl Resources) {
        use ReplicaMessage::*;
        if matches!(message, Divide(_) | CheckDivision(_) | IsReady(_)) {
            self.update_capacity(host);
        }
        match message {
            Batch(batch) => match self.replicas_mut() {
                Some(replicas) => replicas.submit(batch, now),
                None => self.early.push(batch),
            },
            View(view) => self.set_view(*view, now, host),
            RoutesVisible => self.input(Replicas::on_routes_visible),
            Synced(group, address) => self.input(|it| it.on_synced(group, address)),
            WasRead(group, ticket, all) => self.input(|it| it.on_read_done(group, ticket, all)),
            CheckpointWritten(group, ticket, is_done) => {
                self.input(|it| it.checkpoint_written(group, ticket, is_done, now))
            }
            Divided(subgroups) => self.input(|it| it.on_divided(subgroups, now)),
            Divide(reply) => _ = reply.send(self.divide(now)),
            CheckDivision(reply) => _ = reply.send(self.replicas().and_then(|it| it.check_division(now).err())),
            BeginImport(scope, reply) => {
                let may_import = self.may_import(host);
                _ = reply
                    .send(self.replicas_mut().filter(|_| may_import).and_then(|it| it.surviving_queues(&scope, now)));
            }
            Import(proposal, reply) if self.may_import(host) => {
                self.input(|it| it.import(proposal));
                self.importers.push_back(reply);
            }
            Import(_, reply) => _ = reply.send(None),
            ImportDamaged(messages) => {
                self.effects.push_back(ReplicaEffect::Event(SessionGroup::UNDIVIDED, Event::BlobsLost(messages)))
            }
            ImportRead => self.holds_old_state = false,
            ImportProgress(progress) => self.import = progress,
            IsReady(reply) => _ = reply.send(self.replicas().is_none_or(|it| it.is_ready(now))),
            Stop(reply) => {
                let answer = self.replicas_mut().map(|it| (it.set_stopping(true, now), it.risk_of_exit(now)));
                _ = reply.send(answer.unwrap_or((true, StopRisk::None)));
            }
            SetLeaving(is_leaving, reply) => _ = reply.send(self.set_leaving(is_leaving, now)),
            Copies(..) | Buffer(..) if self.running.is_none() => {}
            Copies(group, query, reply) => {
                let number = self.copy_queries.add(reply);
                self.input(|it| it.query_copies(group, number, query, now));
            }
            Buffer(query, reply) => {
                let number = self.buffer_queries.add(reply);
                self.input(|it| it.query_buffer(number, query, now));
            }
            IsLeader(reply) => _ = reply.send(self.replicas().and_then(|it| it.is_leader(now))),
            Want => {
                // A running node has already joined its cluster, so it does not wait for node discovery.
                (self.settings.is_wanted, self.settings.awaits_discovery) = (true, false);
                self.input(Replicas::request_replication);
            }
            IsWantedByOthers(reply) => _ = reply.send(self.replicas().is_some_and(|it| it.is_wanted_by_others(now))),
            Found(reply) => {
                let groups = self.replicas_mut().map(|it| it.metrics(now)).unwrap_or_default();
                let is_held_back = groups.iter().any(|(_, metrics)| metrics.group.is_held_back);
                _ = reply.send(is_held_back && std::mem::take(&mut self.settings.awaits_discovery));
            }
            Wipe(import, reply) => {
                self.wipe(import);
                self.effects.push_back(ReplicaEffect::Wiped(reply));
            }
        }
    }

    /// Returns true if a turn is due, and then passes on the capacity and the events that observers select. Otherwise the caller
    /// drops the frames.
    #[inline]
    pub fn prepare_turn(
        &mut self,
        frames: &[(NodeId, Bytes)],
        selection: &Selection,
        now: Now,
        host: &impl Resources,
    ) -> bool {
        let is_due = !frames.is_empty() || self.wake_at.is_some_and(|due| due <= now.at);
        let Some((replicas, _)) = self.running.as_mut().filter(|_| is_due) else { return false };
        selection.apply_to(replicas);
        self.update_capacity(host);
        true
    }

    /// True if the next turn should not run on a shard: it may take long, or the twelve groups are under load.
    pub fn needs_own_thread(&self) -> bool {
        self.replicas().is_some_and(|replicas| replicas.is_busy() || (replicas.is_divided() && self.load.is_high()))
    }

    /// Passes the frames of other nodes to the replicas, and lets them do their work. For `pool` see [`Replicas::turn_with`].
    pub fn run_turn(
        &mut self,
        frames: Vec<(NodeId, Bytes)>,
        now: Now,
        pool: Option<impl FnOnce(Vec<ParticipantTurn>) -> Vec<ParticipantTurn>>,
    ) -> ReplicasOutput {
        let Some((replicas, _)) = &mut self.running else { return ReplicasOutput::default() };
        for (from, frame) in frames {
            replicas.receive(NodeKey::from_uuid(from.0), &frame, now);
        }
        let output = match pool {
            Some(pool) => replicas.turn_with(now, pool),
            None => replicas.turn(now),
        };
        self.wake_at = replicas.wake_at(now);
        if std::mem::replace(&mut self.quorum, replicas.quorum(now)) != self.quorum {
            self.effects.push_back(ReplicaEffect::Notify(ShardNotification::Quorum(self.quorum)));
        }
        output
    }

    /// Records the duration of a turn. Only the turns of twelve groups need to be measured.
    pub fn record_turn_time(&mut self, spent: Duration, now: Now) {
        self.load.record_turn(spent, now.at);
    }

    /// Answers the queries that a turn has completed, and queues its effects.
    pub fn finish_turn(&mut self, output: ReplicasOutput) {
        let Some((replicas, _)) = &mut self.running else { return };
        self.copy_queries.answer(replicas.take_copy_answers());
        self.buffer_queries.answer(replicas.take_buffer_answers());
        self.holds_old_state |= output.effects.iter().any(|(_, effects)| {
            effects.iter().any(|it| matches!(it, Effect::Event(Event::Discarded)))
                && effects.iter().any(|it| matches!(it, Effect::SetAside(_)))
        });
        self.queue_output(output, None);
    }

    /// `import` is that of the wipe which has made the output.
    fn queue_output(&mut self, output: ReplicasOutput, import: Option<Fork>) {
        let ReplicasOutput { effects, mut notices, routes, imported, layout } = output;
        self.importers.drain(..imported).for_each(|reply| _ = reply.send(Some(())));
        let out = &mut self.effects;
        for (group, effects) in effects {
            let mut for_disk = Vec::new();
            for effect in effects {
                match effect {
                    Effect::Send(node, frame) => {
                        let mut others = self.running.iter().flat_map(|(_, view)| &view.others);
                        if let Some(to) = others.find(|other| other.key == node).and_then(|other| other.destination) {
                            out.push_back(ReplicaEffect::Send(to, frame));
                        }
                    }
                    Effect::Event(event) => out.push_back(ReplicaEffect::Event(group, event)),
                    other => for_disk.push(other),
                }
            }
            if !for_disk.is_empty() {
                out.push_back(ReplicaEffect::Journal(group, for_disk));
            }
        }
        if let Some(change) = layout {
            out.push_back(ReplicaEffect::Layout(Box::new(change), import));
        }
        if !routes.is_empty() {
            out.push_back(ReplicaEffect::Notify(ShardNotification::LogRoutes {
                changes: routes,
                ticket: REPLICA_ROUTES,
            }));
        }
        // The other shards get their notices first, so that they work in parallel with shard 0.
        let mut notify = |(shard, notices)| out.push_back(ReplicaEffect::Notices(shard, notices));
        notices.extract_if(.., |(shard, _)| *shard > 0).for_each(&mut notify);
        notices.into_iter().for_each(notify);
    }

    fn input(&mut self, input: impl FnOnce(&mut Replicas)) {
        if let Some(replicas) = self.replicas_mut() {
            input(replicas);
        }
    }

    /// Returns whether an import may continue. It pauses before it uses up the capacity that publishers need.
    fn may_import(&self, host: &impl Resources) -> bool {
        let Capacity { disk_free, disk_reserve, .. } = host.capacity();
        disk_free >= 2 * disk_reserve && self.replicas().is_some_and(Replicas::may_import)
    }

    fn divide(&mut self, now: Now) -> Result<(), String> {
        let Some((replicas, view)) = &mut self.running else { return Err("this node is joining a cluster".into()) };
        self.wake_at = Some(0);
        let outcome = match replicas.check_division(now) {
            Ok(()) if self.import.is_some() => Err(DivisionRefusal::Importing),
            Ok(()) => replicas.divide(now),
            refusal => refusal,
        };
        outcome.or_else(|refusal| match refusal.nodes() {
            _ if refusal == DivisionRefusal::AlreadyDivided => Ok(()),
            [] => Err(refusal.to_string()),
            nodes => Err(format!("{refusal}: {}", view.sorted_node_names(nodes).join(", "))),
        })
    }

    fn set_leaving(&mut self, is_leaving: bool, now: Now) -> LeaveProgress {
        self.effects.push_back(ReplicaEffect::SetLeaving(is_leaving));
        let imported = self.import.map(|import| import.done);
        let Some((replicas, view)) = &mut self.running else {
            return LeaveProgress { is_done: true, ..LeaveProgress::default() };
        };
        self.wake_at = Some(0);
        // An import needs the replica of this node, so the hand-over begins after it.
        let is_done = replicas.set_leaving(is_leaving && imported.is_none(), now) && imported.is_none();
        let groups = replicas.metrics(now);
        let copied: u64 = groups.iter().flat_map(|(_, it)| &it.group.moves).map(|moving| moving.bytes).sum();
        let votes = groups.iter().filter(|(_, it)| it.group.voters.contains(&view.own)).count();
        let has_sessions = groups.iter().any(|(_, it)| it.sessions > 0);
        LeaveProgress {
            is_done,
            votes,
            work: copied + imported.unwrap_or(0),
            is_last: view.are_all_others_down(),
            has_sessions,
        }
    }

    /// The first view after a start or a wipe creates the replicas.
    fn set_view(&mut self, view: ClusterView, now: Now, host: &mut impl Resources) {
        let start = |recovery| {
            let ReplicaSettings {
                is_wanted,
                voters,
                rack,
                alone_after,
                move_rate,
                log_bytes,
                slice,
                machine_version,
                ..
            } = self.settings;
            let (seed, uptime) = host.seed_and_uptime();
            let setup = Setup {
                uptime: Uptime { ms: uptime.ms.saturating_sub(now.at), ..uptime },
                node: view.own,
                run: view.incarnation,
                seed,
                is_wanted,
                voters,
                rack,
                log_bytes,
                slice,
                move_rate,
                alone_after,
                machine_version,
                is_replicant: self.settings.is_replicant,
                is_placed: false,
                pace_ms: consensus::PACE_MS,
            };
            let mut replica = Replicas::new(setup, recovery, now);
            replica.set_zones(&self.settings.zones);
            self.queue_limit_source.iter().for_each(|source| replica.set_queue_limit_source(source.clone()));
            self.read_rule_source.iter().for_each(|source| replica.set_read_rule_source(source.clone()));
            replica.set_wants_division(self.settings.wants_division);
            replica
        };
        let running = self.running.take().map(|(replica, _)| replica);
        let Some(mut replica) = running.or(self.recovery.take().map(start)) else { return };
        replica.set_nodes(&view.others.iter().map(|other| (other.key, other.standing)).collect::<Vec<_>>(), now);
        self.early.drain(..).for_each(|batch| replica.submit(batch, now));
        (self.running, self.wake_at) = (Some((replica, view)), Some(0));
    }

    /// Tells the replicas the current memory and disk capacity, and whether they may create a new Raft log.
    fn update_capacity(&mut self, host: &impl Resources) {
        let Some((replicas, _)) = &mut self.running else { return };
        replicas.set_capacity(Capacity { holds_old_state: self.holds_old_state, ..host.capacity() });
        if replicas.is_divided() {
            let journals = host.journals();
            for subgroup in replicas.groups().iter() {
                let journal = journals[subgroup.index()];
                replicas.set_journal_state(subgroup, journal.bytes, !journal.is_failing);
            }
        }
        replicas.set_may_found(!self.settings.awaits_discovery || host.may_found());
    }

    /// Discards the replica. The next cluster view creates an empty replica.
    fn wipe(&mut self, import: Option<Fork>) {
        let Some((replica, _)) = self.running.take() else { return };
        let (recovery, output) = replica.wipe(import);
        self.importers.clear();
        self.copy_queries.0.clear();
        self.buffer_queries.0.clear();
        (self.recovery, self.wake_at) = (Some(recovery), None);
        self.queue_output(output, import);
    }
}

/// The callers that wait for answers of the replica, by the numbers of their queries.
struct PendingQueries<T>(BTreeMap<u64, Reply<T>>);

impl<T> PendingQueries<T> {
    fn add(&mut self, reply: Reply<T>) -> u64 {
        let number = self.0.last_key_value().map_or(0, |(last, _)| last + 1);
        self.0.insert(number, reply);
        number
    }

    fn answer(&mut self, answers: Vec<(u64, T)>) {
        for (number, answer) in answers {
            if let Some(reply) = self.0.remove(&number) {
                _ = reply.send(answer);
            }
        }
    }
}
