//! Schemas of payloads, and the births of Sparkplug.

use std::fs;

use serde_json::{Value, json};

use crate::apply::apply;
use crate::client::{Client, prop};
use crate::http_api::{API, send};
use crate::node::{Node, cluster, cluster_with, until};
use crate::tenants::{add_api_key, add_tenant, add_user, ctl, device, platform};

const READING: &str =
    "syntax = \"proto3\";\r\nimport \"units/unit.proto\";\r\nmessage Reading { int32 temp = 1; Unit unit = 2; }\r\n";
const CREATE: &str = "schemas create reading --protobuf protos/reading.proto --message Reading --topic dev/+/data";
const WARM: &str = "\x08\x15\x10\x01";
const WARM_JSON: &str = r#"{"unit":"KELVIN","temp":21}"#;
const WARM_SHOWN: &str = r#"{"temp":21,"unit":"KELVIN"}"#;
const NOT_AUTHORIZED: u8 = 0x87;
const BAD_TOPIC: u8 = 0x90;
const QUOTA_EXCEEDED: u8 = 0x97;
const CERTIFICATE: &str = "$sparkplug/certificates/spBv1.0/g/NBIRTH/n";
const ALL_DATA: &str = r#""spBv1.0/+/NDATA/+""#;
/// One metric with the alias 1 and the value 7.
const DATA: &str = "\x12\x04\x10\x01\x50\x07";

fn write_files(node: &Node) {
    fs::create_dir_all(node.root.join("protos/units")).unwrap();
    fs::write(node.root.join("protos/reading.proto"), format!("\u{feff}{READING}")).unwrap();
    fs::write(node.root.join("protos/units/unit.proto"), "syntax = 'proto3'; enum Unit { CELSIUS = 0; KELVIN = 1; }")
        .unwrap();
}

/// Makes a rule that publishes its column `v` at `out`.
fn add_rule(node: &Node, sql: &str) {
    let action =
        json!([{"name": "republish", "params": {"target_topic": "out", "target_qos": 0, "payload_tmpl": "${v}"}}]);
    node.ctl(&["rules", "create", sql, &action.to_string(), "-i", "decode"]).ok();
}

fn await_rule(node: &Node) {
    until("the node has the rule", || ctl(node, "rules show decode").code == 0);
}

/// Returns the next message at `out`, after these were published.
fn result_of(client: &mut Client, messages: &[(&str, &str)]) -> String {
    for (topic, payload) in messages {
        client.send_publish(topic, payload.as_bytes(), 0, false, vec![]);
    }
    client.message().text()
}

fn listening(node: &Node, id: &str) -> Client {
    let mut client = node.client(id);
    client.subscribe("out", 0);
    client
}

fn retained(node: &Node, topic: &str) -> Value {
    let topic = topic.replace('/', "%2F");
    platform(node, &format!("GET /api/v4/retainer/messages/{topic}"), "")["data"].take()
}

