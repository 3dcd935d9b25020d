//! The latest connections of a client, and the reasons for their ends.

use crate::api::history::{ClientEventJson, History};
use crate::api::{Gathered, Result, Scope};
use broker::Cause;
use mqtt::Reason;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::shard::history::{PastEvent, What};
use node::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum HistoryQuestion {
    /// The events of a client id.
    History(String),
}

impl Question for HistoryQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let HistoryQuestion::History(client) = self;
        let events = node.ask_home(&client, |reply| ShardCommand::History { client: client.clone(), reply });
        let events = events.await.unwrap_or_default();
        json!(events.into_iter().map(|event| event_json(event, &node.name)).collect::<Vec<_>>())
    }
}

impl History for Operator {
    async fn client_history(&self, clientid: String) -> Result<Gathered<ClientEventJson>> {
        let question = HistoryQuestion::History(clientid);
        let Gathered { items, silent } =
            self.gather::<Vec<ClientEventJson>>(Scope::Cluster, question).await?;
        let mut items: Vec<_> = items.into_iter().flat_map(|(_, events)| events).collect();
        // Events of the same millisecond stay in their order.
        items.reverse();
        items.sort_by_key(|event| std::cmp::Reverse(event.at));
        Ok(Gathered { items, silent })
    }
}

fn event_json(event: PastEvent, node: &str) -> ClientEventJson {
    let (word, reason) = match event.what {
        What::Connected => ("connected", String::new()),
        What::Disconnected(cause) => ("disconnected", end(cause)),
        What::Refused(reason) => ("refused", refusal(reason)),
    };
    ClientEventJson {
        at: event.at,
        node: node.to_owned(),
        event: word.to_owned(),
        reason,
        ip_address: event.address.to_canonical().to_string(),
    }
}

/// Returns a sentence about the end of a connection.
fn end(cause: Cause) -> String {
    let text = match cause {
        Cause::Normal => "The client disconnected.",
        Cause::Lost => "The connection was closed or lost, without a DISCONNECT of the client.",
        Cause::KeepAlive => "The client was silent for longer than its keep-alive allows.",
        Cause::TakenOver | Cause::Discarded => "Another connection uses the same client id.",
        Cause::Kicked => "An operator or a ban ended the session.",
        Cause::Overfull => "More messages waited for the client than force_shutdown_policy allows.",
        Cause::Overload => "The node was short of memory, and most of it was used for this client.",
        Cause::NoQuorum => "The node could not reach a quorum of disks for a persistent session.",
        Cause::Adopted => "Its session moved from memory to the disks of the cluster.",
        Cause::Stopping => "The node stopped, or joined or left a cluster.",
        Cause::Refused(Reason::PacketTooLarge) => "The client sent a packet above max_packet_size.",
        Cause::Refused(Reason::NotAuthorized) => "The client did something that the rules do not allow.",
        Cause::Refused(reason) => return format!("The broker ended the connection: {}.", reason.name()),
    };
    text.to_owned()
}

/// Returns a sentence about a refused login.
fn refusal(reason: Reason) -> String {
    let text = match reason {
        Reason::BadUserNameOrPassword => "The user name or the password is wrong.",
        Reason::NotAuthorized => "Clients without a valid login may not connect.",
        Reason::Banned => "The client is banned.",
        Reason::ServerBusy => "The node was short of memory, or had too many passwords to compare.",
        Reason::ServerUnavailable => "The node had not finished joining its cluster, or stopped.",
        Reason::ClientIdNotValid => "The client id is empty, too long or not allowed.",
        reason => return format!("The CONNECT was refused: {}.", reason.name()),
    };
    text.to_owned()
}
