//! Evacuation and rebalancing, with the paths of EMQX Enterprise 4.4.

use std::time::Duration;

use axum::http::StatusCode;
use management::Admin;
use management::draining::options::{EvacuationOptions, OptionFields, Options, RebalanceOptions};
use management::draining::progress::Progress;
use management::query::{self, Query};
use node::LifecyclePhase;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::coordinator::{self, ALREADY_STARTED, NOT_STARTED, NOTHING_TO_BALANCE, ReadReport};
use super::nodes::unavailable_reason;
use crate::rest::schema::{Text, WithoutEnvelope};
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table, query_table, silent};

/// Time limit for a start or stop request to another node. It is long, as that node makes up to five queries itself.
const CHANGE_LIMIT: Duration = query::TIMEOUT.saturating_mul(6);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/load_rebalance/availability_check" availability, "Tells a load balancer without a login whether the node takes clients: 200, or 503 if it is evacuated, is a donor, starts, stops or has no quorum." -> Text;
    GET "/api/v4/load_rebalance/status" status, "Returns the progress of this node if it is evacuated or is a donor." -> WithoutEnvelope<Status>;
    GET "/api/v4/load_rebalance/{node}/status" status, "Returns the progress of a node if it is evacuated or is a donor." -> WithoutEnvelope<Status>;
    GET "/api/v4/load_rebalance/global_status" global_status, "Lists the evacuations and rebalances of the cluster." -> WithoutEnvelope<GlobalStatus>;
    POST "/api/v4/load_rebalance/{node}/evacuation/start" start(StartEvacuation), "Moves all clients and sessions of a node to others. Fields: wait_health_check, conn_evict_rate, wait_takeover, sess_evict_rate, redirect_to, migrate_to." (EvacuationOptions) -> Vec<Value>;
    POST "/api/v4/load_rebalance/{node}/evacuation/stop" change(StopEvacuation), "Ends the evacuation of a node, which then takes clients again." -> Vec<Value>;
    POST "/api/v4/load_rebalance/{node}/start" start(StartRebalance), "Starts a rebalance that this node coordinates. Fields: wait_health_check, conn_evict_rate, wait_takeover, sess_evict_rate, nodes, abs_conn_threshold, rel_conn_threshold, abs_sess_threshold, rel_sess_threshold." (RebalanceOptions) -> Vec<Value>;
    POST "/api/v4/load_rebalance/{node}/stop" change(StopRebalance), "Ends the rebalance of which the node is the coordinator or a donor." -> Vec<Value>;
    GET "/api/v4/node_eviction/status" eviction_status, "Returns whether this node gives clients away, and how many it has." -> WithoutEnvelope<EvictionStatus>;
};

/// The result of starting or stopping an evacuation or a rebalance. The error is the message for the API answer.
type StartStopResult = std::result::Result<(), String>;

query_table! {
    "StartEvacuation" StartEvacuation(fields: OptionFields) -> StartStopResult = |admin| start_evacuation(admin, &fields).await;
    "StopEvacuation" StopEvacuation -> StartStopResult = |admin| stop_evacuation(admin).await;
    "StartRebalance" StartRebalance(fields: OptionFields) -> StartStopResult = |admin| start_rebalance(admin, &fields).await;
    "StopRebalance" StopRebalance -> StartStopResult = |admin| stop_rebalance(admin).await;
    "StopCoordinator" StopCoordinator -> bool = |admin| coordinator::stop(admin).await;
}

/// `GET /load_rebalance/status`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "status", rename_all = "lowercase")]
#[schemars(rename = "RebalanceStatus")]
pub enum Status {
    Disabled,
    Enabled {
        /// `evacuation` or `rebalance`.
        process: String,
        #[serde(flatten)]
        progress: Box<Progress>,
    },
}

/// `GET /load_rebalance/global_status`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct GlobalStatus {
    pub evacuations: Vec<Progress>,
    pub rebalances: Vec<Progress>,
    /// Members that are down or have not answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// `GET /node_eviction/status`.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "status", rename_all = "lowercase")]
