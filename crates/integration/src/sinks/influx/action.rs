//! The resources `backend_influxdb_http` and `backend_influxdb_http_v2`, and the action `data_to_influxdb`.

use std::net::Ipv6Addr;
use std::sync::Arc;

use connectors::http::{ApiClient, encode_query};

use super::InfluxSink;
use super::point::PointTemplate;
use crate::component::{ActionType, Behaviour, ResourceType};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use crate::sinks::servers::{PASSWORD, POOL_SIZE, REQUEST_TIMEOUT};

#[rustfmt::skip]
pub const BACKEND_INFLUXDB_HTTP: ResourceType = ResourceType {
    name: "backend_influxdb_http",
    provider: "emqx_backend_influxdb",
    title: ["InfluxDB 1", "InfluxDB 1"],
    description: ["A database of InfluxDB, by the HTTP API 1.", "InfluxDB 的数据库，使用 HTTP API 1。"],
    fields: &[
        HOST, PORT,
        Field::new("database", FieldKind::Text, ["Database", "数据库"], ["It must exist.", "必须已存在。"]).required(),
        Field::new("retention_policy", FieldKind::Text, ["Retention policy", "保留策略"], ["Empty: the default of the database.", "留空则使用数据库的默认策略。"]).advanced(),
        Field::new("username", FieldKind::Text, ["User name", "用户名"], ["A user who may write to the database.", "对该数据库有写权限的用户。"]),
        PASSWORD,
        PRECISION, POOL_SIZE, REQUEST_TIMEOUT, HTTPS, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: open_v1,
};

#[rustfmt::skip]
pub const BACKEND_INFLUXDB_HTTP_V2: ResourceType = ResourceType {
    name: "backend_influxdb_http_v2",
    title: ["InfluxDB 2", "InfluxDB 2"],
    description: ["A bucket of InfluxDB, by the HTTP API 2.", "InfluxDB 的存储桶，使用 HTTP API 2。"],
    fields: &[
        HOST, PORT,
        Field::new("org", FieldKind::Text, ["Organization", "组织"], ["Its name or id.", "组织的名称或 ID。"]).required(),
        Field::new("bucket", FieldKind::Text, ["Bucket", "存储桶"], ["It must exist.", "必须已存在。"]).required(),
        Field::new("token", FieldKind::Password, ["Token", "令牌"], ["An API token that may write to the bucket.", "对该存储桶有写权限的 API 令牌。"]).required(),
        PRECISION, POOL_SIZE, REQUEST_TIMEOUT, HTTPS, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: open_v2,
    ..BACKEND_INFLUXDB_HTTP
};

const HOST: Field =
    Field::new("host", FieldKind::Text, ["Host", "主机"], ["A name or an IP address.", "主机名或 IP 地址。"])
        .default("127.0.0.1");
const PORT: Field = Field::new(
    "port",
    FieldKind::Number(1, 65_535),
    ["Port", "端口"],
    ["The port of the HTTP API.", "HTTP API 的端口。"],
)
.default("8086");
const PRECISION: Field = Field::new(
    "precision",
    FieldKind::Choice(&["ns", "us", "u", "ms", "s", "m", "h"]),
    ["Precision", "时间精度"],
    ["The unit of `timestamp` in the actions.", "动作中 `timestamp` 的单位。"],
)
.default("ms");
const HTTPS: Field =
    Field::new("https_enabled", FieldKind::Flag, ["HTTPS", "HTTPS"], ["Connects with TLS.", "使用 TLS 连接。"])
        .default("false");

#[rustfmt::skip]
pub const DATA_TO_INFLUXDB: ActionType = ActionType {
    name: "data_to_influxdb",
    app: "emqx_backend_influxdb",
    category: "data_persist",
    for_events: "$any",
    title: ["Data to InfluxDB", "保存到 InfluxDB"],
    description: ["Writes a point for each result.", "为每个结果写入一个数据点。"],
    resource_types: &[BACKEND_INFLUXDB_HTTP.name, BACKEND_INFLUXDB_HTTP_V2.name],
    fields: &[
        Field::new("measurement", FieldKind::Text, ["Measurement", "Measurement"], ["A template.", "模板。"]).required(),
        Field::new("tags", FieldKind::Object, ["Tags", "标签"],
            ["Names and values are templates. An empty or missing value is left out.", "名称和值均为模板。空值或缺失的值会被省略。"]).default("{}"),
        Field::new("fields", FieldKind::Object, ["Fields", "字段"],
            ["`${x}` keeps the type of its value. `${x}f` is a float, `${x}i` an integer, and `${x}u` an unsigned one.", "`${x}` 保持值的类型；`${x}f` 为浮点数，`${x}i` 为整数，`${x}u` 为无符号整数。"]).required(),
        Field::new("timestamp", FieldKind::Text, ["Timestamp", "时间戳"],
            ["A template for the time, in the precision of the resource. Empty: the time at which the rule runs.", "时间的模板，单位为资源的时间精度。留空则使用规则运行的时间。"]).default(""),
        Field::new("int_suffix", FieldKind::Choice(&["float", "i", "int", "integer", "u", "uint", "unsigned"]), ["Type of whole numbers", "整数的类型"],
            ["For fields without `i` or `u`. With `float`, 21 and 21.5 fit the same field.", "用于不带 `i` 或 `u` 的字段。使用 `float` 时，21 和 21.5 可写入同一字段。"]).default("float"),
        Field::new("equal_times", FieldKind::Choice(&["auto", "keep_all", "overwrite"]), ["Equal times", "相同时间"],
            ["`keep_all` fills the digits below the precision, so that no point replaces another. `auto` does so for `${timestamp}` and `${publish_received_at}`.",
             "`keep_all` 会填充精度以下的数位，使数据点互不覆盖。`auto` 仅对 `${timestamp}` 和 `${publish_received_at}` 这样做。"]).default("auto").advanced(),
    ],
    behaviour: Behaviour::Send(|params, resource, _| Ok(Box::new(PointTemplate::new(params, resource)?))),
};

fn open_v1(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let api = api_client(config, environment)?.with_basic_auth(config.text("username"), config.text("password"))?;
    let database = required_text(config, "database")?;
    let policy = required_text(config, "retention_policy").map(|policy| ("rp", policy));
    let target = format!("/write?{}", encode_query(&Vec::from_iter([("db", database)].into_iter().chain(policy))));
    Ok(Arc::new(InfluxSink::new(api, target, database, pool_size(config))))
}

fn open_v2(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let api = api_client(config, environment)?.with_authorization("Token", config.text("token").trim())?;
    let bucket = required_text(config, "bucket")?;
    let target = format!(
        "/api/v2/write?{}",
        encode_query(&[("org", required_text(config, "org")?), ("bucket", bucket), ("precision", "ns")])
    );
    Ok(Arc::new(InfluxSink::new(api, target, bucket, pool_size(config))))
}

fn api_client(config: &Params, environment: &Environment) -> Result<ApiClient, String> {
    let host = required_text(config, "host")?;
    let host = match host.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        Ok(address) => format!("[{address}]"),
        Err(_) if host.chars().all(|it| it.is_alphanumeric() || "-._".contains(it)) => host.to_owned(),
        Err(_) => return Err("host must be a name or an IP address, without a scheme or a port".into()),
    };
    let scheme = if config.flag(HTTPS.name) { "https" } else { "http" };
    let url = format!("{scheme}://{host}:{}", config.number(PORT.name));
    ApiClient::new(&url, &environment.tls(config)?, pool_size(config), config.duration(REQUEST_TIMEOUT.name))
}

fn pool_size(config: &Params) -> usize {
    config.number(POOL_SIZE.name) as usize
}

fn required_text<'a>(config: &'a Params, field: &str) -> Result<&'a str, String> {
    Some(config.text(field).trim()).filter(|text| !text.is_empty()).ok_or_else(|| format!("{field} is missing"))
}
