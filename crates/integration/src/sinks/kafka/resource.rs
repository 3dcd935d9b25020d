//! The resource `bridge_kafka`, and the fields that `kafka_consumer` shares with it.

use std::sync::Arc;
use std::time::Duration;

use config::ServerAddress;
use config::value::Secret;
use connectors::kafka::{Acks, Cluster, Login, Options, PartitionStrategy, ProducerOptions};

use super::producing::KafkaSink;
use crate::component::ResourceType;
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use crate::sinks::servers::{self, PASSWORD, SSL, addresses, tls};

#[rustfmt::skip]
pub const BRIDGE_KAFKA: ResourceType = ResourceType {
    name: "bridge_kafka",
    provider: "emqx_bridge_kafka",
    title: ["Kafka", "Kafka"],
    description: ["A Kafka cluster that takes records.", "接收记录的 Kafka 集群。"],
    fields: &[
        SERVERS, MECHANISM, USERNAME, PASSWORD,
        Field::new("compression", FieldKind::Choice(&["no_compression", "snappy", "gzip", "lz4", "zstd"]), ["Compression", "压缩"],
            ["It applies to each batch. zstd needs Kafka 2.1.", "作用于每个批次。zstd 需要 Kafka 2.1。"]).default("no_compression"),
        Field::new("max_batch_bytes", FieldKind::Bytes, ["Largest batch", "最大批次"],
            ["A larger record is rejected. Keep it below `max.message.bytes` of the topics.", "更大的记录会被拒绝。应小于主题的 `max.message.bytes`。"]).default("900KB"),
        Field::new("sync_timeout", FieldKind::Duration, ["Sync timeout", "同步超时"],
            ["The longest delay of a PUBACK by an action of the type `sync`.", "`sync` 类型的动作推迟 PUBACK 的最长时间。"]).default("3s"),
        Field::new("send_buffer", FieldKind::Bytes, ["Send buffer", "发送缓冲区"],
            ["The buffer of each socket. 0 leaves it to the system.", "每个套接字的缓冲区。0 表示由系统决定。"]).default("1024KB"),
        KEEPALIVE, SSL, CACERTFILE, CERTFILE, KEYFILE, VERIFY, BROKER_NAME, REQUEST_TIMEOUT,
        Field::new("enable_idempotence", FieldKind::Flag, ["Idempotence", "幂等"],
            ["With `all_isr`, a repeated request keeps the order and makes no duplicates.", "使用 `all_isr` 时，重发的请求保持顺序且不产生重复。"]).default("true").advanced(),
        Field::new("min_metadata_refresh_interval", FieldKind::Duration, ["Metadata interval", "元数据间隔"],
            ["No effect: the node asks for a new leader after 0.1 to 1 s.", "不起作用：节点在 0.1 到 1 秒后查询新的 leader。"]).default("3s").advanced(),
        Field::new("query_api_versions", FieldKind::Flag, ["Query API versions", "查询 API 版本"],
            ["No effect: the node always asks for them.", "不起作用：节点总是查询。"]).default("true").advanced(),
    ],
    open,
};

#[rustfmt::skip]
pub const SERVERS: Field = Field::new("servers", FieldKind::Text, ["Servers", "服务器"],
    ["HOST:PORT of some brokers, separated by commas.", "若干 broker 的 HOST:PORT，以逗号分隔。"]).default("127.0.0.1:9092").required();
#[rustfmt::skip]
pub const MECHANISM: Field = Field::new("authentication_mechanism", FieldKind::Choice(&["NONE", "PLAIN", "SCRAM_SHA_256", "SCRAM_SHA_512"]), ["Authentication", "认证方式"],
    ["The mechanism of SASL. Empty: `PLAIN` if there is a user name.", "SASL 机制。留空时，有用户名则使用 `PLAIN`。"]);
