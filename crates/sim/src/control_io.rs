//! The surroundings of the control machine. Implements [`control::Driver`].

use std::rc::Rc;

use broker::retained::Retained;
use broker::routing::routes::Change;
use cluster::{MapId, NodeId, Now, Records, Stamp};
use control::wire_ids::RETAINED;
use control::{Effect, HandoffStatus, RouteVersions};

use crate::life::Life;
use crate::memory::MemoryGauge;
use crate::retained::RetainedStore;
use crate::shard_io::ShardMessage;
use crate::world::{Call, World};

#[derive(Default)]
pub struct ControlIo {
    pub id: NodeId,
    pub store: RetainedStore,
    /// The map of users and rules. It stays empty, but a node that joins waits for it.
    access: Retained,
    /// The changes of routes that are not published yet, and the last published version.
    routes: Vec<Change>,
    published: u64,
    /// The version that each shard uses.
    pub seen: Vec<u64>,
    pub life: Rc<Life>,
    pub memory: Rc<MemoryGauge>,
    is_closed: bool,
    /// True if the machine has asked for a sync in this turn.
    pub wants_sync: bool,
    /// Effects that the world has not executed yet.
    pub effects: Vec<Call>,
    /// The bytes that the machine has written to each link in this turn.
    pub output: Vec<(cluster::LinkId, Vec<u8>)>,
}

impl ControlIo {
    pub fn new(shards: usize, now: Now) -> ControlIo {
        ControlIo { store: RetainedStore { now, ..Default::default() }, seen: vec![0; shards], ..Default::default() }
    }

    pub fn accepts_offer(&self, bytes: u64) -> bool {
        self.memory.budget().accepts_offer(bytes) && self.life.service.borrow().is_serving() && !self.is_closed
    }

    fn defer(&mut self, effect: impl FnOnce(&mut World, usize) + 'static) {
        self.effects.push(Box::new(effect));
    }

    /// Each shard gets the changes in its own time. As with a double buffer, no shard is more than one version behind.
    fn publish_routes(&mut self) {
        if !self.routes.is_empty() && self.seen.iter().all(|seen| *seen == self.published) {
            let routes = std::mem::take(&mut self.routes);
            self.published += 1;
            self.defer(move |world, host| world.tell_shards(host, || ShardMessage::Routes(routes.clone())));
        }
    }
}

impl control::Driver for ControlIo {
    fn now(&self) -> Now {
        self.store.now
    }

    fn stamp(&mut self) -> Stamp {
        self.store.clock.next_stamp(self.id, None, self.store.now)
    }

    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        Some(if map == RETAINED { &mut self.store } else { &mut self.access })
    }

    fn route_versions(&mut self) -> RouteVersions {
        let seen_by_all = self.seen.iter().copied().fold(self.published, u64::min);
        RouteVersions { latest: self.published + u64::from(!self.routes.is_empty()), seen_by_all }
    }

    fn handoff_status(&self) -> HandoffStatus {
        self.life.service.borrow().handoff_status(self.accepts_offer(0))
    }

    fn execute(&mut self, effect: Effect<'_>) {
        match effect {
            Effect::Dial(dial, name) => self.defer(move |world, host| world.dial_link(host, dial, name)),
            Effect::Send(link, bytes) => match self.output.iter_mut().find(|(to, _)| *to == link) {
                Some((_, output)) => output.extend_from_slice(bytes),
                None => self.output.push((link, bytes.to_vec())),
            },
            Effect::Close(link) => self.defer(move |world, host| world.close(link.0, host)),
            Effect::Persist(state) => {
                let state = state.to_vec();
                self.defer(|world, host| world.hosts[host].disk.state = Some(state));
            }
            Effect::Outcome(command, outcome) => self.defer(move |world, host| {
                world.log(|| format!("n{host}: command {} {outcome:?}", command.0));
                assert!(world.outcomes.insert(command, outcome).is_none(), "a command has one outcome");
            }),
            Effect::DialLane { node, name, shard, pause } => {
                self.defer(move |world, host| world.dial_lane(host, node, name, shard, pause))
            }
            Effect::DialReverseLane { node, name, lane } => {
                self.defer(move |world, host| world.dial_reverse_lane(host, node, name, lane))
            }
            Effect::ToShard(shard, input) => {
                self.defer(move |world, host| world.tell_shard(host, world.shards, shard, ShardMessage::Control(input)))
            }
            Effect::SyncRecords => self.wants_sync = true,
            Effect::QueueRoute(change) => self.routes.push(change),
            Effect::PublishRoutes => self.publish_routes(),
            Effect::View(view) => self.defer(|world, host| {
                world.tell_replica(host, world.shards, control::replica::ReplicaMessage::View(view))
            }),
            Effect::RecordsArrived => {
                let at = mqtt::Now(self.store.now.at);
                self.defer(move |world, host| _ = world.control(host, |control| control.record_rules_running(at)));
            }
            Effect::DisconnectClients => {
                self.defer(|world, host| world.tell_shards(host, || ShardMessage::DisconnectAll))
            }
            Effect::SessionArrives => self.defer(|world, host| {
                world.hosts[host].process.iter().for_each(|process| process.memory.arrival_at.set(Some(world.now)));
            }),
            Effect::RefuseClients => self.is_closed = true,
            Effect::AdmitClients { .. } => self.is_closed = false,
            // Simulated shards read this from the machine.
            Effect::HasPeers(_) => {}
            // Features and discovery are not simulated.
            Effect::WantsSys(_) | Effect::PeerFailed(..) | Effect::ApiRequest(..) | Effect::Discover => {}
        }
    }
}