pub enum EvictionStatus {
    Disabled,
    Enabled { stats: EvictionStats },
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EvictionStats {
    connections: u64,
    sessions: u64,
}

async fn availability(admin: &Admin, _: Request) -> Result<Answer> {
    Ok(match unavailable_reason(&admin.node).or_else(|| super::nodes::outage(&admin.node)) {
        Some(reason) => Answer::Text(StatusCode::SERVICE_UNAVAILABLE, format!("not available: {reason}\n")),
        None => Answer::Text(StatusCode::OK, "available\n".into()),
    })
}

async fn status(admin: &Admin, request: Request) -> Result<Answer> {
    let report = query::ask_one(admin, request.single_node_scope(), ReadReport).await.map_err(bad_request)?;
    answer_without_envelope(match report.as_donor {
        Some(progress) => Status::Enabled { process: progress.process_name().into(), progress: progress.into() },
        None => Status::Disabled,
    })
}

async fn global_status(admin: &Admin, _: Request) -> Result<Answer> {
    let mut all = GlobalStatus::default();
    for (node, report) in coordinator::collect_load_reports(admin).await {
        let with_node = |progress| Progress { node: Some(node.clone()), ..progress };
        all.evacuations.extend(report.as_donor.filter(|it| it.rebalance.is_none()).map(with_node));
        all.rebalances.extend(report.as_coordinator.map(with_node));
    }
    answer_without_envelope(GlobalStatus { silent: silent::missing_nodes(), ..all })
}

async fn eviction_status(admin: &Admin, _: Request) -> Result<Answer> {
    let load = admin.donor.measure_load().await;
    let stats = EvictionStats { connections: load.connections, sessions: load.sessions() };
    answer_without_envelope(
        admin.donor.progress().map_or(EvictionStatus::Disabled, |_| EvictionStatus::Enabled { stats }),
    )
}

async fn start<Q: Query<Reply = StartStopResult>>(
    admin: &Admin,
    query: fn(OptionFields) -> Q,
    request: Request,
) -> Result<Answer> {
    change(admin, query(request.body().map_err(bad_request)?), request).await
}

async fn change(admin: &Admin, query: impl Query<Reply = StartStopResult>, request: Request) -> Result<Answer> {
    let changed = query::ask_one_within(admin, request.single_node_scope(), CHANGE_LIMIT, query).await;
    changed.map_err(bad_request)?.map_err(|message| {
        let word = [ALREADY_STARTED, NOT_STARTED, NOTHING_TO_BALANCE].into_iter().find(|word| *word == message);
        let other = if message.starts_with("invalid ") { "bad_parameter" } else { "failed" };
        Refusal::new(Code::BadRequest, word.unwrap_or(other), message)
    })?;
    Answer::data(&json!([]))
}

/// Sets the error code 400, which EMQX uses for all errors of these endpoints.
fn bad_request(refusal: Refusal) -> Refusal {
    Refusal { code: Code::BadRequest, ..refusal }
}

fn answer_without_envelope(document: impl Serialize) -> Result<Answer> {
    Ok(Answer::Json(json!(document).to_string().into_bytes()))
}

async fn start_evacuation(admin: &Admin, fields: &OptionFields) -> StartStopResult {
    let options = EvacuationOptions::parse(fields)?;
    check_can_start_draining(admin)?;
    if options.migrate_to.iter().any(|name| name == admin.node.name()) {
        return Err(format!("invalid migrate_to: {} is the node to evacuate", admin.node.name()));
    }
    coordinator::check_nodes(admin, "migrate_to", &options.migrate_to).await?;
    let has_begun = admin.donor.start_evacuation(options).await.map_err(|error| error.to_string())?;
    if has_begun { Ok(()) } else { Err(ALREADY_STARTED.into()) }
}

async fn stop_evacuation(admin: &Admin) -> StartStopResult {
    match admin.donor.stop_evacuation().await {
        Ok(true) => Ok(()),
        Ok(false) => Err(NOT_STARTED.into()),
        Err(error) => Err(format!("data/.evacuation cannot be removed: {error}")),
    }
}

async fn start_rebalance(admin: &Admin, fields: &OptionFields) -> StartStopResult {
    let options = RebalanceOptions::parse(fields)?;
    check_can_start_draining(admin)?;
    coordinator::start(admin, options).await
}

async fn stop_rebalance(admin: &Admin) -> StartStopResult {
    if !coordinator::stop(admin).await {
        let (id, coordinator) = admin.donor.current_rebalance().ok_or(NOT_STARTED)?;
        // The coordinator's answer is ignored: once this node has left the rebalance, the coordinator's next round ends it.
        query::send(&admin.node, &coordinator, query::TIMEOUT, &StopCoordinator).await;
        admin.donor.leave_rebalance(id);
    }
    Ok(())
}

fn check_can_start_draining(admin: &Admin) -> StartStopResult {
    match admin.node.phase() {
        _ if admin.donor.progress().is_some() || admin.rebalance.borrow().is_some() => Err(ALREADY_STARTED.into()),
        LifecyclePhase::Starting => Err("the node has not finished its start".into()),
        LifecyclePhase::Stopping => Err("the node stops".into()),
        LifecyclePhase::Running => Ok(()),
    }
}
