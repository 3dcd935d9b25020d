//! The MongoDB sink: one document for each record. The parts of the record data are the collection, the document in BSON,
//! and a byte that is 1 if `_id` is derived from the record id.

mod bson;
mod document;
mod sink;

use std::sync::Arc;
use std::time::Duration;

use config::MongoServers;
use connectors::mongo::{Client, Options, WriteConcern};
use rules::{Escape, Template, Value};

use super::data::{Format, PartWriter};
use super::servers::{self, PASSWORD, POOL_SIZE, REQUEST_TIMEOUT, SSL};
use super::sql::INSERT_NULL;
use crate::component::{ActionType, Behaviour, Encoder, ResourceType, ResultOrigin};
use crate::delivery::Sink;
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use document::DocumentTemplate;
use sink::MongoSink;

const DATABASE_BYTES_MAX: usize = 63;
/// Maximum length of a collection name. With the longest database name, it fits the 235-byte limit for sharded collections.
const COLLECTION_BYTES_MAX: usize = 170;

/// The fields of all MongoDB resources. Only a replica set uses the first field.
#[rustfmt::skip]
const FIELDS: &[Field] = &[
    Field::new("rs_set_name", FieldKind::Text, ["Replica set", "副本集"],
        ["The name of the replica set. Empty: the one that the servers report.", "副本集的名称。留空则使用服务器报告的名称。"]),
    Field::new("servers", FieldKind::Text, ["Servers", "服务器"],
        ["`HOST:PORT`, with commas between several members or routers.", "`HOST:PORT`，多个成员或路由以逗号分隔。"]).default("127.0.0.1:27017").required(),
    Field::new("srv_record", FieldKind::Flag, ["SRV record", "SRV 记录"],
        ["`servers` is one name, whose SRV and TXT records describe the servers.", "`servers` 是一个域名，由其 SRV 和 TXT 记录给出服务器。"]).default("false"),
    Field::new("database", FieldKind::Text, ["Database", "数据库"], ["The database with the collections.", "集合所在的数据库。"]).default("mqtt").required(),
    Field::new("login", FieldKind::Text, ["User name", "用户名"], ["Empty: no login.", "留空则不登录。"]).default(""),
    PASSWORD,
    Field::new("auth_source", FieldKind::Text, ["Database of the account", "认证数据库"],
        ["Empty: that of the TXT record, or `admin`.", "留空则使用 TXT 记录中的数据库或 `admin`。"]),
    Field::new("w_mode", FieldKind::Choice(&["safe", "unsafe", "undef"]), ["Write mode", "写模式"],
        ["`safe` and `undef` wait for the disks of a majority. `unsafe` waits only for the memory of the primary.",
         "`safe` 和 `undef` 等待多数成员写入磁盘；`unsafe` 仅等待主节点写入内存。"]).default("safe"),
    Field::new("connectTimeoutMS", FieldKind::Number(1, 3_600_000), ["Connect timeout", "连接超时"],
        ["Milliseconds for a new connection. `request_timeout` limits it too.", "建立连接的毫秒数，同时受 `request_timeout` 限制。"]).default("20000"),
    POOL_SIZE, REQUEST_TIMEOUT, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
];

pub const SINGLE: ResourceType = ResourceType {
    name: "backend_mongo_single",
    provider: "emqx_backend_mongo",
    title: ["MongoDB", "MongoDB"],
    description: ["One MongoDB server.", "单台 MongoDB 服务器。"],
    fields: FIELDS.split_at(1).1,
    open: |config, environment| open(Topology::Single, config, environment),
};

pub const REPLICA_SET: ResourceType = ResourceType {
    name: "backend_mongo_rs",
    title: ["MongoDB Replica Set", "MongoDB 副本集"],
    description: ["The primary of a MongoDB replica set.", "MongoDB 副本集的主节点。"],
    fields: FIELDS,
    open: |config, environment| open(Topology::ReplicaSet, config, environment),
    ..SINGLE
};

pub const SHARDED: ResourceType = ResourceType {
    name: "backend_mongo_sharded",
    title: ["MongoDB Sharded", "MongoDB 分片集群"],
    description: ["The routers of a sharded MongoDB cluster.", "MongoDB 分片集群的路由。"],
    open: |config, environment| open(Topology::Sharded, config, environment),
    ..SINGLE
};

#[rustfmt::skip]
pub const DATA_TO_MONGO: ActionType = ActionType {
    name: "data_to_mongo",
    app: SINGLE.provider,
    category: "data_persist",
    for_events: "$any",
    title: ["Data to MongoDB", "保存到 MongoDB"],
    description: ["Inserts a document for each result.", "为每个结果插入一个文档。"],
    resource_types: &[SINGLE.name, REPLICA_SET.name, SHARDED.name],
    fields: &[
        Field::new("collection", FieldKind::Text, ["Collection", "集合"], ["A template for the name of the collection.", "集合名称的模板。"]).required(),
        Field::new("payload_tmpl", FieldKind::LongText, ["Document", "文档"],
            ["A JSON object with placeholders in its values, or one placeholder for an object. Empty: the whole result.",
             "值中含占位符的 JSON 对象，或代表一个对象的单个占位符。留空则保存完整结果。"]).default(""),
        INSERT_NULL,
    ],
    behaviour: Behaviour::Send(compile),
};

