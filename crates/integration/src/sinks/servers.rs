//! The form fields for the servers of a resource, and the mapping of connector errors to delivery outcomes.

use std::time::Duration;

use config::{BackEndTls, Secret, ServerAddress};
use connectors::{Fault, Server, TimeLimits};

use crate::delivery::Outcome;
use crate::environment::Environment;
use crate::form::{Field, FieldKind, Params};

pub const SSL: Field =
    Field::new("ssl", FieldKind::Flag, ["TLS", "TLS"], ["Encrypts the connections.", "加密连接。"]).default("false");
pub const PASSWORD: Field =
    Field::new("password", FieldKind::Password, ["Password", "密码"], ["The password of the account.", "账户的密码。"])
        .default("");
#[rustfmt::skip]
pub const POOL_SIZE: Field = Field::new("pool_size", FieldKind::Number(1, 1_024), ["Pool size", "连接池大小"],
    ["The most batches that each node sends at a time.", "每个节点同时发送的最大批数。"]).default("8");
#[rustfmt::skip]
pub const REQUEST_TIMEOUT: Field = Field::new("request_timeout", FieldKind::Duration, ["Request timeout", "请求超时"],
    ["A batch without an answer is repeated after this time, on a new connection.", "超过此时间仍无响应的批次将通过新连接重发。"]).default("5s").advanced();

/// Reads one or more addresses. An error does not quote them, as a URL may have a password.
pub fn addresses(config: &Params, field: &str, default_port: u16) -> Result<Vec<ServerAddress>, String> {
    let parse = |text: &str| ServerAddress::parse(text, default_port).filter(|_| !text.contains(['/', '@', ' ']));
    let all: Option<_> = config.text(field).split(',').map(str::trim).map(parse).collect();
    all.ok_or_else(|| format!("{field} must be HOST or HOST:PORT, with commas between several"))
}

pub fn time_limit(config: &Params, field: &str) -> Result<Duration, String> {
    Some(config.duration(field)).filter(|time| !time.is_zero()).ok_or_else(|| format!("{field} must be longer than 0"))
}

pub fn secret(config: &Params, field: &str) -> Option<Secret> {
    Some(config.text(field)).filter(|text| !text.is_empty()).map(|text| Secret::new(text.to_owned()))
}

pub fn tls(config: &Params, environment: &Environment) -> Result<Option<BackEndTls>, String> {
    config.flag(SSL.name).then(|| environment.tls(config)).transpose()
}

pub fn servers(addresses: &[ServerAddress], tls: Option<BackEndTls>, limit: Duration) -> Result<Vec<Server>, String> {
    Server::for_addresses(addresses, tls.as_ref(), TimeLimits { connect: limit, answer: limit })
}

/// Maps the connector error for one record to its delivery outcome.
pub fn outcome_for_fault(fault: Fault) -> Outcome {
    match fault {
        Fault::NoAnswer(why) => Outcome::Retry(why),
        Fault::BadQuery(why) => Outcome::Failed(why),
        Fault::BadAnswer(why) => Outcome::Rejected(why),
    }
}