#[test]
fn a_rule_decodes_on_each_node_and_a_bad_payload_hurts_only_itself() {
    let mut nodes = cluster(2);
    write_files(&nodes[0]);
    ctl(&nodes[0], CREATE).ok();
    add_rule(&nodes[0], r#"SELECT schema_decode('reading', payload) AS v FROM "dev/+/data""#);
    await_rule(&nodes[1]);
    let messages = [("dev/1/data", "\x08"), ("dev/1/data", WARM)];
    assert_eq!(result_of(&mut listening(&nodes[1], "a"), &messages), WARM_JSON);
    nodes[1].logs("the field temp");
    nodes[1].kill();
    nodes[1].start();
    assert_eq!(result_of(&mut listening(&nodes[1], "a"), &messages), WARM_JSON);

    nodes[1].sees(&[&nodes[0], &nodes[1]], &[]);
    fs::write(nodes[0].root.join("protos/reading.proto"), READING.replace("temp", "degrees")).unwrap();
    ctl(&nodes[0], "schemas update reading --protobuf protos/reading.proto").ok();
    assert_eq!(result_of(&mut listening(&nodes[1], "a"), &messages), WARM_JSON.replace("temp", "degrees"));
    ctl(&nodes[1], "schemas delete reading").has("the rule decode would fail").fails();
    ctl(&nodes[1], "rules delete decode").ok();
    ctl(&nodes[1], "schemas delete reading").ok();
    assert_eq!(nodes[0].json(&["schemas", "list"]), json!([]));
}

#[test]
fn a_mistake_has_its_cause_and_changes_nothing() {
    let node = &cluster(1)[0];
    write_files(node);
    for (right, wrong, cause) in [
        ("temp = 1", "temp 1", "reading.proto:3:"),
        ("units/unit", "/etc/passwd", "reading.proto:2:"),
        ("units/unit", "../protos/units/unit", "reading.proto:2:"),
        ("Reading", "Other", "there is no message Reading; there are: Other"),
        ("message", &format!("//{}\nmessage", "x".repeat(1 << 20)), "1 MB in all"),
    ] {
        fs::write(node.root.join("protos/reading.proto"), READING.replace(right, wrong)).unwrap();
        ctl(node, CREATE).has(cause).fails();
    }
    let comments = "// A line of a long comment.\n".repeat(15_000);
    fs::write(node.root.join("protos/reading.proto"), format!("{comments}{READING}")).unwrap();
    for line in [CREATE, "schemas delete reading"] {
        ctl(node, line).ok();
    }
    ctl(node, "schemas create a --protobuf missing.proto").has("missing.proto").fails();
    ctl(node, "schemas create a --cbor --topic a/#/b").has("topic filter").fails();
    ctl(node, "schemas create a --cbor --tenant nobody").has("there is no tenant").fails();
    assert_eq!(node.json(&["schemas", "list"]), json!([]));
}

#[test]
fn the_views_show_json_by_the_topic() {
    let node = &crate::quorum::quorum(1)[0];
    write_files(node);
    for line in
        [CREATE, "schemas create small --cbor --topic cbor/#", "streams create all #", "queues create jobs dev/#"]
    {
        ctl(node, line).ok();
    }
    node.connect("away").expiry(600).open().subscribe("dev/#", 1).ping();
    until("it is offline", || node.json(&["clients", "show", "away"])["connected"] == false);
    let mut client = node.client("meter");
    for (topic, payload) in [("dev/1/data", WARM), ("dev/2/data", "\x08"), ("cbor/1", "\x17"), ("other", WARM)] {
        client.retain(topic, payload);
    }
    until("all are retained", || retained(node, "other").is_object());
    let shown = ["dev/1/data", "dev/2/data", "cbor/1", "other"].map(|topic| retained(node, topic)["json"].take());
    assert_eq!(shown, [json!(WARM_SHOWN), Value::Null, json!("23"), Value::Null]);
    assert!(retained(node, "dev/2/data")["json_error"].as_str().unwrap().contains("the field temp"));

    let mut worker = node.connect("worker").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    worker.acknowledge_by_hand();
    ctl(node, "queues update jobs --max-deliveries 1").ok();
    worker.subscribe("$share/jobs/dev/#", 1).message();
    drop(worker);
    until("the job is a dead letter", || node.json(&["queues", "list"])[0]["dead_letters"] == 1);
    for line in ["queues show away", "streams read all", "queues dead-letters jobs"] {
        ctl(node, line).has(WARM_SHOWN).ok();
        node.flockmq(&Vec::from_iter(line.split(' '))).has(WARM_SHOWN).ok();
    }
    ctl(node, "streams read all dev/2/#").has("(does not decode: ").has("the field temp").ok();
}

#[test]
fn the_schema_of_a_tenant_is_its_own_and_goes_with_it() {
    let node = &cluster(1)[0];
    write_files(node);
    for tenant in ["acme", "bolt"] {
        add_tenant(node, tenant);
        add_user(node, tenant, tenant);
    }
    ctl(node, &format!("{CREATE} --tenant acme")).ok();
    let [acme, bolt] =
        ["acme", "bolt"].map(|tenant| add_api_key(node, tenant, &format!("key-{tenant}"), "administrator"));
    let ask = |key: &str, request: &str, body: &str| send(node, API, key, request, body).json();
    for (tenant, key, json) in [("acme", &acme, json!(WARM_SHOWN)), ("bolt", &bolt, Value::Null)] {
        device(node, tenant, "meter").open().retain("dev/1/data", WARM);
        let message = || ask(key, "GET /api/v4/retainer/messages/dev%2F1%2Fdata", "")["data"].take();
        until("it is retained", || message().is_object());
        assert_eq!(message()["json"], json);
    }
    assert_eq!(ask(&bolt, "GET /api/v4/payload_schemas", "")["data"], json!([]));
    ask(&bolt, "DELETE /api/v4/payload_schemas/reading", "");
    assert_eq!(ask(&acme, "GET /api/v4/payload_schemas/reading", "")["data"]["message"], "Reading");
    assert_ne!(ask(&bolt, "POST /api/v4/payload_schemas", r#"{"name":"x","type":"cbor","tenant":"acme"}"#)["code"], 0);
    let create = |n| ask(&bolt, "POST /api/v4/payload_schemas", &format!(r#"{{"name":"s{n}","type":"cbor"}}"#));
    assert_eq!((0..51).filter(|n| create(*n)["code"] == 0).count(), 50);

    ctl(node, "tenants delete bolt --yes").ok();
    until("its schemas are gone", || node.json(&["schemas", "list"]).as_array().unwrap().len() == 1);
}

#[test]
fn schemas_are_in_files_and_exports() {
    let (node, other) = (&cluster(1)[0], &cluster(1)[0]);
    write_files(node);
    let schema = "schemas:\n  - {name: reading, protobuf: protos/reading.proto, message: Reading, topic: dev/+/data}\n";
    let rule = r#"rules:
  - {id: decode, rawsql: "SELECT schema_decode('reading', payload) AS v FROM \"dev/#\"", actions: [{name: republish, params: {target_topic: out, target_qos: 0, payload_tmpl: "${v}"}}]}
"#;
    apply(node, "plant", &format!("{rule}{}", schema.replace("Reading", "Raeding")), &[]).has("plant.yaml:4: ").fails();
    apply(node, "plant", &format!("{rule}{schema}"), &[]).has("2 added").ok();
    apply(node, "plant", &format!("{rule}{schema}"), &[]).has("nothing to change").ok();
    let with_name = |name: &str| format!("{}{schema}", rule.replace("reading", name));
    apply(node, "plant", &with_name("readng"), &[]).has("plant.yaml:2: ").has("did you mean `reading`?").fails();
    apply(node, "plant", &with_name("of-a-tenant"), &["--dry-run"]).has("there is no schema of-a-tenant").ok();
    let broken = apply(node, "plant", &format!("{rule}{}", schema.replace("Reading", "Raeding")), &["--prune"]);
    assert!(!format!("{broken:?}").contains("would fail"), "{broken:?}");
    let mistaken = "SELECT schema_decode('reading', payload, 'Other') FROM \"t\"";
    node.ctl(&["rules", "create", mistaken, "[]", "-i", "mistaken"]).ok();
    apply(node, "present", node.flockmq(&["dump"]).ok(), &["--dry-run", "--exit-code"]).ok();
    ctl(node, "rules delete mistaken").ok();
    apply(node, "plant", rule, &["--prune"]).has("the rule decode would fail").fails();

    let file = node.json(&["data", "export"])["filename"].take();
    other.ctl(&["data", "import", node.root.join("data/backup").join(file.as_str().unwrap()).to_str().unwrap()]).ok();
    for node in [node, other] {
        assert_eq!(result_of(&mut listening(node, "a"), &[("dev/1/data", WARM)]), WARM_JSON);
    }
    apply(node, "plant", "schemas: []", &["--prune", "--yes"]).has("2 removed").ok();
}

/// A birth that gives the alias 1 to a name of one letter.
fn birth(letter: char) -> String {
    format!("\x12\x07\x0A\x01{letter}\x10\x01\x20\x03")
}

#[test]
fn the_latest_birth_names_the_aliases_and_no_client_forges_one() {
    let mut nodes = cluster(2);
    ctl(&nodes[0], "conf set plugins.preset.emqx_mod_sparkplug on").ok();
    add_rule(&nodes[0], r#"SELECT spb_decode(payload) AS p, p.metrics[1].name AS v FROM "spBv1.0/+/NDATA/+""#);
    let (mut edge, data) = (listening(&nodes[0], "edge"), ("spBv1.0/g/NDATA/n", DATA));
    for letter in ('a'..='z').cycle().take(52) {
        assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth(letter)), data]), letter.to_string());
    }

    let mut forger = nodes[0].client("forger");
    for (payload, qos) in [(birth('f'), 1), (String::new(), 1)] {
        assert_eq!(forger.publish_with(CERTIFICATE, &payload, qos, true, vec![]), BAD_TOPIC);
    }
    assert_eq!(forger.publish_with(&format!("$delayed/0/{CERTIFICATE}"), &birth('f'), 1, true, vec![]), BAD_TOPIC);
    if let Some(will) = nodes[0].connect("will").will(CERTIFICATE, &birth('f'), 1, true).attempt() {
        will.reset();
        until("it has ended", || ctl(&nodes[0], "clients show will").code != 0);
    }
    assert_eq!(result_of(&mut edge, &[data]), "z");

    await_rule(&nodes[1]);
    until("the other node has it", || retained(&nodes[1], CERTIFICATE)["json"].to_string().contains(r#"\"z\""#));
    nodes[0].kill();
    assert_eq!(result_of(&mut listening(&nodes[1], "edge"), &[data]), "z");
    let certificate = nodes[1].client("host").subscribe("$sparkplug/certificates/#", 1).message();
    assert_eq!((certificate.line(), certificate.retain), (format!("{CERTIFICATE} {}", birth('z')), true));
    nodes[1].stop();
    nodes[0].start();
    assert_eq!(result_of(&mut listening(&nodes[0], "edge"), &[data]), "z");
}

/// Makes a rule that publishes the name of the first metric, or `none`.
fn add_rule_for_names(node: &Node, from: &str) {
    add_rule(node, &format!("SELECT spb_metrics(payload) AS m, coalesce(m[1].name, 'none') AS v FROM {from}"));
}

fn counter(node: &Node, name: &str) -> Value {
    platform(node, "GET /api/v4/metrics", "")["data"][0]["metrics"][name].take()
}

#[test]
fn births_need_no_module_and_no_client_sees_their_records() {
    let mut nodes = cluster(2);
    add_rule_for_names(&nodes[0], &format!(r#"{ALL_DATA}, "site/+/+/+/+/+/spBv1.0/+/NDATA/+""#));
    let (mut edge, data) = (listening(&nodes[0], "edge"), ("spBv1.0/g/NDATA/n", DATA));
    edge.retain(CERTIFICATE, &birth('f'));
    assert_eq!(result_of(&mut edge, &[data]), "none");
    ctl(&nodes[0], "modules load emqx_mod_sparkplug").ok();
    assert_eq!(result_of(&mut edge, &[data]), "none", "the message of a client is no certificate");
    ctl(&nodes[0], "modules unload emqx_mod_sparkplug").ok();

    let mounted = "site/1/2/3/4/5/spBv1.0/g/";
    let [mounted_birth, mounted_data] = ["NBIRTH/n", "NDATA/n"].map(|it| format!("{mounted}{it}"));
    assert_eq!(result_of(&mut edge, &[(&mounted_birth, &birth('m')), (&mounted_data, DATA)]), "m");
    for letter in 'a'..='y' {
        assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth(letter)), data]), letter.to_string());
    }
    assert!(!nodes[0].retained().iter().any(|topic| topic.contains("spBv1.0")));
    await_rule(&nodes[1]);
    let mut far = listening(&nodes[1], "far");
    until("the other node has it", || result_of(&mut far, &[data]) == "y");

    nodes[1].stop();
    edge.publish("spBv1.0/g/NBIRTH/n", &birth('z'), 1);
    nodes[0].kill();
    nodes[0].start();
    let mut edge = listening(&nodes[0], "edge");
    assert_eq!([data, (&mounted_data, DATA)].map(|it| result_of(&mut edge, &[it])), ["z", "m"]);
}

#[test]
fn a_birth_outlasts_its_certificate_and_values_without_a_name_are_counted() {
    let node = &cluster(1)[0];
    ctl(node, "modules load emqx_mod_sparkplug").ok();
    add_rule_for_names(node, ALL_DATA);
    let timed = format!("\x08\x01{DATA}");
    let (mut edge, data) = (listening(node, "edge"), ("spBv1.0/g/NDATA/n", &*timed));
    for (ends, resumes) in [
        ("conf set retainer.max_payload_size 5", "conf unset retainer.max_payload_size"),
        ("plugins unload emqx_retainer", "plugins load emqx_retainer"),
        ("modules unload emqx_mod_sparkplug", "modules load emqx_mod_sparkplug"),
    ] {
        assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth('a')), data]), "a");
        ctl(node, ends).ok();
        assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth('b')), data]), "b", "{ends}");
        ctl(node, resumes).ok();
        assert_eq!(result_of(&mut edge, &[data]), "b", "{resumes}");
        until("the earlier certificate is gone", || retained(node, CERTIFICATE).is_null());
    }
    assert_eq!(counter(node, "payload.unknown_values"), 0);
    assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NDATA/n", DATA)]), "b", "it has no time");
    for damaged_or_empty in ["\x12\x07", ""] {
        assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth('a')), data]), "a");
        assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", damaged_or_empty), data]), "none");
    }
    assert_eq!(["payload.unknown_values", "payload.unrecorded_births"].map(|name| counter(node, name)), [3, 1]);
    node.logs("a birth of Sparkplug is not recorded");
}

