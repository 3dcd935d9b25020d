//! A node as a story uses it: its clients, its faults, and the commands of an operator.

use broker::access::rules::Rules;
use broker::access::{Access, AclAnswer, AclFailure, Verdict};
use broker::replica::{DivisionRefusal, DivisionStage, Notices, ReplicaMetrics, Replicas, SessionGroup, SessionGroups};
use broker::stats::Stats;
use broker::{ClientInfo, DropReason, EventKind, Selection, Selector, SelectorScope, Shard};
use cluster::{Command, Identity, Outcome};
use consensus::{Event, NodeKey, Role};
use control::replica::ReplicaMessage;
use mqtt::packet::SubscriptionOptions;
use mqtt::{Now, QoS};
use sim::actions::Actions;
use sim::journal::Journal;
use sim::journals::{DiskSpace, Journals};
use sim::process::{Disk, Host};
use sim::shard_io::ShardEffects;
use sim::world::{AfterStop, HELD, World};

use super::client::{Client, Connect};
use super::config::Config;
use super::main_group;
use super::stage::SharedStage;

pub struct Node {
    stage: SharedStage,
    pub(super) number: usize,
}

/// The contents of a disk at some moment, as a snapshot of its volume has them.
pub struct Backup(Journals);

/// Clients.
impl Node {
    pub(super) fn new(stage: SharedStage, number: usize) -> Node {
        Node { stage, number }
    }

    /// Begins a CONNECT of MQTT 5.0 with a clean start.
    pub fn connect(&self, id: &str) -> Connect {
        Connect::new(self.stage.clone(), self.number, id, self.config().zone)
    }

    /// Connects with a clean session.
    #[track_caller]
    pub fn client(&self, id: &str) -> Client {
        self.connect(id).open()
    }

    /// Lets time pass until a condition holds.
    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        self.stage.until(what, holds);
    }
}

/// Its process.
impl Node {
    /// Starts it, and waits until it admits clients.
    #[track_caller]
    pub fn start(&self) -> &Node {
        self.stage.change(|stage| stage.start(self.number));
        self.is_ready();
        self
    }

    /// Starts it with shards that get no routes for this time.
    #[track_caller]
    pub fn start_without_routes(&self, ms: u64) {
        self.delay_routes(ms);
        self.start();
    }

    #[track_caller]
    pub fn is_ready(&self) {
        self.until("the node admits clients", || {
            let world = self.stage.world();
            let is_ready = |replicas: &Replicas| replicas.is_ready(world.log_clock(self.number));
            world.admits_clients(self.number) && world.hosts[self.number].replicas().is_some_and(is_ready)
        });
    }

    /// Stops it in good order.
    #[track_caller]
    pub fn stop(&self) {
        self.stage.act(|world| world.stop_in_steps(self.number, AfterStop::Exit));
        self.until("the node has stopped", || !self.runs());
    }

    /// Sets `node.stop_timeout`.
    pub fn set_stop_timeout(&self, secs: u64) {
        self.change(|host| host.stop.timeout = std::time::Duration::from_secs(secs));
    }

    /// True if its last stop has ended with a failure status.
    pub fn has_failed_to_stop(&self) -> bool {
        self.host(|host| host.last_stop.as_ref().expect("the node has stopped").failure.is_some())
    }

    /// Ends it as `kill -9` does. Its delayed frames are lost.
    pub fn kill(&self) {
        self.stage.act(|world| {
            world.crash(self.number, false);
            let held = world.hosts.iter_mut().filter_map(|host| host.holds.frames.get_mut(&self.number));
            held.for_each(|held| held.frames.clear());
        });
    }

    /// Ends it, and loses the records that are not synced. Its host is back at once, and resets its connections.
    pub fn cut_power(&self) {
        self.each_journal(Journal::lose_unsynced);
        self.stage.act(|world| {
            world.crash(self.number, true);
            world.hosts[self.number].has_no_power = false;
            world.break_streams(|end| end.host == self.number);
        });
        self.kill();
    }

