//! STOMP on raw sockets. In the texts of frames, `|` stands for a line feed and `@` for NUL.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpStream};

use super::{address, enable, started};
use crate::authority::Authority;
use crate::carriers::tls;
use crate::certificates;
use crate::client::LIMIT;
use crate::http_api::{API, send};
use crate::node::{Node, cluster_with, until};

const PLUGIN: &str = "emqx_stomp";

struct Application(BufReader<TcpStream>);

impl Application {
    fn sending(node: &Node, frames: &str) -> Application {
        let stream = TcpStream::connect(address(node)).unwrap();
        stream.set_read_timeout(Some(6 * LIMIT)).unwrap();
        let mut application = Application(BufReader::new(stream));
        application.send(frames);
        application
    }

    fn connected(node: &Node, headers: &str) -> Application {
        let mut application = Application::sending(node, &format!("CONNECT|accept-version:1.2|{headers}|@"));
        application.expect("CONNECTED|");
        application
    }

    fn send(&mut self, frames: &str) -> &mut Self {
        self.0.get_mut().write_all(frames.replace('|', "\n").replace('@', "\0").as_bytes()).unwrap();
        self
    }

    /// Returns the next frame; nothing at the end of the stream.
    fn frame(&mut self) -> String {
        let mut bytes = Vec::new();
        self.0.read_until(0, &mut bytes).unwrap();
        String::from_utf8(bytes).unwrap().replace('\n', "|").replace('\0', "@")
    }

    #[track_caller]
    fn expect(&mut self, part: &str) {
        let frame = self.frame();
        assert!(frame.contains(part), "{frame:.300} lacks {part:.300}");
    }

    #[track_caller]
    fn confirmed(&mut self, head: &str) {
        self.send(&format!("{head}|receipt:r||@")).expect("RECEIPT|receipt-id:r|");
    }

    #[track_caller]
    fn ends_with(&mut self, part: &str) {
        self.expect(part);
        assert_eq!(self.frame(), "");
    }
}

#[test]
fn logins_bans_lists_kicks_and_the_limit_of_connections_apply() {
    let node = started(PLUGIN, "stomp.allow_anonymous = false\nstomp.listener.max_connections = 1");
    let get = |path: &str| send(&node, API, "admin:public", &format!("GET /api/v4/{path}"), "").json()["data"].take();
    let refused =
        |headers: &str, cause: &str| Application::sending(&node, &format!("CONNECT|{headers}|@")).ends_with(cause);
    let is_empty = || {
        get("listeners")[0]["listeners"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["protocol"] == "stomp:tcp" && it["current_conns"] == 0)
    };
    node.ctl(&["users", "add", "joe", "se:cr\\et"]).ok();
    node.ctl(&["banned", "add", "username", "guest"]).ok();
    refused("login:guest|passcode:guest|", "banned");
    for headers in ["login:joe|passcode:guest|", "login:nobody|passcode:x|", "login:guest|passcode:x|", ""] {
        until("the place is free", is_empty);
        refused(headers, "||Login or passcode error!@");
    }
    let _stranger = Application::sending(&node, "CONN");
    let mut joe = Application::connected(&node, "login:joe|passcode:se:cr\\et|heart-beat:600000,0|");
    refused("login:joe|", "server_busy");

    let client = get("clients")[0].take();
    assert_eq!([&client["username"], &client["proto_name"], &client["proto_ver"]], ["joe", "STOMP", "1.2"]);
    assert_eq!(client["keepalive"], 600);
    assert_eq!(client["zone"], "undefined");
    node.ctl(&["clients", "kick", client["clientid"].as_str().unwrap()]).ok();
    assert_eq!(joe.frame(), "");
}

#[test]
fn forbidden_malformed_and_cut_frames_publish_nothing() {
    let node = started(PLUGIN, "");
    node.ctl(&["acl", "add", "_all", "t/secret", "pubsub", "deny"]).ok();
    let mut watcher = node.client("watcher");
    watcher.subscribe("t/+", 0);
    Application::sending(&node, "SEND|destination:t/a||x@").ends_with("must be CONNECT");
    let transaction = "BEGIN|transaction:T||@SEND|destination:t/a|transaction:T||x@";
    for (frames, cause) in [
        ("SEND|destination:t/secret||x@", "Not Authorized"),
        ("SUBSCRIBE|id:1|destination:t/secret||@", "Not Authorized"),
        (&format!("{transaction}SEND|destination:t/secret|transaction:T||x@COMMIT|transaction:T||@"), "Not Authorized"),
        (&format!("SEND|destination:t/a||{}@", "x".repeat(20_000)), "stomp.frame.max_body_length"),
        ("SEND|destination:t/a|content-length:1||xx@", "content-length bytes"),
    ] {
        Application::connected(&node, "").send(frames).ends_with(cause);
    }
    let mut cut = Application::connected(&node, "");
    cut.send(transaction).send("SEND|destination:t/a||x").0.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!(cut.frame(), "");
    drop(Application::sending(&node, "CONNECT||@SEND|destination:t/a||first@SEND|destination:t/a||last@"));
    assert_eq!(watcher.lines_until("last"), ["t/a first"]);
}

