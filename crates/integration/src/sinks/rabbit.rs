//! The RabbitMQ sink: one message for each record.

mod message;
mod sink;

use std::sync::Arc;

use config::Secret;
use connectors::rabbit::{Client, NAME_BYTES_MAX, Options};

use super::servers::{self, PASSWORD, POOL_SIZE, REQUEST_TIMEOUT, SSL};
use crate::component::{ActionType, Behaviour, ResourceType};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use message::RabbitEncoder;
use sink::RabbitSink;

#[rustfmt::skip]
pub const BRIDGE_RABBIT: ResourceType = ResourceType {
    name: "bridge_rabbit",
    provider: "emqx_bridge_rabbit",
    title: ["RabbitMQ", "RabbitMQ"],
    description: ["A RabbitMQ server or cluster.", "RabbitMQ 服务器或集群。"],
    fields: &[
        Field::new("server", FieldKind::Text, ["Server", "服务器"],
            ["`HOST:PORT`, with commas between the nodes of a cluster.", "`HOST:PORT`，集群的多个节点以逗号分隔。"]).default("127.0.0.1:5672").required(),
        Field::new("username", FieldKind::Text, ["User name", "用户名"],
            ["Empty: the client certificate logs in (EXTERNAL).", "留空则使用客户端证书登录 (EXTERNAL)。"]).default("guest"),
        PASSWORD.default("guest"),
        Field::new("virtual_host", FieldKind::Text, ["Virtual host", "虚拟主机"], ["The virtual host with the exchanges.", "交换机所在的虚拟主机。"]).default("/"),
        Field::new("heartbeat", FieldKind::Duration, ["Heartbeat", "心跳"],
            ["The heartbeat timeout of AMQP. 0: that of the server.", "AMQP 的心跳超时。0 表示使用服务器的设置。"]).default("30s"),
        Field { name: "timeout", is_advanced: false, ..REQUEST_TIMEOUT },
        POOL_SIZE, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open,
};

#[rustfmt::skip]
pub const DATA_TO_RABBIT: ActionType = ActionType {
    name: "data_to_rabbit",
    app: BRIDGE_RABBIT.provider,
    category: "data_forward",
    for_events: "$any",
    title: ["Data to RabbitMQ", "发送到 RabbitMQ"],
    description: ["Publishes a message for each result, and waits for its confirm.", "为每个结果发布一条消息，并等待确认。"],
    resource_types: &[BRIDGE_RABBIT.name],
    fields: &[
        Field::new("exchange", FieldKind::Text, ["Exchange", "交换机"],
            ["It is declared if it is missing. Empty: the routing key names a queue.", "不存在时自动声明。留空则路由键即队列名。"]).default("messages"),
        Field::new("exchange_type", FieldKind::Choice(&["direct", "fanout", "topic", "headers"]), ["Exchange type", "交换机类型"],
            ["The type with which a missing exchange is declared.", "声明交换机时使用的类型。"]).default("topic"),
        Field::new("routing_key", FieldKind::Text, ["Routing key", "路由键"], ["A template for up to 255 bytes.", "模板，最长 255 字节。"]).default(""),
        Field::new("durable", FieldKind::Flag, ["Durable", "持久化"],
            ["Messages and a declared exchange survive a restart of RabbitMQ. `at_least_once` implies it.",
             "消息和所声明的交换机在 RabbitMQ 重启后仍然保留。`at_least_once` 时始终开启。"]).default("false"),
        Field::new("payload_tmpl", FieldKind::LongText, ["Payload", "消息内容"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则发送 JSON 格式的完整结果。"]).default(""),
        Field::new("unroutable", FieldKind::Choice(&["retry", "reject"]), ["Unroutable messages", "无法路由的消息"],
            ["For a message that no queue takes. Empty: `reject` if the routing key has a placeholder, else `retry`.",
             "没有队列接收消息时的处理。留空时：路由键含占位符则为 `reject`，否则为 `retry`。"]).advanced(),
    ],
    behaviour: Behaviour::Send(|params, _, _| Ok(Box::new(RabbitEncoder::new(params)?))),
};

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let (tls, username) = (servers::tls(config, environment)?, config.text("username"));
    if username.is_empty() && tls.as_ref().is_none_or(|tls| tls.certfile.is_none()) {
        return Err("an empty username needs ssl and a certfile".into());
    }
    if !(1..=NAME_BYTES_MAX).contains(&config.text("virtual_host").len()) {
        return Err(format!("virtual_host must have 1 to {NAME_BYTES_MAX} bytes"));
    }
    let lanes = config.number(POOL_SIZE.name) as usize;
    let options = Options {
        account: (!username.is_empty())
            .then(|| (username.to_owned(), Secret::new(config.text(PASSWORD.name).to_owned()))),
        virtual_host: config.text("virtual_host").to_owned(),
        heartbeat: config.duration("heartbeat"),
        channels: lanes,
        connection_name: environment.node.clone(),
    };
    let addresses = servers::addresses(config, "server", if tls.is_some() { 5671 } else { 5672 })?;
    let servers = servers::servers(&addresses, tls, servers::time_limit(config, "timeout")?)?;
    Ok(Arc::new(RabbitSink::new(Client::new(servers, options), lanes)))
}
