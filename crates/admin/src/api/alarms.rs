//! Alarms of the nodes, active and past.

use management::Admin;
use management::query::{self, REPLY_BYTES_MAX};
use node::Node;
use node::alarms::Alarm;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/alarms" alarms, "Lists the alarms of all running nodes; on the Unix socket the active ones of this node." -> Vec<NodeAlarms>;
    GET "/api/v4/alarms/activated" list(AlarmFilter::Active), "Lists the active alarms of all running nodes." -> Vec<NodeAlarms>;
    GET "/api/v4/alarms/deactivated" list(AlarmFilter::Past), "Lists the past alarms of all running nodes, the latest first." -> Vec<NodeAlarms>;
    GET "/api/v4/nodes/{node}/alarms" list(AlarmFilter::All), "Lists the alarms of one node, first the active ones." -> Vec<AlarmJson>;
    GET "/api/v4/nodes/{node}/alarms/activated" list(AlarmFilter::Active), "Lists the active alarms of one node." -> Vec<AlarmJson>;
    GET "/api/v4/nodes/{node}/alarms/deactivated" list(AlarmFilter::Past), "Lists the past alarms of one node, the latest first." -> Vec<AlarmJson>;
    POST "/api/v4/alarms/deactivated" deactivate, "Deactivates an alarm. Fields: name, node (this one if it is missing)." (DeactivateBody) -> Done;
    DELETE "/api/v4/alarms/deactivated" clear_past, "Deletes the past alarms of all running nodes." -> Done;
    DELETE "/api/v4/nodes/{node}/alarms/deactivated" clear_past, "Deletes the past alarms of one node." -> Done;
};

query_table! {
    "Alarms" ListAlarms(which: AlarmFilter) -> Vec<AlarmJson> = |admin| local_alarms(&admin.node, which).await;
    "DeactivateAlarm" Deactivate(name: String) -> bool = |admin| admin.node.alarms().try_deactivate(name).await;
    "ClearPastAlarms" ClearPast -> bool = |admin| { admin.node.alarms().clear_past(); true };
}

/// Selects the alarms to list: active, past or all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlarmFilter {
    Active,
    Past,
    All,
}

/// The alarms of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeAlarms {
    pub node: String,
    pub alarms: Vec<AlarmJson>,
    /// One word if the node has not answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// One alarm. Its times are microseconds, as in 4.4.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmJson {
    pub name: String,
    pub message: String,
    pub details: Value,
    pub activated: bool,
    /// Since 1970.
    pub activate_at: u64,
    /// Since 1970; the text `infinity` while the alarm is active.
    #[schemars(extend("type" = ["integer", "string"]))]
    pub deactivate_at: Value,
    /// Until the end of the alarm, or until now.
    pub duration: u64,
}

#[derive(Deserialize, JsonSchema)]
struct DeactivateBody {
    name: String,
    node: Option<String>,
}

async fn alarms(admin: &Admin, request: Request) -> Result<Answer> {
    if request.needs_emqx4_format() {
        return list(admin, AlarmFilter::All, request).await;
    }
    let alarms = local_alarms(&admin.node, AlarmFilter::Active).await;
    Answer::data(&[NodeAlarms { node: admin.node.name().to_owned(), alarms, error: None }])
}

async fn list(admin: &Admin, which: AlarmFilter, request: Request) -> Result<Answer> {
    if request.scope() != Scope::Cluster {
        return Answer::data(&query::ask_one(admin, request.scope(), ListAlarms(which)).await?);
    }
    let all = query::query_scope_outcomes(admin, Scope::Cluster, query::TIMEOUT, ListAlarms(which)).await?;
    let rows = all.into_iter().map(|(node, reply)| {
        // On the HTTP ports the error is always `nodedown`, as in EMQ X 4.4.
        let error =
            reply.as_ref().err().map(|cause| if request.needs_emqx4_format() { "nodedown" } else { cause.name() });
        NodeAlarms { node, alarms: reply.unwrap_or_default(), error: error.map(str::to_owned) }
    });
    Answer::items(rows)
}

async fn deactivate(admin: &Admin, request: Request) -> Result<Answer> {
    let DeactivateBody { name, node } = request.body()?;
    let unknown = Refusal::new(Code::Unnumbered, "not_found", format!("there is no alarm {name}"));
    Answer::ok_if(query::ask_one(admin, request.scope_of_node(node.as_deref()), Deactivate(name)).await?, unknown)
}

async fn clear_past(admin: &Admin, request: Request) -> Result<Answer> {
    query::ask_scope(admin, request.scope(), ClearPast).await?;
    Answer::ok()
}

/// Returns the alarms of this node, the latest first, as many as fit into a reply to another node.
async fn local_alarms(node: &Node, which: AlarmFilter) -> Vec<AlarmJson> {
    let mut all = Vec::new();
    if which != AlarmFilter::Past {
        all.extend(node.alarms().active().await);
        // Alarms that affect health come first, so that alarms about single clients cannot push them out of the reply.
        all.sort_by_key(|alarm: &Alarm| node::alarms::problems::problem_kind_of(&alarm.name).is_none());
    }
    if which != AlarmFilter::Active {
        all.extend(node.alarms().past().await);
    }
    let now = Clock::epoch().0 * 1000;
    let size = |alarm: &Alarm| alarm.message.len() + alarm.details.to_string().len() + 200;
    query::fitting(all, REPLY_BYTES_MAX, size).map(|alarm| alarm_json(alarm, now)).collect()
}

fn alarm_json(alarm: Alarm, now: u64) -> AlarmJson {
    let Alarm { name, details, message, activated_at, deactivated_at } = alarm;
    AlarmJson {
        name,
        message,
        details,
        activated: deactivated_at.is_none(),
        activate_at: activated_at,
        deactivate_at: deactivated_at.map_or_else(|| json!("infinity"), |at| json!(at)),
        duration: deactivated_at.unwrap_or(now).saturating_sub(activated_at),
    }
}
