//! The tasks that a procedure gives to a shard, such as one step of a stop or an evacuation.

use broker::routing::routes::Destination;
use broker::{Effects, EvictionOptions, SessionMoveCounts, Shard};
use futures_channel::oneshot::{self, Receiver, Sender};
use mqtt::{Message, Now};

use crate::replica::AskReplica;

/// A call to a shard. Its driver passes it to [`ShardTask::run`].
pub enum ShardTask {
    Query(Box<dyn FnOnce(&Shard) + Send>),
    Evict(usize, EvictionOptions, Sender<usize>),
    BeginPush(usize, Vec<Destination>),
    ContinuePush(usize, Sender<Option<SessionMoveCounts>>),
    PassOnWills(Vec<Destination>),
    ReplicateAll(Sender<usize>),
    /// Splits the messages into those that the replicated sessions currently refuse, and the rest. `is_behind` means that
    /// earlier messages were refused; then all messages for replicated sessions are refused too, to keep their order.
    SortOutRefused {
        messages: Vec<Message>,
        is_behind: bool,
        reply: Sender<(Vec<Message>, Vec<Message>)>,
    },
}

impl ShardTask {
    pub fn run(self, shard: &mut Shard, now: Now, fx: &mut impl Effects) {
        match self {
            Self::Query(query) => query(shard),
            Self::Evict(count, eviction, reply) => _ = reply.send(shard.evict_clients(count, &eviction, now, fx)),
            Self::BeginPush(count, recipients) => shard.handoff().begin_session_push(count, recipients),
            Self::ContinuePush(batch, reply) => _ = reply.send(shard.continue_session_push(batch, now, fx)),
            Self::PassOnWills(recipients) => shard.handoff().pass_on_wills(&recipients, now, fx),
            Self::ReplicateAll(reply) => _ = reply.send(shard.quorum().replicate_all_sessions()),
            Self::SortOutRefused { messages, is_behind, reply } => {
                let refuses = |message: &Message| {
                    (is_behind && shard.raft_log().is_for_replicated_sessions(message, shard.subscriptions(), fx))
                        || shard.raft_log().lacks_capacity_for_message(message, shard.subscriptions(), fx)
                };
                let _ = reply.send(messages.into_iter().partition(refuses));
            }
        }
    }
}

/// A driver that reaches the shards and the replica. Shards that are stopping do not answer.
pub trait AskShards: AskReplica {
    fn shard_count(&self) -> usize;

    fn send_task(&self, shard: usize, task: ShardTask);

    fn ask_shard<T>(&self, shard: usize, task: impl FnOnce(Sender<T>) -> ShardTask) -> Receiver<T> {
        let (reply, answer) = oneshot::channel();
        self.send_task(shard, task(reply));
        answer
    }

    /// Asks all shards at once. `task` gets the number of each.
    async fn ask_shards<T>(&self, task: impl Fn(usize, Sender<T>) -> ShardTask) -> Vec<T> {
        let asked: Vec<_> = (0..self.shard_count()).map(|n| self.ask_shard(n, |reply| task(n, reply))).collect();
        let mut all = Vec::new();
        for answer in asked {
            all.extend(answer.await);
        }
        all
    }

    async fn query_shards<T: Send + 'static>(&self, query: fn(&Shard) -> T) -> Vec<T> {
        self.ask_shards(|_, reply| ShardTask::Query(Box::new(move |shard| _ = reply.send(query(shard))))).await
    }
}
