//! Carries out the effects of the control machine with sockets, files and the inboxes of the shards.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use broker::routing::routes::{Change, Interest};
use cluster::bus::handshake::{ENCRYPTS, HandshakeIdentity, NO_COOKIE};
use cluster::{CommandId, Identity, IncomingRequest, Machine, MapId, Outcome, RankFactors, Records};
use control::wire_ids::CAPABILITIES;
use control::{Effect, HandoffStatus, RouteVersions};
use discovery::DiscoveryHandle;
use platform::double_buffer::DoubleBuffer;

use super::data::NodeData;
use super::dial::Dialer;
use super::links::Links;
use super::message::ControlMessage;
use crate::events::NodeEvent;
use crate::replica::ReplicaMessage;
use crate::shard::SharedNodeState;
use crate::shard::message::{Reply, ShardCommand, ShardHandle, ShardMessage, send_reply};

/// The resources of the control thread.
pub(super) struct ControlIo {
    pub shared: Arc<SharedNodeState>,
    pub shards: Vec<ShardHandle>,
    pub dialer: Dialer,
    pub links: Links,
    pub data: NodeData,
    pub interest: DoubleBuffer<Interest, Change>,
    pub discovery: Arc<DiscoveryHandle>,
    pub started: Instant,
    /// Callers on this node that wait for the outcome of a command.
    pub commands: HashMap<CommandId, Reply<Outcome>>,
    /// Requests of peers that the features get at the end of the turn.
    pub api_requests: Vec<(IncomingRequest, Vec<u8>)>,
}

impl ControlIo {
    /// Sets the identity of this node in handshakes and stamps.
    pub(super) fn set_identity(&self, node: &Machine) {
        let Identity { id, name, incarnation, cluster } = node.identity();
        self.shared.clock.set_node(id);
        let (cookies, capabilities) = (Vec::new(), CAPABILITIES | ENCRYPTS);
        let standing = RankFactors { is_blank: true, ..RankFactors::default() };
        *self.dialer.local.write() =
            Some(HandshakeIdentity { id, name, incarnation, cluster, cookies, capabilities, standing });
        self.set_secret(node);
    }

    /// Sets the cookies of this node's handshakes, and the key that all members share.
    pub(super) fn set_secret(&self, node: &Machine) {
        if let Some(local) = self.dialer.local.write().as_mut() {
            local.set_cookies(&self.dialer.bus.cookies, node.secret());
            if let Some(shared) = local.cookies.first().filter(|cookie| *cookie != NO_COOKIE) {
                self.shared.access_control.set_cluster_key(shared);
            }
        }
    }

    /// Sets the factors of the cluster's rank that this node presents in handshakes.
    pub(super) fn set_rank_factors(&self, standing: RankFactors) {
        if let Some(local) = self.dialer.local.write().as_mut() {
            local.standing = standing;
        }
    }

    /// Runs a dial, and sends its outcome to the control thread.
    fn spawn_dial(&self, dial: impl AsyncFnOnce(Dialer) -> ControlMessage + 'static) {
        let (dialer, control) = (self.dialer.clone(), self.shared.control.sender.clone());
        platform::task::spawn_local(async move { control.send(dial(dialer).await) });
    }
}

impl control::Driver for ControlIo {
    fn now(&self) -> cluster::Now {
        self.shared.clock.cluster_now()
    }

    fn stamp(&mut self) -> cluster::Stamp {
        self.shared.clock.stamp()
    }

    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        self.data.records(map)
    }

    fn route_versions(&mut self) -> RouteVersions {
        RouteVersions { latest: self.interest.latest_version(), seen_by_all: self.interest.version_seen_by_all() }
    }

    fn handoff_status(&self) -> HandoffStatus {
        let has_capacity = self.shared.accepts_offered_session(0);
        self.shared.service.read().handoff_status(has_capacity)
    }

    fn execute(&mut self, effect: Effect<'_>) {
        let shared = &self.shared;
        match effect {
            Effect::Dial(dial, name) => self.spawn_dial(move |dialer: Dialer| dialer.dial_link(dial, name)),
            Effect::Send(link, bytes) => self.links.send(link, bytes),
            Effect::Close(link) => self.links.close(link),
            Effect::Persist(state) => self.data.persist_cluster_state(state),
            Effect::Outcome(id, outcome) => self.commands.remove(&id).map_or((), |reply| send_reply(reply, outcome)),
            Effect::DialLane { node, name, shard, pause } => self.spawn_dial(async move |dialer| {
                tokio::time::sleep(pause).await;
                dialer.dial_lane(node, name, shard).await
            }),
            Effect::DialReverseLane { node, name, lane } => self.spawn_dial(async move |dialer| {
                let made = dialer.dial_reverse_lane(name, lane).await.map(Box::new);
                ControlMessage::PeerLaneDialled { node, lane, made }
            }),
            Effect::ToShard(shard, input) => self.shards[shard].tell(ShardMessage::Control(input)),
            Effect::SyncRecords => {
                let control = shared.control.sender.clone();
                shared.disk.sync(Box::new(move || control.send(ControlMessage::RecordsSynced)));
            }
            Effect::QueueRoute(change) => self.interest.queue_change(change),
            Effect::PublishRoutes => _ = self.interest.publish(),
            Effect::View(view) => self.shards[0].tell(ShardMessage::Replica(ReplicaMessage::View(view))),
            Effect::HasPeers(has_peers) => shared.has_peers.store(has_peers, Ordering::Relaxed),
            Effect::WantsSys(is_wanted) => shared.is_sys_wanted.store(is_wanted, Ordering::Relaxed),
            Effect::SessionArrives => shared.memory.record_session_arrival(),
            Effect::PeerFailed(name, clients) => {
                shared.watchers.notify(NodeEvent::PeerFailed { name: name.as_str(), clients })
            }
            Effect::ApiRequest(request, body) => self.api_requests.push((request, body.to_vec())),
            Effect::RecordsArrived => shared.watchers.notify(NodeEvent::RecordsReplaced),
            Effect::RefuseClients => shared.is_closed.store(true, Ordering::Release),
            Effect::AdmitClients { is_alone } => {
                shared.is_closed.store(false, Ordering::Release);
                super::recheck_acl(&self.shards);
                if is_alone {
                    shared.watchers.notify(NodeEvent::LeftCluster);
                }
            }
            Effect::DisconnectClients => self.shards.iter().for_each(|shard| shard.tell(ShardCommand::DisconnectAll)),
            Effect::Discover => self.discovery.start_round(),
        }
    }
}
