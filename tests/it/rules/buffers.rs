//! `data_to_webserver` with an nginx that is away, hangs or rejects requests.

use std::collections::BTreeMap;
use std::ops::Range;

use serde_json::{Value, json};

use super::{api, becomes, column, data, get, republish_to, started};
use crate::authority::Authority;
use crate::client::Client;
use crate::node::Node;
use crate::process::{Process, free_port, nginx};

/// The port and the files of an nginx. It rejects `/in/bad` until the file `mended` exists.
struct Site {
    port: u16,
    dir: tempfile::TempDir,
}

impl Site {
    fn new() -> Site {
        Site { port: free_port(), dir: tempfile::tempdir().unwrap() }
    }

    /// `tls` follows the address of `listen`. Only a proxy reads the body, so a second server stands behind the one that logs.
    fn start(&self, tls: &str) -> Process {
        let (port, behind, dir) = (self.port, free_port(), self.dir.path().display());
        let servers = format!(
            r#"listen 127.0.0.1:{behind}; location / {{ return 200 ok; }}
               location /in/bad {{ if (-f {dir}/mended) {{ return 204; }} return 422; }} }}
            log_format all escape=json
               '{{"status":$status,"uri":"$request_uri","body":"$request_body","note":"$http_x_note","user":"$remote_user"}}';
            server {{ listen 127.0.0.1:{port} {tls}; access_log requests all; keepalive_requests 17;
               location / {{ proxy_pass http://127.0.0.1:{behind}; }}"#
        );
        nginx::start(self.dir.path(), port, &servers)
    }

    fn config(&self) -> Value {
        json!({"url": format!("http://127.0.0.1:{}/in", self.port), "request_timeout": "60s"})
    }

    /// The first copies of the requests that have succeeded.
    fn accepted(&self) -> Vec<Value> {
        let log = std::fs::read_to_string(self.dir.path().join("requests")).unwrap();
        let mut requests = Vec::new();
        for request in log.lines().filter_map(|line| line.parse::<Value>().ok()) {
            if request["status"].as_u64() < Some(300) && !requests.contains(&request) {
                requests.push(request);
            }
        }
        requests
    }

    /// Waits until each client's path has got these numbers, in order.
    #[track_caller]
    fn gets(&self, clients: &[Client], numbers: Range<u32>) {
        let bodies = Value::from_iter(numbers.map(|number| number.to_string()));
        becomes(clients.iter().map(|client| (format!("/in/{}", client.id), bodies.clone())).collect(), || {
            let mut by_path = BTreeMap::<_, Vec<_>>::new();
            for request in self.accepted() {
                by_path.entry(request["uri"].as_str().unwrap().to_owned()).or_default().push(request["body"].clone());
            }
            json!(by_path)
        });
    }
}

/// Starts a node with the rule `r`, which sends the payloads of `t` to a path for each client.
fn forwarding(config: Value, more_params: Value, fallbacks: &[Value]) -> Node {
    let node = started();
    data(&node, "POST resources", json!({"id": "web", "type": "web_hook", "config": config}));
    let mut params = json!({"$resource": "web", "path": "${clientid}", "body": "${payload}"});
    params.as_object_mut().unwrap().extend(more_params.as_object().unwrap().clone());
    let action = json!({"name": "data_to_webserver", "params": params, "fallbacks": fallbacks});
    data(&node, "POST rules", json!({"id": "r", "rawsql": "SELECT * FROM \"t\"", "actions": [action]}));
    node
}

fn metric(node: &Node, name: &str) -> Value {
    get(node, "rules/r")["actions"][0]["metrics"][0][name].take()
}

#[track_caller]
fn until_counted(node: &Node, name: &str) {
    becomes(json!(true), || json!(metric(node, name).as_u64() > Some(0)));
}

#[track_caller]
fn until_alarm(node: &Node, name: &str) {
    becomes(json!(true), || json!(get(node, "alarms/activated").to_string().contains(name)));
}

fn clients(node: &Node, count: usize) -> Vec<Client> {
    (0..count).map(|n| node.client(&format!("c{n}"))).collect()
}

fn publish(clients: &mut [Client], numbers: Range<u32>) {
    for number in numbers {
        clients.iter_mut().for_each(|client| client.publish("t", &number.to_string(), 1));
    }
}

#[test]
fn outages_of_an_https_server_lose_nothing_and_keep_the_order_of_each_client() {
    let site = Site::new();
    let [authority, stranger] = ["authority", "stranger"].map(|name| Authority::new(site.dir.path(), name));
    let (server, own) = (authority.issue("server", &["web.example"]), authority.issue("node", &[]));
    let tls = format!(
        "ssl; ssl_certificate {}; ssl_certificate_key {}; ssl_verify_client on; ssl_client_certificate {}",
        server.cert(),
        server.key(),
        authority.file()
    );
    let mut config = json!({
        "url": format!("https://ann:secret@127.0.0.1:{}/in", site.port), "pool_size": 2, "connect_timeout": "60s",
        "verify": true, "server_name_indication": "web.example", "cacertfile": authority.file(), "certfile": own.cert(),
        "keyfile": {"filename": "key.pem", "file": std::fs::read_to_string(own.key()).unwrap()},
    });
    let node = forwarding(config.clone(), json!({}), &[]);
    let mut clients = clients(&node, 12);
    publish(&mut clients, 0..10);
    until_counted(&node, "retried");
    until_alarm(&node, "resource/web_hook/web/down");
    let mut nginx = site.start(&tls);
    site.gets(&clients, 0..10);

    nginx.kill();
    publish(&mut clients, 10..15);
    let _nginx = site.start(&tls);
    site.gets(&clients, 0..15);
    becomes(json!(180), || metric(&node, "success"));
    assert_eq!(site.accepted()[0]["user"], "ann");
    assert!(!get(&node, "rules/r").to_string().contains("secret"));

    config["cacertfile"] = stranger.file().into();
    let tested = api(&node, "POST resources", json!({"test": true, "type": "web_hook", "config": config}));
    assert!(tested.to_string().contains("TLS with"), "{tested}");
}

#[test]
fn clients_go_on_while_the_server_hangs_and_a_full_buffer_keeps_the_newest_records() {
    let site = Site::new();
    let nginx = site.start("");
    let node = forwarding(site.config(), json!({"delivery": "best_effort", "max_buffer_bytes": "16KB"}), &[]);
    nginx.signal("STOP");
    publish(&mut clients(&node, 1), 0..200);
    until_alarm(&node, "buffer_dropping/r/");
    until_alarm(&node, "buffer_high/r/");
    becomes(json!(true), || json!(metric(&node, "queued_bytes").as_u64() <= Some(16 << 10)));
    nginx.signal("CONT");
    becomes(json!("199"), || site.accepted().pop().unwrap_or_default()["body"].take());
    assert_eq!(metric(&node, "dropped"), 200 - site.accepted().len());
}

#[test]
fn rejected_requests_become_dead_letters_and_can_be_sent_again() {
    let site = Site::new();
    let _nginx = site.start("");
    let node = forwarding(site.config(), json!({}), &[]);
    let mut clients = [node.client("good"), node.client("bad")];
    publish(&mut clients, 0..3);
    site.gets(&clients[..1], 0..3);
    becomes(json!(3), || metric(&node, "dead_letters"));
    let letter = &get(&node, "rules/r/dead_letters")[0];
    assert!(letter["target"] == "POST /in/bad" && letter["error"].to_string().contains("422"), "{letter}");
    std::fs::write(site.dir.path().join("mended"), "").unwrap();
    data(&node, "POST rules/r/dead_letters/resend", Value::Null);
    site.gets(&clients, 0..3);
    assert_eq!(metric(&node, "dead_letters"), 0);
}

#[test]
fn fallbacks_get_expired_and_rejected_records() {
    let site = Site::new();
    for ttl in ["100ms", "0"] {
        let _nginx = (ttl == "0").then(|| site.start(""));
        let node =
            forwarding(site.config(), json!({"request_ttl": ttl, "buffer_mode": "disk"}), &[republish_to("failed")]);
        let mut client = node.client("bad");
        client.subscribe("failed", 1).publish("t", "reading", 1);
        until_counted(&node, "failed");
        assert_eq!(client.message().text(), "reading");
        assert_eq!(metric(&node, "dead_letters"), 0);
    }
}

#[test]
fn a_disk_buffer_survives_a_kill_and_a_stop_and_gives_its_space_back() {
    let site = Site::new();
    let mut node = forwarding(site.config(), json!({"buffer_mode": "disk"}), &[]);
    let buffers = node.root.join("data/buffers");
    let stored = || {
        let files =
            buffers.read_dir().into_iter().flatten().flat_map(|buffer| buffer.unwrap().path().read_dir().unwrap());
        let bytes: Vec<u8> = files.flat_map(|file| std::fs::read(file.unwrap().path()).unwrap_or_default()).collect();
        json!(String::from_utf8_lossy(&bytes).matches("content-length").count())
    };
    publish(&mut clients(&node, 3), 0..10);
    becomes(json!(30), stored);
    node.stop();
    node.start();
    publish(&mut clients(&node, 3), 10..20);
    becomes(json!(60), stored);
    node.kill();

    let _nginx = site.start("");
    let mut clients = clients(node.start(), 3);
    publish(&mut clients, 20..25);
    site.gets(&clients, 0..25);
    becomes(json!(0), stored);
    data(&node, "DELETE rules/r", Value::Null);
    becomes(json!(0), || json!(buffers.read_dir().unwrap().count()));
}

#[test]
fn the_texts_of_a_device_change_neither_path_nor_headers_nor_the_structure_of_the_body() {
    let site = Site::new();
    let _nginx = site.start("");
    let params = json!({"headers": {"x-note": "${payload}"}, "body": r#"{"text": "${payload}", "value": ${payload}}"#});
    let node = forwarding(site.config(), params, &[]);
    let (mut device, text) = (node.client("a/b?c=1#d e%"), r#"1", "admin": true, "x": "\${clientid}"#);
    node.client("..").publish("t", "up", 1);
    device.publish("t", "1\r\n\r\nGET /second HTTP/1.1\r\nhost: h", 1);
    device.publish("t", text, 1);
    becomes(json!(2), || metric(&node, "failed"));
    becomes(json!(["/in/a%2Fb%3Fc%3D1%23d%20e%25"]), || column(&site.accepted().into(), "uri"));
    let request = &site.accepted()[0];
    assert_eq!(request["note"], text);
    assert_eq!(request["body"].as_str().unwrap().parse::<Value>().unwrap(), json!({"text": text, "value": text}));
}
