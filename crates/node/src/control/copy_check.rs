//! Checks a node that starts with a member's data directory but under another name. Either the host has a new address, or
//! the data is a copy and the original node still runs.

use std::time::Duration;

use cluster::Cause;
use cluster::bus::handshake::{ConnectionPurpose, HandshakeIdentity};
use platform::Clock;

use super::bus::BusSettings;
use super::dial;

/// Timeout for an answer from the node's former address. Usually nothing listens there any more.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Probes the node's former address to check that the same member is not still running there.
///
/// # Errors
/// Fails if the member runs there: the data directory is then a copy, and two processes must not run as one member.
pub async fn ensure_data_is_not_a_copy(setup: &cluster::Setup, bus: &BusSettings, clock: &Clock) -> Result<(), String> {
    let Some(was) = setup.identity_before_rename() else { return Ok(()) };
    let local = HandshakeIdentity {
        id: was.id,
        name: setup.name.clone(),
        incarnation: was.incarnation,
        cluster: was.cluster,
        cookies: bus.cookies.clone(),
        capabilities: 0,
        standing: cluster::RankFactors::default(),
    };
    let dialling = dial::dial(bus, local, was.name.clone(), ConnectionPurpose::Probe, clock);
    if let Ok(Err(Cause::Myself)) = tokio::time::timeout(ANSWER_LIMIT, dialling).await {
        return Err(format!(
            "{} cannot start: its data directory is a copy of that of {}, which runs. To make it a node of its own, start it \
             with an empty data directory (keep loaded_modules and loaded_plugins)",
            setup.name, was.name
        ));
    }
    tracing::warn!(
        was = %was.name, is = %setup.name,
        "this member of a cluster goes on under another name, with its data"
    );
    Ok(())
}
