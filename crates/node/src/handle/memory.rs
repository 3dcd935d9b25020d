//! Lets the memory monitor of `control` measure this node, and evict its clients.

use std::sync::Arc;
use std::time::Duration;

use control::memory::{MemoryBudget, MemoryDriver, MemoryUse};

use super::Node;
use crate::LifecyclePhase;
use crate::control::message::AlarmCommand;
use crate::shard::message::{ClientCommand, ShardCommand};

impl MemoryDriver for Node {
    fn measure(&self) -> MemoryUse {
        self.shared.memory.measure()
    }

    fn budget(&self) -> MemoryBudget {
        self.shared.memory.budget()
    }

    fn update_budget(&self, used: MemoryUse) -> MemoryBudget {
        self.shared.memory.update(used)
    }

    fn set_memory_alarm(&self, shortage: Option<(u64, u64)>) {
        self.control.tell(AlarmCommand::MemoryShortage(shortage));
    }

    fn is_starting(&self) -> bool {
        self.phase() == LifecyclePhase::Starting
    }

    fn since_session_arrival(&self) -> Option<Duration> {
        self.shared.memory.since_session_arrival()
    }

    async fn top_memory_users(&self, count: usize) -> Vec<(Vec<(Arc<str>, usize)>, usize)> {
        let mut all = Vec::new();
        for shard in &self.shards {
            all.push(shard.ask(|reply| ClientCommand::LargestClients { count, reply }).await.unwrap_or_default());
        }
        all
    }

    async fn evict(&self, shard: usize, client: Arc<str>) {
        let _ = self.shards[shard].ask(|reply| ClientCommand::Evict { client, reply }).await;
    }

    fn end_abandoned_sessions(&self, reserve: u64) {
        let reserve = reserve / self.shards.len() as u64;
        self.shards.iter().for_each(|shard| shard.tell(ShardCommand::EndAbandoned(reserve)));
    }

    fn release_memory(&self) {
        self.shards.iter().for_each(|shard| shard.tell(ShardCommand::ReleaseMemory));
        platform::allocator::release_free_memory();
    }
}
