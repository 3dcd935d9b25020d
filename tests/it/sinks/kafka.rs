//! Kafka, on the broker of `kafka.py`. Debian's kcat is the other client.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::story::Reading;
use super::{AWKWARD, Example, Story, becomes, data, get, metric, resource_error, started};
use crate::node::{Node, cluster, until, until_within};
use crate::process::{Process, certificates, free_port, openssl};
use crate::rules::bad_records::{gives_up_a_record, keeps_its_records};

/// The mock takes 5 s for each, and may need several.
const REBALANCES: Duration = Duration::from_secs(90);

struct Kafka {
    process: Process,
    address: String,
    dir: TempDir,
}

impl Kafka {
    fn start(options: &[&str]) -> Kafka {
        let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
        let mut command = Command::new("/usr/bin/python3");
        command
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/sinks/kafka.py"))
            .arg(port.to_string())
            .args(options);
        Kafka {
            process: Process::spawn(command, dir.path(), "kafka").listening(port),
            address: format!("127.0.0.1:{port}"),
            dir,
        }
    }

    fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    fn begin(&self, fault: &str) {
        std::fs::write(self.dir.path().join(fault), "").unwrap();
    }

    fn end(&self, fault: &str) {
        std::fs::remove_file(self.dir.path().join(fault)).unwrap();
    }

