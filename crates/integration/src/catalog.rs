//! All types of resources and actions. A sink has one row in each list.

use crate::component::{ActionType, Behaviour, ResourceType};
use crate::form::{DIALECT, Field, FieldKind, STRICT};
use crate::{mqtt_sources, sinks};

#[rustfmt::skip]
pub static RESOURCE_TYPES: &[&ResourceType] = &[
    #[cfg(feature = "kafka")]
    &sinks::kafka::BRIDGE_KAFKA,
    #[cfg(feature = "kafka")]
    &sinks::kafka::KAFKA_CONSUMER,
    &sinks::sql::BACKEND_CLICKHOUSE,
    &sinks::sql::BACKEND_MYSQL,
    &sinks::sql::BACKEND_PGSQL,
    &sinks::sql::BACKEND_TIMESCALE,
    &sinks::sql::TIMESCALEDB,
    &sinks::mqtt::BRIDGE_MQTT,
    &mqtt_sources::CLUSTER_LINK,
    &mqtt_sources::MQTT_SUBSCRIBER,
    &sinks::http::WEB_HOOK,
    &sinks::redis::SINGLE,
    &sinks::redis::SENTINEL,
    &sinks::redis::CLUSTER,
    #[cfg(feature = "mongo")]
    &sinks::mongo::SINGLE,
    #[cfg(feature = "mongo")]
    &sinks::mongo::REPLICA_SET,
    #[cfg(feature = "mongo")]
    &sinks::mongo::SHARDED,
    #[cfg(feature = "rabbit")]
    &sinks::rabbit::BRIDGE_RABBIT,
    &sinks::influx::BACKEND_INFLUXDB_HTTP,
    &sinks::influx::BACKEND_INFLUXDB_HTTP_V2,
    &sinks::object::BACKEND_S3,
    &sinks::object::BACKEND_FILE,
];

#[rustfmt::skip]
pub static ACTION_TYPES: &[&ActionType] = &[
    #[cfg(feature = "kafka")]
    &sinks::kafka::DATA_TO_KAFKA,
    &sinks::sql::DATA_TO_CLICKHOUSE,
    &sinks::sql::DATA_TO_MYSQL,
    &sinks::sql::DATA_TO_PGSQL,
    &sinks::sql::DATA_TO_TIMESCALEDB,
    &sinks::mqtt::DATA_TO_MQTT_BROKER,
    &sinks::http::DATA_TO_WEBSERVER,
    &sinks::redis::DATA_TO_REDIS,
    #[cfg(feature = "mongo")]
    &sinks::mongo::DATA_TO_MONGO,
    #[cfg(feature = "rabbit")]
    &sinks::rabbit::DATA_TO_RABBIT,
    &sinks::influx::DATA_TO_INFLUXDB,
    &sinks::object::DATA_TO_S3,
    &sinks::object::DATA_TO_FILE,
    &DO_NOTHING,
    &INSPECT,
    &REPUBLISH,
    &SHARED,
];

pub fn resource_type(name: &str) -> Result<&'static ResourceType, String> {
    RESOURCE_TYPES.iter().copied().find(|row| row.name == name).ok_or_else(|| match name {
        "bridge_rpc" => "bridge_rpc needs Erlang RPC, which FlockMQ does not speak: use bridge_mqtt with the MQTT address of the other broker".into(),
        _ => unknown_type_error("resource type", name, RESOURCE_TYPES.iter().map(|row| row.name)),
    })
}

pub fn action_type(name: &str) -> Result<&'static ActionType, String> {
    let found = ACTION_TYPES.iter().copied().find(|row| row.name == name);
    found.ok_or_else(|| unknown_type_error("action", name, ACTION_TYPES.iter().map(|row| row.name)))
}

/// In the error for an unknown type, this text precedes the list of the known types.
pub const BEFORE_KNOWN: &str = "; there are ";

fn unknown_type_error(what: &str, name: &str, known: impl Iterator<Item = &'static str>) -> String {
    let features =
        [("kafka", cfg!(feature = "kafka")), ("mongo", cfg!(feature = "mongo")), ("rabbit", cfg!(feature = "rabbit"))];
    if let Some((feature, _)) = features.iter().find(|(feature, is_built)| !is_built && name.contains(feature)) {
        return format!(
            "{name} needs the cargo feature {feature}, which this build lacks; that of `make release` has it"
        );
    }
    format!("there is no {what} {name:?}{BEFORE_KNOWN}{}", known.collect::<Vec<_>>().join(", "))
}

