//! The replicated sessions on one node: between its shards and the group of all nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use consensus::{
    Bytes, Capacity, Effect, Event, Fork, Group, Machine, Marks, NodeKey, Now, Outlook, Purpose, Recovery,
    Report, Setup, Standing, codec,
};

use super::buffers::Consumers;
use super::copies::Copying;
use super::id_filter::IdFilter;
use super::notice::{Answer, Held, Mode, Notice, Notices};
use super::patience::LONG_MS;
use super::patrol::{self, Patrol, QueueMetrics, Survey};
use super::request::{Batch, Extension, Handle, Probe, Request, withdraw};
use super::rezoning::Rezoning;
use super::route_feed::{self, RouteFeed, Source};
use super::session::Presence;
use super::sessions::Sessions;
use super::shortage::Shortages;
use crate::routes::Change;
use crate::shrink::Shrink;

/// Milliseconds without a leader after which a node that starts serves by what it knows.
const START_MS: u64 = 3_000;
/// Milliseconds that a SUBACK waits for a running node that does not confirm the route.
const ROUTES_MS: u64 = 3_000;
/// Milliseconds for which a node may lack a subscription that another one has, before it sends all messages to the Raft log.
const BEHIND_MS: u64 = 500;
/// Milliseconds after which a node that cannot follow the leader sends its clients to the other nodes. The time in which
/// its disk or a snapshot keeps it does not count, up to [`LONG_MS`].
const LEFT_OUT_MS: u64 = 3_000;
/// Milliseconds for which shards can read messages that have left their queues, at least.
const LOAN_MS: u64 = 30_000;
/// Crowded queues that are named.
const CROWDED_MAX: usize = 10;
/// A pass through so many sessions takes about as long as a slice.
const SESSIONS_MANY: usize = 32_768;

/// The sender of a proposal.
pub(super) enum Tag {
    Shard { shard: u16, batch: u64, has_routes: bool },
    Replica,
    Import,
    Copies { query: u64, removals: usize },
    Upkeep,
    Shorten,
    Limits,
    Buffer { query: u64, count: u64 },
    Claim(Arc<str>),
}

impl Purpose for Tag {
    fn is_for_client(&self) -> bool {
        matches!(self, Tag::Shard { .. } | Tag::Import | Tag::Copies { .. } | Tag::Buffer { .. })
    }
}

/// The results of a turn.
#[derive(Default)]
pub struct Output {
    pub effects: Vec<Effect>,
    /// For [`crate::Shard::receive_notices`], with the number of the shard.
    pub notices: Vec<(usize, Notices)>,
    /// Changes of `Interest` that become visible together. If there are any, [`Replica::routes_in`] is called when all shards see them.
    pub routes: Vec<Change>,
    /// The number of proposals of [`Replica::import`] that have been applied.
    pub imported: usize,
}

/// The state of a replica, for operators.
#[derive(Clone, Debug, Default)]
pub struct ReplicaMetrics {
    pub group: Report,
    /// Persistent sessions wait for the Raft log. Otherwise they use it, or are in memory.
    pub is_waiting: bool,
    pub sessions: u64,
    /// Messages in all queues.
    pub queued: u64,
    /// Their bytes. A message counts for each queue that has it.
    pub queued_bytes: u64,
    pub survey: Survey,
    /// The number of queues that are near their limit in bytes or refuse their publishers, and some of them.
    pub crowded: (usize, Vec<QueueMetrics>),
    /// A member runs a release with format 1, whose rules hold for all.
    pub has_old_rules: bool,
    /// Messages that full queues have dropped while this node was the leader.
    pub dropped: u64,
}

/// A batch whose routes some node does not know yet.
struct Unrouted {
    shard: u16,
    batch: u64,
    entry: u64,
    until: u64,
}

