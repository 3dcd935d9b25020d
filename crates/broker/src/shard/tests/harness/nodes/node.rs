//! A node as a story uses it: its clients, its faults, and the commands of an operator.

use consensus::{Event, NodeKey, Role};
use mqtt::Now;

use super::client::{Client, Connect};
use super::config::Config;
use super::host::{Host, Phase};
use super::journal::{Journal, Journals};
use super::main_group;
use super::world::{SharedWorld, World};
use crate::replica::notice::{Notice, Notices};
use crate::replica::relay::RelayLimit;
use crate::replica::{DivisionRefusal, DivisionStage, ReplicaMetrics, Replicas, SessionGroup, SessionGroups};
use crate::stats::Stats;
use crate::{ClientInfo, DropReason};

pub struct Node {
    world: SharedWorld,
    pub(super) number: usize,
}

/// The contents of a disk at some moment, as a snapshot of its volume has them.
pub struct Backup(Journals);

/// Clients.
impl Node {
    pub(super) fn new(world: SharedWorld, number: usize) -> Node {
        Node { world, number }
    }

    /// Begins a CONNECT of MQTT 5.0 with a clean start.
    pub fn connect(&self, id: &str) -> Connect {
        Connect::new(self.world.clone(), self.number, id, self.config().zone)
    }

    /// Connects with a clean session.
    #[track_caller]
    pub fn client(&self, id: &str) -> Client {
        self.connect(id).open()
    }

    /// Lets time pass until a condition holds.
    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        self.world.until(what, holds);
    }
}

/// Its process.
impl Node {
    /// Starts it, and waits until it admits clients.
    #[track_caller]
    pub fn start(&self) -> &Node {
        self.world.change(|world| world.start(self.number));
        self.is_ready();
        self
    }

    /// Starts it with shards that get no routes for this time.
    #[track_caller]
    pub fn start_without_routes(&self, ms: u64) {
        let at = self.world.borrow().now() + ms;
        self.change(|host| host.routes_at = at);
        self.start();
    }

    #[track_caller]
    pub(super) fn is_ready(&self) {
        self.until("the node admits clients", || self.host(|host| host.admits_clients(self.world.borrow().now())));
    }

    /// Stops it in good order.
    #[track_caller]
    pub fn stop(&self) {
        self.world.change(|world| world.begin_stop(self.number));
        self.until("the node has stopped", || !self.runs());
    }

    /// Ends it as `kill -9` does.
    pub fn kill(&self) {
        self.world.change(|world| world.kill(self.number));
    }

    /// Ends it, and loses the records that are not synced.
    pub fn cut_power(&self) {
        self.kill();
        self.change(|host| host.disk.journals.iter_mut().for_each(Journal::lose_unsynced));
    }

    /// Cuts its power in the middle of a write.
    pub fn cut_power_in_a_write(&self) {
        self.cut_power();
        self.change(|host| host.disk.journals.iter_mut().for_each(|journal| journal.is_torn = true));
    }

    /// Gives it no turns until [`Node::thaw`], as SIGSTOP does.
    pub fn freeze(&self) {
        self.change(|host| host.is_frozen = true);
    }

    pub fn thaw(&self) {
        self.change(|host| host.is_frozen = false);
    }

    pub fn runs(&self) -> bool {
        self.host(|host| host.phase != Phase::Down)
    }

    /// Changes the settings of its next process.
    pub fn configure(&self, set: impl FnOnce(&mut Config)) {
        self.change(|host| set(&mut host.next_config));
    }

    /// Replaces its ACL while it runs.
    pub fn set_rules(&self, rules: &crate::access::rules::Rules) {
        self.world.change(|world| {
            let (now, host) = (Now(world.now()), &mut world.hosts[self.number]);
            (host.config.rules, host.next_config.rules) = (Some(rules.clone()), Some(rules.clone()));
            host.give_acl_to_replica();
            world.each_machine(self.number, |m| {
                m.shard.set_access(Box::new(rules.clone()));
                while m.shard.recheck_subscriptions(now, &mut m.driver) {}
            });
        });
    }