    /// Cuts its power in the middle of a write.
    pub fn cut_power_in_a_write(&self) {
        self.cut_power();
        self.each_journal(|journal| journal.is_torn = true);
    }

    /// Gives it no turns until [`Node::thaw`], as SIGSTOP does.
    pub fn freeze(&self) {
        self.change(|host| host.paused_until = HELD);
    }

    pub fn thaw(&self) {
        self.stage.act(|world| world.thaw(self.number));
    }

    pub(super) fn delay_routes(&self, ms: u64) {
        self.stage.act(|world| world.hosts[self.number].holds.routes_until = world.now + ms);
    }

    pub fn runs(&self) -> bool {
        self.host(|host| host.process.is_some())
    }

    /// Changes the settings of its next process.
    pub fn configure(&self, set: impl FnOnce(&mut Config)) {
        self.stage.change(|stage| set(&mut stage.records[self.number].next_config));
    }

    /// Replaces its ACL while it runs.
    pub fn set_rules(&self, rules: &Rules) {
        self.reconfigure(|config| config.rules = Some(rules.clone()), World::apply_acl);
    }

    /// Replaces the ACL of its shards, for example by one with a back end.
    pub fn set_access(&self, make: fn() -> Box<dyn Access>) {
        self.each_shard(|shard, _, _| shard.set_access(make()));
    }

    /// Answers as a back end that denies one topic. Returns the number of queries.
    pub fn answer_acl_queries(&self, denied: &str, failure: Option<AclFailure>) -> usize {
        let answer = |(operation, topic): (_, String)| {
            let verdict = if topic == denied { Verdict::Deny } else { Verdict::Allow };
            AclAnswer { operation, topic, verdict, failure, source: None, back_end: None }
        };
        let mut count = 0;
        self.each_shard(|shard, now, fx| {
            for (query, wanted) in std::mem::take(&mut fx.io.acl_queries) {
                shard.on_will_answered(query, &Vec::from_iter(wanted.into_iter().map(answer)), now, fx);
                count += 1;
            }
        });
        count
    }

    /// Lets none of its data lanes connect for this time.
    pub fn delay_lanes(&self, ms: u64) {
        self.stage.act(|world| world.hosts[self.number].holds.lanes_until = world.now + ms);
    }

    /// Sets `node.max_memory`, and the bytes that the node takes without any message.
    pub fn use_memory(&self, base: u64, limit: u64) {
        self.change(|host| (host.memory.base, host.memory.limit) = (base, Some(limit)));
    }

    /// Changes its zone while it runs, as `emqx_ctl conf set` does.
    pub fn set_zone(&self, set: impl Fn(&mut ::config::Zone)) {
        self.reconfigure(|config| set(&mut config.zone), World::apply_settings);
    }

    pub fn config(&self) -> Config {
        self.stage.borrow().records[self.number].config.clone()
    }

    pub fn set_clock_ahead(&self, ms: u64) {
        self.change(|host| host.skew = ms);
    }

    /// Keeps the answers `AskAgain` from its shards, as a snapshot does that replaces their entries.
    pub fn lose_requests_to_ask_again(&self) {
        self.change(|host| host.holds.loses_ask_again = true);
    }

    /// Sets the microseconds that its replicas take for each queued message.
    pub fn slow_turns(&self, micros: u64) {
        self.change(|host| host.replicated_mut().expect("the node runs").settings.item_micros = micros);
    }

    /// Makes its memory short from so many bytes for the addresses of queued messages on.
    pub fn limit_memory(&self, bytes: u64) {
        self.change(|host| host.backlog_limit = Some((bytes, host.backlog_limit.map_or(0, |(_, reserve)| reserve))));
    }