#[test]
fn a_birth_counts_although_a_quota_refuses_it_and_a_denied_one_ends_only_its_own() {
    let node = &cluster_with(1, |node| node.set("zone.external.quota.conn_messages_routing", "2,1h"))[0];
    add_rule_for_names(node, ALL_DATA);
    let name = || result_of(&mut listening(node, "reader"), &[("spBv1.0/g/NDATA/n", DATA)]);
    let send =
        |client: &mut Client, letter| client.publish_with("spBv1.0/g/NBIRTH/n", &birth(letter), 1, false, vec![]);
    let mut edge = node.client("edge");
    until("its quota is used up", || send(&mut edge, 'a') == QUOTA_EXCEEDED);
    assert_eq!((send(&mut edge, 'b'), name()), (QUOTA_EXCEEDED, "b".into()));
    ctl(node, "acl add clientid stranger spBv1.0/# pub deny").ok();
    assert_eq!((send(&mut node.client("stranger"), 'c'), name()), (NOT_AUTHORIZED, "b".into()));
    ctl(node, "acl add clientid edge spBv1.0/+/NBIRTH/+ pub deny").ok();
    assert_eq!((send(&mut node.client("edge"), 'd'), name()), (NOT_AUTHORIZED, "none".into()));
    assert_eq!(counter(node, "payload.unrecorded_births"), 1);
}