    /// Changes its zone while it runs, as `emqx_ctl conf set` does.
    pub fn set_zone(&self, set: impl FnOnce(&mut ::config::Zone)) {
        self.world.change(|world| {
            let (now, host) = (Now(world.now()), &mut world.hosts[self.number]);
            set(&mut host.config.zone);
            host.next_config.zone = host.config.zone.clone();
            let mut settings = host.config.of_shards();
            settings.zones.insert(host.config.zone.name.clone(), host.config.zone.clone().into());
            host.replica_mut().set_zones(&settings.zones);
            world.each_machine(self.number, |m| {
                m.shard.set_settings(settings.clone());
                m.shard.update_zones_of_offline(0..1_000, now, &mut m.driver);
            });
        });
    }

    pub fn config(&self) -> Config {
        self.host(|host| host.config.clone())
    }

    pub fn set_clock_ahead(&self, ms: u64) {
        self.change(|host| host.clock_ahead_ms = ms);
    }

    /// Keeps the answers `AskAgain` from its shards, as a snapshot does that replaces their entries.
    pub fn lose_requests_to_ask_again(&self) {
        self.change(|host| host.loses_ask_again = true);
    }

    /// Makes its memory short from so many bytes for the addresses of queued messages on.
    pub fn limit_memory(&self, bytes: u64) {
        self.change(|host| host.backlog_max = Some(bytes));
    }

    /// The same with the reserve of a real node: half of the way from a shortage to the end of the memory.
    pub fn limit_memory_with_reserve(&self, bytes: u64) {
        self.change(|host| (host.backlog_max, host.memory_reserve) = (Some(bytes), bytes / 2));
    }

    fn host<T>(&self, read: impl FnOnce(&Host) -> T) -> T {
        read(&self.world.borrow().hosts[self.number])
    }

    fn change<T>(&self, change: impl FnOnce(&mut Host) -> T) -> T {
        self.world.change(|world| change(&mut world.hosts[self.number]))
    }
}

/// Its disk.
impl Node {
    /// Sets the time of each sync.
    pub fn slow_syncs(&self, ms: u64) {
        self.change(|host| host.disk.sync_ms = ms);
    }

    /// Lets no sync end until [`Node::release_syncs`].
    pub fn hold_syncs(&self) {
        self.change(|host| host.disk.is_held = true);
    }

    pub fn release_syncs(&self) {
        self.change(|host| host.disk.is_held = false);
    }

    /// Sets the size of the disk, of which a tenth stays free.
    pub fn limit_disk(&self, bytes: u64) {
        self.change(|host| (host.disk.size, host.disk.foreign_bytes) = (Some(bytes), 0));
    }

    /// Lets another program take nearly all of a large disk, until [`Node::limit_disk`].
    pub fn fill_disk(&self) {
        self.change(|host| (host.disk.size, host.disk.foreign_bytes) = (Some(1 << 30), (1 << 30) - (8 << 20)));
    }

    pub fn journal_has(&self, text: &str) -> bool {
        self.host(|host| host.disk.journals.iter().any(|(_, journal)| journal.find(text).is_some()))
    }

    /// Changes a bit of the first copy of a text in each journal that has it.
    pub fn damage(&self, text: &str) {
        assert!(self.journal_has(text), "a journal has the text");
        self.change(|host| {
            for journal in host.disk.journals.iter_mut() {
                journal.find(text).into_iter().for_each(|address| journal.damage(address));
            }
        });
    }

    pub fn back_up(&self) -> Backup {
        Backup(self.host(|host| host.disk.journals.clone()))
    }

    /// Replaces the journal of a node that is down.
    pub fn restore(&self, Backup(journals): Backup) {
        assert!(!self.runs());
        self.change(|host| host.disk.journals = journals);
    }

    pub fn remove_journal(&self) {
        self.restore(Backup(Journals::default()));
    }

    /// Imports its former journals again, as after a crash just before their removal.
    pub fn repeat_imports(&self) {
        self.change(|host| host.disk.set_aside.append(&mut host.disk.imported));
    }

    /// True while a former journal waits for its import.
    pub fn has_import(&self) -> bool {
        self.host(|host| !host.disk.set_aside.is_empty())
    }
}

