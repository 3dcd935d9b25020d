//! InfluxDB 1 with logins and TLS, and the API 2 against a mock.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::story::Reading;
use super::{AWKWARD, Example, Story, becomes, data, metric, resource_error, started};
use crate::node::Node;
use crate::process::{Process, certificates, free_port, wait_for};
use crate::rules::receiver::Receiver;

struct Server {
    process: Process,
    port: u16,
    scheme: &'static str,
}

impl Server {
    /// For `https` the directory has the certificates.
    fn start(dir: &Path, scheme: &'static str) -> Server {
        let (port, backup_port, is_tls) = (free_port(), free_port(), scheme == "https");
        let settings = format!(
            r#"reporting-disabled = true
            reporting-enabled = false
            bind-address = "127.0.0.1:{backup_port}"
            [meta]
            dir = "influx/meta"
            [data]
            dir = "influx/data"
            wal-dir = "influx/wal"
            [monitor]
            store-enabled = false
            [http]
            bind-address = "127.0.0.1:{port}"
            auth-enabled = true
            https-enabled = {is_tls}
            https-certificate = "server.pem"
            https-private-key = "key.pem""#
        );
        std::fs::write(dir.join("influxdb.conf"), settings).unwrap();
        let process = Process::start("influxd", &["-config", "influxdb.conf"], dir, "influxd").listening(port);
        let server = Server { process, port, scheme };
        server.query("CREATE USER root WITH PASSWORD 'root' WITH ALL PRIVILEGES");
        server.query(&Example::of("influxdb").code("sql"));
        server
    }

    /// Returns the rows of all series.
    fn query(&self, statements: &str) -> Vec<Value> {
        let url = format!("{}://root:root@127.0.0.1:{}/query?db=iot", self.scheme, self.port);
        let arguments = ["-sSk", "--noproxy", "*", &url, "--data-urlencode", &format!("q={statements}")];
        let output = Command::new("curl").args(arguments).output().unwrap();
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        assert!(!answer.to_string().contains("\"error\":"), "{statements}: {answer}");
        let series = answer["results"][0]["series"].as_array().into_iter().flatten();
        series.flat_map(|series| series["values"].as_array().unwrap().clone()).collect()
    }

    fn texts(&self, statement: &str, column: usize) -> Vec<String> {
        self.query(statement).iter().map(|row| row[column].as_str().unwrap().to_owned()).collect()
    }

    fn readings(&self) -> Vec<Reading> {
        let reading = |row: &Value| (row[1].as_str().unwrap().to_owned(), row[2].as_u64().unwrap_or(0) as u32);
        self.query("SELECT clientid, celsius FROM readings").iter().map(reading).collect()
    }
}

