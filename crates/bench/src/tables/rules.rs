//! The cost of rules, of their formats and of a sink, on a node with one shard.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::clients::publish;
use crate::cluster::{Cluster, Setup};
use crate::connections::Connections;
use crate::daemon::{Daemon, retry};
use crate::fleet::{ClientSpec, Subscriptions, await_total, connect_all, subscribe_all, turn};
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, repeat, table};
use crate::wire::{Packet, PublishTemplate, Version};
use crate::{Fallible, servers};

const SPEED: &[Metric] = &[higher("per_cpu_second", "messages per CPU-second")];
const INSTRUCTIONS: &[Metric] = &[lower("instructions", "instructions for a message")];

const ONE_SHARD: Setup<'_> = Setup::bare(1).with("node.shards = 1");
const CPU: Load = table("rules/cpu", ONE_SHARD.in_memory(), SPEED).in_rounds(9, 0.5);
const RULE: Load = CPU.with_baseline("rule-none");
const FORMATS: Load = Load { table: "rules/formats", ..CPU };
const FORMAT: Load = FORMATS.with_baseline("format-json");
const COUNTED: Load = table("rules/formats", ONE_SHARD.in_memory().counted(), INSTRUCTIONS).once();
const SINK: Load = table("sinks/delivery", ONE_SHARD, SPEED).in_rounds(9, 1.0);

pub(super) const ROWS: &[Load] = &[
    CPU.row("rule-none", "no rule, one subscriber", |options, _| single(options, Some("in/+"), |_| Ok(()))),
    RULE.row("rule-false", "`WHERE` is false", filtering),
    RULE.row("rule-republish", "`republish` to the subscriber", republishing),
    RULE.row("rule-web", "`data_to_webserver`, and no subscriber", to_web_server),
    FORMATS.row("format-json", "JSON, by `json_decode`", |options, cluster| JSON.time(options, cluster)),
    FORMAT.row("format-protobuf", "Protobuf", |options, cluster| PROTOBUF.time(options, cluster)),
    FORMAT.row("format-cbor", "CBOR", |options, cluster| CBOR.time(options, cluster)),
    FORMAT.row("format-paths", "JSON, by paths", |options, cluster| PATHS.time(options, cluster)),
    COUNTED.row("counted-json", "JSON, by `json_decode`", |options, cluster| JSON.count(options, cluster)),
    COUNTED.row("counted-protobuf", "Protobuf", |options, cluster| PROTOBUF.count(options, cluster)),
    COUNTED.row("counted-cbor", "CBOR", |options, cluster| CBOR.count(options, cluster)),
    COUNTED.row("counted-paths", "JSON, by paths", |options, cluster| PATHS.count(options, cluster)),
    SINK.row("sink-best-effort", "`best_effort` to PostgreSQL", |options, cluster| {
        sink(options, cluster, "best_effort")
    }),
    SINK.with_baseline("sink-best-effort").row(
        "sink-at-least-once",
        "`at_least_once` to PostgreSQL",
        |options, cluster| sink(options, cluster, "at_least_once"),
    ),
];

/// 120 bytes.
const READING: &str = r#"{"at":"0000000000000000","device":"sensor-0001","temp":21.5,"hum":48,"battery":3.29,"state":"running","firmware":"1.24"}"#;
const FILTERING: &str = r#"SELECT clientid, payload.temp AS t FROM "in/+" WHERE t > 30 OR payload.hum > 90"#;
const PASSING: &str = r#"SELECT clientid, payload FROM "in/+" WHERE payload.temp < 30 AND payload.hum < 90"#;
/// The counter of the records that the receiver has confirmed.
const DELIVERED: &str = "/actions/0/metrics/0/success";

fn filtering(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, params) = (&cluster.nodes[0], json!({"target_topic": "out", "target_qos": 1, "payload_tmpl": "${t}"}));
    create_rule(node, FILTERING, &json!([{"name": "republish", "params": params}]))?;
    single(options, Some("in/+"), |sent| await_count(node, "rule", "/metrics/0/no_result", sent))
}

fn republishing(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let params = json!({"target_topic": "out/${clientid}", "target_qos": 1});
    create_rule(&cluster.nodes[0], PASSING, &json!([{"name": "republish", "params": params}]))?;
    single(options, Some("out/+"), |_| Ok(()))
}