    /// The same with the reserve of a real node: half of the way from a shortage to the end of the memory.
    pub fn limit_memory_with_reserve(&self, bytes: u64) {
        self.change(|host| host.backlog_limit = Some((bytes, bytes / 2)));
    }

    /// Changes the settings of its process and of the next one.
    fn reconfigure(&self, set: impl Fn(&mut Config), apply: fn(&mut World, usize)) {
        self.configure(&set);
        self.stage.change(|stage| {
            let config = &mut stage.records[self.number].config;
            set(config);
            config.install(&mut stage.world.hosts[self.number], self.number);
            apply(&mut stage.world, self.number);
            stage.world.drain(self.number);
        });
    }

    fn each_shard<T>(&self, mut input: impl FnMut(&mut Shard, Now, &mut ShardEffects<'_>) -> T) -> Vec<T> {
        self.stage.act(|world| {
            let (process, now) = world.process(self.number).expect("the node runs");
            let results = (0..process.workers.len()).map(|shard| process.shard_input(shard, now, &mut input)).collect();
            world.drain(self.number);
            results
        })
    }

    fn replica_input<T>(&self, input: impl FnOnce(&mut Replicas) -> T) -> T {
        self.stage.act(|world| {
            let result = world.hosts[self.number].replicated_mut().and_then(|own| own.replicas_mut()).map(input);
            world.drain(self.number);
            result.expect("the node runs")
        })
    }

    fn each_journal(&self, change: impl Fn(&mut Journal)) {
        self.change(|host| host.disk.journals.groups().iter().for_each(|group| change(&mut host.disk.journals[group])));
    }

    fn host<T>(&self, read: impl FnOnce(&Host) -> T) -> T {
        read(&self.stage.world().hosts[self.number])
    }

    fn change<T>(&self, change: impl FnOnce(&mut Host) -> T) -> T {
        self.stage.act(|world| {
            world.release_held();
            change(&mut world.hosts[self.number])
        })
    }
}

/// Its disk.
impl Node {
    /// Sets the time of each sync.
    pub fn slow_syncs(&self, ms: u64) {
        self.change(|host| host.sync_ms = (ms, ms));
    }

    /// Lets no sync end until [`Node::release_syncs`].
    pub fn hold_syncs(&self) {
        self.change(|host| host.holds.syncs = true);
    }

    pub fn release_syncs(&self) {
        self.change(|host| host.holds.syncs = false);
    }

    /// Sets the size of the disk, of which a tenth stays free.
    pub fn limit_disk(&self, bytes: u64) {
        self.change(|host| host.disk_space = DiskSpace { size: Some(bytes), foreign_bytes: 0 });
    }

    /// Lets another program take nearly all of a large disk, until [`Node::limit_disk`].
    pub fn fill_disk(&self) {
        self.change(|host| host.disk_space = DiskSpace { size: Some(1 << 30), foreign_bytes: (1 << 30) - (8 << 20) });
    }

    pub fn journal_has(&self, text: &str) -> bool {
        self.host(|host| host.disk.journals.groups().iter().any(|group| host.disk.journals[group].find(text).is_some()))
    }

    /// Changes a bit of the first copy of a text in each journal that has it.
    pub fn damage(&self, text: &str) {
        assert!(self.journal_has(text), "a journal has the text");
        self.each_journal(|journal| journal.find(text).into_iter().for_each(|address| journal.damage(address)));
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
        self.change(|host| host.disk.journals.set_aside.append(&mut host.disk.journals.imported));
    }

    /// True while a former journal waits for its import.
    pub fn has_import(&self) -> bool {
        self.host(|host| !host.disk.journals.set_aside.is_empty())
    }
}

/// Its membership.
impl Node {
    #[track_caller]
    fn command(&self, command: Command) {
        let id = self.stage.act(|world| world.command(self.number, command));
        self.until("the command ends", || self.stage.world().outcomes.contains_key(&id));
        assert_eq!(self.stage.world().outcomes[&id], Outcome::Done);
    }

