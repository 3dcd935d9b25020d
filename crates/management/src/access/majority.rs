//! A change of users, rights or bans, or the deletion of a retained message, is confirmed only when a majority of the nodes has it on disk
//! (decisions/sessions.md#receipts-for-retained-messages-and-access-changes).

use node::Node;

use crate::refusal::{Refusal, Result};

pub async fn await_earlier_changes(node: &Node) -> Result<()> {
    let lacking = node.await_majority().await.map_err(|_| Refusal::stopping())?;
    let mut names: Vec<&str> = lacking.iter().map(|name| name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    names.sort_unstable();
    let message = format!(
        "the change acts on {}, but no majority of the nodes has it on disk. It is missing on {}, until they are reached again",
        node.name(),
        names.join(", ")
    );
    Err(Refusal::no_quorum(message).with_field("lacking", names))
}