fn to_web_server(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, nginx) = (&cluster.nodes[0], servers::nginx(&options.dir)?);
    let config = json!({"url": format!("http://{}", nginx.address())});
    node.control(&["resources", "create", "web_hook", "-i", "web", "-c", &config.to_string()])?;
    let params = json!({"$resource": "web", "path": "/${clientid}", "body": "${payload}", "delivery": "best_effort",
        "max_buffer_bytes": 64 << 20});
    create_rule(node, PASSING, &json!([{"name": "data_to_webserver", "params": params}]))?;
    single(options, None, |sent| await_count(node, "rule", DELIVERED, sent))
}

/// 2,000 devices send 20,000 single messages a second. After each round, `verify` gets the number of all messages so far.
fn single(options: &RunOptions, filter: Option<&str>, verify: impl Fn(usize) -> Fallible<()>) -> Fallible<Metrics> {
    let (mut devices, rate) = (Devices::connect(options, options.count(2_000), filter)?, options.count(20_000) as f64);
    devices.send_evenly((rate / 2.0) as usize, rate)?;
    let count = (rate * options.measure.as_secs_f64()).ceil() as usize;
    repeat(options, || {
        let cpu = options.cpu_of(|| devices.send_evenly(count, rate))?;
        verify(devices.sent)?;
        Ok(label(SPEED, [count as f64 / cpu]))
    })
}

/// 200 devices have one message in flight. The CPU time counts until the server has the last record.
fn sink(options: &RunOptions, cluster: &mut Cluster, delivery: &str) -> Fallible<Metrics> {
    let (node, database) = (&cluster.nodes[0], servers::postgres(&options.dir)?);
    servers::create_sink(node, &database, delivery)?;
    let (mut devices, count) = (Devices::connect(options, 200, None)?, options.count(200_000));
    let mut send = || {
        devices.send_in_turn(count)?;
        await_count(node, delivery, DELIVERED, devices.sent)
    };
    // The first round opens the connections to the server.
    send()?;
    repeat(options, || Ok(label(SPEED, [count as f64 / options.cpu_of(&mut send)?])))
}

fn create_rule(node: &Daemon, sql: &str, actions: &Value) -> Fallible<()> {
    node.control(&["rules", "create", sql, &actions.to_string(), "-i", "rule"]).map(drop)
}

/// Waits until a counter of a rule has all messages.
fn await_count(node: &Daemon, rule: &str, pointer: &str, count: usize) -> Fallible<()> {
    retry(|| {
        let rule = node.json(&["rules", "show", rule])?;
        let is_complete = rule.pointer(pointer) == Some(&count.into());
        if is_complete { Ok(()) } else { Err(format!("{pointer} is not {count}: {rule}").into()) }
    })
}

/// The same reading in a format. The messages come in a stream, so the rule has most of the cost.
struct Format {
    /// Without it the rule uses paths into the payload.
    decoder: Option<&'static str>,
    payload: &'static [u8],
}

const SCHEMA: &str = "syntax = 'proto3'; message Reading {
    string at = 1; string device = 2; double temp = 3; int32 hum = 4; double battery = 5; string state = 6; string firmware = 7; }";
const JSON: Format = Format { decoder: Some("json_decode(payload)"), payload: READING.as_bytes() };
const PATHS: Format = Format { decoder: None, ..JSON };
const PROTOBUF: Format = Format {
    decoder: Some("schema_decode('reading', payload)"),
    payload: b"\x0A\x100000000000000000\x12\x0Bsensor-0001\x19\0\0\0\0\0\x80\x35\x40\x20\x30\
        \x29\x52\xB8\x1E\x85\xEB\x51\x0A\x40\x32\x07running\x3A\x041.24",
};
const CBOR: Format = Format {
    decoder: Some("cbor_decode(payload)"),
    payload: b"\xA7\x62at\x700000000000000000\x66device\x6Bsensor-0001\x64temp\xF9\x4D\x60\x63hum\x18\x30\
        \x67battery\xFB\x40\x0A\x51\xEB\x85\x1E\xB8\x52\x65state\x67running\x68firmware\x641.24",
};

impl Format {
    fn time(&self, options: &RunOptions, cluster: &Cluster) -> Fallible<Metrics> {
        let (node, count, mut sent) = (&cluster.nodes[0], options.count(300_000), 0);
        self.create_rule(node)?;
        repeat(options, || {
            let cpu = options.cpu_of(|| self.send(node, count))?;
            sent += count;
            await_count(node, "rule", "/metrics/0/passed", sent)?;
            Ok(label(SPEED, [count as f64 / cpu]))
        })
    }