#[test]
fn headers_cross_nodes_and_a_group_gets_unacknowledged_messages_back() {
    let nodes = cluster_with(2, |node| enable(node, PLUGIN, ""));
    let [mut worker, mut other] = [0, 1].map(|at| Application::connected(&nodes[at], ""));
    let subscribe = "SUBSCRIBE|id:1|destination:$share/g/jobs|ack:client-individual";
    worker.confirmed(subscribe);
    nodes[1].routes("jobs", &nodes[0]);
    for job in 1..=4 {
        other.confirmed(&format!("SEND|destination:jobs|job:{job}|content-type:a/b"));
        worker.expect(&format!("|ack:{job}|destination:jobs|job:{job}|content-type:a/b|"));
    }
    other.confirmed(subscribe);
    nodes[0].routes("jobs", &nodes[1]);
    worker.send("ACK|id:3||@NACK|id:1||@BEGIN|transaction:T||@ACK|id:4|transaction:T||@").confirmed("DISCONNECT");
    other.expect("|job:2|");
    other.expect("|job:4|");
}

#[test]
fn a_message_with_a_receipt_survives_a_crash() {
    let mut node = started(PLUGIN, "");
    let reader = |node: &Node| node.connect("reader").keep().expiry(3_600).open();
    let mut absent = reader(&node);
    absent.subscribe("t", 1);
    absent.close();
    Application::connected(&node, "login:guest|passcode:guest|").confirmed("SEND|destination:t");
    node.kill();
    node.start();
    let message = reader(&node).message();
    assert_eq!((message.topic.as_str(), message.qos), ("t", 1));
}

#[test]
fn each_subscription_gets_one_copy_of_retained_and_new_messages() {
    let node = started(PLUGIN, "");
    node.client("publisher").retain("t/a", "old");
    let mut application = Application::connected(&node, "");
    let subscribe =
        "SUBSCRIBE|id:1|destination:t/a||@SUBSCRIBE|id:2|destination:t/a||@SUBSCRIBE|id:3|destination:t/+||@";
    for (frames, body) in [(subscribe, "old@"), ("SEND|destination:t/a||new@", "new@")] {
        application.send(frames);
        let mut copies = [(); 3].map(|()| application.frame());
        copies.sort();
        for (id, copy) in (1..).zip(copies) {
            assert!(copy.starts_with(&format!("MESSAGE|subscription:{id}|")) && copy.ends_with(body), "{copy}");
        }
    }
    application.send("DISCONNECT|receipt:r||@").ends_with("RECEIPT");
}

#[test]
fn a_burst_reaches_a_client_that_reads_late_and_never_acknowledges() {
    let node = started(PLUGIN, "stomp.frame.max_body_length = 100000");
    let mut reader = Application::connected(&node, "");
    reader.confirmed("SUBSCRIBE|id:1|destination:t|ack:client");
    let (mut writer, body) = (Application::sending(&node, "CONNECT||@"), [vec![b'x'; 50_000], vec![0]].concat());
    for number in 0..400 {
        writer.send(&format!("SEND|destination:t|n:{number}||")).0.get_mut().write_all(&body).unwrap();
    }
    writer.expect("CONNECTED");
    writer.confirmed("DISCONNECT");
    (0..400).for_each(|number| reader.expect(&format!("|n:{number}|")));
    node.logs("without an ACK");
}

#[test]
fn the_node_sends_heart_beats_and_ends_a_client_that_sends_none() {
    let node = started(PLUGIN, "");
    assert_eq!(Application::connected(&node, "heart-beat:0,100|").0.fill_buf().unwrap()[0], b'\n');
    assert_eq!(Application::connected(&node, "heart-beat:100,0|").frame(), "");
}

#[test]
fn the_jobs_of_a_persistent_worker_survive_its_node_and_are_closed_to_other_users() {
    let mut nodes = cluster_with(3, |node| enable(node, PLUGIN, ""));
    let login = "client-id:worker|clean-session:false|login:guest|passcode:guest|";
    let subscribe = "SUBSCRIBE|id:1|destination:$share/g/jobs|ack:client-individual";
    let mut worker = Application::connected(&nodes[2], login);
    worker.confirmed(subscribe);
    let mut producer = nodes[0].client("producer");
    for job in ["a", "b", "c"] {
        producer.publish("jobs", job, 1);
        worker.expect(&format!("||{job}@"));
    }
    Application::sending(&nodes[0], "CONNECT|client-id:worker|clean-session:true||@").ends_with("another owner");
    nodes[2].kill();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);

    let mut worker = Application::sending(&nodes[0], &format!("CONNECT|accept-version:1.2|{login}|@"));
    worker.expect("|session-present:true|");
    worker.send(&format!("{}||@", subscribe.replace("id:1", "id:new")));
    for job in ["a", "b", "c"] {
        let frame = worker.frame();
        assert!(frame.starts_with("MESSAGE|subscription:new|") && frame.ends_with(&format!("||{job}@")), "{frame}");
    }
}

#[test]
fn the_name_in_a_certificate_replaces_the_login() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let (own, truck) = (authority.issue("server", &["localhost"]), authority.issue("truck 7", &[]));
    let files = format!("certfile = {}|keyfile = {}|cacertfile = {}", own.cert(), own.key(), authority.file());
    let lines = format!("|ssl = on|{files}|verify = verify_peer|peer_cert_as_username = cn");
    enable(&node, PLUGIN, &lines.replace('|', "\nstomp.listener."));
    node.start();
    let config = certificates::config(&authority.file, &truck);
    let mut stream = BufReader::new(tls(TcpStream::connect(address(&node)).unwrap(), &config).unwrap());
    let connect = b"CONNECT\naccept-version:1.2\nclient-id:w\nclean-session:true\nlogin:guest\npasscode:guest\n\n\0";
    stream.get_mut().write_all(connect).unwrap();
    let mut answer = Vec::new();
    stream.read_until(0, &mut answer).unwrap();
    assert!(answer.starts_with(b"CONNECTED"), "{}", answer.escape_ascii());
    assert_eq!(node.json(&["clients", "show", "w"])["username"], "truck 7");
}