    fn kcat(&self, arguments: &str, input: &str) -> String {
        let mut command = Command::new("kcat");
        command.args(["-b", &self.file("mock"), "-q", "-m", "60"]).args(arguments.split(' '));
        let mut kcat =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("`make test-all` installs kcat");
        kcat.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = kcat.wait_with_output().unwrap();
        assert!(output.status.success(), "kcat {arguments}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the records with `partition`, `key`, `payload` and `headers`.
    fn read(&self, topic: &str) -> Vec<Value> {
        let lines = self.kcat(&format!("-C -e -J -t {topic} -X check.crcs=true -X fetch.wait.max.ms=10"), "");
        lines.lines().map(|line| line.parse().unwrap()).collect()
    }

    fn values(&self) -> Vec<Value> {
        self.read("readings").iter().map(|record| record["payload"].as_str().unwrap().parse().unwrap()).collect()
    }

    fn readings(&self) -> Vec<Reading> {
        let reading =
            |value: &Value| (value["clientid"].as_str().unwrap().into(), value["celsius"].as_u64().unwrap() as u32);
        self.values().iter().map(reading).collect()
    }

    /// No request times out on a busy machine, so there are no duplicates.
    fn config(&self, changes: Value) -> Value {
        with(&json!({"servers": self.address, "request_timeout": "60s"}), changes)
    }
}

fn with(base: &Value, changes: Value) -> Value {
    [base, &changes].into_iter().flat_map(|it| it.as_object().unwrap().clone()).collect()
}

/// Creates a resource and a rule. They and both topics have the same name.
fn forward(node: &Node, name: &str, config: Value, params: Value) {
    data(node, "POST resources", json!({"id": name, "type": "bridge_kafka", "config": config}));
    let params = with(&json!({"$resource": name, "topic": name, "payload_tmpl": "${payload}"}), params);
    let actions = [json!({"name": "data_to_kafka", "params": params})];
    data(node, "POST rules", json!({"id": name, "rawsql": format!("SELECT * FROM \"{name}\""), "actions": actions}));
}

fn has_kafka_threads(node: &Node) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    let mut names = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    names.any(|name| name.starts_with("rdk:") || name.starts_with("kafka"))
}

#[test]
fn the_example_survives_an_outage_a_hang_and_a_refusal() {
    let (mut kafka, node) = (Kafka::start(&[]), started());
    assert!(!has_kafka_threads(&node));
    Example::of("kafka").with("127.0.0.1:9092", &kafka.address).run(&node);
    let mut story = Story::new(&node, Kafka::readings);
    story.outage(&mut kafka, |kafka| kafka.begin("down"), |kafka| kafka.end("down"));
    story.outage(&mut kafka, |kafka| kafka.process.freeze(), |kafka| kafka.process.thaw());

    kafka.begin("limit");
    let letter = story.refusal(&kafka, &json!({"celsius": 1, "note": "x".repeat(11_000)}).to_string(), "too large");
    assert_eq!(letter["target"], "readings");
    kafka.end("limit");
    story.resend(&kafka);
    story.texts_stay_texts(AWKWARD, || {
        kafka.values().iter().map(|value| value["note"].as_str().unwrap().into()).collect()
    });

    kafka.process.freeze();
    node.client("last").publish("sensors/last", "{}", 1);
    data(&node, "DELETE rules/readings", Value::Null);
    data(&node, "DELETE resources/kafka?yes=true", Value::Null);
    becomes(json!(false), || has_kafka_threads(&node).into());
}

#[test]
fn a_missing_topic_makes_a_dead_letter_only_if_the_record_has_chosen_it() {
    let (kafka, node) = (Kafka::start(&[]), started());
    forward(&node, "chosen", kafka.config(json!({})), json!({"topic": "kind-${payload}"}));
    forward(&node, "constant", kafka.config(json!({})), json!({"topic": "kind-missing"}));
    let mut device = node.client("device");
    device.publish("constant", "reading", 1);
    device.publish("chosen", "known", 1);
    becomes(json!(1), || metric(&node, "chosen", "success"));
    device.publish("chosen", "missing", 1);
    // Only a record that passes after the failure shows that the receiver works.
    until("the record has failed", || metric(&node, "chosen", "retried") != 0);
    device.publish("chosen", "known", 1);
    gives_up_a_record(&node, "chosen");
    keeps_its_records(&node, "constant");
}

#[test]
fn a_lost_answer_and_a_failed_request_change_no_order_and_make_no_duplicates() {
    let (kafka, node) = (Kafka::start(&[]), started());
    // A batch becomes several requests.
    forward(
        &node,
        "t",
        kafka.config(json!({"max_batch_bytes": "1KB"})),
        json!({"key": "clientid", "strategy": "key_dispatch"}),
    );
    let mut client = node.client("a-client-whose-id-makes-its-records-long");
    for (fault, numbers) in [(None, 1..=100), (Some("lose"), 101..=200), (Some("fail"), 201..=300)] {
        fault.iter().for_each(|fault| kafka.begin(fault));
        client.publish_burst("t", numbers.clone());
        becomes(json!(numbers.end()), || metric(&node, "t", "success"));
    }
    let numbers: Vec<u32> =
        kafka.read("t").iter().map(|record| record["payload"].as_str().unwrap().parse().unwrap()).collect();
    assert_eq!(numbers, Vec::from_iter(1..=300));
    assert_ne!(metric(&node, "t", "retried"), 0);
}

#[test]
fn compressions_acknowledgements_partitions_and_headers_arrive_as_set() {
    let (kafka, node) = (Kafka::start(&[]), started());
    let (mut client, payload) = (node.client("ann"), "text ".repeat(100));
    for (name, acks, request) in [
        ("gzip", "all_isr", "acks=-1 codec=1 idempotent=True"),
        ("snappy", "leader_only", "acks=1 codec=2 idempotent=False"),
        ("lz4", "none", "acks=0 codec=3 idempotent=False"),
        ("zstd", "all_isr", "acks=-1 codec=4 idempotent=True"),
    ] {
        let headers = [json!({"key": "from", "value": "${clientid}"})];
        let params = json!({"delivery": "best_effort", "required_acks": acks, "strategy": "roundrobin", "kafka_ext_headers": headers});
        forward(&node, name, kafka.config(json!({"compression": name})), params);
        (0..4).for_each(|_| client.publish(name, &payload, 1));
        becomes(json!(4), || metric(&node, name, "success"));
        becomes((0..4).map(|partition| json!([partition, null, ["from", "ann"], payload])).collect(), || {
            let mut records = kafka.read(name);
            records.sort_by_key(|record| record["partition"].as_u64());
            records.iter().map(|it| json!([it["partition"], it["key"], it["headers"], it["payload"]])).collect()
        });
        assert!(kafka.process.output().contains(&format!("{name} {request}")), "{}", kafka.process.output());
    }

    forward(&node, "keys", kafka.config(json!({})), json!({"key": "${payload}", "strategy": "key_dispatch"}));
    let keys = Vec::from_iter((0..20).map(|number| format!("device-{number}")));
    keys.iter().for_each(|key| client.publish("keys", key, 1));
    kafka.kcat("-P -t java -K : -X topic.partitioner=murmur2", &(keys.join(":x\n") + ":x\n"));
    becomes(json!(20), || metric(&node, "keys", "success"));
    let places =
        |topic| BTreeSet::from_iter(kafka.read(topic).iter().map(|it| format!("{} {}", it["key"], it["partition"])));
    assert_eq!(places("keys"), places("java"));
}

#[test]
fn the_cache_of_4_4_is_the_buffer() {
    let (kafka, mut node) = (Kafka::start(&[]), started());
    forward(&node, "kept", kafka.config(json!({})), json!({"delivery": "best_effort", "cache_mode": "Memory+Disk"}));
    forward(&node, "small", kafka.config(json!({})), json!({"delivery": "best_effort", "max_total_bytes": "1KB"}));
    kafka.begin("down");
    let mut client = node.client("ann");
    client.publish("kept", "waits", 1);
    client.publish("small", &"x".repeat(2_000), 1);
    becomes(json!([1, 1]), || json!([metric(&node, "kept", "queued"), metric(&node, "small", "dropped")]));
    node.stop();
    kafka.end("down");
    node.start();
    becomes(json!(1), || metric(&node, "kept", "success"));
    assert_eq!(kafka.read("kept")[0]["payload"], "waits");
}

#[test]
fn an_acknowledged_record_survives_the_death_of_the_node_and_has_its_id() {
    let (kafka, mut node) = (Kafka::start(&[]), Node::new());
    node.set("mqtt.session_durability", "quorum");
    node.set("mqtt.session_quorum_wait", "30s");
    node.start();
    forward(&node, "t", kafka.config(json!({})), json!({"delivery": "at_least_once", "payload_tmpl": "${record_id}"}));
    kafka.begin("down");
    node.client("ann").publish("t", "x", 1);
    node.kill();
    kafka.end("down");
    node.start();
    until("the delivery", || metric(&node, "t", "success").as_u64() > Some(0));
    let record = &kafka.read("t")[0];
    assert_eq!(record["headers"], json!(["record_id", record["payload"]]));
}

#[test]
fn tls_and_each_login_work_and_their_failures_are_named() {
    let (by_password, by_certificate, node) = (Kafka::start(&["tls", "sasl"]), Kafka::start(&["tls"]), started());
    let mut client = node.client("ann");
    let mut works = |name: &str, config: Value| {
        forward(&node, name, config, json!({}));
        client.publish(name, "x", 1);
        becomes(json!(1), || metric(&node, name, "success"));
    };
    let fails = |config: Value, cause: &str| {
        let error = resource_error(&node, "bridge_kafka", &config).unwrap();
        assert!(error.contains(cause) && !error.contains("sesame"), "{error}");
    };

    let dir = by_password.dir.path();
    certificates(dir);
    for name in ["ca.pem", "key.pem", "server.pem"] {
        std::fs::copy(dir.join(name), by_certificate.dir.path().join(name)).unwrap();
    }
    openssl(
        dir,
        "req -x509 -key key.pem -CA ca.pem -CAkey key.pem -out server.pem -subj /CN=broker -addext subjectAltName=IP:127.0.0.1",
    );
    let upload = |name| json!({"filename": name, "file": by_certificate.file(name)});
    let tls = json!({"ssl": true, "verify": true, "cacertfile": upload("ca.pem"), "server_name_indication": "auto"});

    let login = by_password.config(with(&tls, json!({"username": "joe", "password": "open sesame"})));
    for mechanism in ["", "SCRAM_SHA_256", "SCRAM_SHA_512"] {
        let config = with(&login, json!({"authentication_mechanism": mechanism}));
        fails(with(&config, json!({"password": "shut sesame"})), "wrong login");
        works(&format!("login{mechanism}"), config);
    }
    super::refuses_login(&node, "bridge_kafka", &with(&login, json!({"password": "shut sesame"})));
    fails(with(&login, json!({"cacertfile": ""})), "certificate verify failed");
    works("unverified", with(&login, json!({"cacertfile": "", "verify": false})));

    // The certificate of this broker has another name.
    let mutual =
        by_certificate.config(with(&tls, json!({"certfile": upload("server.pem"), "keyfile": upload("key.pem")})));
    fails(mutual.clone(), "certificate verify failed");
    works("mutual", with(&mutual, json!({"server_name_indication": "disable"})));
}

#[test]
fn nodes_share_the_partitions_of_a_source_and_one_takes_over_from_a_dead_one() {
    let (kafka, mut nodes) = (Kafka::start(&[]), cluster(2));
    let mut device = nodes[0].connect("device").keep_alive(0).open();
    device.subscribe("commands/+", 1);
    nodes[1].routes("commands/+", &nodes[0]);
    let mut exchange = |value: &str| {
        (0..4).for_each(|partition| {
            drop(kafka.kcat(&format!("-P -t commands -K : -p {partition}"), &format!("d{partition}:{value}\n")))
        });
        let mut missing = BTreeSet::from_iter((0..4).map(|partition| format!("commands/d{partition}")));
        while !missing.is_empty() {
            let message = device.message_within(REBALANCES).expect("a message from Kafka");
            missing.retain(|topic| *topic != message.topic || message.text() != value);
        }
    };
    let sources = |node: &Node, name: &str| -> Vec<Value> {
        get(node, "resources/commands")["status"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["source"][name].clone())
            .collect()
    };

    kafka.kcat("-P -t commands -K : -p 0", "#:this key makes no topic\n");
    Example::below("kafka", "From Kafka").with("127.0.0.1:9092", &kafka.address).run(&nodes[0]);
    exchange("on");
    until("the count of the bad record", || {
        sources(&nodes[0], "last_failure").iter().any(|why| why.to_string().contains("offset 0"))
    });
    until_within(REBALANCES, "two members", || sources(&nodes[0], "is_active") == [true, true]);
    nodes[1].kill();
    exchange("off");
}
