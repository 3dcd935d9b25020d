//! The source `kafka_consumer`. Each node is a member of the consumer group, so Kafka divides the partitions among them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use connectors::kafka::{Cluster, Consumer, ConsumerGroupOptions, Event, HealthCheck, IncomingMessage};
use mqtt::{Message, QoS};
use parking_lot::Mutex;
use rules::{Escape, Template, Value};

use super::mark::OriginMarker;
use super::resource::{
    BRIDGE_KAFKA, BROKER_NAME, KEEPALIVE, MECHANISM, REQUEST_TIMEOUT, SERVERS, USERNAME, check_topic,
    cluster_from_config, servers,
};
use crate::component::ResourceType;
use crate::delivery::{BoxFuture, Sink};
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, VERIFY};
use crate::form::{Field, FieldKind, Params, STRICT_SOURCE};
use crate::message_fields::plain_message;
use crate::sinks::servers::{PASSWORD, SSL};
use crate::source::{self, Source, SourceChannel};

#[rustfmt::skip]
pub const KAFKA_CONSUMER: ResourceType = ResourceType {
    name: "kafka_consumer",
    provider: BRIDGE_KAFKA.provider,
    title: ["Kafka consumer", "Kafka 消费者"],
    description: ["Publishes the records of Kafka topics here. It needs no rule.", "将 Kafka 主题中的记录发布到本集群，无需规则。"],
    fields: &[
        SERVERS,
        Field::new("group_id", FieldKind::Text, ["Consumer group", "消费者组"],
            ["Kafka keeps the position under this name.", "Kafka 以此名称保存消费位置。"]).default("flockmq").required(),
        Field::new("topic_mapping", FieldKind::Rows(&[
                Field::new("kafka_topic", FieldKind::Text, ["Kafka topic", "Kafka 主题"], ["A name.", "名称。"]).required(),
                Field::new("mqtt_topic", FieldKind::Text, ["MQTT topic", "MQTT 主题"], ["A template.", "模板。"]).required(),
                Field::new("qos", FieldKind::Number(0, 2), ["QoS", "QoS"], ["0, 1 or 2.", "0、1 或 2。"]).default("1"),
                Field::new("payload_tmpl", FieldKind::Text, ["Payload", "消息内容"],
                    ["A template. Empty: the whole record as JSON.", "模板。留空则发送 JSON 格式的完整记录。"]).default("${value}"),
            ]), ["Topics", "主题映射"],
            ["Templates have `key`, `value`, `headers`, `topic`, `partition`, `offset` and `ts`.",
             "模板可使用 `key`、`value`、`headers`、`topic`、`partition`、`offset` 和 `ts`。"]).required(),
        Field::new("offset_reset_policy", FieldKind::Choice(&["latest", "earliest"]), ["Start", "起始位置"],
            ["The position in a partition that the group has never read.", "消费者组从未读取过某分区时的起点。"]).default("latest"),
        STRICT_SOURCE, MECHANISM, USERNAME, PASSWORD, KEEPALIVE, SSL, CACERTFILE, CERTFILE, KEYFILE, VERIFY, BROKER_NAME, REQUEST_TIMEOUT,
    ],
    open,
};

/// Delay before the Kafka consumer is restarted after a fatal error.
const RESTART_PAUSE: Duration = Duration::from_secs(5);

struct KafkaSource {
    cluster: Cluster,
    group: ConsumerGroupOptions,
    mappings: Arc<[TopicMapping]>,
    probe: HealthCheck,
    /// The error that keeps this node from working as a member of the consumer group.
    refusal: Mutex<Option<String>>,
}

struct TopicMapping {
    kafka_topic: String,
    publisher: String,
    topic: Template,
    qos: QoS,
    payload: Template,
}

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let (cluster, mark) = (cluster_from_config(config, environment)?, OriginMarker::new(&servers(config)?));
    let mappings: Result<Arc<[_]>, _> =
        config.rows("topic_mapping").map(|row| TopicMapping::new(&row, config, &mark)).collect();
    let mappings = mappings.map_err(|why| format!("topic_mapping: {why}"))?;
    let topics = BTreeSet::from_iter(mappings.iter().map(|mapping| mapping.kafka_topic.clone()));
    let group = ConsumerGroupOptions {
        id: config.text("group_id").trim().to_owned(),
        topics: Vec::from_iter(topics),
        starts_at_end: config.text("offset_reset_policy") == "latest",
    };
    if group.topics.is_empty() {
        return Err("topic_mapping needs a row".into());
    }
    if !(1..=255).contains(&group.id.len()) || group.id.contains(char::is_control) {
        return Err("group_id must have 1 to 255 bytes, and no control character".into());
    }
    let probe = HealthCheck::new(cluster.clone(), &group.topics);
    Ok(source::into_resource(KafkaSource { cluster, group, mappings, probe, refusal: Mutex::default() }))
}

