//! The resource `bridge_mqtt` and the action `data_to_mqtt_broker`.

use std::sync::Arc;
use std::time::Duration;

use config::value::Secret;
use connectors::mqtt::{BridgeOptions, Client, Options};
use mqtt::{Epoch, MessageRef, QoS};
use rules::{Dialect, Escape, Template, Value};

use super::MqttSink;
use crate::component::{ActionType, Behaviour, Encoder, ResourceType, ResultOrigin};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{DIALECT, Field, FieldKind, Params};
use crate::link::echoes::ExpectedEchoes;
use crate::link::fixed_session::FixedSession;
use crate::link::mark;
use crate::link::target::{Address, Mountpoint, parse_mqtt_version, with_random_suffix};
use crate::message_fields::{ConstantOrTemplate, PropertyList, parse_qos, parse_retain};

/// The default of `ciphers`. FlockMQ ignores the value, but EMQ X 4.4 uses it when it imports the resource.
const CIPHERS: &str = "ECDHE-ECDSA-AES256-GCM-SHA384,ECDHE-RSA-AES256-GCM-SHA384,ECDHE-ECDSA-AES128-GCM-SHA256,ECDHE-RSA-AES128-GCM-SHA256";

/// The time for which a broker with MQTT 5.0 keeps the persistent session of a fixed client id.
const SESSION_EXPIRY: Duration = Duration::from_secs(7 * 86_400);

