//! The steps of a stop that only the program has. [`lifecycle::stop`] sets their order and their time limits.

use std::time::Instant;

use control::Timer;
use control::lifecycle::{self, StopProgress, StopStep};
use node::service_manager;
use platform::log::NOTICE;
use platform::task::spawn_local;

use super::RunningNode;
use crate::stop;
use crate::stop_progress::ProgressWriter;

const ONCE: &str = "each step runs once, and in its order";

impl RunningNode {
    pub(super) async fn stop(mut self) {
        let (node, settings) = (&*self.node, self.node.settings());
        let progress = ProgressWriter::start(&settings.node.data_dir, settings.node.stop_timeout);
        let show = |report| match report {
            StopProgress::TimeLimit(limit) => stop::set_time_limit(limit),
            StopProgress::WaitsFor(what) => stop::set_current_step(what),
            StopProgress::Text(text) => progress.set_text(text),
            StopProgress::Failed(outcome) => progress.set_last_text(outcome.warning, outcome.failure),
        };
        let (mut admin, mut control, mut disk) = (Some(self.admin), Some(self.control), Some(self.disk));
        let (mut integration, mut sending) = (Some(self.integration), None);
        let run = async |step| match step {
            StopStep::Announce => {
                service_manager::notify_stopping(settings.node.stop_timeout);
                admin.as_ref().expect(ONCE).end_rebalance();
            }
            StopStep::StopDiscovery => {
                if let Some(discovering) = self.discovering.take() {
                    discovering.stop().await;
                }
            }
            StopStep::EndAdminTasks => admin.as_mut().expect(ONCE).abort_tasks(),
            StopStep::EndBackgroundTasks => self.background.drain(..).for_each(|task| task.abort()),
            StopStep::AbandonOutput => node.abandon_output().await,
            StopStep::StopGateways => self.gateways.stop().await,
            StopStep::CloseSinks => {
                sending = integration.take().map(|all| spawn_local(async move { all.stop().await }))
            }
            StopStep::AwaitSinks => _ = sending.take().expect(ONCE).await,
            StopStep::TellMembers => {
                self.accepting_peers.abort();
                let control = control.take().expect(ONCE);
                let _ = control.stop.send(());
                let _ = control.task.await;
                admin.take().expect(ONCE).stop().await;
            }
            StopStep::CloseDisk(deadline) => {
                let deadline = Instant::now() + node.until(deadline);
                node.stop_shards();
                for thread in self.shard_threads.drain(..) {
                    if thread.join().is_err() {
                        tracing::error!("a shard's thread has panicked");
                    }
                }
                disk.take().expect(ONCE).stop_by(deadline);
                node::replica::restore_ballast(&settings.node.data_dir);
            }
        };
        let outcome = lifecycle::stop(node, show, run).await;
        progress.end(outcome.warning, outcome.failure);
        tracing::warn!(target: NOTICE, "the node has stopped");
        if let Some(failure) = outcome.failure {
            tracing::error!("{failure}");
            stop::exit_with_failure();
        }
    }
}