/// Its membership.
impl Node {
    /// Joins the cluster of another node, and brings its replicated sessions.
    #[track_caller]
    pub fn join(&self, other: &Node) {
        let cluster = other.host(|host| host.cluster);
        self.world.change(|world| world.change_cluster(self.number, Some(cluster)));
        self.is_ready();
    }

    /// Leaves its cluster, and goes on as an empty single node.
    #[track_caller]
    pub fn leave(&self) {
        self.until("the others can do without it", || self.world.change(|world| world.has_moved_out(self.number)));
        self.world.change(|world| world.change_cluster(self.number, None));
        self.is_ready();
    }

    /// Removes a node that is down from its cluster for good, as `cluster force-leave` does.
    pub fn force_out(&self) {
        self.remove_journal();
        self.world.change(|world| world.expel(self.number, None));
    }

    /// Removes it from the members until it returns, as `cluster.autoclean` does.
    pub fn clean_away(&self) {
        self.change(|host| host.is_cleaned = true);
    }
}

/// The views and commands of an operator.
impl Node {
    pub fn key(&self) -> NodeKey {
        self.host(|host| host.key)
    }

    /// The groups in which it has a seat; none while it is down.
    pub fn groups(&self) -> SessionGroups {
        self.host(|host| host.replica.as_ref().map(Replicas::groups)).unwrap_or_default()
    }

    pub fn is_divided(&self) -> bool {
        self.groups() == SessionGroups::PARTS
    }

    /// All is zero if the node is down, or has no seat in this group.
    pub fn seat(&self, group: SessionGroup) -> ReplicaMetrics {
        let world = self.world.borrow();
        metrics_of(&world, self.number, group).unwrap_or_default()
    }

    /// The metrics of the whole. With twelve groups it has their sums, and the report of [`main_group`].
    pub fn replica(&self) -> ReplicaMetrics {
        if !self.is_divided() {
            return self.seat(SessionGroup::WHOLE);
        }
        let world = self.world.borrow();
        let mut all = ReplicaMetrics { sessions: 0, queued: 0, queued_bytes: 0, dropped: 0, ..self.seat(main_group()) };
        for part in SessionGroups::PARTS.iter() {
            let own = self.seat(part);
            // The sizes that a guest knows are up to a second old.
            let server = world.hosts.iter().position(|host| Some(host.key) == own.server);
            let server = server.and_then(|server| metrics_of(&world, server, part));
            let sizes = server.as_ref().unwrap_or(&own);
            (all.sessions, all.queued) = (all.sessions + sizes.sessions, all.queued + sizes.queued);
            (all.queued_bytes, all.dropped) = (all.queued_bytes + sizes.queued_bytes, all.dropped + own.dropped);
            all.is_waiting |= own.is_waiting;
            all.group.shortage = all.group.shortage.or(own.group.shortage);
        }
        all.group.journal_bytes = world.hosts[self.number].disk.capacity().journal_bytes;
        all
    }

    /// Reads from its replicas while it runs.
    pub fn inspect<T>(&self, read: impl FnOnce(&Replicas) -> T) -> T {
        self.host(|host| read(host.replica.as_ref().expect("the node runs")))
    }

    /// Tells the shards whether a relay queue is full. A real one would take 128 MiB on each replica.
    pub fn report_full_relay_queue(&self, source: SessionGroup, target: SessionGroup, is_full: bool) {
        self.world.change(|world| {
            let now = Now(world.now());
            world.each_machine(self.number, |m| {
                let notice = Notice::Refusing(RelayLimit::Full.filter(target).into(), is_full);
                m.shard.receive_notices(Notices::new(source, vec![notice]), now, &mut m.driver);
            });
        });
    }

    /// Makes a record with this order key of each published message, as a rule with `at_least_once` does.
    pub fn record_messages(&self, key: u64) {
        let selector =
            crate::Selector::new(&[crate::EventKind::Published], crate::SelectorScope::Topics(vec!["#".into()]));
        self.world.change(|world| {
            world.each_machine(self.number, |m| {
                (m.driver.selection, m.driver.order_key) = (crate::Selection::new([&selector]), Some(key));
                m.shard.select_events(m.driver.selection.clone());
            });
        });
    }

