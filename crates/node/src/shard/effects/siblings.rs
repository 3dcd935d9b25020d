//! Frames for sibling shards: one batch per sibling in each loop iteration, with back-pressure.

use broker::routing::routes::Destination;
use broker::{DropReason, PeerEffects as _};
use mqtt::MessageRef;

use super::ShardEffects;
use crate::shard::frame_batch::FrameBatch;
use crate::shard::message::{ShardHandle, ShardMessage};

/// Maximum bytes of frames that wait for a sibling shard. Further frames are dropped and counted.
const SIBLING_BYTES_MAX: usize = 64 << 20;
/// Publishers are paused while more bytes than this are queued for a sibling shard, because that shard handles its whole
/// queue in one loop iteration.
const SIBLING_BYTES_MANY: usize = 8 << 20;
/// Maximum number of received batch buffers that are kept for outgoing batches. The next constant limits their size.
const SPARE_BATCHES_MAX: usize = 4;
const SPARE_BATCH_BYTES_MAX: usize = 256 << 10;

impl ShardEffects {
    /// Clears `siblings_are_behind` if all sibling shards have caught up.
    pub(in crate::shard) fn update_sibling_backpressure(&mut self) {
        let is_behind = |shard: &ShardHandle| shard.sender.bytes_waiting() > SIBLING_BYTES_MANY;
        self.siblings_are_behind = self.siblings_are_behind && self.siblings.iter().any(is_behind);
    }

    /// Returns the batch for the next frame to a sibling shard; `None` if too many bytes are queued for that shard.
    #[inline]
    pub(super) fn batch_for(&mut self, sibling: Destination) -> Option<&mut FrameBatch> {
        let shard = usize::from(sibling.number());
        let (waiting, batch) = (self.siblings[shard].sender.bytes_waiting(), &mut self.batches[shard]);
        self.siblings_are_behind |= waiting + batch.bytes() > SIBLING_BYTES_MANY;
        if batch.capacity() == 0
            && let Some(spare) = self.spare_batches.pop()
        {
            *batch = spare;
        }
        (waiting <= SIBLING_BYTES_MAX).then_some(batch)
    }

    /// Drops a frame for a destination that is too far behind.
    #[cold]
    pub(super) fn drop_frame(&mut self, destination: Destination, message: Option<MessageRef<'_>>) {
        self.traffic.dropped += 1;
        let peer = destination.is_peer().then(|| self.interest().node_key(destination));
        self.report_dropped(message.as_ref(), peer, DropReason::LaneFull);
    }

    /// Sends the collected frames to the sibling shards. This happens before acknowledgements are written: otherwise a
    /// client that has its PUBACK and then subscribes on a sibling shard could receive its own earlier message.
    pub(in crate::shard) fn send_frames(&mut self) {
        for (shard, batch) in self.batches.iter_mut().enumerate() {
            if !batch.is_empty() {
                let frames = std::mem::take(batch);
                let bytes = frames.bytes();
                let read_at = self.latency.turn_began();
                let message = ShardMessage::Forwards { from: self.destination, frames, read_at };
                self.siblings[shard].sender.send_sized(message, bytes);
            }
        }
    }

    /// Keeps the emptied batch of a sibling for later use.
    pub(in crate::shard) fn recycle_batch(&mut self, frames: FrameBatch) {
        if frames.capacity() <= SPARE_BATCH_BYTES_MAX && self.spare_batches.len() < SPARE_BATCHES_MAX {
            self.spare_batches.push(frames);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker::NodeEffects as _;
    use broker::routing::routes::{Change, Interest};
    use platform::Clock;
    use store::Store;

    use super::*;
    use crate::control::message::ControlHandle;
    use crate::delayed::DelayedStore;
    use crate::pressure::MemoryGauge;
    use crate::retained::RetainedStore;
    use crate::shard::SharedNodeState;
    use crate::shard::lanes::Lanes;
    use auth::AccessControl;
    use config::{MemoryLimit, Retainer};
    use platform::double_buffer::DoubleBuffer;

    #[test]
    fn publishers_pause_while_a_sibling_shard_is_behind() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let (disk, clock) = (thread.disk(), Arc::new(Clock::new(cluster::NodeId([1; 16]))));
        let retained =
            RetainedStore::open(dir.path(), &store, disk.clone(), clock.clone(), Retainer::default(), |_| {});
        let release = concat!(env!("CARGO_MANIFEST_DIR"), "/../../release");
        let settings = config::load(release.as_ref(), &config::Environment::default()).expect("the shipped settings");
        let (control, _inbox) = platform::inbox::inbox(Box::new(tokio::sync::Notify::new()));
        let shared = SharedNodeState {
            watchers: Default::default(),
            tenants: Default::default(),
            cut_off: Default::default(),
            deleted_tenants: Default::default(),
            shards: 2,
            coalesces_wakeups: false.into(),
            tries_io_uring: false,
            interest: DoubleBuffer::<_, Change>::new(Interest::new(1), Interest::new(1), Interest::apply).reader(),
            retained: retained.expect("opens"),
            delayed: Arc::new(DelayedStore::open(&store, disk.clone(), None).expect("opens")),
            registrations: Arc::default(),
            access_control: Arc::new(
                AccessControl::open(&settings, Arc::default(), Arc::default(), Vec::new()).expect("the shipped rules"),
            ),
            has_replicated_sessions: Arc::default(),
            has_raft_log: false.into(),
            smallest_disk: u64::MAX.into(),
            is_divided: false.into(),
            disk,
            memory: Arc::new(MemoryGauge::new(MemoryLimit::Off)),
            clock,
            control: ControlHandle { sender: control },
            has_peers: Arc::default(),
            is_closed: Arc::default(),
            service: Default::default(),
            gateway_traffic: Default::default(),
            is_sys_wanted: Arc::default(),
        };
        let shards = [(); 2].map(|()| crate::shard::prepare_shard().expect("a shard"));
        let handles = shards.iter().map(|shard| shard.handle()).collect();
        let mut fx = ShardEffects::new(Arc::new(shared), handles, Destination::shard(0), Lanes::new(0));
        let mut sent = 0;
        while fx.accepts_client_messages() {
            fx.forward(Destination::shard(1), [&[0; 1 << 20], &[]]);
            sent += 1;
        }
        assert!(sent <= 10, "{sent} MB in one turn");
        fx.send_frames();
        fx.update_sibling_backpressure();
        assert!(!fx.accepts_client_messages());
        shards[1].inbox.take(&mut Vec::new());
        fx.update_sibling_backpressure();
        assert!(fx.accepts_client_messages() && fx.traffic.dropped == 0);
        thread.stop();
    }
}