    fn count(&self, options: &RunOptions, cluster: &Cluster) -> Fallible<Metrics> {
        let (node, count) = (&cluster.nodes[0], options.count(30_000));
        self.create_rule(node)?;
        node.take_instructions()?;
        self.send(node, count)?;
        let instructions = node.take_instructions()?;
        await_count(node, "rule", "/metrics/0/passed", count)?;
        Ok(label(INSTRUCTIONS, [instructions / count as f64]))
    }

    fn create_rule(&self, node: &Daemon) -> Fallible<()> {
        node.write("reading.proto", SCHEMA)?;
        node.control(&[
            "schemas",
            "create",
            "reading",
            "--protobuf",
            &node.home.join("reading.proto").to_string_lossy(),
        ])?;
        let (decoded, r) =
            self.decoder.map_or((String::new(), "payload"), |decoder| (format!("{decoder} AS r, "), "r"));
        let sql = format!(r#"SELECT {decoded}{r}.device AS device FROM "in/+" WHERE {r}.temp < 30 AND {r}.hum < 90"#);
        create_rule(node, &sql, &json!([]))
    }

    fn send(&self, node: &Daemon, count: usize) -> Fallible<()> {
        publish(node.address(), 0..count, 1_000, |_| PublishTemplate::new(Version::V4, "in/1", 1, false, self.payload))
    }
}

/// Devices that send [`READING`] with QoS 1 to `in/N`.
struct Devices {
    connections: Connections,
    /// By connection id.
    messages: Vec<PublishTemplate>,
    has_subscriber: bool,
    sent: usize,
}

impl Devices {
    /// One more client subscribes to `filter`.
    fn connect(options: &RunOptions, count: usize, filter: Option<&str>) -> Fallible<Devices> {
        let mut connections = options.connections()?;
        let specs: Vec<_> = (0..=count).map(|n| ClientSpec::clean(format!("device-{n}"))).collect();
        let ids = connect_all(&mut connections, &specs, 100)?;
        let filters = filter.into_iter().map(str::to_owned).collect();
        subscribe_all(&mut connections, &[Subscriptions { id: ids[count], filters }], 1, 1, 1)?;
        let message = |n| PublishTemplate::new(Version::V4, &format!("in/{n}"), 1, false, READING.as_bytes());
        Ok(Devices {
            connections,
            messages: (0..count).map(message).collect(),
            has_subscriber: filter.is_some(),
            sent: 0,
        })
    }

    /// Sends so many messages at a rate, and waits for each acknowledgement and delivery.
    fn send_evenly(&mut self, count: usize, rate: f64) -> Fallible<()> {
        let (begun, mut answers) = (Instant::now(), 0);
        for number in 0..count {
            while begun.elapsed().as_secs_f64() * rate < number as f64 {
                turn(&mut self.connections, Duration::ZERO, |to, id, packet| {
                    answer(to, id, packet).map(|more| answers += more)
                })?;
            }
            // A prime step keeps neighbours in memory from following one another.
            let id = number * 7_919 % self.messages.len();
            self.messages[id].write(self.connections.out(id), (number % 60_001) as u16 + 1);
        }
        self.sent += count;
        await_total(
            &mut self.connections,
            count * (1 + usize::from(self.has_subscriber)) - answers,
            "last answers",
            answer,
        )
    }

    /// Each device sends its next message after the PUBACK of its last one.
    fn send_in_turn(&mut self, count: usize) -> Fallible<()> {
        let (mut unsent, messages) = (0..count, &self.messages);
        let mut send = |to: &mut Connections, id: usize| {
            if unsent.next().is_some() {
                messages[id].write(to.out(id), 1);
            }
        };
        (0..messages.len()).for_each(|id| send(&mut self.connections, id));
        self.sent += count;
        await_total(&mut self.connections, count, "messages acknowledged", |to, id, packet| {
            send(to, id);
            answer(to, id, packet)
        })
    }
}

/// Counts a PUBACK or a delivery.
fn answer(connections: &mut Connections, connection: usize, packet: Packet<'_>) -> Fallible<usize> {
    connections.acknowledge(connection, &packet);
    match packet {
        Packet::Publish { payload, .. } if payload != READING.as_bytes() => Err("a payload has changed".into()),
        _ => Ok(usize::from(matches!(packet, Packet::Ack { .. } | Packet::Publish { .. }))),
    }
}