#[test]
fn the_births_of_a_tenant_have_a_limit_and_go_with_it() {
    let node = &cluster(1)[0];
    add_rule_for_names(node, ALL_DATA);
    let join = || {
        add_tenant(node, "acme");
        add_user(node, "acme", "edge");
        device(node, "edge", "edge").open()
    };
    let (mut edge, mut other) = (join(), listening(node, "other"));
    let name_at = |edge: &mut Client, name: &str| {
        edge.retain(&format!("spBv1.0/g/NDATA/{name}"), DATA);
        let path = format!("GET /api/v4/retainer/messages/spBv1.0%2Fg%2FNDATA%2F{name}?_tenant=acme");
        platform(node, &path, "")["data"]["json"].as_str().unwrap().contains("name")
    };
    let large = birth('a').repeat(100_000);
    (0..20).for_each(|at| edge.publish(&format!("spBv1.0/g/NBIRTH/{at}"), &large, 1));
    assert_eq!([name_at(&mut edge, "0"), name_at(&mut edge, "19")], [true, false]);
    assert!(counter(node, "payload.unrecorded_births").as_u64() > Some(0));
    other.publish("spBv1.0/g/NBIRTH/n", &birth('o'), 1);
    assert_eq!(result_of(&mut other, &[("spBv1.0/g/NDATA/n", DATA)]), "o");

    ctl(node, "tenants delete acme --yes").ok();
    until("the name is free", || node.json(&["tenants", "list"]) == json!([]));
    assert!(!name_at(&mut join(), "0"));
}

