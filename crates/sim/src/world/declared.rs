//! Drives the real keeper and readers of streams on each node. All nodes know the declarations from their start.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker::replica::{BufferAnswer, BufferOperation, BufferQuery, SessionGroup};
use broker::streams::catalog::Catalog;
use broker::streams::declaration::Declaration;
use broker::streams::keeper::{self, Host, Records};
use broker::streams::log::{Answer, Log, Query, Status};
use broker::streams::readers::{self, Batch};
use control::Timer;
use control::replica::{AskReplica, ReplicaMessage};
use futures_channel::{mpsc, oneshot};
use futures_util::future::{Either, select};

use super::{Handle, World};

const ANSWER_LIMIT: Duration = Duration::from_secs(5);

impl Log for Handle {
    async fn ask(&self, group: SessionGroup, query: Query) -> Option<Answer> {
        let (reply, answer) = oneshot::channel();
        let query = BufferQuery { group, operation: BufferOperation::Declared(query) };
        self.tell_replica(ReplicaMessage::Buffer(query, reply));
        match select(answer, pin!(Timer::sleep(self, ANSWER_LIMIT))).await {
            Either::Left((Ok(BufferAnswer::Declared(answer)), _)) => Some(answer),
            _ => None,
        }
    }

    fn is_divided(&self) -> bool {
        self.has_divided_journals()
    }

    fn now(&self) -> mqtt::Now {
        Timer::now(self)
    }

    fn epoch(&self) -> mqtt::Epoch {
        Timer::epoch(self)
    }

    async fn sleep(&self, ms: u64) {
        Timer::sleep(self, Duration::from_millis(ms)).await;
    }
}

struct Declared(Records);

impl Host for Declared {
    fn records(&self) -> Records {
        self.0.clone()
    }

    fn adopt(&self, declaration: &Declaration) {
        panic!("nobody has declared {}", declaration.name);
    }

    fn report(&self, _: SessionGroup, _: &[Status]) {}
}

impl World {
    /// Starts the procedures for streams and queues in a new process.
    pub(super) fn serve_declarations(&mut self, host: usize) {
        let records = self.declarations.clone();
        let Some((process, now)) = self.process(host).filter(|_| !records.is_empty()) else { return };
        let catalog = Arc::new(Catalog::new(records.values().filter_map(|record| record.declaration.as_ref())));
        let (sender, demands) = mpsc::unbounded();
        for number in 0..process.workers.len() {
            process.workers[number].io.stream_readers = Some(sender.clone());
            process.shard_input(number, now, |shard, now, fx| shard.set_catalog(catalog.clone(), now, fx));
        }
        let (node, log) = (process.tasks.handle.clone(), process.tasks.handle.clone());
        node.spawn(async move { keeper::keep(&log, &Declared(records)).await });
        node.clone().spawn(async move {
            let answer = |batch: Batch| {
                node.send_input(batch.id.shard.into(), |shard, _, fx| shard.on_stream_read(batch, fx));
            };
            readers::serve(&node, demands, answer).await;
        });
    }
}