pub struct Replica {
    pub(super) group: Group<Sessions, Tag>,
    pub(super) node: NodeKey,
    /// The other nodes that run.
    pub(super) running: Vec<NodeKey>,
    pub(super) mode: Mode,
    pub(super) copying: Copying,
    pub(super) consumers: Consumers,
    feed: RouteFeed,
    unrouted: VecDeque<Unrouted>,
    /// A node that starts waits for a leader until then.
    starts_until: u64,
    /// A member runs a version without the Raft log.
    has_old_member: bool,
    pub(super) shortages: Shortages,
    pub(super) rezoning: Rezoning,
    /// As the shards have it: see [`Notice::Unwanted`].
    is_unwanted: bool,
    /// As the shards have it.
    history: Option<(bool, bool)>,
    /// As the shards have it.
    ids: Option<[IdFilter; 2]>,
    /// An entry with a subscription that another node has and this one has not, and since when.
    behind: Option<(u64, u64)>,
    /// The time since which the node is left out, and the time at which its clients have to go.
    left_out: Option<(u64, u64)>,
    /// As the shards have it.
    outlook: Option<Outlook>,
    /// The reads of the shards by their tickets: the shard, and its number of the read.
    fetches: BTreeMap<u64, (u16, u64)>,
    patrol: Patrol,
    patrol_at: u64,
    /// The ticket of the patrol's read.
    scrubbing: Option<u64>,
    /// The notices for each shard that wait while [`Group::is_founding`].
    withheld: Vec<Vec<Notice>>,
}

impl Replica {
    /// [`Replica::set_nodes`] has to be called before the first turn.
    pub fn new(setup: Setup, recovery: Recovery<Sessions>, now: Now) -> Replica {
        let mode = if setup.is_wanted { Mode::Waiting } else { Mode::Off };
        let mut replica = Replica {
            group: Group::new(setup, recovery, now),
            node: setup.node,
            running: Vec::new(),
            mode,
            copying: Copying::default(),
            consumers: Consumers::new(setup.seed),
            feed: RouteFeed::default(),
            unrouted: VecDeque::new(),
            starts_until: now.at + START_MS,
            has_old_member: false,
            shortages: Shortages::default(),
            rezoning: Rezoning::default(),
            is_unwanted: false,
            history: None,
            ids: None,
            behind: None,
            left_out: None,
            outlook: None,
            fetches: BTreeMap::new(),
            patrol: Patrol::new(now),
            patrol_at: 0,
            scrubbing: None,
            withheld: Vec::new(),
        };
        replica.tell_all(|| Notice::Mode(mode));
        replica.tell_all(|| Notice::Unwanted(false));
        replica
    }

    /// Ends the replica of a node that changes its cluster. Returns the empty journal for the next one. Until that knows better, all
    /// acknowledged messages go to the Raft log; nobody waits for these routes.
    /// `import`: the part of its sessions that the node takes along.
    pub fn wipe(self, import: Option<Fork>) -> (Recovery<Sessions>, Output) {
        let routes = if self.mode == Mode::Off { Vec::new() } else { vec![route_feed::take_all()] };
        let (old, mut empty) = (self.group.machine(), self.group.machine().emptied());
        old.refusing.keys().for_each(|filter| empty.tell_all(|| Notice::Refusing(filter.clone(), false)));
        self.fetches
            .values()
            .for_each(|(shard, number)| empty.tell(*shard, Notice::Fetched(*number, Vec::new())));
        let import = import.filter(|_| !old.is_empty());
        let (recovery, effects) = self.group.wipe(empty, import);
        (recovery, Output { effects, routes, ..Output::default() })
    }

    /// Sets all other nodes that the cluster knows of.
    pub fn set_nodes(&mut self, nodes: &[(NodeKey, Standing)], now: Now) {
        self.running = nodes
            .iter()
            .filter(|(_, standing)| *standing == Standing::Running)
            .map(|(node, _)| *node)
            .collect();
        self.copying.members =
            nodes.iter().filter(|(_, standing)| *standing != Standing::Gone).map(|(node, _)| *node).collect();
        self.group.set_nodes(nodes.iter().copied(), now);
    }

    /// Reports the events of this selection from now on.
    pub fn select(&mut self, selection: &crate::Selection) {
        self.group.machine_mut().wanted = selection.into();
    }