pub const USERNAME: Field =
    Field::new("username", FieldKind::Text, ["User name", "用户名"], ["The login at Kafka.", "登录 Kafka 的用户名。"]);
#[rustfmt::skip]
pub const KEEPALIVE: Field = Field::new("tcp_keepalive", FieldKind::Duration, ["TCP keep-alive", "TCP 保活"],
    ["Any time but 0 turns it on, with the times of the system.", "非 0 即开启，使用系统的时间设置。"]).default("0s");
#[rustfmt::skip]
pub const BROKER_NAME: Field = Field {
    description: ["`disable` accepts a certificate with any name. Empty or `auto`: the host of each broker.", "`disable` 接受任意名称的证书。留空或 `auto`：各 broker 的主机名。"],
    ..SERVER_NAME
};
/// The Kafka library checks for timed-out requests only once a second.
pub const REQUEST_TIMEOUT: Field = servers::REQUEST_TIMEOUT.default("4s");

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    Ok(Arc::new(KafkaSink::new(cluster_from_config(config, environment)?, producer_options(config)?)))
}

/// Builds the Kafka cluster settings from the fields that sink and source share, and reads the TLS files.
pub fn cluster_from_config(config: &Params, environment: &Environment) -> Result<Cluster, String> {
    let (request_timeout, send_buffer) = (config.duration(REQUEST_TIMEOUT.name), config.bytes("send_buffer"));
    if !(2_000..=300_000).contains(&request_timeout.as_millis()) {
        return Err("request_timeout must be from 2s to 5m".into());
    }
    if send_buffer > 64 << 20 {
        return Err("send_buffer must be at most 64MB".into());
    }
    Cluster::new(&Options {
        servers: servers(config)?,
        login: sasl_credentials(config)?,
        tls: tls(config, environment)?,
        send_buffer,
        has_keepalive: !config.duration(KEEPALIVE.name).is_zero(),
        request_timeout,
    })
}

pub fn servers(config: &Params) -> Result<Vec<ServerAddress>, String> {
    addresses(config, SERVERS.name, 9092)
}

/// Reads the SASL credentials. The mechanism may be missing, as in exports of early releases of EMQ X 4.4.
fn sasl_credentials(config: &Params) -> Result<Option<Login>, String> {
    let (username, password) = (config.text(USERNAME.name), config.text(PASSWORD.name));
    let mechanism = match (config.text(MECHANISM.name), username) {
        ("NONE", _) | ("" | "PLAIN", "") => return Ok(None),
        ("", _) => "PLAIN",
        (mechanism, _) => mechanism,
    };
    if username.is_empty() || password.is_empty() {
        return Err(format!("{mechanism} needs username and password"));
    }
    Ok(Some(Login {
        mechanism: mechanism.replace('_', "-"),
        username: username.into(),
        password: Secret::new(password.into()),
    }))
}

/// The producer options from the resource, with defaults for the options that an action sets.
pub fn producer_options(config: &Params) -> Result<ProducerOptions, String> {
    let batch_bytes_max = config.bytes("max_batch_bytes");
    if !(1 << 10..=512 << 20).contains(&batch_bytes_max) {
        return Err("max_batch_bytes must be from 1KB to 512MB".into());
    }
    Ok(ProducerOptions {
        acks: Acks::All,
        is_idempotent: config.flag("enable_idempotence"),
        strategy: PartitionStrategy::Random,
        compression: config.text("compression").replace("no_compression", "none"),
        batch_bytes_max,
        refresh_interval: Duration::from_secs(60),
        creates_topics: false,
    })
}

pub fn check_topic(name: &[u8]) -> Result<(), String> {
    let has_valid_letters = name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte));
    if has_valid_letters && name.len() <= 249 && !matches!(name, b"" | b"." | b"..") {
        return Ok(());
    }
    Err("a Kafka topic has 1 to 249 letters, digits, \".\", \"_\" and \"-\", and is not \".\" or \"..\"".into())
}
