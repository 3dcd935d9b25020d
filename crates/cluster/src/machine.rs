//! The state machine of a node: members, links, owned tables, replicated maps and requests.
//!
//! Each public method that takes an input ends in [`Machine::finish_input`], which sends pending frames to peers and persists
//! changed state. The driver calls [`Machine::expire`] when the time of [`Machine::wake_at`] has come.

mod admission;
mod age;
mod anti_entropy;
mod dispatch;
mod flapping;
pub(crate) mod frame;
mod join;
mod leaving;
mod links;
mod liveness;
mod membership;
mod naming;
mod partition;
mod peer;
mod phase;
mod repairs;
mod replaced_member;
mod request;
mod secret;
mod state;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::effects::{
    Command, CommandId, DialId, DownReason, Effects, Event, LinkId, MapId, Outcome, TableId, WipeReason,
};
use crate::id::{ClusterId, Incarnation, NodeId};
use crate::maps::{HybridClock, Origin, SKEW_MAX, Stamp, merge, put_entry};
use crate::member::swim::Swim;
use crate::member::{Member, State};
use crate::name::NodeName;
use crate::now::{Now, earlier};
use crate::table::OwnedTables;
use crate::{Cause, Digest};

use join::JoinMode;
use links::DialState;
pub use links::{LinkState, MemberLink};
use peer::Peer;
use phase::{AfterWipe, MembershipPhase};
use state::LocalState;
pub use state::ReplacedMember;
pub use state::{DiscoveryMode, StartError};
pub use trust::{Admission, Circumstances, Listing};

/// Interval of the periodic checks (silent peers, heartbeats), in milliseconds.
const TICK: u64 = 200;
/// A peer gets a heartbeat when nothing was sent to it for this long, in milliseconds.
const HEARTBEAT: u64 = 400;
/// Interval at which peers compare digests, in milliseconds.
const DIGEST_INTERVAL: u64 = 1_000;
/// Bytes of a control lane's buffer that bulk transfers must leave free for urgent frames.
const BULK_RESERVE: usize = 5 * 1024 * 1024;
/// Bytes of a control lane's buffer that writes of replicated maps must leave free. A peer that cannot keep up with these
/// writes must still receive route changes.
const MAP_WRITE_RESERVE: usize = 6 * 1024 * 1024;
/// Maximum number of bulk frames sent to one peer per turn.
const BULK_FRAMES_MAX: usize = 8;

/// The configuration and saved state that a node starts with.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The configured name.
    pub name: NodeName,
    /// The last state passed to [`Effects::persist`]; `None` on the first start.
    pub state: Option<Vec<u8>>,
    /// A cryptographically random seed, different at each start.
    pub seed: [u8; 32],
    /// The owned tables.
    pub tables: Vec<TableId>,
    /// The replicated maps. The consumer reports the stamps of the records it already holds by [`Machine::observe_stamp`].
    pub maps: Vec<MapId>,
    /// Time after which a stopped member is removed from the list; `None`: never.
    pub autoclean: Option<Duration>,
    /// Whether the sides of a partition merge automatically once the network is back.
    pub autoheal: bool,
    /// Whether an automatic discovery strategy is configured. Only then may a member change its name.
    pub discovers: bool,
    /// For a first start from a backup: the [`ClusterId::lineage`] of the cluster that has made it.
    pub lineage: Option<u64>,
}

impl Setup {
    /// Whether a node can start with these bytes as its [`Setup::state`].
    pub fn can_read(state: &[u8]) -> bool {
        LocalState::decode(state).is_some()
    }
}

/// The identity of a node as handshakes show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The unique id of the node.
    pub id: NodeId,
    /// The name of the node.
    pub name: NodeName,
    /// The incarnation of the node's process.
    pub incarnation: Incarnation,
    /// The cluster that the node belongs to.
    pub cluster: ClusterId,
}

/// The members as seen by this node, names sorted by bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    /// The running members, including this node.
    pub running: Vec<NodeName>,
    /// The members that are stopped or unreachable.
    pub stopped: Vec<NodeName>,
}

