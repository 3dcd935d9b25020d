//! The action `data_to_kafka`.

use std::sync::Arc;
use std::time::Duration;

use connectors::kafka::{Acks, Cluster, PartitionStrategy, ProducerOptions};
use rules::{Escape, Template, Value};

use super::headers::Headers;
use super::mark::OriginMarker;
use super::producing::KafkaSink;
use super::resource::{BRIDGE_KAFKA, check_topic, cluster_from_config, producer_options, servers};
use crate::component::{ActionType, Behaviour, Encoder, ResultOrigin};
use crate::delivery::Sink;
use crate::environment::Environment;
use crate::form::{Field, FieldKind, Params};
use crate::sinks::data::{Format, PartWriter};

#[rustfmt::skip]
pub const DATA_TO_KAFKA: ActionType = ActionType {
    name: "data_to_kafka",
    app: BRIDGE_KAFKA.provider,
    category: "data_forward",
    for_events: "$any",
    title: ["Data to Kafka", "发送到 Kafka"],
    description: ["Writes each result to a Kafka topic.", "将每个结果写入 Kafka 主题。"],
    resource_types: &[BRIDGE_KAFKA.name],
    fields: &[
        Field::new("topic", FieldKind::Text, ["Kafka topic", "Kafka 主题"], ["A name or a template.", "名称或模板。"]).required(),
        Field::new("payload_tmpl", FieldKind::LongText, ["Value", "消息内容"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则发送 JSON 格式的完整结果。"]).default(""),
        Field::new("key", FieldKind::Text, ["Key", "消息键"],
            ["`none`, `topic`, `clientid`, `username` or a template. Not set: `clientid`, unless the strategy ignores keys.",
             "`none`、`topic`、`clientid`、`username` 或模板。未设置时为 `clientid`，除非分区策略不使用键。"]),
        Field::new("strategy", FieldKind::Choice(&["auto", "random", "roundrobin", "key_dispatch", "first_key_dispatch"]), ["Partition", "分区策略"],
            ["`key_dispatch`, or `first_key_dispatch`, keeps the order of a key. `auto` does so unless the key is `none`.",
             "`key_dispatch`（旧名称 `first_key_dispatch`）保持同一键的顺序。除非键为 `none`，`auto` 也是如此。"]).default("auto"),
        Field::new("required_acks", FieldKind::Choice(&["all_isr", "leader_only", "none"]), ["Acknowledgements", "确认方式"],
            ["The brokers that have a record when it counts as delivered.", "记录被视为已送达时，须已收到它的 broker。"]).default("all_isr"),
        Field::new("type", FieldKind::Choice(&["async", "sync"]), ["Type", "类型"],
            ["`sync` delays the PUBACK until Kafka has answered.", "`sync` 将 PUBACK 推迟到 Kafka 应答之后。"]).default("async"),
        Field::new("kafka_headers", FieldKind::Text, ["Headers", "消息头"],
            ["A placeholder for an object or for an array of `{key, value}`, such as `${pub_props.User-Property}`.",
             "指向对象或 `{key, value}` 数组的占位符，例如 `${pub_props.User-Property}`。"]),
        Field::new("kafka_ext_headers", FieldKind::Rows(&[
                Field::new("key", FieldKind::Text, ["Name", "名称"], ["A template.", "模板。"]).required(),
                Field::new("value", FieldKind::Text, ["Value", "值"], ["A template.", "模板。"]).default(""),
            ]), ["Further headers", "附加消息头"], ["Names and values are templates.", "名称和值均为模板。"]).default("[]"),
        Field::new("kafka_header_value_encode_mode", FieldKind::Choice(&["NONE", "JSON"]), ["Encoding of headers", "消息头编码"],
            ["`NONE` writes values as text, and leaves out objects and arrays.", "`NONE` 以文本写入值，并略去对象和数组。"]).default("NONE"),
        Field::new("cache_mode", FieldKind::Choice(&["Memory", "Disk", "Memory+Disk"]), ["Cache mode", "缓存模式"],
            ["The place of the buffer, unless `buffer_mode` is set. `Memory+Disk` is `Disk`.", "缓冲区的位置，除非设置了 `buffer_mode`。`Memory+Disk` 等同于 `Disk`。"]).default("Memory"),
        Field::new("max_total_bytes", FieldKind::Bytes, ["Cache size", "缓存大小"],
            ["The limit of the buffer, unless `max_buffer_bytes` is set.", "缓冲区的上限，除非设置了 `max_buffer_bytes`。"]),
        Field::new("partition_count_refresh_interval", FieldKind::Duration, ["Partition refresh", "分区刷新间隔"],
            ["New partitions are found at this interval, at least each hour.", "按此间隔发现新分区，至少每小时一次。"]).default("60s"),
        Field::new("max_buffer_bytes", FieldKind::Bytes, ["Buffer size", "缓冲区大小"], ["Empty: `max_total_bytes`, or the default of all buffers.", "留空则使用 `max_total_bytes`，或所有缓冲区的默认值。"]).advanced(),
        Field::new("segments_bytes", FieldKind::Bytes, ["Segment size", "分段大小"],
            ["No effect: a file of the buffer has about 1 MB.", "不起作用：缓冲区的每个文件约为 1 MB。"]).default("100MB").advanced(),
    ],
    behaviour: Behaviour::Send(compile),
};

const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

struct KafkaEncoder {
    /// The Kafka cluster. `None` while this node lacks a file of the resource, in which case records stay buffered.
    cluster: Option<Cluster>,
    options: ProducerOptions,
    mark: OriginMarker,
    topic: Template,
    /// Whether the topic may begin with `_`, as internal topics do. Only the rule's author may choose that, not a device.
    allows_internal_topic: bool,
    key: KeySource,
    value: Template,
    headers: Headers,
}

enum KeySource {
    None,
    ClientId,
    Topic,
    Username,
    Template(Template),
}

pub(super) fn compile(
    params: &Params,
    resource: &Params,
    environment: &Environment,
) -> Result<Box<dyn Encoder>, String> {
    let options = action_producer_options(params, resource)?;
    let key = match params.text("key") {
        _ if !params.0.contains_key("key") && options.strategy == PartitionStrategy::Key => KeySource::ClientId,
        "" | "none" => KeySource::None,
        "clientid" => KeySource::ClientId,
        "topic" => KeySource::Topic,
        "username" => KeySource::Username,
        text => KeySource::Template(params.template(text, Escape::Plain)?),
    };
    if options.strategy == PartitionStrategy::Key && matches!(key, KeySource::None) {
        return Err("key_dispatch needs a key".into());
    }
    let name = params.text("topic").trim();
    let (topic, mut sample) = (params.template(name, Escape::Plain)?, Vec::new());
    topic.render(&Value::Missing, &mut sample).and_then(|()| check_topic(&sample))?;
    Ok(Box::new(KafkaEncoder {
        cluster: cluster_from_config(resource, environment).ok(),
        options,
        mark: OriginMarker::new(&servers(resource)?),
        topic,
        allows_internal_topic: name.starts_with('_'),
        key,
        value: params.template(params.text("payload_tmpl"), Escape::Body)?,
        headers: Headers::compile(params)?,
    }))
}

pub(super) fn action_producer_options(params: &Params, resource: &Params) -> Result<ProducerOptions, String> {
    Ok(ProducerOptions {
        acks: match params.text("required_acks") {
            "none" if params.is_at_least_once() => {
                return Err("at_least_once needs a confirmation: required_acks cannot be none".into());
            }
            "none" => Acks::None,
            "leader_only" => Acks::Leader,
            _ => Acks::All,
        },
        strategy: match params.text("strategy") {
            "random" => PartitionStrategy::Random,
            "auto" if params.0.get("key").is_some_and(|key| key == "" || key == "none") => PartitionStrategy::Random,
            "roundrobin" => PartitionStrategy::RoundRobin,
            _ => PartitionStrategy::Key,
        },
        refresh_interval: match params.duration("partition_count_refresh_interval") {
            Duration::ZERO => REFRESH_INTERVAL_MAX,
            interval => interval.clamp(Duration::from_secs(1), REFRESH_INTERVAL_MAX),
        },
        // A device must not be able to create topics.
        creates_topics: !params.text("topic").contains("${"),
        ..producer_options(resource)?
    })
}

impl Encoder for KafkaEncoder {
    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut parts = PartWriter::new(Format::Kafka, out);
        parts.write_part_with(|out| self.write_topic(result, origin, out))?;
        parts.write_part_with(|out| self.key.write(result, origin, out))?;
        parts.write_part_with(|out| self.value.render(result, out))?;
        self.headers.write(result, origin, &mut parts)
    }

    fn record_details(&self, data: &[u8]) -> serde_json::Value {
        let Some(record) = super::producing::decode(data, 0) else { return serde_json::Value::Null };
        let headers: serde_json::Value =
            record.headers.map(|(name, value)| (name, String::from_utf8_lossy(value))).collect();
        serde_json::json!({"key": record.key.map(String::from_utf8_lossy), "headers": headers})
    }

    fn sink(&self, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        self.cluster.clone().map_or(resource, |cluster| Arc::new(KafkaSink::new(cluster, self.options.clone())))
    }
}

impl KafkaEncoder {
    fn write_topic(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        self.topic.render(result, out)?;
        let topic = &out[start..];
        if topic.starts_with(b"_") && !self.allows_internal_topic {
            return Err("a value would begin the Kafka topic with \"_\"".into());
        }
        if origin.message.is_some_and(|message| self.mark.is_from_kafka_topic(&message, topic)) {
            return Err("the message came from this Kafka topic, and would loop".into());
        }
        check_topic(topic)
    }
}

impl KeySource {
    /// Writes the Kafka key. The client id or the topic is taken from the event if the rule does not select it.
    fn write(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let (column, of_event) = match self {
            KeySource::None => return Ok(()),
            KeySource::Template(template) => return template.render(result, out),
            KeySource::ClientId => ("clientid", origin.client_id),
            KeySource::Topic => ("topic", origin.message.map_or("", |message| message.topic)),
            KeySource::Username => ("username", ""),
        };
        match result.get(column) {
            None | Some(Value::Missing) => out.extend_from_slice(of_event.as_bytes()),
            Some(value) => out.extend_from_slice(&value.to_text()),
        }
        Ok(())
    }
}