    /// Sets whether a member runs a version without the Raft log. None can be founded then, so clients need not wait for it.
    pub fn set_old_member(&mut self, has_old_member: bool) {
        self.has_old_member = has_old_member;
    }

    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.group.set_capacity(capacity);
    }

    /// See [`Group::set_may_found`].
    pub fn set_may_found(&mut self, may_found: bool) {
        self.group.set_may_found(may_found);
    }

    /// Asks for replicated sessions although the settings do not.
    pub fn want(&mut self) {
        self.group.want();
    }

    /// True if another running node asks for them.
    pub fn is_wanted_by_others(&self, now: Now) -> bool {
        self.group.is_wanted_by_others(now)
    }

    /// Takes the batch of a shard of this node.
    pub fn submit(&mut self, batch: Batch, now: Now) {
        let Batch { shard, number, requests, has_routes, probes, refused, fetches } = batch;
        for (number, slot, blobs) in fetches {
            self.fetches.insert(self.group.load(slot, blobs), (shard, number));
        }
        if !refused.is_empty() {
            let own = self
                .group
                .unconfirmed()
                .filter(|(tag, _)| matches!(tag, Tag::Shard { shard: of, .. } if *of == shard));
            own.for_each(|(_, requests)| *requests = withdraw(requests, &refused).into());
        }
        for (address, id, probe) in probes {
            if probe == Probe::Owner {
                let table = &self.sessions().table;
                let facts = table.find(&id).map(|slot| table[slot].facts.clone()).unwrap_or_default();
                self.group.machine_mut().tell(shard, Notice::Owner(address.serial, facts));
                continue;
            }
            if probe == Probe::Session {
                self.cancel_will(&id);
            }
            let table = &self.sessions().table;
            let is_it = |slot: u32| {
                let has_work = || {
                    table[slot]
                        .subscriptions
                        .iter()
                        .any(|s| self.sessions().work_queues.contains_key(&s.filter))
                };
                probe == Probe::Session || table[slot].queue().len() > 0 || has_work()
            };
            let may_exist = self.is_incomplete(now) || table.find(&id).is_some_and(is_it);
            let answer = if may_exist { Answer::AskAgain { rival_at: None } } else { Answer::NoSession };
            self.group.machine_mut().tell(shard, Notice::Answer(address, answer));
        }
        if number > 0 {
            self.group.propose(Tag::Shard { shard, batch: number, has_routes }, requests);
        }
    }

    /// Takes the frame of an [`Effect::Send`] of another node.
    pub fn receive(&mut self, from: NodeKey, frame: &Bytes, now: Now) {
        self.group.receive(from, frame, now);
    }

    /// The answer to [`Effect::Sync`].
    pub fn synced(&mut self, number: u64) {
        self.group.synced(number);
    }

    /// The answer to [`Effect::Read`].
    pub fn was_read(&mut self, ticket: u64, all: Vec<Bytes>) {
        self.group.was_read(ticket, all);
    }

    /// The answer to [`Effect::Checkpoint`].
    pub fn checkpoint_written(&mut self, ticket: u64, is_done: bool, now: Now) {
        self.group.checkpoint_written(ticket, is_done, now);
    }

    /// True if the Raft log takes the proposals of an [`super::Import`] now.
    pub fn may_import(&self) -> bool {
        self.sessions().has_current_rules()
            && self.mode == Mode::Ready
            && !self.shortages.is_short()
            && !self.group.is_salvaging()
    }

    pub fn import(&mut self, proposal: Vec<u8>) {
        self.group.propose(Tag::Import, proposal);
    }

    /// All shards see the last [`Output::routes`].
    pub fn routes_in(&mut self) {
        self.feed.arrived();
    }

    /// The node is about to stop or to leave, or is not any more. Returns true if the others can do without it.
    pub fn set_stopping(&mut self, is_stopping: bool, now: Now) -> bool {
        self.group.set_stopping(is_stopping);
        self.group.is_dispensable(now)
    }

    /// True once clients may connect after a start or a join, and the cluster can rely on this node.
    pub fn is_ready(&self, now: Now) -> bool {
        let waits = self.is_starting(now) || (self.group.awaits_vote() && now.at < self.starts_until);
        // Silent seeds do not hold up the start.
        self.feed.has_begun && (!waits || self.group.is_held_back(now))
    }

    /// Does everything that inputs have caused or that is due.
    pub fn turn(&mut self, now: Now) -> Output {
        // The shards must not get the entries behind a snapshot without those before it.
        let mut effects = self.group.take_effects();
        let events =
            || effects.iter().filter_map(|e| if let Effect::Event(event) = e { Some(event) } else { None });
        let is_replaced = |event: &Event| {
            matches!(event, Event::Installed { is_sequel: false, .. } | Event::Diverged | Event::Discarded)
        };
        if events().any(is_replaced) || !self.sessions().has_current_rules() {
            self.consumers.change_history();
        }
        if events().any(is_replaced) || self.is_left_out(now) {
            self.reset();
        } else if events().any(|event| matches!(event, Event::Installed { .. })) && self.group.has_begun() {
            self.resync();
        }
        if events().any(|event| matches!(event, Event::Installed { .. })) {
            self.rezoning.restart();
        }
        if now.at >= self.patrol_at {
            self.patrol(now);
        }
        self.keep_up_copies(now);
        self.relieve(now);
        self.rezone(now);
        self.turn_group(now);
        self.tell_progress();
        self.tell_shortages(now);
        self.update_mode(now);
        self.tell_switch_back(now);
        self.serve_consumers(now);
        self.share_ids(now);
        let (subscribed_in, source) = (self.subscribed_in(), self.source(now));
        let routes = self.feed.next(self.group.machine_mut(), subscribed_in, source);
        self.group.set_marks(
            Marks { applied: self.group.machine().counters.subscribed_in, in_force: self.feed.in_force },
            now,
        );
        let imported = self.confirm(now);
        effects.append(&mut self.group.take_effects());
        let notices =
            self.group.machine_mut().notices.iter_mut().enumerate().filter(|(_, all)| !all.is_empty());
        // The next list is likely to be as long, and should not be copied while it grows.
        let take =
            |all: &mut Vec<Notice>| std::mem::replace(all, Vec::with_capacity((2 * all.len()).min(4_096)));
        let notices = notices.map(|(shard, all)| (shard, Notices(take(all))));
        Output { effects, notices: notices.collect(), routes, imported }
    }

    fn turn_group(&mut self, now: Now) {
        let was_founding = self.group.is_founding();
        if !was_founding {
            for (notices, earlier) in self.group.machine_mut().notices.iter_mut().zip(self.withheld.drain(..))
            {
                notices.splice(..0, earlier);
            }
        }
        self.group.turn(now);
        if !was_founding && self.group.is_founding() {
            self.withheld = self.group.machine_mut().notices.iter_mut().map(std::mem::take).collect();
        }
    }

    /// The time of the next turn if no input comes.
    pub fn wake_at(&self, now: Now) -> Option<u64> {
        if self.consumers.needs_turn || self.shortages.relief.is_under_way() || self.rezoning.needs_turn {
            Some(now.at)
        } else {
            self.group.wake_at(now)
        }
    }

    /// True if the next turn may take milliseconds, for which the clients of a shard should not wait.
    pub fn is_busy(&self) -> bool {
        let sessions = self.sessions();
        !sessions.has_budget()
            || self.group.is_receiving()
            || sessions.len() + sessions.wills.count >= SESSIONS_MANY
    }

    /// `None` while no node asks for replicated sessions or has any.
    pub fn metrics(&self, now: Now) -> Option<ReplicaMetrics> {
        let sessions @ &Sessions { queued, queued_bytes, dropped, .. } = self.sessions();
        let crowded = sessions.crowded.keys().filter_map(|owner| sessions.queue_of(owner)).take(CROWDED_MAX);
        let metrics = || ReplicaMetrics {
            group: self.group.report(now),
            is_waiting: self.mode == Mode::Waiting,
            sessions: (sessions.len() - sessions.buffers.len()) as u64,
            queued,
            queued_bytes,
            survey: self.patrol.survey.clone(),
            crowded: (
                sessions.crowded.len(),
                crowded.map(|(name, queue)| QueueMetrics::new(name, &queue)).collect(),
            ),
            has_old_rules: !sessions.has_current_rules(),
            dropped,
        };
        self.group.is_active(now).then(metrics)
    }

    /// Takes the messages that full queues have dropped since the last call.
    pub fn take_drops(&mut self) -> crate::Drops {
        std::mem::take(&mut self.group.machine_mut().drops)
    }

    pub fn sessions(&self) -> &Sessions {
        self.group.machine()
    }

    pub(super) fn propose(&mut self, request: &Request<'_>) {
        let mut bytes = Vec::new();
        codec::put(&mut bytes, request);
        self.group.propose(Tag::Replica, bytes);
    }

    fn tell_all(&mut self, notice: impl Fn() -> Notice) {
        self.group.machine_mut().tell_all(notice);
    }

    /// Gives the shards their messages from the disk, and the backlogs of their connections.
    fn tell_progress(&mut self) {
        let (loaded, sessions) = (self.group.take_loaded(), self.group.machine_mut());
        for (ticket, contents) in loaded {
            self.copying.loaded(ticket, &contents);
            self.consumers.loaded(ticket, &contents);
            self.scrubbing.take_if(|own| *own == ticket);
            if let Some((shard, number)) = self.fetches.remove(&ticket) {
                sessions.tell(shard, Notice::Fetched(number, contents));
            }
        }
        while let Some(slot) = sessions.backlogs.pop_first() {
            if let Some(session) = sessions.table.pages.get(slot)
                && let Some(address) = session.address_at(Some(self.node))
            {
                sessions.tell(address.shard, Notice::Backlog(address, session.backlog()));
            }
        }
    }

    /// Follows [`Replica::tell_progress`]: a shard has to know the backlogs at the end of its flush.
    fn tell_switch_back(&mut self, now: Now) {
        let is_unwanted =
            self.group.is_unwanted(now) && self.mode == Mode::Ready && self.sessions().has_rules_3();
        if std::mem::replace(&mut self.is_unwanted, is_unwanted) != is_unwanted {
            self.tell_all(|| Notice::Unwanted(is_unwanted));
        }
        let members = self.copying.members.iter().copied().chain([self.node]);
        self.group.machine_mut().end_flushes(members);
    }

    /// Members without replicated sessions take from the work queues through their shards.
    fn offer_work(&mut self, now: Now) {
        let is_leader = self.group.leader(now) == Some(self.node);
        let Sessions { work_queues, notices, .. } = self.group.machine_mut();
        for (shard, notices) in notices.iter_mut().enumerate().filter(|_| self.mode == Mode::Ready) {
            let is_in_charge = is_leader && shard == 0;
            notices.extend(work_queues.keys().map(|key| Notice::Offer { key: key.clone(), is_in_charge }));
        }
    }

    /// True while the cluster may have sessions that this replica is about to get.
    fn is_incomplete(&self, now: Now) -> bool {
        (self.is_starting(now) && !self.group.is_held_back(now)) || self.group.is_salvaging()
    }

    fn share_ids(&mut self, now: Now) {
        let Sessions { table, wills, .. } = self.sessions();
        let ids = Some([&table.known.filter, &wills.known.filter]).filter(|_| !self.is_incomplete(now));
        if ids != self.ids.as_ref().map(|both| both.each_ref()) {
            self.ids = ids.map(|both| both.map(IdFilter::clone));
            self.group.machine_mut().tell_all(|| Notice::Ids(self.ids.clone()));
        }
    }

    fn patrol(&mut self, now: Now) {
        if std::mem::replace(&mut self.patrol_at, now.at + patrol::STEP_MS) / LOAN_MS
            != self.patrol_at / LOAN_MS
        {
            self.group.machine_mut().loans.begin_period();
        }
        if self.scrubbing.is_none() {
            let blobs = self.patrol.scrub(self.group.machine(), now);
            self.scrubbing = (!blobs.is_empty()).then(|| self.group.load(None, blobs));
        }
        self.offer_work(now);
        let mut requests = self.patrol.step(self.group.machine(), now);
        let is_busy = self.group.unconfirmed().any(|(tag, _)| matches!(tag, Tag::Replica));
        if self.group.leader(now) != Some(self.node) || !self.sessions().has_current_rules() || is_busy {
            return;
        }
        if self.sessions().counters.forked_until == u64::MAX && !self.group.is_alone() {
            Extension::Reunited.put(&mut requests);
        }
        if !requests.is_empty() {
            self.group.propose(Tag::Replica, requests);
        }
    }

    fn reset(&mut self) {
        self.tell_all(|| Notice::Reset);
        // The snapshot may have attached sessions for connections that never heard of it.
        if self.sessions().has_clients(self.node) {
            self.propose(&Request::Reset);
        }
    }

    /// Lets the connections go on with the state of a snapshot.
    fn resync(&mut self) {
        let sessions = self.group.machine_mut();
        let mut all: Vec<Vec<Held>> = sessions.notices.iter().map(|_| Vec::new()).collect();
        for &(_, slot) in sessions.attached.range((self.node, 0)..=(self.node, u32::MAX)) {
            let (session, queue) = (&sessions.table[slot], sessions.table[slot].queue());
            if let Presence::Attached { address, attachment } = session.presence
                && let Some(of_shard) = all.get_mut(usize::from(address.shard))
            {
                let items = queue.window.iter().copied().collect();
                sessions.backlogs.insert(slot);
                let (handle, expiry) = (Handle { slot, attachment }, session.rules.expiry);
                of_shard.push(Held { address, handle, expiry, items });
            }
        }
        sessions.notices.iter_mut().zip(all).for_each(|(notices, held)| notices.push(Notice::Resync(held)));
    }

    /// True once for each time that the node has been left out for long.
    fn is_left_out(&mut self, now: Now) -> bool {
        if !self.group.is_left_out(now) {
            self.left_out = None;
            return false;
        }
        let (since, until) = self.left_out.get_or_insert((now.at, now.at + LEFT_OUT_MS));
        if *until < u64::MAX && self.group.is_catching_up(now) {
            *until = (now.at + LEFT_OUT_MS).min(*since + LONG_MS);
        }
        let is_long = now.at >= *until;
        if is_long {
            *until = u64::MAX;
        }
        is_long
    }

    fn is_starting(&self, now: Now) -> bool {
        self.mode != Mode::Off && !self.group.has_begun() && now.at < self.starts_until
    }

    fn update_mode(&mut self, now: Now) {
        let (group, is_active) = (&self.group, self.group.is_active(now));
        if !is_active || (group.is_applying() && now.at < self.starts_until) {
            self.starts_until = now.at + START_MS;
        }
        // Sessions are in memory only if there surely is no log. A node that merely does not hear of it must refuse them.
        let has_no_log = || {
            let is_over = now.at >= self.starts_until && group.is_unfounded(now);
            !group.exists(now) && (self.mode == Mode::Off || self.has_old_member || is_over)
        };
        let mode = if group.has_begun() && group.leader(now).is_some() {
            Mode::Ready
        } else if has_no_log() && !group.has_journal() {
            Mode::Off
        } else {
            Mode::Waiting
        };
        if std::mem::replace(&mut self.mode, mode) != mode {
            self.tell_all(|| Notice::Mode(mode));
        }
        let has_rules_3 = self.sessions().has_rules_3();
        let is_alone = self.sessions().counters.forked_until == u64::MAX;
        if self.history.replace((has_rules_3, is_alone)) != Some((has_rules_3, is_alone)) {
            self.tell_all(|| Notice::History { has_rules_3, is_alone });
        }
        let outlook = self.group.outlook(now);
        if self.outlook.replace(outlook) != Some(outlook) {
            self.tell_all(|| Notice::Outlook(outlook));
        }
        if mode == Mode::Off {
            self.group.withdraw();
        }
    }

    /// The last entry with a subscription. One that is not applied to its end may have further ones.
    fn subscribed_in(&self) -> u64 {
        let last = self.sessions().counters.subscribed_in;
        last - u64::from(self.group.unfinished() == Some(last))
    }

    fn source(&mut self, now: Now) -> Source {
        let own = self.subscribed_in();
        let latest = self.group.marks_of_others().map(|marks| marks.applied).max().unwrap_or(0);
        self.behind.take_if(|(entry, _)| *entry <= own || latest <= own);
        if latest > own {
            self.behind.get_or_insert((latest, now.at));
        }
        let is_behind =
            self.behind.is_some_and(|(_, since)| self.mode != Mode::Ready || now.at >= since + BEHIND_MS);
        let is_empty = self.mode != Mode::Off && (self.group.applied() == 0 || self.group.is_salvaging());
        match self.is_starting(now) {
            true if self.group.is_applying() => Source::Busy,
            is_starting if is_starting || is_behind || is_empty => Source::Behind,
            _ => Source::Current,
        }
    }

    /// Returns [`Output::imported`].
    fn confirm(&mut self, now: Now) -> usize {
        let mut imported = 0;
        for tag in self.group.take_confirmed() {
            self.copying.confirm(&tag);
            self.consumers.confirm(&tag);
            imported += usize::from(matches!(tag, Tag::Import));
            let Tag::Shard { shard, batch, has_routes } = tag else { continue };
            self.group.machine_mut().tell(shard, Notice::Confirmed(batch));
            if has_routes {
                let entry = self.sessions().counters.subscribed_in;
                self.unrouted.push_back(Unrouted { shard, batch, entry, until: now.at + ROUTES_MS });
            }
        }
        let everywhere =
            self.group.marks_of_others().map(|marks| marks.in_force).fold(self.feed.in_force, u64::min);
        while let Some(done) =
            self.unrouted.pop_front_if(|first| first.entry <= everywhere || first.until <= now.at)
        {
            self.group.machine_mut().tell(done.shard, Notice::Routed(done.batch));
        }
        imported
    }

    /// Gives up the capacity of a peak.
    pub fn shrink(&mut self) {
        let sessions = self.group.machine_mut();
        sessions.filters.changes.iter_mut().for_each(Shrink::shrink);
        sessions.notices.iter_mut().for_each(Shrink::shrink);
        self.unrouted.shrink();
    }
}