#[test]
fn the_example_stores_each_reading_once() {
    let node = started();
    let mut db = Server::start(&node.root, "http");
    Example::of("influxdb").with("8086", &db.port.to_string()).run(&node);
    // Each shard has its own types of fields, and by default a new one begins on Monday.
    db.query("ALTER RETENTION POLICY autogen ON iot SHARD DURATION 5200w");
    let mut story = Story::new(&node, Server::readings);
    // The first point of a shard would decide the type of its field.
    node.client("first").publish("sensors/first", r#"{"celsius": "n/a"}"#, 1);
    becomes(json!(1), || metric(&node, "readings", "dead_letters"));
    story.in_order(&db);
    story.outage(&mut db, |db| db.process.kill(), |db| db.process.start_again(db.port));
    // The server then executes the requests that have timed out, and their copies.
    story.outage(&mut db, |db| db.process.freeze(), |db| db.process.thaw());
    story.refusal(&db, r#"{"celsius": "hot"}"#, "no number");
    let mut actions = super::get(&node, "rules/readings")["actions"].take();
    actions[0]["params"]["fields"]["celsius"] = "${celsius}".into();
    data(&node, "PUT rules/readings", json!({"actions": actions}));
    story.refusal(&db, r#"{"celsius": "hot"}"#, "field type conflict");
    becomes(json!(db.readings().len()), || metric(&node, "readings", "success"));
    story.texts_stay_texts(AWKWARD, || db.texts("SELECT note FROM readings", 1));
}

#[test]
fn points_keep_their_names_and_times_over_tls() {
    let node = started();
    certificates(&node.root);
    let db = Server::start(&node.root, "https");
    let config = json!({
        "port": db.port, "database": "iot", "username": "flock", "password": "s3cret", "request_timeout": "30s",
        "https_enabled": true, "verify": true, "cacertfile": node.root.join("ca.pem"), "server_name_indication": "localhost",
    });
    data(&node, "POST resources", json!({"id": "db", "type": "backend_influxdb_http", "config": config}));
    wait_for("the health check", || resource_error(&node, "backend_influxdb_http", &config).is_none());
    let mut refused = config.clone();
    refused["password"] = "wrong".into();
    super::refuses_login(&node, "backend_influxdb_http", &refused);
    for (name, value, error) in [
        ("password", json!("wrong"), "401"),
        ("database", json!("other"), "database not found"),
        ("cacertfile", json!(node.root.join("self.pem")), "TLS failed"),
        ("host", json!("http://127.0.0.1"), "without a scheme"),
    ] {
        let mut config = config.clone();
        config[name] = value;
        wait_for(error, || resource_error(&node, "backend_influxdb_http", &config).unwrap().contains(error));
    }

    let (mut client, text) = (node.client("writer"), "${payload}");
    let params = json!({"measurement": text, "tags": {"tag": text}, "fields": {text: text, "z": "1"}});
    add_rule(&node, "names", "SELECT payload", params);
    let mut names: Vec<_> = AWKWARD.iter().filter(|it| !it.contains('\n') && !it.ends_with('\\')).collect();
    AWKWARD.iter().for_each(|text| client.publish("names", text, 1));
    becomes(json!([names.len(), AWKWARD.len() - names.len()]), || {
        json!(["success", "failed"].map(|it| metric(&node, "names", it)))
    });
    names.sort();
    for (statement, column) in
        [("SHOW MEASUREMENTS", 0), ("SHOW FIELD KEYS", 0), (r#"SHOW TAG VALUES WITH KEY = "tag""#, 1)]
    {
        let mut stored = db.texts(statement, column);
        stored.retain(|name| name != "z");
        stored.sort();
        assert_eq!(json!(stored), json!(names), "{statement}");
    }

    let params = json!({"measurement": "burst", "fields": {"n": "${item}i"}, "timestamp": "${timestamp}"});
    add_rule(&node, "burst", "FOREACH payload.all DO item, timestamp", params);
    client.publish("burst", &json!({"all": Vec::from_iter(0..300)}).to_string(), 1);
    becomes(json!(300), || metric(&node, "burst", "success"));
    assert_eq!(db.query("SELECT n FROM burst").len(), 300);
}

fn add_rule(node: &Node, topic: &str, select: &str, mut params: Value) {
    params["$resource"] = json!("db");
    let actions = json!([{"name": "data_to_influxdb", "params": params}]);
    data(node, "POST rules", json!({"id": topic, "rawsql": format!("{select} FROM \"{topic}\""), "actions": actions}));
}

#[test]
fn the_example_for_api_2_sends_its_token_and_its_line() {
    let (node, mock) = (started(), Receiver::start());
    mock.answer_with(204);
    Example::below("influxdb", "InfluxDB 2").with("8086", mock.url.rsplit(':').next().unwrap()).run(&node);
    node.client("gas").publish("meters/gas", r#"{"pulses": 7, "at": 1700000000}"#, 1);
    mock.gets(&[
        "POST /api/v2/write?org=acme&bucket=iot&precision=ns ",
        "Token s3cret",
        "meters,clientid=gas pulses=7u 1700000000000000000\n",
    ]);
}
