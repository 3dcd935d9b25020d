//! Limits and keep-alive of single clients.

use crate::api::limits::{ClientLimits, Limits};
use crate::api::{Refusal, Result, Scope};
use config::Rate;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::shard::message::{NewLimits, ShardCommand};
use node::shard::rate_limit::RateLimits;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum LimitsQuestion {
    LimitClient(String, ClientLimits),
}

impl Question for LimitsQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let LimitsQuestion::LimitClient(id, limits) = self;
        let Ok(limits) = parse(&limits) else { return json!(false) };
        let limited = node.ask_home(&id, |reply| ShardCommand::Limit { client: id.clone(), limits, reply });
        json!(limited.await.unwrap_or(false))
    }
}

impl Limits for Operator {
    async fn limit_client(&self, clientid: String, limits: ClientLimits) -> Result<bool> {
        parse(&limits).map_err(Refusal::bad_parameter)?;
        self.change_client(Scope::Cluster, LimitsQuestion::LimitClient(clientid, limits)).await
    }
}

fn parse(limits: &ClientLimits) -> std::result::Result<NewLimits, String> {
    let rate = |text: &Option<String>| -> std::result::Result<Option<Rate>, String> {
        text.as_deref().map(config::value::rate).transpose()
    };
    Ok(match limits {
        ClientLimits::Rate { messages: None, bytes: None } => NewLimits::Rate(None),
        ClientLimits::Rate { messages, bytes } => NewLimits::Rate(Some(RateLimits {
            messages: rate(messages)?,
            bytes: [rate(bytes)?, None],
            ..RateLimits::default()
        })),
        ClientLimits::Quota(quota) => NewLimits::Quota(rate(quota)?),
        ClientLimits::KeepAlive(seconds) => NewLimits::KeepAlive(*seconds),
    })
}
