//! The resource `mqtt_subscriber`: fixed subscriptions at another broker. Received messages are handled as in a bridge.

use std::sync::Arc;

use connectors::mqtt::{Consumer, Subscriptions};
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use mqtt::{Message, QoS};
use xxhash_rust::xxh3::xxh3_64;

use super::remote::fields::{ADDRESS, KEEPALIVE, PASSWORD, RECONNECT_INTERVAL, SESSION_EXPIRY, SSL, USERNAME};
use super::remote::{RemoteSession, watch_connection};
use crate::bridge::receiver::BridgeReceiver;
use crate::component::ResourceType;
use crate::delivery::{BoxFuture, Sink};
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use crate::sinks::mqtt::subscribed::RemoteFilterFile;
use crate::sinks::mqtt::target::{Mountpoint, parse_filter, parse_mqtt_version};
use crate::source::election::Election;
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
        KEEPALIVE, RECONNECT_INTERVAL, SESSION_EXPIRY, SSL, CACERTFILE, CERTFILE, KEYFILE, VERIFY, SERVER_NAME,
    ],
    open,
};

struct Subscriber {
    remote: RemoteSession,
    subscriptions: Subscriptions,
    mountpoint: Mountpoint,
    appends: bool,
}

struct PublishingConsumer {
    receiver: Arc<BridgeReceiver>,
    channel: Arc<SourceChannel>,
}

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let subscription = |row: Params| {
        parse_filter(row.text("topic"))?;
        let options = SubscriptionOptions {
            qos: QoS::from_bits(row.number("qos") as u8).unwrap_or_default(),
            no_local: false,
            retain_as_published: true,
            retain_handling: RetainHandling::IfNew,
        };
        Ok((row.text("topic").to_owned(), options))
    };
    let subscriptions: Subscriptions =
        config.rows("subscription_opts").map(subscription).collect::<Result<_, String>>()?;
    if subscriptions.is_empty() {
        return Err("subscription_opts has no topic".into());
    }
    let (client_id, appends) = (config.text("clientid"), config.flag("append"));
    if client_id.contains("${node}") || (client_id.is_empty() && !appends) {
        return Err("clientid must not be empty or contain ${node}, as all nodes use one session".into());
    }
    Ok(source::into_resource(Subscriber {
        remote: RemoteSession::new(
            config,
            environment,
            parse_mqtt_version(config.text("proto_ver")),
            client_id.to_owned(),
        )?,
        subscriptions,
        mountpoint: Mountpoint::new(config.text("mountpoint"), &environment.node)?,
        appends,
    }))
}

impl Source for Subscriber {
    fn run<'a>(&'a self, channel: &'a Arc<SourceChannel>) -> BoxFuture<'a, ()> {
        Box::pin(async {
            // A standby node also records the subscribed filters, because it may become the active node later.
            RemoteFilterFile::load(&channel.node, &channel.id, &self.subscriptions).await;
            self.remote.run(&Election::new(channel), || self.serve(channel)).await;
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.remote.check())
    }
}

impl Subscriber {
    async fn serve(&self, channel: &Arc<SourceChannel>) {
        let SourceChannel { id, node, .. } = &**channel;
        let subscribed = RemoteFilterFile::load(node, id, &self.subscriptions).await;
        let receiver =
            Arc::new(BridgeReceiver::new(id, self.remote.broker, &self.mountpoint, id.clone(), node, Arc::default()));
        receiver.set_echo_filters(self.subscriptions.keys().cloned().collect());
        let suffix = if self.appends { format!("_{:012x}", xxh3_64(id.as_bytes()) >> 16) } else { String::new() };
        let client = self.remote.create_client(
            &suffix,
            Arc::new(PublishingConsumer { receiver: receiver.clone(), channel: channel.clone() }),
        );
        client.subscribe(self.subscriptions.clone());
        client.set_removes_unknown_filters(true);
        tokio::join!(
            subscribed.sync_with_client(&client),
            receiver.announce_periodically(),
            watch_connection(&client, channel)
        );
    }
}

impl Consumer for PublishingConsumer {
    fn consume(self: Arc<Self>, mut messages: Vec<Message>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let received = messages.len();
            self.receiver.drop_echoes(&mut messages).await;
            self.channel.count_skipped(received - messages.len());
            let mount = |message: &Message| {
                self.receiver
                    .add_mountpoint_and_origin(&message.view())
                    .map_err(|why| self.channel.count_failed(why.into()))
                    .ok()
            };
            self.channel.publish(&messages.iter().filter_map(mount).collect::<Vec<_>>()).await;
        })
    }
}