/// All parameters of an action, in the order of its form. A field of the action overrides a buffer field of the same name.
pub fn all_action_fields(action: &ActionType) -> impl Iterator<Item = &'static Field> + use<> {
    let (before, behind) = if action.resource_types.is_empty() { Default::default() } else { (RESOURCE, BUFFER) };
    let own = action.fields;
    before.iter().chain(own).chain(behind.iter().filter(move |field| own.iter().all(|own| own.name != field.name)))
}

const RESOURCE: &[Field] =
    &[Field::new("$resource", FieldKind::Text, ["Resource", "资源"], ["The id of the resource.", "资源的 ID。"])
        .required()];

/// The buffer parameters, which every action with a resource has.
#[rustfmt::skip]
pub const BUFFER: &[Field] = &[
    Field::new("delivery", FieldKind::Choice(&["best_effort", "at_least_once"]), ["Delivery", "投递保证"],
        ["With `at_least_once` the record is on disk before its message is acknowledged. Empty: `at_least_once`, unless the action has a `buffer_mode`, the mode `sync`, or no confirmations.",
         "选择 `at_least_once` 时，记录写入磁盘后才确认消息。留空则为 `at_least_once`，除非动作设置了 `buffer_mode`、`sync` 模式或不要求确认。"]),
    Field::new("buffer_mode", FieldKind::Choice(&["memory", "disk"]), ["Buffer", "缓冲区"],
        ["Only for `best_effort`. Records on disk survive a crash. Empty: memory, or disk if `delivery` is empty too or the resource has `disk_cache`.",
         "仅用于 `best_effort`。磁盘上的记录在崩溃后仍然保留。留空则使用内存；`delivery` 也为空或资源开启 `disk_cache` 时使用磁盘。"]).advanced(),
    Field::new("max_buffer_bytes", FieldKind::Bytes, ["Buffer size", "缓冲区大小"],
        ["A full buffer refuses publishers; with `best_effort` it drops its oldest records. Empty: a quarter of the smallest disk, or 256MB in memory.",
         "缓冲区满时拒绝发布者；`best_effort` 时丢弃最早的记录。留空则为最小磁盘的四分之一，内存中为 256MB。"]).advanced(),
    Field::new("max_dead_letter_bytes", FieldKind::Bytes, ["Size of dead letters", "死信大小"],
        ["Only for `at_least_once`. At this limit the keys that cause dead letters are refused. Empty: the buffer size.",
         "仅用于 `at_least_once`。达到此上限后，拒绝产生死信的键。留空则等于缓冲区大小。"]).advanced(),
    Field::new("request_ttl", FieldKind::Duration, ["Time to live", "存活时间"],
        ["A record fails after this time in the buffer; 0 is no limit. Empty: no limit, or 45s for `best_effort` with fallbacks.",
         "记录在缓冲区中超过此时间即失败；0 表示不限。留空则不限；`best_effort` 动作有备选动作时为 45s。"]).advanced(),
    Field::new("order_key", FieldKind::Text, ["Order key", "顺序键"],
        ["A template. Records with the same key keep their order. Empty: the client id.", "模板。键相同的记录保持顺序。留空则使用客户端 ID。"]).advanced(),
    Field::new("enable_batch", FieldKind::Flag, ["Batches", "批量发送"],
        ["Hands several records to the resource at once.", "一次向资源发送多条记录。"]).default("true").advanced(),
    Field::new("batch_size", FieldKind::Number(1, 100_000), ["Batch size", "批量大小"],
        ["The most records in a batch.", "一批最多包含的记录数。"]).default("100").advanced(),
    Field::new("batch_time", FieldKind::Number(0, 3_600_000), ["Batch time", "批量时间"],
        ["Milliseconds that a record may wait for others.", "一条记录等待其他记录的最长毫秒数。"]).default("10").advanced(),
    Field::new("batch_pool_size", FieldKind::Number(1, 1_024), ["Parallel batches", "并行批次"],
        ["The most batches on their way at a time, if the resource has so many connections. Not for web servers.",
         "同时发送的最大批次数，受资源连接数限制。不适用于 Web 服务器。"]).default("8").advanced(),
    Field::new("enabled", FieldKind::Flag, ["Enabled", "启用"],
        ["A disabled action discards its results. Waiting records are still sent.", "停用的动作会丢弃结果。等待中的记录仍会发送。"]).default("true").advanced(),
    Field::new(SHARED_ID, FieldKind::Text, ["Shared as", "共享 ID"],
        ["Shares the action under this id. A change applies to all rules that use it.", "以此 ID 共享该动作。修改将作用于所有使用它的规则。"]).advanced(),
    STRICT,
];

