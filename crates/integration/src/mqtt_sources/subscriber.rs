//! The resource `mqtt_subscriber`: fixed subscriptions at another broker. Received messages are handled as in a bridge.

use std::collections::BTreeMap;
use std::sync::Arc;

use connectors::mqtt::Subscriptions;
use mqtt::QoS;
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use xxhash_rust::xxh3::xxh3_64;

use super::fixed_id::{FixedIdSource, session_key};
use super::remote::RemoteSession;
use super::remote::fields::{ADDRESS, KEEPALIVE, PASSWORD, RECONNECT_INTERVAL, SESSION_EXPIRY, SSL, USERNAME};
use crate::component::ResourceType;
use crate::definition::Resource;
use crate::delivery::{BoxFuture, Sink};
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params, STRICT_SOURCE};
use crate::link::Link;
use crate::link::fixed_session::{DeclaredSources, FixedSession};
use crate::link::receiver::{Receiver, Route};
use crate::link::subscribed::RemoteFilterFile;
use crate::link::target::{Mountpoint, parse_filter, parse_mqtt_version, with_random_suffix};
use crate::source::{self, Source, SourceChannel};

#[rustfmt::skip]
pub const MQTT_SUBSCRIBER: ResourceType = ResourceType {
    name: "mqtt_subscriber",
    provider: "emqx_bridge_mqtt",
    title: ["Source: MQTT broker", "数据源：MQTT 服务器"],
    description: ["Subscribes at another MQTT broker, and publishes its messages here.", "在另一个 MQTT 服务器上订阅，并在本集群发布收到的消息。"],
    fields: &[
        ADDRESS,
        Field::new("subscription_opts", FieldKind::Rows(&[
            Field::new("topic", FieldKind::Text, ["Topic", "主题"], ["A topic filter.", "主题过滤器。"]).required(),
            Field::new("qos", FieldKind::Number(0, 2), ["QoS", "QoS"], ["The highest QoS.", "最高 QoS。"]).default("1"),
        ]), ["Subscriptions", "订阅"], ["The subscriptions at the other broker.", "在对端服务器上的订阅。"]).required(),
        Field::new("clientid", FieldKind::Text, ["Client id", "客户端 ID"], ["All nodes use the same one.", "所有节点使用同一个 ID。"]).default("client"),
        Field::new("append", FieldKind::Flag, ["Suffix", "后缀"],
            ["Appends a hash of the resource's id to the client id.", "在客户端 ID 后追加资源 ID 的哈希值。"]).default("true"),
        USERNAME,
        PASSWORD,
        Field::new("proto_ver", FieldKind::Choice(&["mqttv3", "mqttv4", "mqttv5"]), ["MQTT version", "MQTT 版本"],
            ["3.1, 3.1.1 or 5.0.", "3.1、3.1.1 或 5.0。"]).default("mqttv5"),
        Field::new("mountpoint", FieldKind::Text, ["Mount point", "挂载点"], ["A prefix of each topic in this cluster.", "本集群中每个主题的前缀。"]).advanced(),
        Field::new("connection", FieldKind::Text, ["Connection", "连接"],
            ["The id of a `bridge_mqtt` resource. Its address, login, client id, version and TLS settings replace those here.",
             "`bridge_mqtt` 资源的 ID。其地址、登录信息、客户端 ID、版本和 TLS 设置将取代此处的设置。"]).advanced(),
        Field::new("clean_start", FieldKind::Flag, ["Clean start", "清除会话"],
            ["The other broker keeps no messages while there is no connection. The suffix of the client id is random then.",
             "没有连接时，对端服务器不保留消息。此时客户端 ID 的后缀是随机的。"]).default("false").advanced(),
        Field::new("keep_echoes", FieldKind::Flag, ["Take own messages", "接收自己的消息"],
            ["Also takes the messages that this cluster has sent to the other broker.", "同时接收本集群发往对端服务器的消息。"]).default("false").advanced(),
        Field::new("source_name", FieldKind::Text, ["Name for rules", "规则中的名称"],
            ["The messages are not published. Rules read them with `FROM \"$sources/NAME\"`.", "消息不会被发布。规则通过 `FROM \"$sources/NAME\"` 读取。"]).advanced(),
        Field::new("local_topic", FieldKind::Text, ["Local topic", "本地主题"],
            ["With `source_name`: a template for a topic to which each message is published too.", "配合 `source_name` 使用：每条消息还会发布到此模板给出的主题。"]).advanced(),
        Field::new("local_qos", FieldKind::Suggested(r#"[0, 1, 2, "${qos}"]"#), ["Local QoS", "本地 QoS"],
            ["Its QoS. Empty: that of the message.", "其 QoS。留空则沿用消息的 QoS。"]).advanced(),
        Field::new("local_retain", FieldKind::Suggested(r#"[true, false, "${retain}"]"#), ["Local retain", "本地保留"],
            ["Its retain flag. Empty: that of the message.", "其保留标志。留空则沿用消息的标志。"]).advanced(),
        Field::new("local_payload", FieldKind::LongText, ["Local payload", "本地消息内容"],
            ["A template for its payload. Empty: all columns as JSON.", "其消息内容的模板。留空则发送 JSON 格式的所有列。"]).advanced(),
        STRICT_SOURCE, KEEPALIVE, RECONNECT_INTERVAL, SESSION_EXPIRY, SSL, CACERTFILE, CERTFILE, KEYFILE, VERIFY, SERVER_NAME,
    ],
    open,
};

struct Subscriber {
    remote: RemoteSession,
    /// If set, `remote` never connects.
    fixed: Option<FixedIdSource>,
    subscriptions: Subscriptions,
    appends: bool,
    keeps_echoes: bool,
    route: Route,
}

/// Tells the sessions of fixed client ids their sources. Call it before the resources are opened.
pub(crate) fn declare_fixed_sessions(resources: &[Resource], node: &str) {
    let mut all = BTreeMap::<_, DeclaredSources>::new();
    for resource in resources.iter().filter(|it| !it.disabled) {
        let Some(key) = session_key(&resource.shown_config(), node) else { continue };
        let config = resource.connection().and_then(|_| resource.config.complete(MQTT_SUBSCRIBER.fields).ok());
        all.entry(key)
            .or_default()
            .extend(config.and_then(|it| Some((resource.id.clone(), read_subscriptions(&it).ok()?))));
    }
    FixedSession::declare_all(all);
}

fn read_subscriptions(config: &Params) -> Result<Subscriptions, String> {
    let subscription = |row: Params| {
        parse_filter(row.text("topic"))?;
        let options = SubscriptionOptions {
            qos: QoS::from_bits(row.number("qos") as u8).unwrap_or_default(),
            no_local: false,
            retain_as_published: config.text("source_name").is_empty(),
            retain_handling: RetainHandling::IfNew,
        };
        Ok((row.text("topic").to_owned(), options))
    };
    config.rows("subscription_opts").map(subscription).collect()
}

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let subscriptions = read_subscriptions(config)?;
    if subscriptions.is_empty() {
        return Err("subscription_opts has no topic".into());
    }
    let (client_id, appends) = (config.text("clientid"), config.flag("append"));
    if client_id.contains("${node}") || (client_id.is_empty() && !appends) {
        return Err("clientid must not be empty or contain ${node}, as all nodes use one session".into());
    }
    let source_name = config.text("source_name");
    Ok(source::into_resource(Subscriber {
        remote: RemoteSession::new(
            config,
            environment,
            parse_mqtt_version(config.text("proto_ver")),
            client_id.to_owned(),
        )?,
        fixed: FixedIdSource::new(config, &environment.node, &subscriptions)?,
        subscriptions,
        appends,
        keeps_echoes: config.flag("keep_echoes"),
        route: Route {
            mountpoint: Mountpoint::new(config.text("mountpoint"), &environment.node)?,
            for_rules: (!source_name.is_empty()).then(|| (source_name.to_owned(), config.text("address").to_owned())),
            ..Route::default()
        },
    }))
}

impl Source for Subscriber {
    fn run<'a>(&'a self, channel: &'a Arc<SourceChannel>) -> BoxFuture<'a, ()> {
        Box::pin(async {
            if let Some(fixed) = &self.fixed {
                let receiver = self.create_receiver(channel);
                tokio::select! {
                    () = receiver.clone().announce_periodically() => return,
                    () = fixed.run(channel, receiver) => return,
                }
            }
            RemoteFilterFile::load(channel, &self.remote.options, &self.subscriptions).await;
            self.remote.run(channel, || self.open_link(channel.clone())).await;
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        match &self.fixed {
            Some(fixed) => Box::pin(fixed.check()),
            None => Box::pin(self.remote.check()),
        }
    }
}

impl Subscriber {
    fn create_receiver(&self, channel: &Arc<SourceChannel>) -> Arc<Receiver> {
        let SourceChannel { id, node, .. } = &**channel;
        // If each node subscribes, each gets its own echo of a message.
        let is_on_each_node = self.fixed.as_ref().is_some_and(|fixed| !fixed.is_elected);
        let listener = if is_on_each_node { format!("{}/{id}", node.name()) } else { id.clone() };
        let route = Route { name: id.clone(), broker: self.remote.broker, ..self.route.clone() };
        let receiver = Receiver::new(channel, route, listener, self.remote.options.version.is_v5());
        if !self.keeps_echoes {
            receiver.set_echo_filters(self.subscriptions.keys().cloned().collect());
        }
        receiver
    }

    async fn open_link(&self, channel: Arc<SourceChannel>) -> Link {
        let (mut options, receiver) = (self.remote.options.clone(), self.create_receiver(&channel));
        options.client_id += &match (self.appends, options.clean_start) {
            (true, true) => with_random_suffix(""),
            (true, false) => format!("_{:012x}", xxh3_64(channel.id.as_bytes()) >> 16),
            (false, _) => String::new(),
        };
        let report = move |_: &_| channel.request_health_check();
        let link = Link::subscribe((&self.remote.server, options), &receiver, &self.subscriptions, report).await;
        link.client.set_removes_unknown_filters(true);
        link
    }
}
