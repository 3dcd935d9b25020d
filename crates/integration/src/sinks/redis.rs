//! The Redis sink: one command for each record. The parts of the record data are the command name and its arguments.

mod command;

use std::sync::Arc;

use config::RedisServers;
use connectors::Fault;
use connectors::redis::{Login, Writer, WriterOptions, is_denial};
use serde_json::{Value, json};

use super::data::{FOREIGN, Format, PartReader};
use super::servers::{self, PASSWORD, POOL_SIZE, REQUEST_TIMEOUT, SSL};
use crate::component::{ActionType, Behaviour, ResourceType};
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits};
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use command::Command;

#[rustfmt::skip]
const DATABASE: Field = Field::new("database", FieldKind::Number(0, i32::MAX as u64), ["Database", "数据库"],
    ["The number of the database.", "数据库的编号。"]).default("0");
#[rustfmt::skip]
const USERNAME: Field = Field::new("username", FieldKind::Text, ["User name", "用户名"],
    ["A user of the ACL of Redis. Empty: the default user.", "Redis ACL 中的用户。留空则使用默认用户。"]).advanced();
#[rustfmt::skip]
const WAIT_REPLICAS: Field = Field::new("wait_replicas", FieldKind::Number(0, 100), ["Replicas to wait for", "等待的副本数"],
    ["A record is delivered when so many replicas have it. With 0 a failover may lose the last records.",
     "达到此数量的副本收到记录后才算送达。为 0 时，故障转移可能丢失最后的记录。"]).default("0").advanced();

#[rustfmt::skip]
pub const SINGLE: ResourceType = ResourceType {
    name: "backend_redis_single",
    provider: "emqx_backend_redis",
    title: ["Redis", "Redis"],
    description: ["One Redis server.", "单台 Redis 服务器。"],
    fields: &[
        Field::new("server", FieldKind::Text, ["Server", "服务器"], ["`HOST:PORT` of the server.", "服务器的 `HOST:PORT`。"]).default("127.0.0.1:6379").required(),
        DATABASE, USERNAME, PASSWORD, POOL_SIZE, WAIT_REPLICAS, REQUEST_TIMEOUT, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: |config, environment| open(RedisServers::Single, config, environment),
};

#[rustfmt::skip]
pub const SENTINEL: ResourceType = ResourceType {
    name: "backend_redis_sentinel",
    title: ["Redis Sentinel", "Redis 哨兵"],
    description: ["The Redis master that sentinels name.", "由哨兵指定的 Redis 主节点。"],
    fields: &[
        Field::new("servers", FieldKind::Text, ["Sentinels", "哨兵"],
            ["`HOST:PORT` of the sentinels, with commas between them.", "各哨兵的 `HOST:PORT`，以逗号分隔。"]).default("127.0.0.1:26379").required(),
        Field::new("sentinel", FieldKind::Text, ["Master name", "主节点名称"],
            ["The name by which the sentinels know the master.", "主节点在哨兵中的名称。"]).default("mymaster").required(),
        Field::new("sentinel_password", FieldKind::Password, ["Sentinel password", "哨兵密码"],
            ["The password of the sentinels, if they have one.", "哨兵的密码（如有）。"]).advanced(),
        DATABASE, USERNAME, PASSWORD, POOL_SIZE, WAIT_REPLICAS, REQUEST_TIMEOUT, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: |config, environment| open(RedisServers::Sentinel(config.text("sentinel").to_owned()), config, environment),
    ..SINGLE
};

#[rustfmt::skip]
pub const CLUSTER: ResourceType = ResourceType {
    name: "backend_redis_cluster",
    title: ["Redis Cluster", "Redis 集群"],
    description: ["Redis servers that divide the keys among them.", "按键分片的一组 Redis 服务器。"],
    fields: &[
        Field::new("servers", FieldKind::Text, ["Servers", "服务器"],
            ["`HOST:PORT` of some nodes, with commas between them.", "部分节点的 `HOST:PORT`，以逗号分隔。"]).default("127.0.0.1:6379").required(),
        USERNAME, PASSWORD, POOL_SIZE, WAIT_REPLICAS, REQUEST_TIMEOUT, SSL, CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open: |config, environment| open(RedisServers::Cluster, config, environment),
    ..SINGLE
};

#[rustfmt::skip]
pub const DATA_TO_REDIS: ActionType = ActionType {
    name: "data_to_redis",
    app: SINGLE.provider,
    category: "data_persist",
    for_events: "$any",
    title: ["Data to Redis", "保存到 Redis"],
    description: ["Runs a Redis command for each result.", "为每个结果执行一条 Redis 命令。"],
    resource_types: &[SINGLE.name, SENTINEL.name, CLUSTER.name],
    fields: &[
        Field::new("cmd", FieldKind::LongText, ["Command", "命令"],
            ["A template. It is split at blanks first, so a value stays within its argument.", "模板。先按空白拆分再填入值，因此值不会超出所在的参数。"])
            .default("HSET mqtt:${clientid} ${topic} ${payload}").required(),
    ],
    behaviour: Behaviour::Send(|params, _, _| Ok(Box::new(Command::new(params).map_err(|why| format!("cmd: {why}"))?))),
};

struct RedisSink {
    writer: Writer,
    lanes: usize,
}

fn open(kind: RedisServers, config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let addresses = match kind {
        RedisServers::Single if config.text("server").contains(',') => {
            return Err("server must be one address".into());
        }
        RedisServers::Single => servers::addresses(config, "server", 6379)?,
        RedisServers::Sentinel(_) => servers::addresses(config, "servers", 26_379)?,
        RedisServers::Cluster => servers::addresses(config, "servers", 6379)?,
    };
    let lanes = config.number(POOL_SIZE.name) as usize;
    let options = WriterOptions {
        servers: kind,
        login: Login {
            username: Some(config.text(USERNAME.name).to_owned()).filter(|name| !name.is_empty()),
            password: servers::secret(config, PASSWORD.name),
            database: config.number(DATABASE.name),
        },
        sentinel_password: servers::secret(config, "sentinel_password"),
        pool_size: lanes,
        replicas: config.number(WAIT_REPLICAS.name),
    };
    let limit = servers::time_limit(config, REQUEST_TIMEOUT.name)?;
    let servers = servers::servers(&addresses, servers::tls(config, environment)?, limit)?;
    Ok(Arc::new(RedisSink { writer: Writer::new(&servers, options), lanes }))
}

/// Returns the command name and arguments of a record. An empty command gives `None`, as Redis would not answer it.
fn command_words(record: &Record) -> Option<PartReader<'_>> {
    PartReader::new(Format::Redis, &record.data).filter(|words| words.clone().next().is_some())
}

impl Sink for RedisSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let commands: Vec<_> = batch.iter().filter_map(command_words).collect();
        Box::pin(async move {
            let mut results = self.writer.write(&commands).await.into_iter();
            let outcome = |record| match command_words(record).and_then(|_| results.next()) {
                None => Outcome::Rejected(FOREIGN.into()),
                Some(None) => Outcome::Skipped,
                Some(Some(Err(Fault::BadQuery(why)))) if is_denial(&why) => Outcome::Blocked(why),
                Some(Some(result)) => result.map_or_else(servers::outcome_for_fault, |()| Outcome::Delivered),
            };
            batch.iter().map(outcome).collect()
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.writer.check())
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.lanes, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        let words = PartReader::new(Format::Redis, data).into_iter().flatten();
        let words: Vec<_> = words.map(String::from_utf8_lossy).collect();
        let (target, payload) = words.split_at(words.len().min(2));
        json!({"target": target.join(" "), "payload": payload.join(" ")})
    }
}