/// The parameter with the id of a shared action.
pub const SHARED_ID: &str = "shared_id";

#[rustfmt::skip]
pub const SHARED: ActionType = ActionType {
    name: "shared",
    category: "data_forward",
    title: ["Shared action", "共享动作"],
    description: ["Runs an action that is shared under an id.", "执行以某个 ID 共享的动作。"],
    fields: &[Field::new(SHARED_ID, FieldKind::Text, ["Id", "ID"], ["The id of the shared action.", "共享动作的 ID。"]).required()],
    behaviour: Behaviour::Shared,
    ..DO_NOTHING
};

#[rustfmt::skip]
const REPUBLISH: ActionType = ActionType {
    name: "republish",
    category: "data_forward",
    title: ["Republish", "重新发布"],
    description: ["Publishes the result as a new message.", "将结果作为新消息发布。"],
    fields: &[
        Field::new("target_topic", FieldKind::Text, ["Topic", "主题"],
            ["A template for the topic, without wildcards.", "主题模板，不能包含通配符。"]).default("repub/to/${clientid}").required(),
        Field::new("target_qos", FieldKind::Suggested(r#"[0, 1, 2, "${qos}"]"#), ["QoS", "QoS"],
            ["0, 1, 2 or a placeholder. -1 is the QoS of the original.", "0、1、2 或占位符。-1 表示沿用原消息的 QoS。"]).default("0").required(),
        Field::new("target_retain", FieldKind::Suggested(r#"[true, false, "${flags.retain}"]"#), ["Retain", "保留"],
            ["true, false or a placeholder.", "true、false 或占位符。"]).default("false"),
        Field::new("payload_tmpl", FieldKind::LongText, ["Payload", "消息内容"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则发送 JSON 格式的完整结果。"]).default("${payload}"),
        Field::new("user_properties", FieldKind::Text, ["User properties", "用户属性"],
            ["A placeholder for an object. `${pub_props.'User-Property'}` keeps those of the message.",
             "对象的占位符。`${pub_props.'User-Property'}` 表示沿用原消息的用户属性。"]).advanced(),
        Field::new("mqtt_properties", FieldKind::Object, ["Properties", "属性"],
            ["Templates for `Payload-Format-Indicator`, `Message-Expiry-Interval`, `Content-Type`, `Response-Topic` and `Correlation-Data`.",
             "`Payload-Format-Indicator`、`Message-Expiry-Interval`、`Content-Type`、`Response-Topic` 和 `Correlation-Data` 的模板。"]).advanced(),
        Field::new("direct_dispatch", FieldKind::Suggested("[true, false]"), ["Only to subscribers", "仅发给订阅者"],
            ["true, false or a placeholder. With true the message starts no rule by its topic, and is not retained.",
             "true、false 或占位符。为 true 时，消息不会按主题触发规则，也不会被保留。"]).default("false").advanced(),
        DIALECT,
        STRICT,
    ],
    behaviour: Behaviour::Republish,
    ..DO_NOTHING
};

const INSPECT: ActionType = ActionType {
    name: "inspect",
    title: ["Inspect", "检查"],
    description: ["Writes the result and its event to the log of the node.", "将结果及其事件写入节点日志。"],
    behaviour: Behaviour::Inspect,
    ..DO_NOTHING
};

const DO_NOTHING: ActionType = ActionType {
    name: "do_nothing",
    app: "emqx_rule_engine",
    category: "debug",
    for_events: "$any",
    title: ["Do nothing", "空动作"],
    description: ["Only counts the results.", "仅对结果计数。"],
    resource_types: &[],
    fields: &[],
    behaviour: Behaviour::DoNothing,
};