impl Source for KafkaSource {
    fn run<'a>(&'a self, channel: &'a Arc<SourceChannel>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            loop {
                match Consumer::start(&self.cluster, &self.group, self.message_converter(channel.clone())) {
                    Ok(consumer) => self.consume(consumer, channel).await,
                    Err(why) => self.set_group_error(Some(why), channel),
                }
                channel.set_active(false);
                if tokio::time::timeout(RESTART_PAUSE, channel.wait_for_stop()).await.is_ok() {
                    return;
                }
            }
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async {
            self.probe.check().await?;
            self.refusal.lock().clone().map_or(Ok(()), Err)
        })
    }
}

impl KafkaSource {
    /// Runs until the source ends or the consumer has failed.
    async fn consume(&self, mut consumer: Consumer<Message>, channel: &SourceChannel) {
        loop {
            let event = tokio::select! {
                biased;
                () = channel.wait_for_stop() => None,
                event = consumer.next() => event,
            };
            match event {
                None => return consumer.leave().await,
                Some(Event::Batch(messages)) => {
                    channel.publish(&messages).await;
                    consumer.acknowledge();
                    self.set_group_error(None, channel);
                }
                Some(Event::Assigned(partitions)) => {
                    channel.set_active(partitions > 0);
                    self.set_group_error(None, channel);
                }
                Some(Event::Refused(why)) => self.set_group_error(Some(why), channel),
            }
        }
    }

    fn set_group_error(&self, refusal: Option<String>, channel: &SourceChannel) {
        if refusal.is_some() != std::mem::replace(&mut *self.refusal.lock(), refusal).is_some() {
            channel.request_health_check();
        }
    }

    fn message_converter(
        &self,
        channel: Arc<SourceChannel>,
    ) -> impl FnMut(&IncomingMessage<'_>, &mut Vec<Message>) + use<> {
        let (mappings, mut scratch) = (self.mappings.clone(), Vec::new());
        move |record, messages| {
            let (columns, IncomingMessage { topic, partition, offset, .. }) = (record_columns(record), record);
            if let missed @ 1.. = record.missed {
                let why = format!(
                    "{topic}, partition {partition}: Kafka has deleted {missed} unread records before offset {offset}"
                );
                channel.count_lost(missed, why);
            }
            for mapping in mappings.iter().filter(|mapping| mapping.kafka_topic == *topic) {
                match mapping.build_message(&columns, &mut scratch) {
                    Ok(message) => messages.push(message),
                    Err(why) => channel.count_failed(format!("{topic}, partition {partition}, offset {offset}: {why}")),
                }
            }
        }
    }
}

impl TopicMapping {
    fn new(row: &Params, config: &Params, mark: &OriginMarker) -> Result<TopicMapping, String> {
        let kafka_topic = row.text("kafka_topic").trim();
        check_topic(kafka_topic.as_bytes())?;
        Ok(TopicMapping {
            kafka_topic: kafka_topic.to_owned(),
            publisher: mark.publisher(kafka_topic),
            topic: config.template(row.text("mqtt_topic"), Escape::Topic)?,
            qos: QoS::from_bits(row.number("qos") as u8).unwrap_or(QoS::AtLeastOnce),
            payload: config.template(row.text("payload_tmpl"), Escape::Body)?,
        })
    }

    fn build_message(&self, columns: &Value<'_>, scratch: &mut Vec<u8>) -> Result<Message, String> {
        scratch.clear();
        self.topic.render(columns, scratch)?;
        let topic_bytes = scratch.len();
        self.payload.render(columns, scratch)?;
        let (topic, payload) = scratch.split_at(topic_bytes);
        let topic = str::from_utf8(topic).map_err(|_| "the topic is not UTF-8")?;
        Ok(plain_message(&self.publisher, topic, self.qos, payload, platform::Clock::epoch()).to_message())
    }
}

/// The columns of a Kafka record for templates. A missing key or value becomes an empty text.
fn record_columns<'a>(record: &IncomingMessage<'a>) -> Value<'a> {
    let text = |bytes: &'a [u8]| Value::Text(bytes.into());
    Value::object([
        ("key", text(record.key.unwrap_or_default())),
        ("value", text(record.value.unwrap_or_default())),
        ("headers", Value::object(record.headers().map(|(name, value)| (name, text(value))))),
        ("topic", text(record.topic.as_bytes())),
        ("partition", Value::Int(record.partition.into())),
        ("offset", Value::Int(record.offset)),
        ("ts", record.timestamp.map_or(Value::Null, Value::Int)),
    ])
}
