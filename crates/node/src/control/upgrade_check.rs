//! Keeps an upgraded node from opening its data while other members still run a release before 0.6.

use std::path::Path;
use std::time::Duration;

use cluster::bus::handshake::{ConnectionPurpose, HandshakeIdentity};
use cluster::{Identity, RankFactors};
use platform::Clock;
use tokio::task::JoinSet;

use super::bus::BusSettings;
use super::old_nodes::old_node_message;
use super::{dial, state_file};

/// Timeout for the answers of the members.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Probes the other members if an earlier release has written the data directory. Call this before the data is opened.
///
/// # Errors
/// Fails if a member runs an old release. The data is then unchanged, so the previous program can start again.
pub async fn ensure_no_old_member_runs(data_dir: &Path, bus: &BusSettings) -> Result<(), String> {
    let stored =
        state_file::read_if_of_earlier_release(data_dir).and_then(|state| cluster::Setup::stored_members(&state));
    let Some((Identity { id, name, incarnation, cluster }, others)) = stored else { return Ok(()) };
    let standing = RankFactors { stays_out: true, is_blank: true, ..RankFactors::default() };
    let cookies = bus.cookies.clone();
    let local = HandshakeIdentity { id, name: name.clone(), incarnation, cluster, cookies, capabilities: 0, standing };
    let mut probes = JoinSet::new();
    for other in others {
        let (bus, local) = (bus.clone(), local.clone());
        probes.spawn(
            async move { dial::dial(&bus, local, other, ConnectionPurpose::Probe, &Clock::new(id)).await.is_ok() },
        );
    }
    // A member that does not answer in time is not recorded. If it is an old node, the alarm reports it later.
    let _ = tokio::time::timeout(ANSWER_LIMIT, probes.join_all()).await;
    match bus.old_nodes.first() {
        Some(old) => Err(format!("{name} cannot start, and its data is unchanged: {}", old_node_message(&old))),
        None => Ok(()),
    }
}