/// The digest of one owned table of one node, as held on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableDigest {
    /// The node that owns the table.
    pub node: NodeName,
    /// The id of the table.
    pub table: TableId,
    /// The digest of the table's entries.
    pub digest: Digest,
}

/// The state machine of this node.
pub struct Machine {
    local: LocalState,
    autoclean: Option<u64>,
    autoheal: bool,
    now: Now,
    rng: StdRng,
    /// [`Setup::seed`], from which a new secret is derived.
    seed: [u8; 32],
    clock: HybridClock,
    peers: BTreeMap<NodeId, Peer>,
    links: BTreeMap<LinkId, NodeId>,
    dials: BTreeMap<NodeName, DialState>,
    dial_serial: u64,
    swim: Swim,
    swim_out: Vec<(NodeId, Vec<u8>)>,
    owner: OwnedTables,
    tables: Vec<TableId>,
    /// The replicated maps. The value is the key after which the next purge of old tombstones continues.
    maps: BTreeMap<MapId, Option<Vec<u8>>>,
    repairs: repairs::MapRepairs,
    phase: MembershipPhase,
    /// Nodes that may join, by name, and the time at which each grant expires.
    join_grants: BTreeMap<NodeName, u64>,
    /// Joining nodes whose name belongs to a member that may have died.
    name_conflicts: BTreeMap<NodeId, admission::NameConflict>,
    /// Names of nodes of this cluster that discovery has found, and the time until which this node dials them.
    discovered: BTreeMap<NodeName, u64>,
    /// Force-leave commands that wait until the member has disconnected: the member, and the deadline.
    force_leaves: Vec<(CommandId, NodeId, u64)>,
    requests: BTreeMap<u64, PendingRequest>,
    request_serial: u64,
    started_at: u64,
    /// Time at which this process created a cluster of its own; `None` if it already existed.
    cluster_created_at: Option<u64>,
    /// The time up to which the cluster's running time in `local` has been counted.
    ran_counted_at: u64,
    ran_for_persisted: u64,
    /// Whether the layers above this crate hold data that a join would delete.
    has_data: bool,
    /// See [`Machine::set_closed`].
    is_closed: bool,
    /// See [`Machine::set_expects_records`].
    expects_records: bool,
    tick_at: u64,
    digests_at: u64,
    autoclean_at: u64,
    /// The time since which autoclean has known each member.
    members_since: BTreeMap<NodeId, u64>,
    is_partitioned: bool,
    /// Whether a member has treated this incarnation of the node as a member.
    is_accepted: bool,
    is_stopping: bool,
    /// Frames are queued for peers, so the node has to run at once.
    flush_due: bool,
    /// The persisted state is out of date.
    persist_due: bool,
    /// Members or links have changed: greet peers and dial missing ones.
    topology_changed: bool,
    /// The member set has changed and must be sent to the peers.
    members_changed: bool,
    scratch: Vec<u8>,
}

/// A request without a response yet.
#[derive(Debug)]
struct PendingRequest {
    to: NodeId,
    deadline: u64,
    /// The frame, if the request may be sent again.
    retry: Option<Vec<u8>>,
}

