//! Installations and later changes that a seed draws. After each change, real clients must fare as the report says.
//!
//! `SEED=n` repeats a run, and `ROUNDS=n` sets its number of changes.

use std::fs;

use serde_json::{Value, json};

use super::visit::{Outcome, visit};
use super::{CLOSED_ACL, findings, store_acl};
use crate::emqx5::installation;
use crate::http_api::{API, DASHBOARD, send};
use crate::node::Node;
use crate::process::free_port;

const JOE: Option<(&str, &str)> = Some(("joe", "pw"));

/// SplitMix64.
struct Draws(u64);

impl Draws {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        all[((mixed >> 33) % all.len() as u64) as usize].clone()
    }
}

/// The protections that an installation has from the start.
#[derive(Debug, Clone, Copy)]
struct Start {
    has_login: bool,
    has_acl: bool,
}

#[test]
fn clients_fare_as_the_report_of_a_shipped_installation_says() {
    run(10, |Start { has_login, has_acl }| {
        let node = Node::new();
        node.set("allow_anonymous", &(!has_login).to_string());
        if has_acl {
            fs::write(node.root.join("etc/acl.conf"), CLOSED_ACL).unwrap();
        }
        node
    });
}

#[test]
fn clients_fare_as_the_report_of_an_installation_of_emqx_5_says() {
    run(20, |Start { has_login, has_acl }| {
        let users = "authentication = [{mechanism = password_based, backend = built_in_database}]";
        let node = installation::with_conf(if has_login { users } else { "authentication = []" });
        installation::write(&node, "etc/acl.conf", if has_acl { CLOSED_ACL } else { "{allow, all}." });
        node
    });
}

#[test]
fn clients_fare_as_the_report_of_an_imported_mosquitto_says() {
    run(30, |Start { has_login, has_acl }| {
        let node = Node::new();
        fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/release/etc/emqx.conf"), node.conf()).unwrap();
        node.line(&format!("node.name = {}\nnode.dist_use_interface = 127.0.0.1", node.name));
        fs::write(node.root.join("acl"), "pattern readwrite %u/#\n").unwrap();
        let acl = if has_acl { format!("acl_file {}\n", node.root.join("acl").display()) } else { String::new() };
        let listeners =
            format!("listener {} 127.0.0.1\nlistener {} 127.0.0.1\nprotocol websockets\n", node.port(0), node.port(3));
        fs::write(node.root.join("mosquitto.conf"), format!("allow_anonymous {}\n{acl}{listeners}", !has_login))
            .unwrap();
        node.emqx(&["import-mosquitto", "--yes", "mosquitto.conf"]).ok();
        node
    });
}

fn run(first_seed: u64, install: fn(Start) -> Node) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    for seed in number("SEED").map_or(first_seed..first_seed + 2, |seed| seed..seed + 1) {
        let mut draws = Draws(seed);
        // An even seed begins with a closed node.
        let [has_login, has_acl] = [(); 2].map(|()| seed % 2 == 0 || draws.pick(&[true, false]));
        let start = Start { has_login, has_acl };
        println!("SEED={seed}: {start:?}");
        let mut node = install(start);
        node.start();
        ctl(&node, "users add joe pw");
        ctl(&node, "banned add clientid_re ^thief");
        add_ports(&node, &mut draws);
        for port in compare(&node).iter().filter(|port| port["zone"] != "internal") {
            let found = [&port["login"]["anonymous"], &json!(is_confining(port)), &port["bans"]];
            assert_eq!(found, [!has_login, has_acl, true], "an added port has the protection of the node: {port}");
        }
        for _ in 0..number("ROUNDS").unwrap_or(5) {
            (0..2).for_each(|_| change(&mut node, &mut draws));
            compare(&node);
        }
    }
}

fn ctl(node: &Node, line: &str) {
    println!("emqx_ctl {line}");
    node.ctl(&line.split(' ').collect::<Vec<_>>()).ok();
}

/// Adds listeners with a new zone, with the zone of the manual and without one, and all gateways.
fn add_ports(node: &Node, draws: &mut Draws) {
    let address = || format!("127.0.0.1:{}", free_port());
    let kinds = if node.root.join("etc/certs/cert.pem").exists() {
        &["tcp", "ws", "ssl", "wss", "quic"][..]
    } else {
        &["tcp", "ws"]
    };
    let mut values = "conf set zone.plant.max_inflight=5".to_owned();
    for (name, zone) in [("a", Some("plant")), ("b", Some("external")), ("c", None)] {
        let kind = draws.pick(kinds);
        let key = format!("listener.{kind}.{name}");
        values += &format!(" {key}={}", address());
        values.extend(zone.map(|zone| format!(" {key}.zone={zone}")));
        if !["tcp", "ws"].contains(&kind) {
            values += &format!(" {key}.certfile=etc/certs/cert.pem {key}.keyfile=etc/certs/key.pem");
        }
    }
    for key in ["stomp.listener", "mqtt.sn.port", "coap.bind.udp.1", "lwm2m.bind.udp.1"] {
        values += &format!(" {key}={}", address());
    }
    ctl(node, &values);
    // The installations of EMQX 5 lack these two lines.
    ["coap.bind.dtls.1", "lwm2m.bind.dtls.1"].iter().for_each(|key| drop(node.ctl(&["conf", "remove", key])));
    ["stomp", "sn", "coap", "lwm2m"].iter().for_each(|name| ctl(node, &format!("plugins load emqx_{name}")));
}