    /// The number of members that it counts as running, with itself.
    pub fn running_members(&self) -> usize {
        self.host(|host| {
            host.process.as_ref().map_or(0, |it| it.control.node.members().filter(|(_, runs)| *runs).count())
        })
    }

    /// Joins the cluster of another node, and brings its replicated sessions.
    #[track_caller]
    pub fn join(&self, other: &Node) {
        self.begin_join(other);
        self.is_ready();
    }

    /// Does not wait until the node is ready.
    pub fn begin_join(&self, other: &Node) {
        self.command(Command::Join(other.host(|host| host.name.clone())));
    }

    pub fn begin_leave(&self) {
        self.stage.act(|world| world.stop_in_steps(self.number, AfterStop::Leave));
    }

    /// Leaves its cluster, and goes on as an empty single node.
    #[track_caller]
    pub fn leave(&self) {
        let key = self.key();
        self.begin_leave();
        self.until("the node has left", || self.key() != key);
        self.is_ready();
    }

    /// Removes a node that is down from its cluster for good, with `cluster force-leave`, and deletes its data.
    #[track_caller]
    pub fn force_out(&self) {
        assert!(!self.runs());
        let own = self.host(identity_of).expect("the node has run");
        let is_member = |host: &Host| host.process.as_ref().is_some_and(|it| it.identity().cluster == own.cluster);
        let member = self.stage.world().hosts.iter().position(is_member).expect("a member runs");
        Node::new(self.stage.clone(), member).command(Command::ForceLeave(own.name));
        self.change(|host| host.disk = Disk::default());
    }

    /// Waits until `cluster.autoclean` has removed it from the members of all running nodes.
    #[track_caller]
    pub fn is_cleaned_away(&self) {
        self.until("the node is cleaned away", || {
            let hosts = &self.stage.world().hosts;
            let mut members = hosts.iter().flat_map(|host| &host.process).flat_map(|it| it.control.node.members());
            members.all(|(member, _)| member.name != hosts[self.number].name)
        });
    }
}

/// The views and commands of an operator.
impl Node {
    pub fn key(&self) -> NodeKey {
        self.host(key_of).expect("the node has run")
    }

    /// The groups in which it has a participant; none while it is down.
    pub fn groups(&self) -> SessionGroups {
        self.host(|host| host.replicas().map(Replicas::groups)).unwrap_or_default()
    }

    pub fn is_divided(&self) -> bool {
        self.groups() == SessionGroups::SUBGROUPS
    }

    /// All is zero if the node is down, or has no participant in this group.
    pub fn participant(&self, group: SessionGroup) -> ReplicaMetrics {
        let world = self.stage.world();
        metrics_of(&world, self.number, group).unwrap_or_default()
    }

    /// The metrics of the undivided group. With twelve groups it has their sums, and the report of [`main_group`].
    pub fn replica(&self) -> ReplicaMetrics {
        if !self.is_divided() {
            return self.participant(SessionGroup::UNDIVIDED);
        }
        let world = self.stage.world();
        let mut all =
            ReplicaMetrics { sessions: 0, queued: 0, queued_bytes: 0, dropped: 0, ..self.participant(main_group()) };
        for subgroup in SessionGroups::SUBGROUPS.iter() {
            let own = self.participant(subgroup);
            // The sizes that a guest knows are up to a second old.
            let upstream = world.hosts.iter().position(|host| own.upstream.is_some() && key_of(host) == own.upstream);
            let upstream = upstream.and_then(|upstream| metrics_of(&world, upstream, subgroup));
            let sizes = upstream.as_ref().unwrap_or(&own);
            (all.sessions, all.queued) = (all.sessions + sizes.sessions, all.queued + sizes.queued);
            (all.queued_bytes, all.dropped) = (all.queued_bytes + sizes.queued_bytes, all.dropped + own.dropped);
            all.is_waiting |= own.is_waiting;
            all.group.shortage = all.group.shortage.or(own.group.shortage);
        }
        all.group.journal_bytes = world.hosts[self.number].disk.journals.capacity(DiskSpace::default()).journal_bytes;
        all
    }