#[test]
fn a_certificate_that_is_later_than_the_record_names_the_aliases() {
    let node = &cluster(1)[0];
    ctl(node, "modules load emqx_mod_sparkplug").ok();
    add_rule_for_names(node, ALL_DATA);
    let (mut edge, data) = (listening(node, "edge"), ("spBv1.0/g/NDATA/n", DATA));
    assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth('a')), data]), "a");
    // A node of 0.6 writes only the certificate.
    let certificate = json!({"topic": CERTIFICATE, "payload": birth('b'), "retain": true}).to_string();
    until("it counts", || {
        platform(node, "POST /api/v4/mqtt/publish", &certificate);
        result_of(&mut edge, &[data]) == "b"
    });
    let other = json!({"topic": CERTIFICATE.replace("/n", "/old"), "payload": birth('o'), "retain": true});
    platform(node, "POST /api/v4/mqtt/publish", &other.to_string());
    let old = ("spBv1.0/g/NDATA/old", DATA);
    until("it counts", || result_of(&mut edge, &[old]) == "o");
    ctl(node, "modules unload emqx_mod_sparkplug").ok();
    assert_eq!(retained(node, CERTIFICATE), Value::Null);
    assert_eq!([data, old].map(|it| result_of(&mut edge, &[it])), ["b", "o"]);
    assert_eq!(result_of(&mut edge, &[("spBv1.0/g/NBIRTH/n", &birth('c')), data]), "c");
}

