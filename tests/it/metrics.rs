//! The metrics of the real program, as Prometheus and a push gateway get them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use crate::client::LIMIT;
use crate::node::{Node, cluster, cluster_with, until};
use crate::timing::on_a_quiet_machine;

/// The metrics of a node as text.
pub fn scrape(node: &Node) -> String {
    let mut socket = UnixStream::connect(node.root.join("data/ctl.sock")).expect("the node listens");
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    assert!(head.starts_with("HTTP/1.1 200") && head.contains("content-type: text/plain"), "{head}");
    body.to_owned()
}

/// The value of a metric, with its labels if it has some.
pub fn value(text: &str, name: &str) -> f64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {name} in {text}")).parse().expect("a number")
}

#[test]
fn only_messages_that_bypass_the_raft_log_are_forwarded_to_a_replicated_session() {
    let nodes = cluster_with(2, |node| node.set("mqtt.session_durability", "quorum"));
    let mut device = nodes[1].connect("device").expiry(600).open();
    device.subscribe("t", 1);
    let mut writer = nodes[0].client("writer");
    let mut forwarded_after = |text: &str, qos: u8| {
        writer.publish("t", text, qos);
        assert_eq!(device.message().text(), text);
        value(&scrape(&nodes[0]), "emqx_messages_forward")
    };
    assert_eq!(forwarded_after("direct", 0), 1.0);
    assert_eq!(forwarded_after("logged", 1), 1.0);
    let mut clean = nodes[1].client("clean");
    clean.subscribe("t", 1);
    assert_eq!(forwarded_after("both", 1), 2.0);
    assert_eq!(clean.message().text(), "both");
}

#[test]
fn messages_between_clients_and_nodes_are_in_the_metrics() {
    let nodes = cluster(2);
    let mut reader = nodes[1].client("reader");
    reader.subscribe("t/#", 1);
    nodes[0].routes("t/#", &nodes[1]);
    let mut writer = nodes[0].client("writer");
    for _ in 0..10 {
        writer.publish("t/1", "hello", 1);
    }
    let text = scrape(&nodes[0]);
    assert_eq!(value(&text, "emqx_live_connections_count"), 1.0);
    assert_eq!(value(&text, "emqx_messages_qos1_received"), 10.0);
    assert_eq!(value(&text, "emqx_messages_forward"), 10.0);
    assert_eq!(value(&text, "emqx_cluster_nodes_running"), 2.0);
    assert!(value(&text, "emqx_lanes_bytes_sent") > 50.0);
    assert!(value(&text, "emqx_uptime_seconds") > 0.0);
    until("the reader's node has written ten messages", || {
        value(&scrape(&nodes[1]), "emqx_publish_latency_seconds_count") == 10.0
    });
    let text = scrape(&nodes[1]);
    assert_eq!(value(&text, "emqx_publish_latency_seconds_bucket{le=\"+Inf\"}"), 10.0);
    until("all acknowledgements of the other node have come", || {
        value(&scrape(&nodes[0]), "emqx_lanes_bytes_waiting") == 0.0
    });
    for table in ["members", "access"] {
        let digest = |node| value(&scrape(node), &format!("emqx_table_digest{{table=\"{table}\"}}"));
        until(&format!("both nodes have the same {table}"), || digest(&nodes[0]) == digest(&nodes[1]));
    }
}

/// Receives one push: the path of its request, and its body.
fn receive(gateway: &TcpListener) -> (String, String) {
    let (socket, _) = gateway.accept().expect("the node connects");
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    let mut reader = BufReader::new(socket);
    let (mut head, mut length) = (Vec::new(), 0);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        if line.trim().is_empty() {
            break;
        }
        if let Some(number) = line.to_lowercase().strip_prefix("content-length:") {
            length = number.trim().parse().unwrap();
        }
        head.push(line);
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    reader.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").unwrap();
    (head[0].trim_end().to_owned(), String::from_utf8(body).unwrap())
}

#[test]
fn the_plugin_pushes_the_metrics_to_the_gateway_of_the_settings() {
    let gateway = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut node = Node::new();
    let conf = format!(
        "prometheus.push.gateway.server = http://{}\nprometheus.interval = 200\n",
        gateway.local_addr().unwrap()
    );
    std::fs::write(node.root.join("etc/plugins/emqx_prometheus.conf"), conf).unwrap();
    node.env("EMQX_LOADED_PLUGINS", "emqx_prometheus");
    node.start();
    let instance = node.name.replace('@', "~");
    let job = node.name.split('@').next().unwrap();
    let (request, body) = receive(&gateway);
    assert_eq!(request, format!("POST /metrics/job/{job}/instance/{instance} HTTP/1.1"));
    assert!(body.contains("# TYPE emqx_connections_count gauge\n"), "{body}");
    let began = Instant::now();
    // With the default interval of 15 s these would take five minutes.
    (0..20).for_each(|_| _ = receive(&gateway));
    assert!(began.elapsed() < Duration::from_secs(120), "the interval of the settings counts");
    on_a_quiet_machine(began.elapsed(), Duration::from_secs(10));
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let conf = format!("prometheus.push.gateway.server = http://{}\n", other.local_addr().unwrap());
    std::fs::write(node.root.join("etc/plugins/emqx_prometheus.conf"), conf).unwrap();
    node.ctl(&["plugins", "reload", "emqx_prometheus"]).ok();
    assert_eq!(receive(&other).0, request);
}