    /// Publishes each message of one topic again to another one, as a rule does.
    pub fn republish(&self, from: &str, to: &'static str) {
        let selector =
            crate::Selector::new(&[crate::EventKind::Published], crate::SelectorScope::Topics(vec![from.into()]));
        self.world.change(|world| {
            world.each_machine(self.number, |m| {
                (m.driver.selection, m.driver.follow_up_topic) = (crate::Selection::new([&selector]), Some(to));
                m.shard.select_events(m.driver.selection.clone());
            });
        });
    }

    /// Begins `emqx_ctl durable divide`.
    pub fn divide(&self) -> Result<(), DivisionRefusal> {
        self.world.change(|world| {
            let (now, host) = (world.now(), &mut world.hosts[self.number]);
            let clock = host.clock(now);
            host.replica_mut().divide(clock)
        })
    }

    pub fn division_stage(&self) -> DivisionStage {
        self.host(|host| host.replica.as_ref().map(Replicas::division_stage)).unwrap_or_default()
    }

    pub fn role(&self) -> Role {
        self.replica().group.role
    }

    /// The events of its replicas, also those of earlier processes.
    pub fn events(&self) -> Vec<Event> {
        self.host(|host| host.events.iter().map(|(_, event)| event.clone()).collect())
    }

    pub fn events_in(&self, group: SessionGroup) -> Vec<Event> {
        self.host(|host| host.events.iter().filter(|(of, _)| *of == group).map(|(_, event)| event.clone()).collect())
    }

    /// A client with or without a connection, as `emqx_ctl clients show` has it.
    pub fn show(&self, id: &str) -> Option<ClientInfo> {
        let world = self.world.borrow();
        let own = world.harness.machines[world.harness.home(self.number, id)].shard.client(id);
        own.or_else(|| world.hosts[lister_of(&world, self.number, id)].replica.as_ref()?.client(id))
    }

    /// The sum of a counter of all its shards.
    pub fn count(&self, counter: impl Fn(&Stats) -> u64) -> u64 {
        let harness = &self.world.borrow().harness;
        harness.machines_of(self.number).map(|at| counter(harness.machines[at].shard.stats())).sum()
    }

    /// The messages that it has dropped or refused for a reason, as the alarms count them.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.world.change(|world| {
            let mut drops = world.hosts[self.number].replica_mut().take_drops();
            world.each_machine(self.number, |m| drops.merge(&m.shard.take_drops(&mut m.driver)));
            let all = &mut world.hosts[self.number].drops;
            all.merge(&drops);
            all.iter().filter(|(of, _)| *of == reason).map(|(_, tally)| tally.total()).sum()
        })
    }

    /// Ends a client and its session.
    #[track_caller]
    pub fn kick(&self, id: &str) {
        let is_known = self.world.change(|world| {
            let (now, home) = (Now(world.now()), world.harness.home(self.number, id));
            let (lister, m) = (lister_of(world, self.number, id), &mut world.harness.machines[home]);
            m.shard.kick(id, now, &mut m.driver) || world.hosts[lister].replica_mut().kick(id)
        });
        assert!(is_known, "the node has the client {id}");
    }

    /// Does its part of `emqx_ctl durable adopt`. Returns the number of sessions that are not replicated yet.
    pub fn adopt_all(&self) -> usize {
        self.world.change(|world| {
            let mut left = 0;
            world.hosts[self.number].replica_mut().request_replication();
            world.each_machine(self.number, |m| left += m.shard.replicate_all_sessions());
            left
        })
    }
}

fn metrics_of(world: &World, node: usize, group: SessionGroup) -> Option<ReplicaMetrics> {
    let host = &world.hosts[node];
    host.replica.as_ref()?.seat(group)?.metrics(host.clock(world.now()))
}

/// The node that answers for an offline session when an operator asks `node`. With twelve groups that may be any other one.
fn lister_of(world: &World, node: usize, id: &str) -> usize {
    let own = &world.hosts[node];
    let lists = |host: &Host| {
        let is_near = host.is_active() && (host.cluster, host.side) == (own.cluster, own.side);
        is_near && host.replica.as_ref().is_some_and(|all| all.is_divided() && all.client(id).is_some())
    };
    world.hosts.iter().position(lists).unwrap_or(node)
}
