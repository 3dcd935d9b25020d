//! The steps of a start, from the moment at which the threads run until clients are admitted.

use std::time::Duration;

use mqtt::Now;

use super::driver::LifecycleDriver;
use crate::CatchUpProgress;
use crate::replica::ReplicaMessage;
use crate::timer::race;

/// Maximum time that clients wait for members that do not answer.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Maximum time that clients wait for the tables of the members that answer.
const COPY_LIMIT: Duration = Duration::from_secs(30);
/// Time within which a member that keeps trying to connect will reach this node. The longest gap between its packets is 2 s
/// after the last SYN of an attempt, plus a pause of 1.5 s.
const DIAL_GAP: Duration = Duration::from_secs(4);

#[derive(Clone, Copy)]
pub struct StartSettings {
    /// `cluster.join_wait`.
    pub join_wait: Duration,
    /// A node without a member list may replace a lost member. It learns that only when the cluster connects to it, and messages
    /// that it acknowledged earlier would reach no subscriber (decisions/cluster.md#replaced-nodes).
    pub may_replace_member: bool,
}

/// The steps of a start that the driver runs, in their order.
#[derive(Clone, Copy, Debug)]
pub enum StartStep {
    LoadHooks,
    /// Waits for the end of the first round of discovery, if there is one.
    AwaitDiscovery,
    /// Waits without a limit until a replicant with discovery has a core (decisions/cluster.md#retiring-members-and-replicants).
    AwaitCore,
    StartRules,
    /// Migrates the sessions that an earlier release or an import has stored.
    RestoreSessions,
    /// Applies an ACL file that was edited on another node.
    ApplyAcl,
    /// Applies the files, settings and rules of the cluster, and fetches the revocation lists.
    CatchUpFeatures,
    /// Also starts the tasks that run while the node serves.
    OpenListeners,
    /// Starts the gateways, and reports that the node is ready.
    Announce,
}

/// Starts a node. Returns false if `stop_signal` has come before the node had the data without which clients must not connect.
///
/// # Errors
/// A step has failed. The caller stops the node.
pub async fn start<E>(
    node: &impl LifecycleDriver,
    StartSettings { join_wait, may_replace_member }: StartSettings,
    stop_signal: impl Future,
    mut run: impl AsyncFnMut(StartStep) -> Result<(), E>,
) -> Result<bool, E> {
    let prepare = async {
        let connect_until = node.after(CONNECT_LIMIT.min(join_wait));
        run(StartStep::LoadHooks).await?;
        let time = DIAL_GAP.min(join_wait);
        if may_replace_member && !time.is_zero() {
            tracing::info!(?time, "the node is new: clients wait in case a cluster knows its name");
            node.sleep(time).await;
        }
        // Joining a cluster disconnects all clients, so none are accepted until the first round of discovery has ended.
        if node.timeout(join_wait, run(StartStep::AwaitDiscovery)).await.transpose()?.is_none() {
            tracing::warn!(
                limit_ms = join_wait.as_millis(),
                "discovery takes longer than cluster.join_wait: clients are let in before it ends"
            );
        }
        run(StartStep::AwaitCore).await?;
        run(StartStep::StartRules).await?;
        run(StartStep::RestoreSessions).await?;
        wait_for_tables_of_peers(node, connect_until).await;
        run(StartStep::ApplyAcl).await?;
        node.poll_replica_until_true(ReplicaMessage::IsReady).await;
        run(StartStep::CatchUpFeatures).await.map(|()| true)
    };
    let interrupt = async {
        stop_signal.await;
        Ok(false)
    };
    let is_prepared = race(interrupt, prepare).await?;
    if is_prepared {
        run(StartStep::OpenListeners).await?;
        node.service().begin_serving();
        run(StartStep::Announce).await?;
    }
    Ok(is_prepared)
}

/// Waits for the routes and the client ids of the other nodes. Without them a client would not find its session, and an acknowledged
/// message would miss its subscribers.
async fn wait_for_tables_of_peers(node: &impl LifecycleDriver, connect_until: Now) {
    let copy_until = node.after(COPY_LIMIT);
    loop {
        match node.catch_up_progress().await {
            CatchUpProgress::Connecting if node.now() < connect_until => {}
            CatchUpProgress::Copying if node.now() < copy_until => {}
            CatchUpProgress::Copying => {
                return tracing::warn!("the routes of a member are still missing: clients are let in without them");
            }
            _ => return,
        }
        node.sleep(Duration::from_millis(5)).await;
    }
}
