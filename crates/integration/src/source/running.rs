//! The start and the end of sources.

use std::sync::Arc;
use std::time::Duration;

use node::{Node, Phase};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{Inlet, Source, SourceMetrics};
use crate::delivery::Delivery;

const START_POLL: Duration = Duration::from_millis(50);
/// Time for a source to acknowledge its last messages and to disconnect.
const END_LIMIT: Duration = Duration::from_secs(2);

/// The tasks of the sources of a node, also of those that are ending.
pub(crate) struct Sources {
    node: Arc<Node>,
    delivery: Delivery,
    tasks: Mutex<Vec<(Arc<Inlet>, JoinHandle<()>)>>,
}

/// The source ends when this value is dropped.
pub(crate) struct RunningSource(Arc<Inlet>);

impl Sources {
    pub fn new(node: &Arc<Node>, delivery: &Delivery) -> Sources {
        Sources { node: node.clone(), delivery: delivery.clone(), tasks: Mutex::default() }
    }

    pub fn start(&self, id: &str, source: Arc<dyn Source>, wants_check: Arc<Notify>) -> RunningSource {
        let (inlet, mut tasks) = (Arc::new(Inlet::new(id, &self.node, wants_check)), self.tasks.lock());
        tasks.retain(|(_, task)| !task.is_finished());
        let former = tasks.extract_if(.., |(other, _)| other.id == id).next().map(|(_, task)| task);
        tasks.push((inlet.clone(), self.delivery.spawn(run(source, inlet.clone(), former))));
        RunningSource(inlet)
    }

    pub fn inlet(&self, id: &str) -> Option<Arc<Inlet>> {
        self.tasks.lock().iter().map(|(inlet, _)| inlet).find(|inlet| inlet.id == id).cloned()
    }

    /// Ends all sources, and waits for them.
    pub async fn stop(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(|(inlet, _)| _ = inlet.is_ending.send_replace(true));
        for (_, task) in tasks {
            let _ = task.await;
        }
    }
}

impl RunningSource {
    pub fn metrics(&self) -> SourceMetrics {
        self.0.metrics.lock().clone()
    }
}

impl Drop for RunningSource {
    fn drop(&mut self) {
        self.0.is_ending.send_replace(true);
    }
}

async fn run(source: Arc<dyn Source>, inlet: Arc<Inlet>, former: Option<JoinHandle<()>>) {
    if let Some(former) = former {
        let _ = former.await;
    }
    while inlet.node.phase() != Phase::Running && !*inlet.is_ending.borrow() {
        sleep(START_POLL).await;
    }
    if *inlet.is_ending.borrow() {
        return;
    }
    let overdue = async {
        inlet.ending().await;
        sleep(END_LIMIT).await;
    };
    tokio::select! {
        () = source.run(&inlet) => {}
        () = overdue => {}
    }
    inlet.set_active(false);
}
