//! Overrides of the rate limits and the keep-alive of a single client. They apply until the client reconnects.

use config::Rate;
use management::Admin;
use node::Node;
use node::{ClientLimitOverride, RateLimits};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/clients/{clientid}/ratelimit" limit_rate, "Limits the bytes and messages that a connected client may send. Fields: conn_bytes_in (100KB,10s), conn_messages_in (100,10s)." (RateJson) -> Done;
    DELETE "/api/v4/clients/{clientid}/ratelimit" free_rate, "Gives a client the rate limits of its listener again." -> Done;
    POST "/api/v4/clients/{clientid}/quota" limit_quota, "Limits the messages of a connected client that the node passes on. Fields: conn_messages_routing (100,1s)." (QuotaJson) -> Done;
    DELETE "/api/v4/clients/{clientid}/quota" free_quota, "Gives a client the quota of its listener again." -> Done;
    PUT "/api/v4/clients/{clientid}/keepalive" [Tenants] set_keepalive, "Changes the keep-alive of a connected client. Fields: interval (seconds; 0 is no limit)." (KeepAliveJson) -> Done;
};

query_table! {
    "LimitClient" LimitClient(id: String, limits: ClientLimits) -> bool = |admin| change_local_limits(&admin.node, &id, &limits).await;
}

/// A change of the limits of one client. A rate is an amount and a period, such as `100KB,10s`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientLimits {
    /// Rates of messages and bytes that the client may send. If both are `None`, the limits of its listener apply.
    Rate { messages: Option<String>, bytes: Option<String> },
    /// Rate of the client's messages that the node routes. With `None`, the quota of its listener applies.
    Quota(Option<String>),
    /// The keep-alive interval, in seconds.
    KeepAlive(u16),
}

#[derive(Deserialize, JsonSchema)]
struct RateJson {
    conn_bytes_in: Option<String>,
    conn_messages_in: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct QuotaJson {
    conn_messages_routing: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct KeepAliveJson {
    #[schemars(with = "u16")]
    interval: Option<Value>,
}

async fn limit_rate(admin: &Admin, request: Request) -> Result<Answer> {
    let RateJson { conn_bytes_in: bytes, conn_messages_in: messages } = request.body()?;
    if bytes.is_none() && messages.is_none() {
        return Answer::ok();
    }
    change_limits(admin, request, ClientLimits::Rate { messages, bytes }).await
}

async fn free_rate(admin: &Admin, request: Request) -> Result<Answer> {
    change_limits(admin, request, ClientLimits::Rate { messages: None, bytes: None }).await
}

async fn limit_quota(admin: &Admin, request: Request) -> Result<Answer> {
    match request.body::<QuotaJson>()?.conn_messages_routing {
        None => Answer::ok(),
        quota => change_limits(admin, request, ClientLimits::Quota(quota)).await,
    }
}

async fn free_quota(admin: &Admin, request: Request) -> Result<Answer> {
    change_limits(admin, request, ClientLimits::Quota(None)).await
}

async fn set_keepalive(admin: &Admin, request: Request) -> Result<Answer> {
    let Some(interval) = request.body::<KeepAliveJson>()?.interval else {
        return Err(Refusal::new(Code::MissingParameter, "params_not_found", "the interval is missing"));
    };
    let seconds = interval.as_i64().or_else(|| interval.as_str()?.parse().ok());
    let seconds = seconds.ok_or_else(|| Refusal::bad_parameter("the interval must be a number of seconds"))?;
    let Ok(seconds) = u16::try_from(seconds) else {
        let message = "mqtt3.1.1 specification: keepalive must between 0~65535";
        return Err(Refusal::new(Code::Unknown, "bad_keepalive", message));
    };
    change_limits(admin, request, ClientLimits::KeepAlive(seconds)).await
}

async fn change_limits(admin: &Admin, request: Request, limits: ClientLimits) -> Result<Answer> {
    parse_client_limits(&limits).map_err(Refusal::bad_parameter)?;
    let id = request.path_part("clientid");
    let is_changed = query::change_client(admin, Scope::Cluster, LimitClient(request.client_id(), limits)).await?;
    Answer::ok_if(is_changed, Refusal::no_client(&id))
}

async fn change_local_limits(node: &Node, id: &str, limits: &ClientLimits) -> bool {
    let Ok(limits) = parse_client_limits(limits) else { return false };
    node.limit_client(id, limits).await
}

fn parse_client_limits(limits: &ClientLimits) -> std::result::Result<ClientLimitOverride, String> {
    let rate = |text: &Option<String>| -> std::result::Result<Option<Rate>, String> {
        text.as_deref().map(config::value::rate).transpose()
    };
    Ok(match limits {
        ClientLimits::Rate { messages: None, bytes: None } => ClientLimitOverride::Rate(None),
        ClientLimits::Rate { messages, bytes } => ClientLimitOverride::Rate(Some(RateLimits {
            messages: rate(messages)?,
            bytes: [rate(bytes)?, None],
            ..RateLimits::default()
        })),
        ClientLimits::Quota(quota) => ClientLimitOverride::Quota(rate(quota)?),
        ClientLimits::KeepAlive(seconds) => ClientLimitOverride::KeepAlive(*seconds),
    })
}