#[rustfmt::skip]
pub const BRIDGE_MQTT: ResourceType = ResourceType {
    name: "bridge_mqtt",
    provider: "emqx_bridge_mqtt",
    title: ["MQTT broker", "MQTT 服务器"],
    description: ["Connections to another MQTT broker.", "到另一个 MQTT 服务器的连接。"],
    fields: &[
        Field::new("address", FieldKind::Text, ["Address", "地址"], ["HOST:PORT of the other broker.", "对端服务器的 HOST:PORT。"]).default("127.0.0.1:1883").required(),
        Field::new("pool_size", FieldKind::Number(1, 1_024), ["Connections", "连接数"],
            ["The most connections of each node. Without a random suffix there is one.", "每个节点的最大连接数。不加随机后缀时只有一个连接。"]).default("8"),
        Field::new("clientid", FieldKind::Text, ["Client id", "客户端 ID"], ["`${node}` is the name of the node.", "`${node}` 表示节点名称。"]).default("client"),
        Field::new("append", FieldKind::Flag, ["Random suffix", "随机后缀"], ["Gives each connection a client id of its own.", "使每个连接拥有自己的客户端 ID。"]).default("true"),
        Field::new("username", FieldKind::Text, ["User name", "用户名"], ["The login at the other broker.", "登录对端服务器的用户名。"]).default(""),
        Field::new("password", FieldKind::Password, ["Password", "密码"], ["The password of that login.", "该用户的密码。"]).default(""),
        Field::new("mountpoint", FieldKind::Text, ["Mount point", "挂载点"],
            ["A prefix of each topic. `${node}` is the name of the node.", "每个主题的前缀。`${node}` 表示节点名称。"]).default("bridge/aws/${node}/"),
        Field::new("disk_cache", FieldKind::Choice(&["on", "off"]), ["Buffer on disk", "磁盘缓冲"],
            ["Waiting messages survive a restart.", "等待中的消息在重启后仍然保留。"]).default("off"),
        Field::new("proto_ver", FieldKind::Choice(&["mqttv3", "mqttv4", "mqttv5"]), ["MQTT version", "MQTT 版本"],
            ["3.1, 3.1.1 or 5.0.", "3.1、3.1.1 或 5.0。"]).default("mqttv4"),
        Field::new("keepalive", FieldKind::Duration, ["Keep-alive", "保活时间"], ["The keep-alive of each connection.", "每个连接的保活时间。"]).default("60s"),
        Field::new("reconnect_interval", FieldKind::Duration, ["Reconnect interval", "重连间隔"],
            ["The longest pause between attempts to connect.", "两次连接尝试之间的最长间隔。"]).default("30s"),
        Field::new("retry_interval", FieldKind::Duration, ["Retry interval", "重试间隔"],
            ["Without an answer in this time, messages are repeated on a new connection.", "超过此时间没有应答，则通过新连接重发消息。"]).default("20s"),
        Field::new("bridge_mode", FieldKind::Flag, ["Bridge mode", "桥接模式"],
            ["Tells the other broker that the client is a bridge. Some brokers refuse it.", "告知对端此客户端是桥接。部分服务器会拒绝。"]).default("false"),
        Field::new("ssl", FieldKind::Flag, ["TLS", "TLS"], ["Connects with TLS 1.2 or 1.3.", "使用 TLS 1.2 或 1.3 连接。"]).default("false"),
        CACERTFILE, CERTFILE, KEYFILE,
        Field::new("ciphers", FieldKind::Text, ["Cipher suites", "加密套件"],
            ["No effect: the node offers its safe suites.", "不起作用：节点使用自身的安全套件。"]).default(CIPHERS),
        VERIFY,
        SERVER_NAME,
        Field::new("max_inflight", FieldKind::Number(1, 65_535), ["Inflight window", "飞行窗口"],
            ["The most unacknowledged messages of a connection.", "每个连接上未确认消息的最大数量。"]).default("32").advanced(),
        Field::new("static_clientids", FieldKind::Rows(&[
            Field::new("node", FieldKind::Text, ["Node", "节点"], ["The name of a node.", "节点名称。"]).required(),
            Field::new("clientid", FieldKind::Text, ["Client id", "客户端 ID"], ["The whole client id.", "完整的客户端 ID。"]).required(),
            Field::new("username", FieldKind::Text, ["User name", "用户名"], ["Empty: the login of the resource.", "留空则使用资源的登录信息。"]),
            Field::new("password", FieldKind::Password, ["Password", "密码"], ["The password of that login.", "该用户的密码。"]),
        ]), ["Fixed client ids", "固定客户端 ID"],
            ["One connection for each row, for a broker that admits only known ids. A node without a row cannot send.",
             "每行一个连接，用于只接受已知 ID 的服务器。没有对应行的节点无法发送。"]).advanced(),
        Field::new("clean_start", FieldKind::Flag, ["Clean start of sources", "数据源清除会话"],
            ["Only for the sources that name this resource as their `connection`.", "仅用于将此资源作为 `connection` 的数据源。"]).default("true").advanced(),
    ],
    open,
};

