//! Tells the shards the declarations, and runs the keeper and the readers on the thread `streams`. That thread starts at the first need.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use broker::replica::SessionGroup;
use broker::streams::declaration::{Declaration, Record};
use broker::streams::keeper::{self, Host, Records};
use broker::streams::log::{Audience, Log, Status};
use broker::streams::readers::{self, Batch, Demand};
use node::{Node, RecordMap};
use observe::metrics::Metrics;
use parking_lot::Mutex;
use platform::Clock;
use tokio::sync::{mpsc, oneshot};

use crate::log::NodeLog;
use crate::records::{DECLARED, catalog, decode_records, record_of, record_write};
use crate::signals::Signals;

/// Without a thread, a node looks this often for streams that a join has brought, and for readers of deleted ones.
const IDLE_CHECK: Duration = Duration::from_secs(10);
/// The record of a deletion is removed after this many milliseconds. The Raft log has long followed it then.
const DELETION_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 86_400_000;

/// The shards have the catalog when this returns. The future serves until it is dropped.
pub fn start(node: Arc<Node>, metrics: &Metrics) -> impl Future<Output = ()> + use<> {
    let (changed, (sender, demands)) = (node.watch_records(&[DECLARED]), mpsc::unbounded_channel());
    let signals = Arc::new(Mutex::new(Signals::default()));
    let source = signals.clone();
    metrics.add_source(move || source.lock().metrics());
    let log = NodeLog(node.clone());
    let tell_shards = move || node.set_catalog(catalog(&node), &sender);
    tell_shards();
    async move {
        while log.0.records(DECLARED).all().is_empty() && demands.is_empty() && !leads_any(&log).await {
            drop(tokio::time::timeout(IDLE_CHECK, changed.notified()).await);
        }
        let (_stop, stopped) = oneshot::channel::<()>();
        let node = log.0.clone();
        let thread =
            std::thread::Builder::new().name("streams".into()).spawn(move || serve(log, signals, demands, stopped));
        thread.expect("the system allows a few threads");
        let mut day = 0;
        loop {
            tell_shards();
            if std::mem::replace(&mut day, Clock::epoch().0 / DAY_MS) != day {
                forget_old_deletions(&node);
            }
            changed.notified().await;
        }
    }
}

async fn leads_any(log: &NodeLog) -> bool {
    for group in log.groups().iter() {
        if log.survey(group, Audience::Keeper).await.is_some_and(|survey| !survey.all.is_empty()) {
            return true;
        }
    }
    false
}

fn forget_old_deletions(node: &Node) {
    let is_old = |record: &Record| record.declaration.is_none() && record.deleted_at + DELETION_MS < Clock::epoch().0;
    let all = decode_records(&node.records(DECLARED).all());
    let writes = Vec::from_iter(all.iter().filter(|(_, record)| is_old(record)).map(|(id, _)| record_write(id, None)));
    if !writes.is_empty() {
        drop(node.write_records(writes));
    }
}

fn serve(
    log: NodeLog,
    signals: Arc<Mutex<Signals>>,
    mut demands: mpsc::UnboundedReceiver<Demand>,
    stopped: oneshot::Receiver<()>,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let host = NodeHost { node: log.0.clone(), signals, decoded: RefCell::default() };
    let answer = |batch: Batch| {
        if let Some(client) = &batch.has_missed {
            host.signals.lock().report_gap(&host.node, &batch.cursor.stream, client);
        }
        host.node.deliver_history(batch);
    };
    runtime.expect("a runtime without sockets needs no file").block_on(async {
        tokio::select! {
            () = keeper::keep(&log, &host) => {}
            () = readers::serve(&log, futures_util::stream::poll_fn(|cx| demands.poll_recv(cx)), answer) => {}
            () = platform::allocator::release_periodically() => {}
            _ = stopped => {}
        }
    });
}

struct NodeHost {
    node: Arc<Node>,
    signals: Arc<Mutex<Signals>>,
    decoded: RefCell<(RecordMap, Records)>,
}

impl Host for NodeHost {
    fn records(&self) -> Records {
        let (stored, mut decoded) = (self.node.records(DECLARED).all(), self.decoded.borrow_mut());
        if !Arc::ptr_eq(&stored, &decoded.0) {
            *decoded = (stored.clone(), Arc::new(decode_records(&stored)));
        }
        decoded.1.clone()
    }

    fn adopt(&self, declaration: &Declaration) {
        let record = record_of(&self.node, &declaration.id()).adopting(declaration);
        tracing::warn!(name = declaration.name, "the Raft log has brought a {}", declaration.kind().word());
        drop(self.node.write_records(vec![record_write(&declaration.id(), Some(&record))]));
    }

    fn report(&self, group: SessionGroup, all: &[Status]) {
        self.signals.lock().take_survey(&self.node, group, all);
    }
}
