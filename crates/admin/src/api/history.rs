//! The connection history of a client: its latest connections, and the reasons why they ended.

use broker::ConnectionEndCause;
use management::Admin;
use mqtt::Reason;
use mqtt::gateway::EndReason;
use node::{Node, PastEvent, PastEventKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::schema::ClusterWideAnswer;
use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/clients/{clientid}/history" [Tenants] history, "Lists the latest connects, disconnects and refusals of a client id on all nodes, the latest first." -> ClusterWideAnswer<ClientEventJson>;
    GET "/api/v4/refused_clients" refused, "Lists the clients that the nodes have refused last, with the causes, the latest first." -> ClusterWideAnswer<RefusedClient>;
};

query_table! {
    "History" ReadHistory(client: String) -> Vec<ClientEventJson> = |admin| local_history(&admin.node, &client).await;
    "Refused1" ReadRefused -> Vec<RefusedClient> = |admin| local_refused(&admin.node).await;
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct RefusedClient {
    clientid: String,
    #[serde(flatten)]
    event: ClientEventJson,
}

async fn refused(admin: &Admin, _: Request) -> Result<Answer> {
    let mut all = query::ask_cluster(admin, ReadRefused).await?.concat();
    all.sort_by_key(|it| std::cmp::Reverse(it.event.at));
    Answer::from_all_nodes(all)
}

async fn local_refused(node: &Node) -> Vec<RefusedClient> {
    let all = node.refused_clients().await.into_iter();
    all.map(|(clientid, event)| RefusedClient { clientid, event: event_json(event, node.name()) }).collect()
}

/// An event of a client id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClientEventJson {
    /// Milliseconds since 1970.
    pub at: u64,
    pub node: String,
    /// `connected`, `disconnected` or `refused`.
    pub event: String,
    /// A sentence. Empty for `connected`.
    pub reason: String,
    pub ip_address: String,
}

async fn history(admin: &Admin, request: Request) -> Result<Answer> {
    let mut events = query::ask_cluster(admin, ReadHistory(request.client_id())).await?.concat();
    // Earlier events are those of a deleted tenant with the same name.
    let tenant = request.tenant().and_then(|name| management::tenants::find(&admin.node, name));
    events.retain(|event| tenant.as_ref().is_none_or(|tenant| event.at >= tenant.created_at));
    // Reverse before the stable sort, so that events of the same millisecond are also listed latest first.
    events.reverse();
    events.sort_by_key(|event| std::cmp::Reverse(event.at));
    Answer::from_all_nodes(events)
}

async fn local_history(node: &Node, client: &str) -> Vec<ClientEventJson> {
    let events = node.client_history(client).await;
    events.into_iter().map(|event| event_json(event, node.name())).collect()
}

fn event_json(event: PastEvent, node: &str) -> ClientEventJson {
    let (word, reason) = match event.what {
        PastEventKind::Connected => ("connected", String::new()),
        PastEventKind::Disconnected(cause) => ("disconnected", disconnect_reason_text(cause)),
        PastEventKind::Refused(reason) => ("refused", refusal_reason_text(reason)),
        PastEventKind::RefusedForTenant(fault) => ("refused", fault.text().to_owned()),
    };
    ClientEventJson {
        at: event.at,
        node: node.to_owned(),
        event: word.to_owned(),
        reason,
        ip_address: event.address.to_canonical().to_string(),
    }
}

/// Returns a sentence that explains why a connection has ended.
fn disconnect_reason_text(cause: ConnectionEndCause) -> String {
    let text = match cause {
        ConnectionEndCause::Normal | ConnectionEndCause::Gateway(_, EndReason::Normal | EndReason::Unwanted) => {
            "The client disconnected."
        }
        ConnectionEndCause::Lost | ConnectionEndCause::Gateway(_, EndReason::Lost) => {
            "The connection was closed or lost, without a DISCONNECT of the client."
        }
        ConnectionEndCause::KeepAlive | ConnectionEndCause::Gateway(_, EndReason::TimedOut | EndReason::Overslept) => {
            "The client was silent for longer than its keep-alive allows."
        }
        ConnectionEndCause::TakenOver | ConnectionEndCause::Discarded => "Another connection uses the same client id.",
        ConnectionEndCause::Kicked => "An operator or a ban ended the session.",
        ConnectionEndCause::Overfull => "More messages waited for the client than force_shutdown_policy allows.",
        ConnectionEndCause::Overload => "The node was short of memory, and most of it was used for this client.",
        ConnectionEndCause::AckTimeout => {
            "It had jobs of a declared queue, and acknowledged nothing within its time-out."
        }
        ConnectionEndCause::NoQuorum => "The node could not reach a quorum of disks for a persistent session.",
        ConnectionEndCause::Adopted => "Its session moved from memory to the disks of the cluster.",
        ConnectionEndCause::ListenerRemoved | ConnectionEndCause::Gateway(_, EndReason::Shutdown) => {
            "Its listener was removed."
        }
        ConnectionEndCause::Evacuated => "An evacuation or a rebalance sent the client to another node.",
        ConnectionEndCause::Stopping => "The node stopped, or joined or left a cluster.",
        ConnectionEndCause::Refused(Reason::PacketTooLarge) => "The client sent a packet above max_packet_size.",
        ConnectionEndCause::Refused(Reason::AdministrativeAction) => {
            "Its login was removed or banned, its certificate revoked, or its tenant suspended."
        }
        ConnectionEndCause::Refused(Reason::NotAuthorized) => "The client did something that the rules do not allow.",
        ConnectionEndCause::Refused(_) | ConnectionEndCause::Gateway(_, EndReason::ProtocolError) => {
            return format!("The broker ended the connection: {}.", cause.name());
        }
    };
    text.to_owned()
}

/// Returns a sentence that explains why a CONNECT was refused.
fn refusal_reason_text(reason: Reason) -> String {
    let text = match reason {
        Reason::BadUserNameOrPassword => "The user name or the password is wrong.",
        Reason::NotAuthorized => "Clients without a valid login may not connect.",
        Reason::Banned => "The client is banned.",
        Reason::ServerBusy => "The node was short of memory, or had too many passwords to compare.",
        Reason::ServerUnavailable => "The node had not finished joining its cluster, or stopped.",
        Reason::UseAnotherServer => "An evacuation or a rebalance sent the client to another node.",
        Reason::ClientIdNotValid => {
            "The client id is empty, too long or not allowed, or its session has another owner."
        }
        reason => return format!("The CONNECT was refused: {}.", reason.name()),
    };
    text.to_owned()
}