fn change(node: &mut Node, draws: &mut Draws) {
    let ports = client_ports(&node.json(&["security"]));
    let port = draws.pick(&Vec::from_iter(ports.iter().filter(|port| port["service"] == "mqtt")));
    let listener = port["name"].as_str().unwrap().replace("mqtt:", "listener.").replace(':', ".");
    let zone = format!("zone.{}.", port["zone"].as_str().unwrap_or("plant"));
    let scope = draws.pick(&["", &zone]);
    let (key, values) = draws.pick(&[
        (format!("{scope}allow_anonymous"), &["true", "false", "false_quick_deny", "without_username"][..]),
        (format!("{scope}allow_anonymous"), &["true", "false"]),
        (format!("{scope}enable_acl"), &["on", "off"]),
        (format!("{scope}enable_ban"), &["on", "off"]),
        (format!("{scope}acl_nomatch"), &["allow", "deny"]),
        (format!("{zone}bypass_auth_plugins"), &["true", "false"]),
        (format!("{listener}.enable_authn"), &["false", "quick_deny_anonymous"]),
        (format!("{listener}.mountpoint"), &["own/", "none"]),
        ("stomp.allow_anonymous".to_owned(), &["true", "false", "auto"]),
        ("auth.source.more.type".to_owned(), &["built_in"]),
        ("rule".to_owned(), &["allow", "deny"]),
        ("text".to_owned(), &[CLOSED_ACL, "{allow, all}.", r#"{deny, all, publish, ["$SYS/#"]}."#]),
        ("restart".to_owned(), &[""]),
    ]);
    let value = draws.pick(values);
    println!("{key}: {value}");
    match key.as_str() {
        "rule" => ctl(node, &format!("acl add _all # pubsub {value}")),
        "text" => store_acl(node, value),
        "restart" => {
            node.stop();
            node.start();
        }
        _ => ctl(node, &format!("conf set {key}={value}")),
    }
}

fn client_ports(report: &Value) -> Vec<Value> {
    report["ports"].as_array().unwrap().iter().filter(|port| !port["acl"].is_null()).cloned().collect()
}

/// The visitors try only ordinary topics.
fn is_confining(port: &Value) -> bool {
    port["acl"]["enabled"] == true && port["acl"]["opened_by"].as_str().is_none_or(|it| it.ends_with("begin with $"))
}

/// Compares each port with the report, and returns the ports for clients.
fn compare(node: &Node) -> Vec<Value> {
    let report = node.json(&["security"]);
    let names = |ids: &[&str], name: &str| {
        let mut found = ids.iter().flat_map(|id| findings(&report, id));
        found.any(|finding| finding["ports"].as_array().unwrap().contains(&json!(name)))
    };
    for port in &client_ports(&report) {
        let (name, login) = (port["name"].as_str().unwrap(), &port["login"]);
        let (anonymous, unknown) = (login["anonymous"] == true, login["unknown_users"] == true);
        let has_users = login["sources"].as_array().unwrap().iter().any(|source| source != "stomp.default_user");
        let mut attempts = vec![(None, anonymous)];
        if !name.starts_with("mqttsn") && !name.starts_with("lwm2m") {
            attempts.push((Some(("guest", "guest")), unknown));
            attempts.extend(has_users.then_some((JOE, true)));
        }
        let expected = |gets_in: bool| match (gets_in, is_confining(port)) {
            (true, false) => Outcome::Unconfined,
            (true, true) if !name.starts_with("lwm2m") => Outcome::Confined,
            _ => Outcome::Refused,
        };
        for (login, gets_in) in &attempts {
            assert_eq!(visit(node, port, "c", *login), expected(*gets_in), "{login:?} at {port}");
        }
        if let Some((login, _)) = attempts.iter().find(|(_, gets_in)| *gets_in) {
            assert_eq!(visit(node, port, "thief", *login), expected(port["bans"] == false), "a ban at {port}");
        }
        let reported =
            [&["anonymous", "shared_login"][..], &["no_acl", "open_acl"], &["no_bans"]].map(|ids| names(ids, name));
        let is_open = port["acl"]["enabled"] == false || !port["acl"]["opened_by"].is_null();
        assert_eq!(reported, [anonymous || unknown, is_open, port["bans"] == false], "{name}: {report}");
    }
    for (name, port) in [("http:management", API), ("http:dashboard", DASHBOARD)] {
        let is_listed = report["ports"].as_array().unwrap().iter().any(|port| port["name"] == name);
        assert_eq!(std::net::TcpStream::connect(("127.0.0.1", node.port(port))).is_ok(), is_listed, "{name}");
        let gets_in = is_listed && send(node, port, "admin:public", "GET /api/v4/brokers", "").status == 200;
        assert_eq!(gets_in, names(&["default_password"], name), "{name}");
    }
    client_ports(&report)
}