/// A metric `bdSeq`.
fn session(number: u8) -> String {
    format!("\x12\x0B\x0A\x05bdSeq\x20\x04\x58{}", char::from(number))
}

#[test]
fn a_birth_ends_with_its_session() {
    let node = &cluster_with(1, |node| node.set("mqtt.max_packet_size", "2KB"))[0];
    add_rule_for_names(node, &format!(r#"{ALL_DATA}, "spBv1.0/+/DDATA/+/+""#));
    let mut edge = listening(node, "edge");
    let mut names_after = |messages: &[(&str, String)]| {
        for (kind, payload) in messages {
            edge.send_publish(&format!("spBv1.0/g/{kind}"), payload.as_bytes(), 0, false, vec![]);
        }
        ["spBv1.0/g/NDATA/n", "spBv1.0/g/DDATA/n/d"].map(|topic| result_of(&mut edge, &[(topic, DATA)])).join(" ")
    };
    let (born, device) = (|number| ("NBIRTH/n", birth('n') + &session(number)), || ("DBIRTH/n/d", birth('d')));
    assert_eq!(names_after(&[born(1), device()]), "n d");
    assert_eq!(names_after(&[device(), born(2)]), "n none");
    assert_eq!(names_after(&[device(), ("NDEATH/n", session(1))]), "n d", "the will is late");
    assert_eq!(names_after(&[("DDEATH/n/d", String::new())]), "n none");
    assert_eq!(names_after(&[device(), ("NDEATH/n", session(2))]), "none none");
    assert_eq!(names_after(&[born(3), device(), ("NBIRTH/n", String::new())]), "none none");
    assert_eq!(names_after(&[born(3), device()]), "n d");

    let mut next = node.connect("next").will("spBv1.0/g/NDEATH/n", &session(4), 1, false).open();
    next.send_publish("spBv1.0/g/NBIRTH/n", birth('x').repeat(300).as_bytes(), 0, false, vec![]);
    until("the will of the refused birth has come", || names_after(&[]) == "none none");
}

#[test]
fn a_stream_has_the_names_of_each_session_also_right_beside_a_birth_or_a_death() {
    let node = &crate::quorum::quorum(1)[0];
    ctl(node, "streams create data spBv1.0/+/DDATA/+/+").ok();
    let mut edge = node.client("edge");
    let data = |seq: u8| ("DDATA/n/d", format!("{DATA}\x18{}", char::from(seq)));
    let (born, device) = (|| ("NBIRTH/n", birth('n')), |letter| ("DBIRTH/n/d", birth(letter)));
    let earlier = [born(), device('a'), data(1), device('b'), data(2), ("NDEATH/n", String::new()), data(3)];
    for (kind, payload) in earlier.into_iter().chain([born(), data(4), device('b'), data(5), born()]) {
        edge.send_publish(&format!("spBv1.0/g/{kind}"), payload.as_bytes(), 0, false, vec![]);
    }
    edge.ping();
    let shown = || ctl(node, "streams read data").out;
    until("the stream has all", || shown().matches("int_value").count() == 5);
    let names = Vec::from_iter(shown().split(r#""metrics":[{"#).skip(1).map(|it| it.starts_with(r#""name":"b""#)));
    assert_eq!(names, [false, true, false, false, true]);
}

#[test]
fn a_birth_does_not_expire_and_names_no_older_message() {
    let node = &crate::quorum::quorum(1)[0];
    for line in [
        "modules load emqx_mod_sparkplug",
        "conf set retainer.expiry_interval 1s",
        "streams create data spBv1.0/+/NDATA/+",
    ] {
        ctl(node, line).ok();
    }
    let mut edge = node.client("edge");
    edge.publish("spBv1.0/g/NBIRTH/n", &birth('a'), 1);
    edge.publish("spBv1.0/g/NDATA/n", DATA, 1);
    edge.retain("expires", "soon");
    until("it has expired", || !node.retained().iter().any(|topic| topic == "expires"));
    assert!(retained(node, CERTIFICATE).is_object());
    edge.publish("spBv1.0/g/NBIRTH/n", &birth('a'), 1);
    ctl(node, "streams read data").has(r#"{"name":"a","alias":1,"datatype":3,"int_value":7,"value":7}"#).ok();
    // These two mostly come in one millisecond.
    edge.send_publish("spBv1.0/g/NDATA/n", DATA.as_bytes(), 0, false, vec![]);
    edge.publish("spBv1.0/g/NBIRTH/n", &birth('b'), 1);
    until("the stream has both", || {
        ctl(node, "streams read data").out.matches(r#"[{"alias":1,"int_value":7}]"#).count() == 2
    });
}

#[test]
fn a_certificate_stays_in_its_tenant_and_needs_the_module() {
    let node = &cluster(1)[0];
    add_tenant(node, "acme");
    add_user(node, "acme", "edge");
    let mut edge = device(node, "edge", "edge").open();
    edge.publish("spBv1.0/g/NBIRTH/early", &birth('a'), 1);
    edge.retain("$sparkplug/certificates/old", "as before");
    let quiet = node.ctl(&["rules", "create", "SELECT spb_decode(payload) AS p FROM \"t\"", "[]"]);
    assert_eq!((quiet.code, &*quiet.err), (0, ""));
    ctl(node, "modules load emqx_mod_sparkplug").ok();
    edge.publish("spBv1.0/g/NBIRTH/n", &birth('a'), 1);
    assert_eq!(edge.publish_with(CERTIFICATE, "x", 1, true, vec![]), BAD_TOPIC);
    assert_eq!(edge.subscribe("$sparkplug/certificates/spBv1.0/#", 1).message().topic, CERTIFICATE);
    assert_eq!(retained(node, CERTIFICATE), Value::Null);
    ctl(node, "modules load emqx_mod_delayed").ok();
    assert_eq!(edge.publish_with(&format!("$delayed/0/{CERTIFICATE}"), "x", 1, true, vec![]), BAD_TOPIC);
    edge.publish("$delayed/0/other", "x", 1);
}