    /// Reads from its replicas while it runs.
    pub fn inspect<T>(&self, read: impl FnOnce(&Replicas) -> T) -> T {
        self.host(|host| read(host.replicas().expect("the node runs")))
    }

    /// Tells the shards whether a relay queue is full. A real one would take 128 MiB on each replica.
    pub fn report_full_relay_queue(&self, source: SessionGroup, target: SessionGroup, is_full: bool) {
        self.each_shard(|shard, now, fx| {
            shard.handle_notices(Notices::of_full_relay_queue(source, target, is_full), now, fx)
        });
    }

    /// Makes a record with this order key of each published message, as a rule with `at_least_once` does.
    pub fn record_messages(&self, key: u64) {
        self.add_rule("#", |actions| actions.order_key = Some(key));
    }

    /// Publishes each message of one topic again to another one, as a rule does.
    pub fn republish(&self, from: &str, to: &'static str) {
        self.add_rule(from, |actions| actions.republish_to = Some(to));
    }

    fn add_rule(&self, filter: &str, set: impl Fn(&mut Actions)) {
        let scope = SelectorScope::Topics(vec![filter.into()]);
        let selector = Selector::new(&[EventKind::Published], scope.clone()).and_sink(scope);
        self.each_shard(|shard, _, fx| {
            set(&mut fx.io.actions);
            shard.select_events(Selection::new([&selector]));
        });
    }

    /// Publishes a message of its own with QoS 0, as it does below `$SYS/`.
    pub fn report(&self, topic: &str, text: &str) {
        self.publish_own("", topic, text, false);
    }

    /// Retains a message under a client id, as the REST API does.
    pub fn retain_as(&self, id: &str, topic: &str, text: &str) {
        self.publish_own(id, topic, text, true);
    }

    fn publish_own(&self, id: &str, topic: &str, text: &str, retain: bool) {
        let mut message = Some(mqtt::MessageRef {
            topic,
            payload: text.as_bytes(),
            properties: mqtt::Properties::NONE,
            qos: mqtt::QoS::AtMostOnce,
            retain,
            created: mqtt::Epoch(0),
            expiry: None,
            publisher: id.as_bytes(),
        });
        self.each_shard(|shard, _, fx| message.take().inspect(|message| shard.publish_local(message, fx)));
    }

    /// Begins `emqx_ctl durable divide`.
    pub fn divide(&self) -> Result<(), DivisionRefusal> {
        let mut refusal = self.stage.act(|world| world.ask_replica(self.number, ReplicaMessage::CheckDivision));
        refusal.try_recv().unwrap().expect("the replica answers at once").map_or(Ok(()), Err)?;
        let mut outcome = self.stage.act(|world| world.ask_replica(self.number, ReplicaMessage::Divide));
        assert_eq!(outcome.try_recv(), Ok(Some(Ok(()))));
        Ok(())
    }

    pub fn division_stage(&self) -> DivisionStage {
        self.host(|host| host.replicas().map(Replicas::division_stage)).unwrap_or_default()
    }

    pub fn role(&self) -> Role {
        self.replica().group.role
    }

    /// The events of its replicas, also those of earlier processes.
    pub fn events(&self) -> Vec<Event> {
        self.stage.borrow().records[self.number].events.iter().map(|(_, event)| event.clone()).collect()
    }

    pub fn events_in(&self, group: SessionGroup) -> Vec<Event> {
        let events = &self.stage.borrow().records[self.number].events;
        events.iter().filter(|(of, _)| *of == group).map(|(_, event)| event.clone()).collect()
    }

