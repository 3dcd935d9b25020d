//! Everything that comes before a node serves anybody: sockets, data, and the state that its threads share.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker::routing::routes::Interest;
use cluster::NodeName;
use config::Settings;
use discovery::DiscoveryHandle;
use discovery::epmd::Registration;
use platform::disk::DiskThread;
use platform::double_buffer::DoubleBuffer;
use platform::inbox::Inbox;
use store::Store;
use tokio::sync::Notify;

use super::settings::{bus_settings, cluster_setup, shard_count};
use super::sockets::Sockets;
use super::storage::Storage;
use super::takeover::TakenMessages;
use super::{emqx5, first_start, reunion};
use node::control::{self, Control, ControlHandle, ControlMessage, ControlParts, SavedState};
use node::listeners::Listeners;
use node::log_migration::SessionLogs;
use node::pressure::MemoryGauge;
use node::ready::StartError;
use node::replica::{Journal, ReplicaHost};
use node::shard::{self, ShardHandle, SharedNodeState, UnstartedShard};

/// A node whose sockets are bound and whose data is open. Only its disk thread runs so far.
pub(super) struct PreparedNode {
    pub name: NodeName,
    /// The socket for other nodes.
    pub peers: TcpListener,
    pub registration: Option<Registration>,
    pub listeners: Arc<Listeners>,
    pub store: Store,
    pub disk: DiskThread,
    pub shared: Arc<SharedNodeState>,
    pub unstarted: Vec<UnstartedShard>,
    pub shards: Vec<ShardHandle>,
    pub control: Control,
    pub inbox: Inbox<ControlMessage>,
    /// Wakes the loop of the control thread.
    pub bell: Arc<Notify>,
    pub discovery: Arc<DiscoveryHandle>,
    pub replica: Box<ReplicaHost>,
    pub session_logs: SessionLogs,
    /// See [`first_start::may_replace_member`].
    pub may_replace_member: bool,
    pub taken_messages: Option<TakenMessages>,
    /// See [`reunion::old_members`].
    pub old_members: Vec<String>,
}

impl PreparedNode {
    /// # Errors
    /// The first fault that keeps the node from starting.
    pub async fn new(settings: &Settings) -> Result<PreparedNode, StartError> {
        let unapplied = emqx5::check_without_mode(settings).map_err(StartError)?;
        let count = shard_count(settings);
        control::ensure_no_old_member_runs(&settings.node.data_dir, &bus_settings(settings))
            .await
            .map_err(StartError)?;
        let Sockets { name, bus, peers, registration, listeners } = Sockets::bind(settings, count).await?;
        let open_journal = || Journal::open(&settings.node.data_dir, count).map_err(StartError);
        let (storage, (journal, recovery)) = Storage::open_with(settings, open_journal)?;
        let Storage { clock, store, disk, retained, delayed, access, access_control, .. } = storage;
        let Storage { registrations, alarms, stamps, taken_messages, .. } = storage;
        let old_members = reunion::old_members(settings, &access);
        let session_logs = SessionLogs::open(&store, disk.disk(), count).map_err(|e| StartError(e.to_string()))?;
        let (discovery, is_divided) = (Arc::new(DiscoveryHandle::new(&settings.cluster)), journal.is_divided());
        let replica = Box::new(ReplicaHost::new(journal, recovery, settings, discovery.clone()));

        let unstarted = (0..count).map(|_| shard::prepare_shard()).collect::<Result<Vec<_>, _>>();
        let unstarted = unstarted.map_err(|e| StartError(format!("A shard cannot start: {e}")))?;
        let shards: Vec<ShardHandle> = unstarted.iter().map(|u| u.handle()).collect();
        let bell = Arc::new(Notify::new());
        let (sender, inbox) = platform::inbox::inbox(Box::new(ControlWaker(bell.clone())));
        let seed = u64::from_ne_bytes(platform::random::bytes());
        let interest = DoubleBuffer::new(Interest::new(seed), Interest::new(seed), Interest::apply);
        let shared = Arc::new(SharedNodeState {
            shards: count,
            cut_off: Default::default(),
            coalesces_wakeups: settings.node.coalesce_wakeups.into(),
            tries_io_uring: settings.node.io_uring,
            interest: interest.reader(),
            retained,
            delayed,
            has_replicated_sessions: Arc::default(),
            has_raft_log: false.into(),
            is_divided: is_divided.into(),
            smallest_disk: u64::MAX.into(),
            disk: disk.disk(),
            access_control,
            registrations: registrations.shared_registrations(),
            memory: Arc::new(MemoryGauge::new(settings.node.max_memory)),
            clock: clock.clone(),
            control: ControlHandle { sender },
            watchers: Default::default(),
            tenants: Default::default(),
            deleted_tenants: node::tenants::Deletions::new(&access),
            has_peers: Arc::new(AtomicBool::new(false)),
            is_closed: Arc::new(AtomicBool::new(false)),
            service: Default::default(),
            gateway_traffic: Default::default(),
            is_sys_wanted: Arc::new(AtomicBool::new(false)),
        });

        let saved = SavedState::read(&settings.node.data_dir).map_err(StartError)?;
        let setup = cluster_setup(settings, name.clone(), &saved);
        control::ensure_data_is_not_a_copy(&setup, &bus, &clock).await.map_err(StartError)?;
        let may_replace_member = first_start::may_replace_member(settings, &name, &saved);
        let parts = ControlParts {
            setup,
            saved,
            has_stored_sessions: session_logs.has_sessions(),
            bus,
            shards: shards.clone(),
            interest,
            shared: shared.clone(),
            access,
            registrations,
            alarms,
            loaded: stamps,
            data_dir: settings.node.data_dir.clone(),
            discovery: discovery.clone(),
        };
        let mut control = Control::new(parts).map_err(StartError)?;
        control.alarms().set_listener_faults(&listeners.faults());
        control.alarms().warn_ignored_access_settings(&unapplied);
        Ok(PreparedNode {
            name,
            peers,
            registration,
            listeners,
            store,
            disk,
            shared,
            unstarted,
            shards,
            control,
            inbox,
            bell,
            discovery,
            replica,
            session_logs,
            may_replace_member,
            taken_messages,
            old_members,
        })
    }
}

/// Wakes the loop of the control thread.
struct ControlWaker(Arc<Notify>);

impl platform::inbox::Wake for ControlWaker {
    fn wake(&self) {
        self.0.notify_one();
    }
}
