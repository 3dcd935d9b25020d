//! Starting and stopping the tasks of sources.

use std::sync::Arc;
use std::time::Duration;

use node::{LifecyclePhase, Node};
use parking_lot::Mutex;
use platform::rate::Rate;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{Source, SourceChannel, SourceMetrics, SourceRules};
use crate::delivery::Delivery;

const START_POLL: Duration = Duration::from_millis(50);
/// Time for a source to acknowledge its last messages and to disconnect.
const END_LIMIT: Duration = Duration::from_secs(2);

/// The tasks of all sources of a node, including sources that are stopping.
pub(crate) struct Sources {
    node: Arc<Node>,
    delivery: Delivery,
    rules: Arc<dyn SourceRules>,
    tasks: Mutex<Vec<(Arc<SourceChannel>, JoinHandle<()>)>>,
}

/// A handle of a running source. Dropping the handle stops the source.
pub(crate) struct RunningSource {
    channel: Arc<SourceChannel>,
    rate: Rate,
}

impl Sources {
    pub fn new(node: &Arc<Node>, delivery: &Delivery, rules: Arc<dyn SourceRules>) -> Sources {
        Sources { node: node.clone(), delivery: delivery.clone(), rules, tasks: Mutex::default() }
    }

    pub fn start(&self, id: &str, source: Arc<dyn Source>, wants_check: Arc<Notify>) -> RunningSource {
        let (channel, mut tasks) =
            (Arc::new(SourceChannel::new(id, &self.node, Some(self.rules.clone()), wants_check)), self.tasks.lock());
        tasks.retain(|(_, task)| !task.is_finished());
        let former = tasks.extract_if(.., |(other, _)| other.id == id).next().map(|(_, task)| task);
        tasks.push((channel.clone(), self.delivery.spawn(run(source, channel.clone(), former))));
        RunningSource { channel, rate: Rate::default() }
    }

    pub fn channel(&self, id: &str) -> Option<Arc<SourceChannel>> {
        self.tasks.lock().iter().map(|(channel, _)| channel).find(|channel| channel.id == id).cloned()
    }

    /// Ends all sources, and waits for them.
    pub async fn stop(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(|(channel, _)| _ = channel.is_ending.send_replace(true));
        for (_, task) in tasks {
            let _ = task.await;
        }
    }
}

impl RunningSource {
    pub fn metrics(&self) -> SourceMetrics {
        let [speed, speed_max, speed_last5m] = self.rate.rounded();
        SourceMetrics { speed, speed_max, speed_last5m, ..self.channel.metrics.lock().clone() }
    }

    /// `seconds` is the time since the last call.
    pub fn update_rate(&mut self, seconds: f64) {
        self.rate.update(self.channel.metrics.lock().published, seconds);
    }
}

impl Drop for RunningSource {
    fn drop(&mut self) {
        self.channel.is_ending.send_replace(true);
    }
}

async fn run(source: Arc<dyn Source>, channel: Arc<SourceChannel>, former: Option<JoinHandle<()>>) {
    if let Some(former) = former {
        let _ = former.await;
    }
    while channel.node.phase() != LifecyclePhase::Running && !*channel.is_ending.borrow() {
        sleep(START_POLL).await;
    }
    if *channel.is_ending.borrow() {
        return;
    }
    let overdue = async {
        channel.wait_for_stop().await;
        sleep(END_LIMIT).await;
    };
    tokio::select! {
        () = source.run(&channel) => {}
        () = overdue => {}
    }
    channel.set_active(false);
}