    /// A client with or without a connection, as `emqx_ctl clients show` has it.
    pub fn show(&self, id: &str) -> Option<ClientInfo> {
        let world = self.stage.world();
        let own = world.hosts[self.number]
            .process
            .as_ref()?
            .workers
            .iter()
            .find_map(|worker| worker.shard.directory().client(id));
        own.or_else(|| world.hosts[lister_of(&world, self.number, id)].replicas()?.client(id))
    }

    /// The sum of a counter of all its shards.
    pub fn count(&self, counter: impl Fn(&Stats) -> u64) -> u64 {
        self.host(|host| {
            host.process.as_ref().expect("the node runs").workers.iter().map(|it| counter(it.shard.stats())).sum()
        })
    }

    /// The messages that it has dropped or refused for a reason, as the alarms count them.
    pub fn dropped(&self, reason: DropReason) -> u64 {
        let mut new = self.each_shard(|shard, _, fx| shard.take_drops(fx));
        new.push(self.replica_input(Replicas::take_drops));
        self.stage.change(|stage| {
            let all = &mut stage.records[self.number].drops;
            new.iter().for_each(|drops| all.merge(drops));
            all.iter().filter(|(of, _)| *of == reason).map(|(_, tally)| tally.total()).sum()
        })
    }

    /// Subscribes for a client with QoS 1, as `emqx_ctl subscriptions add` does.
    #[track_caller]
    pub fn assign(&self, id: &str, filter: &str) {
        let options = SubscriptionOptions { qos: QoS::AtLeastOnce, ..SubscriptionOptions::default() };
        let lister = Node::new(self.stage.clone(), lister_of(&self.stage.world(), self.number, id));
        let is_own =
            self.each_shard(|shard, _, fx| shard.subscribe_for_client(id, filter, options, fx)).contains(&true);
        assert!(is_own || lister.replica_input(|it| it.subscribe_for(id, filter, options)), "the node has {id}");
    }

    /// Ends a client and its session.
    #[track_caller]
    pub fn kick(&self, id: &str) {
        let lister = Node::new(self.stage.clone(), lister_of(&self.stage.world(), self.number, id));
        let is_own = self.each_shard(|shard, now, fx| shard.kick(id, now, fx)).contains(&true);
        assert!(is_own || lister.replica_input(|replicas| replicas.kick(id)), "the node has the client {id}");
    }

    /// Does its part of `emqx_ctl durable adopt`. Returns the number of sessions that are not replicated yet.
    pub fn adopt_all(&self) -> usize {
        self.stage.act(|world| world.tell_replica(self.number, world.shards, ReplicaMessage::Want));
        self.each_shard(|shard, _, _| shard.quorum().replicate_all_sessions()).into_iter().sum()
    }
}

fn identity_of(host: &Host) -> Option<Identity> {
    let stored = || Some(cluster::Setup::stored_members(host.disk.state.as_ref()?)?.0);
    host.process.as_ref().map(|process| process.identity()).or_else(stored)
}

fn key_of(host: &Host) -> Option<NodeKey> {
    identity_of(host).map(|identity| NodeKey::from_uuid(identity.id.0))
}

fn metrics_of(world: &World, node: usize, group: SessionGroup) -> Option<ReplicaMetrics> {
    world.hosts[node].replicas()?.participant(group)?.metrics(world.log_clock(node))
}

/// The node that answers for an offline session when an operator asks `node`. With twelve groups that may be any other one.
fn lister_of(world: &World, node: usize, id: &str) -> usize {
    let lists = |other: &usize| {
        let host = &world.hosts[*other];
        let is_near = host.paused_until <= world.now && !world.network.is_cut(node, *other);
        let has_it = host.replicas().is_some_and(|all| all.is_divided() && all.client(id).is_some());
        is_near && has_it && world.in_same_cluster(node, *other)
    };
    (0..world.hosts.len()).find(lists).unwrap_or(node)
}
