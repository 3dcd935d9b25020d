//! Gives up a message that a client does not acknowledge, on whatever node its session is.

use std::time::Duration;

use super::message::checksum_of_msgid;
use super::reader::RemoveInflight;
use crate::{Admin, Code, Refusal, Result, query};

const TRIES_MAX: usize = 25;
const MISSES_MAX: usize = 3;
const PAUSE: Duration = Duration::from_millis(100);

/// A client that reconnects in a loop may be between a shard and the Raft log at any try. So the removal repeats until the message is gone.
pub async fn remove_inflight(admin: &Admin, id: &str, msgid: &str) -> Result<()> {
    let sum = checksum_of_msgid(msgid).ok_or_else(|| Refusal::bad_parameter("a msgid has 32 hexadecimal digits"))?;
    let status = admin.node.cluster_status().await;
    let (mut nodes, mut silent, mut was_found, mut misses) = (status.running_nodes, status.stopped_nodes, false, 0);
    for _ in 0..TRIES_MAX {
        let asked = RemoveInflight(id.to_owned(), sum);
        misses += 1;
        for (node, reply) in query::query_nodes(admin, &std::mem::take(&mut nodes), query::TIMEOUT, asked).await {
            if reply == Some(true) {
                (was_found, misses) = (true, 0);
            }
            if reply.is_some() { nodes.push(node) } else { silent.push(node) }
        }
        match silent.first() {
            _ if misses < MISSES_MAX => tokio::time::sleep(PAUSE).await,
            _ if was_found => return Ok(()),
            None => return Err(Refusal::not_found("no client with this id has that message in flight")),
            Some(node) => {
                let message = format!("{node} does not answer, and the client may be there");
                return Err(Refusal::new(Code::Unreachable, "unavailable", message));
            }
        }
    }
    Err(Refusal::new(Code::Unreachable, "not_confirmed", "the Raft log has not confirmed the removal yet"))
}