#[derive(Clone, Copy, PartialEq)]
enum Topology {
    Single,
    ReplicaSet,
    Sharded,
}

fn open(topology: Topology, config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let text = |field| Some(config.text(field).to_owned()).filter(|text| !text.is_empty());
    let servers = match (&*servers::addresses(config, "servers", 27_017)?, config.flag("srv_record"), topology) {
        ([only], true, _) => MongoServers::SrvRecord(only.host.clone()),
        ([only], _, Topology::Single) => MongoServers::Single(only.clone()),
        (_, true, _) | (_, _, Topology::Single) => return Err("servers must be one address".into()),
        (several, ..) => MongoServers::Several(several.to_vec()),
    };
    let database = text("database")
        .filter(|name| name.len() <= DATABASE_BYTES_MAX && !name.contains(['/', '\\', '.', ' ', '"', '$', '\0']));
    let (lanes, answer_limit) = (config.number(POOL_SIZE.name), servers::time_limit(config, REQUEST_TIMEOUT.name)?);
    let options = Options {
        servers,
        replica_set: text("rs_set_name").filter(|_| topology == Topology::ReplicaSet),
        // The health check must not wait behind the batches.
        pool: lanes as u32 + 1,
        account: text("login")
            .map(|login| {
                servers::secret(config, PASSWORD.name).map(|password| (login, password)).ok_or("login needs a password")
            })
            .transpose()?,
        auth_source: text("auth_source"),
        database: database.ok_or_else(|| {
            format!(r#"database must have 1 to {DATABASE_BYTES_MAX} bytes, without blanks and /\."$"#)
        })?,
        prefers_secondary: false,
        connect_limit: Duration::from_millis(config.number("connectTimeoutMS")).min(answer_limit),
        answer_limit,
    };
    let concern = if config.text("w_mode") == "unsafe" { WriteConcern::Primary } else { WriteConcern::Majority };
    let client = Client::new(options, servers::tls(config, environment)?.as_ref())?;
    Ok(Arc::new(MongoSink::new(client, concern, lanes as usize)))
}

struct MongoEncoder {
    collection: Template,
    document: DocumentTemplate,
}

fn compile(params: &Params, resource: &Params, _: &Environment) -> Result<Box<dyn Encoder>, String> {
    if params.is_at_least_once() && resource.text("w_mode") == "unsafe" {
        return Err("delivery = at_least_once needs a resource with w_mode = safe".into());
    }
    let document =
        DocumentTemplate::new(params.text("payload_tmpl"), params).map_err(|why| format!("payload_tmpl: {why}"))?;
    let templates = MongoEncoder {
        collection: params.template(params.text("collection"), Escape::Plain)?,
        document: if params.flag(INSERT_NULL.name) { document.with_null_for_missing() } else { document },
    };
    templates.write_collection(&Value::Missing, &mut Vec::new())?;
    Ok(Box::new(templates))
}

impl MongoEncoder {
    fn write_collection(&self, result: &Value<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        self.collection.render(result, out)?;
        let name = str::from_utf8(&out[start..]).map_err(|_| "the name of the collection is not UTF-8")?;
        let fault = if name.len() > COLLECTION_BYTES_MAX {
            "is too long"
        } else if name.split('.').any(str::is_empty) {
            "is empty, or has a dot at an end or behind another one"
        } else if name.contains(|letter: char| letter == '$' || letter.is_control()) {
            "has a \"$\" or a control character"
        } else if name.starts_with("system.") || name.starts_with("enxcol_.") || name.contains(".system.") {
            "is reserved by MongoDB"
        } else {
            return Ok(());
        };
        Err(format!("the name of the collection {fault}"))
    }
}

impl Encoder for MongoEncoder {
    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut data = PartWriter::new(Format::Mongo, out);
        data.write_part_with(|out| self.write_collection(result, out))?;
        let has_own_id = data.write_part_with(|out| self.document.write(result, origin.record_id, out))?;
        data.write_part(&[has_own_id.into()]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn compiled(collection: &str, w_mode: &str) -> Result<Box<dyn Encoder>, String> {
        let both = json!({"collection": collection, "w_mode": w_mode, "delivery": "at_least_once"});
        let both = serde_json::from_value(both).unwrap();
        compile(&both, &both, &Environment::new("n", &std::env::temp_dir()))
    }

    #[test]
    fn neither_a_device_nor_the_template_can_name_a_reserved_collection() {
        let encoder = compiled("${c}", "safe").unwrap();
        let encode =
            |name: &str| encoder.encode(&Value::object([("c", name.into())]), &ResultOrigin::default(), &mut vec![]);
        assert_eq!(encode("plant.温度/1"), Ok(()));
        for name in ["", "$cmd", "system.js", "a..b", "a\0b", &"x".repeat(171)] {
            assert!(encode(name).is_err() && compiled(name, "safe").is_err(), "{name}");
        }
    }

    #[test]
    fn at_least_once_needs_safe_writes() {
        assert!(compiled("c", "unsafe").err().unwrap().contains("w_mode"));
    }
}