impl Machine {
    /// Creates a node from its saved state; it dials its members at once.
    ///
    /// # Errors
    /// The saved state is unreadable, or it belongs to a member with another name and no automatic discovery strategy
    /// is configured. No effect was emitted.
    pub fn new(setup: Setup, now: Now, fx: &mut dyn Effects) -> Result<Self, StartError> {
        let mut rng = StdRng::from_seed(setup.seed);
        let (mut clock, is_new) = (HybridClock::default(), setup.state.is_none());
        let mut local = match setup.state.as_deref() {
            None => LocalState::new(setup.name.clone(), 0, &mut rng, now),
            Some(state) => {
                let local = LocalState::decode(state).ok_or(StartError::Unreadable)?;
                naming::apply_configured_name(local.at_start(now.unix), &setup, &mut rng, now)?
            }
        };
        if let Some(lineage) = setup.lineage.filter(|_| is_new) {
            local.cluster.set_lineage(lineage);
        }
        for member in local.members.all() {
            clock.observe(member.stamp, now);
        }
        let has_left = local.members.find(local.id).is_some_and(|m| m.state.is_final());
        naming::claim_name(&mut local, &mut clock, now);
        let mut this = Self {
            swim: Swim::new(local.id, local.incarnation, StdRng::from_seed(rng.random())),
            owner: OwnedTables::new(local.incarnation, &setup.tables),
            local,
            autoclean: setup.autoclean.map(|d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX).max(1)),
            autoheal: setup.autoheal,
            now,
            rng,
            seed: setup.seed,
            clock,
            peers: BTreeMap::new(),
            links: BTreeMap::new(),
            dials: BTreeMap::new(),
            dial_serial: 0,
            swim_out: Vec::new(),
            tables: setup.tables,
            maps: setup.maps.into_iter().map(|map| (map, None)).collect(),
            phase: MembershipPhase::Stable,
            join_grants: BTreeMap::new(),
            name_conflicts: BTreeMap::new(),
            discovered: BTreeMap::new(),
            force_leaves: Vec::new(),
            requests: BTreeMap::new(),
            request_serial: 0,
            started_at: now.at,
            cluster_created_at: is_new.then_some(now.at),
            ran_counted_at: now.at,
            ran_for_persisted: 0,
            has_data: false,
            is_closed: false,
            expects_records: false,
            tick_at: now.at + TICK,
            digests_at: now.at + DIGEST_INTERVAL,
            autoclean_at: now.at,
            members_since: BTreeMap::new(),
            is_partitioned: false,
            is_accepted: false,
            is_stopping: false,
            flush_due: false,
            persist_due: true,
            topology_changed: true,
            members_changed: false,
            scratch: Vec::new(),
            repairs: Default::default(),
        };
        this.autoclean_at = now.at + this.autoclean.unwrap_or(0) / 4;
        this.make_secret_if_due();
        if has_left {
            // The process ended after it had announced its leave and before its data was wiped.
            this.wipe(WipeReason::Leave, AfterWipe::Alone(None), fx);
        }
        this.finish_input(fx);
        Ok(this)
    }

    /// The identity that this node must show in handshakes. It changes only with [`Event::Identity`].
    pub fn identity(&self) -> Identity {
        Identity {
            id: self.local.id,
            name: self.local.name.clone(),
            incarnation: self.local.incarnation,
            cluster: self.local.cluster,
        }
    }

    /// The names of the running members and of the stopped members.
    pub fn status(&self) -> Status {
        let mut status = Status::default();
        for member in self.local.members.members() {
            let list = if self.is_running(member.id) { &mut status.running } else { &mut status.stopped };
            list.push(member.name.clone());
        }
        status.running.sort();
        status.stopped.sort();
        status
    }

    /// All members including this node, sorted by identity, and whether each is running.
    pub fn members(&self) -> impl Iterator<Item = (&Member, bool)> {
        self.local.members.members().map(|member| (member, self.is_running(member.id)))
    }

    /// The records of all identities: of the members, and of former ones.
    pub fn member_records(&self) -> impl Iterator<Item = &Member> {
        self.local.members.all()
    }

    /// The member with that name.
    pub fn member_named(&self, name: &NodeName) -> Option<&Member> {
        self.local.members.find_by_name(name)
    }

    /// The member with that identity.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.local.members.find(id).filter(|m| m.state == State::Member)
    }

    /// Whether that member is running, as far as this node knows. Always true for this node itself.
    pub fn is_running(&self, id: NodeId) -> bool {
        id == self.local.id || self.peers.get(&id).is_some_and(|peer| peer.running)
    }

    /// Whether that member has closed its link, and has announced its stop or refuses new connections.
    pub fn has_ended(&self, id: NodeId) -> bool {
        let reason = self.peers.get(&id).filter(|peer| !peer.running).and_then(|peer| peer.down_reason);
        matches!(reason, Some(DownReason::Refused | DownReason::Stopped))
    }

    /// Running members whose clocks and this node's keep differing by 2 s or more, with the milliseconds by
    /// which each is ahead.
    pub fn peers_with_clock_skew(&self) -> impl Iterator<Item = (&NodeName, i64)> {
        let is_apart = |peer: &&Peer| peer.running && peer.has_clock_skew;
        self.peers.values().filter(is_apart).map(|peer| (&peer.name, peer.clock_ahead))
    }

    /// Whether automatic discovery may join this node to a cluster.
    pub fn discovery_mode(&self) -> DiscoveryMode {
        self.local.discovery
    }

    /// Whether this node has wiped its data to join a cluster and has not yet received that map.
    pub fn awaits_map(&self, map: MapId) -> bool {
        self.phase.awaits_map(map)
    }

    /// Digests of all tables held on this node, sorted by name and table. They are equal on all nodes once nothing
    /// changes.
    pub fn table_digests(&self) -> Vec<TableDigest> {
        let own = self.owner.digests().map(|(table, digest)| (&self.local.name, table, digest));
        let others = self.local.members.members().filter_map(|m| self.peers.get(&m.id).map(|peer| (&m.name, peer)));
        let others = others.flat_map(|(name, peer)| peer.copy.digests().map(move |(t, d)| (name, t, d)));
        let mut all: Vec<_> =
            own.chain(others).map(|(node, table, digest)| TableDigest { node: node.clone(), table, digest }).collect();
        all.sort_by(|a, b| (&a.node, a.table).cmp(&(&b.node, b.table)));
        all
    }

    /// The digest of the member set.
    pub fn members_digest(&self) -> Digest {
        self.local.members.digest()
    }

    /// The cluster's time in milliseconds since 1970: the median clock of the running nodes, or the earlier of two. One
    /// wrong clock therefore expires nothing too early.
    pub fn cluster_time(&self, now: Now) -> u64 {
        let peers = self.peers.values().filter(|peer| peer.running);
        let mut clocks: Vec<u64> = peers.map(|peer| now.unix.saturating_add_signed(peer.clock_ahead)).collect();
        clocks.push(now.unix);
        clocks.sort_unstable();
        clocks[(clocks.len() - 1) / 2]
    }

    /// Bytes queued for that node on its control lane.
    pub fn queued_bytes_for(&self, id: NodeId) -> usize {
        self.peers.get(&id).map_or(0, |peer| peer.lane.unacknowledged_bytes())
    }

    /// Reports the stamp of a record that the consumer already holds. To be called at start, before any other input.
    pub fn observe_stamp(&mut self, stamp: Stamp) {
        self.clock.observe(stamp, self.now);
    }

    /// Reports that an entry of an owned table has changed from `was` to `is`; `None` means no entry. To be called
    /// immediately after each change. The change is sent with the next input, so [`Self::wake_at`] is now.
    pub fn record_table_change(&mut self, table: TableId, key: &[u8], was: Option<&[u8]>, is: Option<&[u8]>) {
        self.owner.record_change(table, key, was, is, !self.peers.is_empty());
        self.flush_due |= !self.links.is_empty();
    }

    /// The sequence number of the last change of this node's own tables.
    pub fn own_table_sequence(&self) -> u64 {
        self.owner.sequence()
    }

    /// Frees unused memory after a peak of table changes.
    pub fn shrink(&mut self) {
        self.owner.shrink(self.peers.values().map(|peer| &peer.feed));
    }

    /// The sequence number up to which this node has a copy of the tables of node `id`; `None` while the copy is incomplete.
    pub fn copied_table_sequence(&self, id: NodeId) -> Option<u64> {
        self.peers.get(&id)?.copy.sequence()
    }

    /// Writes (or with `None` removes) a record of a replicated map on all nodes. It is applied through
    /// [`crate::Records::apply`] and sent with the next input.
    pub fn write_map_record(&mut self, map: MapId, key: &[u8], value: Option<&[u8]>, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        let Some(records) = fx.records(map) else { return };
        let stamp = self.clock.next_stamp(self.local.id, records.stamp(key), now);
        merge(records, key, stamp, value, Origin::Local, now.unix);
        let mut body = std::mem::take(&mut self.scratch);
        body.clear();
        body.push(map.0);
        put_entry(&mut body, key, stamp, value);
        self.send_map_write(&body);
        self.scratch = body;
    }

    /// Reports a record of a replicated map that the consumer has written itself, with a stamp newer than that of the
    /// previous value. It is sent with the next input. Meant for records that must be visible before this machine runs.
    pub fn announce_map_record(&mut self, map: MapId, key: &[u8], stamp: Stamp, fx: &mut dyn Effects) {
        self.clock.observe(stamp, self.now);
        let Some(records) = fx.records(map) else { return };
        let mut body = std::mem::take(&mut self.scratch);
        body.clear();
        body.push(map.0);
        // The record may have been overwritten since; the current version is sent.
        records.read(key, &mut |stamp, value| put_entry(&mut body, key, stamp, value));
        if body.len() > 1 {
            self.send_map_write(&body);
        }
        self.scratch = body;
    }

    fn send_map_write(&mut self, body: &[u8]) {
        let has_capacity = |peer: &&mut Peer| peer.running && peer.lane.capacity() > MAP_WRITE_RESERVE;
        for peer in self.peers.values_mut().filter(has_capacity) {
            // A full lane drops the write; anti-entropy repairs it.
            let _ = peer.lane.push(frame::MAP_WRITE, body);
        }
        self.flush_due = true;
    }

    /// Runs an operator's command; the outcome is reported by [`Effects::report_command_outcome`].
    pub fn run_command(&mut self, id: CommandId, command: Command, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        match command {
            Command::Join(name) => self.join(id, name, JoinMode::Join, fx),
            Command::JoinDryRun(name) => self.join(id, name, JoinMode::DryRun, fx),
            Command::Leave => self.leave(id, fx),
            Command::ForceLeave(name) => self.force_leave(id, &name, fx),
            Command::Invite(name) => {
                let outcome = self.invite(name);
                fx.report_command_outcome(id, outcome);
            }
            Command::Heal => {
                self.heal_partition();
                fx.report_command_outcome(id, Outcome::Done);
            }
            Command::DiscoveryOn | Command::DiscoveryOff => {
                let is_on = command == Command::DiscoveryOn;
                self.local.discovery = if is_on { DiscoveryMode::On } else { DiscoveryMode::Off };
                self.persist_due = true;
                fx.report_command_outcome(id, Outcome::Done);
            }
        }
        self.finish_input(fx);
    }

    /// Announces to the peers that the process is about to stop. Later inputs are ignored.
    pub fn stop(&mut self, now: Now, fx: &mut dyn Effects) {
        self.now = now;
        for peer in self.peers.values_mut().filter(|peer| peer.running) {
            let _ = peer.lane.push(frame::STOPPING, &[]);
        }
        // Persist the state, because the cluster's running time has grown.
        self.persist_due = true;
        self.finish_input(fx);
        self.is_stopping = true;
        self.close_all_links(fx);
    }

    /// Runs the timers. To be called when [`Self::wake_at`] has come.
    pub fn expire(&mut self, now: Now, fx: &mut dyn Effects) {
        self.discount_suspension(now);
        self.now = now;
        self.swim.expire(now.at, &mut self.swim_out);
        for peer in self.peers.values_mut() {
            peer.lane.expire(now);
        }
        self.expire_requests(fx);
        self.expire_membership_changes(fx);
        if self.tick_at <= now.at {
            self.tick_at = now.at + TICK;
            self.mark_silent_peers_down(fx);
            self.close_dead_links(fx);
            self.close_idle_links(fx);
            self.send_heartbeats();
        }
        if self.digests_at <= now.at {
            self.digests_at = now.at + DIGEST_INTERVAL;
            self.update_cluster_age(fx);
            self.spread_secret(fx);
            self.send_digests(fx);
            self.purge_tombstones(fx);
        }
        if self.autoclean.is_some() && self.autoclean_at <= now.at {
            self.remove_absent_members(fx);
        }
        self.topology_changed = true;
        self.finish_input(fx);
    }

    /// The time at which [`Self::expire`] is to be called, by the clock of [`Now::at`].
    pub fn wake_at(&self) -> Option<u64> {
        if self.is_stopping {
            return None;
        }
        if self.flush_due {
            return Some(self.now.at);
        }
        // The digest timer runs even without peers, because it also purges old tombstones.
        let mut wake = earlier(self.dials_wake_at(), Some(self.digests_at));
        if !self.peers.is_empty() {
            wake = earlier(wake, Some(self.tick_at));
            wake = earlier(wake, self.swim.wake_at());
        }
        wake = earlier(
            wake,
            (self.autoclean.is_some() && self.local.members.members().count() > 1).then_some(self.autoclean_at),
        );
        wake = self.peers.values().fold(wake, |wake, peer| earlier(wake, peer.lane.wake_at()));
        wake = self.requests.values().fold(wake, |wake, request| earlier(wake, Some(request.deadline)));
        wake = self.force_leaves.iter().fold(wake, |wake, (_, _, until)| earlier(wake, Some(*until)));
        earlier(wake, self.phase.wake_at())
    }

    /// Ends every input: acts on the changes and sends what is queued.
    fn finish_input(&mut self, fx: &mut dyn Effects) {
        if self.is_stopping {
            return;
        }
        self.flush_due = false;
        self.resolve_name_conflicts(fx);
        if self.topology_changed {
            self.topology_changed = false;
            self.greet_peers(fx);
            self.dial_missing_peers(fx);
        }
        if self.members_changed {
            self.members_changed = false;
            self.send_members();
        }
        self.send_swim();
        self.send_bulk(fx);
        self.persist(fx);
        self.flush(fx);
    }

    fn persist(&mut self, fx: &mut dyn Effects) {
        if self.persist_due {
            self.persist_due = false;
            self.ran_for_persisted = self.cluster_running_time(self.now);
            self.set_cluster_running_time(self.ran_for_persisted);
            fx.persist(&self.local.encode());
        }
    }

    /// Writes the lanes' pending bytes to their links.
    fn flush(&mut self, fx: &mut dyn Effects) {
        for peer in self.peers.values_mut() {
            let Some(link) = peer.link else { continue };
            loop {
                let bytes = peer.lane.to_write();
                if bytes.is_empty() {
                    break;
                }
                fx.send(link.id, bytes);
                let length = bytes.len();
                peer.lane.wrote(length);
                peer.sent_at = self.now.at;
            }
        }
    }

    fn new_lane_epoch(&mut self) -> u64 {
        self.rng.random::<u64>() | 1
    }

    fn send(&mut self, to: NodeId, kind: u8, body: &[u8]) -> Result<(), Cause> {
        let peer = self.peers.get_mut(&to).ok_or(Cause::NodeDown)?;
        self.flush_due = true;
        peer.lane.push(kind, body).map_err(|_| Cause::NoCapacity)
    }

    /// Whether that peer is a member of this cluster, and itself reports this cluster as its own.
    fn is_cluster_peer(&self, id: NodeId) -> bool {
        let belongs = |peer: &Peer| peer.cluster == self.local.cluster && !peer.is_guest();
        self.local.members.is_member(id) && self.peers.get(&id).is_some_and(belongs)
    }

    fn cluster_peers(&self) -> BTreeSet<NodeId> {
        self.peers.keys().copied().filter(|id| self.is_cluster_peer(*id)).collect()
    }
}

#[cfg(test)]
#[path = "machine/harness.rs"]
mod harness;
#[cfg(test)]
#[path = "machine/harness_driver.rs"]
mod harness_driver;
#[cfg(test)]
#[path = "machine/tests.rs"]
mod tests;
#[cfg(test)]
#[path = "machine/tests_rank.rs"]
mod tests_rank;
#[cfg(test)]
#[path = "machine/tests_rejoin.rs"]
mod tests_rejoin;
#[cfg(test)]
#[path = "machine/tests_repair.rs"]
mod tests_repair;
#[cfg(test)]
#[path = "machine/tests_replaced_member.rs"]
mod tests_replaced_member;
#[cfg(test)]
#[path = "machine/tests_trust.rs"]
mod tests_trust;