#[rustfmt::skip]
pub const DATA_TO_MQTT_BROKER: ActionType = ActionType {
    name: "data_to_mqtt_broker",
    app: "emqx_bridge_mqtt",
    category: "data_forward",
    for_events: "message.publish",
    title: ["Send to an MQTT broker", "发送到 MQTT 服务器"],
    description: ["Publishes the result at another broker.", "将结果发布到另一个服务器。"],
    resource_types: &["bridge_mqtt"],
    fields: &[
        Field::new("forward_topic", FieldKind::Text, ["Topic", "主题"],
            ["A template. Empty: the topic of the message. The mount point goes in front.", "模板。留空则使用消息的主题。挂载点加在其前。"]).default(""),
        Field::new("payload_tmpl", FieldKind::LongText, ["Payload", "消息内容"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则发送 JSON 格式的完整结果。"]).default(""),
        Field::new("qos", FieldKind::Choice(&["inherited_from_source_msg", "0", "1", "2"]), ["QoS", "QoS"],
            ["The QoS at the other broker. With `at_least_once` an inherited QoS is at least 1.", "发往对端服务器的 QoS。使用 `at_least_once` 时，沿用的 QoS 至少为 1。"]).default("inherited_from_source_msg").advanced(),
        Field::new("linked", FieldKind::Flag, ["Way back of a link", "集群连接的反方向"],
            ["Keeps the properties of the message, and marks it so that no `cluster_link` takes it from the other broker. Needs `mqttv5`.",
             "保留消息的属性并加上标记，使 `cluster_link` 不会再从对端服务器取回该消息。需要 `mqttv5`。"]).default("false").advanced(),
        Field::new("target_qos", FieldKind::Suggested(r#"[0, 1, 2, "${qos}"]"#), ["QoS by a placeholder", "按占位符的 QoS"],
            ["0, 1, 2 or a placeholder. It replaces `qos`.", "0、1、2 或占位符。设置后取代 `qos`。"]).advanced(),
        Field::new("target_retain", FieldKind::Suggested(r#"[true, false, "${flags.retain}"]"#), ["Retain", "保留"],
            ["true, false or a placeholder. Empty: the flag of the message.", "true、false 或占位符。留空则沿用消息的标志。"]).advanced(),
        DIALECT,
    ],
    behaviour: Behaviour::Send(compile),
};

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let address = Address::parse(config.text("address"))?;
    Mountpoint::new(config.text("mountpoint"), &environment.node)?;
    let tls = config.flag("ssl").then(|| environment.tls(config)).transpose()?;
    let server = address.server_settings(tls, config.duration("retry_interval"))?;
    let (client_id, appends) = (config.text("clientid").replace("${node}", &environment.node), config.flag("append"));
    let options = |(client_id, login): (String, &Params)| {
        let options = Options {
            version: parse_mqtt_version(config.text("proto_ver")),
            client_id,
            username: login.text("username").to_owned(),
            password: Secret::new(login.text("password").to_owned()),
            clean_start: true,
            session_expiry: Duration::ZERO,
            is_source: false,
            bridge_mode: config.flag("bridge_mode"),
            keep_alive: config.duration("keepalive"),
            inflight_max: config.number("max_inflight") as u16,
            reconnect_max: config.duration("reconnect_interval"),
            bridge: BridgeOptions::default(),
        };
        options.check().map(|()| options)
    };
    // Without a random suffix there is only one connection, as connections with the same client id would disconnect each
    // other.
    let count = if appends { config.number("pool_size") } else { 1 };
    let fixed: Vec<_> = config.rows("static_clientids").collect();
    let all: Vec<_> = if fixed.is_empty() {
        let id = || if appends { with_random_suffix(&client_id) } else { client_id.clone() };
        (0..count).map(|_| options((id(), config))).collect::<Result<_, _>>()?
    } else {
        let own = fixed.iter().filter(|row| row.text("node") == environment.node);
        let logins = own
            .map(|row| (row.text("clientid").to_owned(), if row.text("username").is_empty() { config } else { row }));
        logins.map(options).collect::<Result<_, _>>()?
    };
    if all.is_empty() {
        return Err(format!("static_clientids has no row for the node {}", environment.node));
    }
    // The first fixed client id also serves the sources.
    let client = |(at, options): (usize, Options)| {
        if at > 0 || fixed.is_empty() {
            return Arc::new(Client::new(server.clone(), options, None));
        }
        let options = Options {
            clean_start: config.flag("clean_start"),
            session_expiry: SESSION_EXPIRY,
            is_source: true,
            ..options
        };
        FixedSession::find((address.key(), options.client_id.clone())).create_client(server.clone(), options)
    };
    Ok(Arc::new(MqttSink {
        clients: all.into_iter().enumerate().map(client).collect(),
        is_v5: parse_mqtt_version(config.text("proto_ver")).is_v5(),
        echoes: ExpectedEchoes::for_broker(address.key()),
        no_local: None,
        own_echoes: None,
        sent: Arc::default(),
    }))
}

struct MqttForwardEncoder {
    broker: u64,
    mountpoint: Mountpoint,
    topic: Option<Template>,
    payload: Template,
    qos: Option<ConstantOrTemplate<QoS>>,
    /// The lowest QoS that a record takes from its message. With QoS 0 the other broker would confirm nothing.
    inherited_qos_min: QoS,
    retain: Option<ConstantOrTemplate<bool>>,
    dialect: Dialect,
    is_linked: bool,
}

fn compile(params: &Params, resource: &Params, environment: &Environment) -> Result<Box<dyn Encoder>, String> {
    let dialect = params.dialect();
    let template = |name, escape| -> Result<Template, String> {
        let template =
            params.template_in(dialect, params.text(name), escape).map_err(|why| format!("{name}: {why}"))?;
        Ok(if dialect.is_classic() { template } else { template.hiding_missing_values() })
    };
    let given = |name| Some(params.scalar(name)).filter(|text| !text.is_empty());
    let qos = given("target_qos").or_else(|| given("qos").filter(|text| text.parse::<u8>().is_ok()));
    let is_linked = params.flag("linked");
    if is_linked && !parse_mqtt_version(resource.text("proto_ver")).is_v5() {
        return Err("linked needs a resource with proto_ver mqttv5".into());
    }
    Ok(Box::new(MqttForwardEncoder {
        is_linked,
        broker: Address::parse(resource.text("address"))?.key(),
        mountpoint: Mountpoint::new(resource.text("mountpoint"), &environment.node)?,
        topic: (!params.text("forward_topic").is_empty())
            .then(|| template("forward_topic", Escape::Topic))
            .transpose()?,
        payload: template("payload_tmpl", Escape::Body)?,
        qos: qos.map(|text| ConstantOrTemplate::compile(&text, parse_qos, dialect)).transpose()?,
        inherited_qos_min: if params.is_at_least_once() { QoS::AtLeastOnce } else { QoS::AtMostOnce },
        retain: given("target_retain")
            .map(|text| ConstantOrTemplate::compile(&text, parse_retain, dialect))
            .transpose()?,
        dialect,
    }))
}

impl Encoder for MqttForwardEncoder {
    fn record_details(&self, data: &[u8]) -> serde_json::Value {
        let message = mqtt::message::decode(data).ok();
        message.map(|it| serde_json::json!({"qos": it.qos as u8, "retain": it.retain})).unwrap_or_default()
    }

    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let original = origin.message.as_ref();
        match &self.topic {
            Some(template) => template.render_for(origin.tenant(), result, out)?,
            None => out.extend(original.ok_or("forward_topic is empty, and the event has no message")?.topic.bytes()),
        }
        let topic = &self.mountpoint.mount(&String::from_utf8_lossy(out)).ok_or("the topic is too long")?;
        out.clear();
        if original.is_some_and(|message| mark::would_cause_loop(message, self.broker, None, topic)) {
            return Ok(());
        }
        // The properties of the original message describe a different payload. So only those that a rule selects are sent.
        let selected = result.get("pub_props").filter(|_| self.dialect == Dialect::Extended);
        let list = selected.map(PropertyList::from_object).unwrap_or_default();
        let qos = self.qos.as_ref().map(|qos| qos.value(result, out)).transpose()?;
        let retain = self.retain.as_ref().map(|retain| retain.value(result, out)).transpose()?;
        let message = MessageRef {
            topic,
            payload: b"",
            properties: list.properties(),
            qos: qos.or(original.map(|message| message.qos.max(self.inherited_qos_min))).unwrap_or(QoS::AtLeastOnce),
            retain: retain.unwrap_or(original.is_some_and(|message| message.retain)),
            created: original.map_or(Epoch(0), |message| message.created),
            expiry: list.expiry.filter(|_| original.is_some()),
            publisher: b"",
        };
        if self.is_linked {
            let mut payload = Vec::new();
            self.payload.render(result, &mut payload)?;
            let MessageRef { properties, expiry, .. } = *original.unwrap_or(&message);
            mark::encode_with_link_property(&MessageRef { payload: &payload, properties, expiry, ..message }, out);
            return Ok(());
        }
        message.encode_head(out);
        self.payload.render(result, out)
    }
}
