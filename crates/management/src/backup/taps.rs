//! The journals that backups are reading on this node, for whichever node makes them.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::replica::SessionGroup;
use node::Node;
use node::replica::backup::JournalTap;
use node::status::{GroupStatus, ReplicaStatus, Role};
use parking_lot::Mutex;
use platform::task::spawn_blocking;
use serde::{Deserialize, Serialize};

use crate::queue_view::local::{from_base64, to_base64};

/// Each error is a text for the operator.
type Result<T> = std::result::Result<T, String>;

/// A tap keeps old files on the disk. So it is closed if nobody reads it for this time.
pub(super) const IDLE_LIMIT: Duration = Duration::from_secs(120);
/// This is enough for four runs with twelve session groups.
const TAPS_MAX: usize = 48;

#[derive(Default)]
pub(super) struct Taps(Mutex<HashMap<u64, OpenTap>>);

struct OpenTap {
    tap: Arc<Mutex<JournalTap>>,
    used_at: Instant,
}

/// Bytes in the reply of a node.
#[derive(Serialize, Deserialize)]
pub(crate) struct Chunk(#[serde(serialize_with = "to_base64", deserialize_with = "from_base64")] pub Vec<u8>);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct GroupState {
    pub group: u8,
    pub generation: u32,
    /// The index of the last committed entry; `None` if the replica may not know it, as it has no quorum.
    pub committed: Option<u64>,
}

/// All session groups, as this node sees them. There are none without a Raft log.
pub(super) async fn groups(node: &Node) -> Vec<GroupStatus> {
    let replica = node.stored_sessions().await.and_then(|all| all.replica).filter(|_| node.has_raft_log());
    let Some(ReplicaStatus { groups, role, has_quorum, leader, generation, applied, lag, .. }) = replica else {
        return Vec::new();
    };
    let undivided =
        GroupStatus { group: 0, role, has_quorum, leader, generation, applied, lag, ..GroupStatus::default() };
    if groups.is_empty() { vec![undivided] } else { groups }
}

pub(super) async fn local_groups(node: &Node) -> Vec<GroupState> {
    let state = |it: GroupStatus| GroupState {
        group: it.group,
        generation: it.generation,
        committed: it.has_quorum.then_some(it.applied + it.lag),
    };
    groups(node).await.into_iter().filter(|it| matches!(it.role, Role::Leader | Role::Voter)).map(state).collect()
}

impl Taps {
    /// Returns the number of a new tap.
    pub async fn open(&self, node: &Node, index: u8) -> Result<u64> {
        if self.0.lock().len() >= TAPS_MAX {
            return Err("too many backups are under way".into());
        }
        let applied = groups(node).await.iter().find(|it| it.group == index).map(|it| it.applied);
        let (group, applied) =
            SessionGroup::from_index(index.into()).zip(applied).ok_or("the session groups have changed")?;
        let tap = Arc::new(Mutex::new(node.tap_journal(group, applied).await.map_err(|why| why.to_string())?));
        let number = u64::from_ne_bytes(platform::random::bytes());
        self.0.lock().insert(number, OpenTap { tap, used_at: Instant::now() });
        Ok(number)
    }

    pub async fn with<T: Send + 'static>(
        &self,
        number: u64,
        read: impl FnOnce(&mut JournalTap) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let tap = self.0.lock().get_mut(&number).map(|open| {
            open.used_at = Instant::now();
            open.tap.clone()
        });
        let tap = tap.ok_or("the node has restarted, or has waited too long")?;
        let read = spawn_blocking(move || read(&mut tap.lock())).await;
        read.map_err(io::Error::from).flatten().map_err(|why| why.to_string())
    }

    pub fn close(&self, number: u64) {
        if let Some(open) = self.0.lock().remove(&number) {
            // Its end removes files.
            drop(spawn_blocking(move || drop(open)));
        }
    }

    pub fn close_idle(&self) {
        let is_idle = |(number, open): (&u64, &OpenTap)| (open.used_at.elapsed() >= IDLE_LIMIT).then_some(*number);
        let idle = Vec::from_iter(self.0.lock().iter().filter_map(is_idle));
        idle.into_iter().for_each(|number| self.close(number));
    }
}
