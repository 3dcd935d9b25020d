//! Listeners that are added, changed, moved and removed.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;

use serde_json::Value;

use super::{has_alarm, reload, remove_lines, set, started};
use crate::authority::Authority;
use crate::carriers::Web;
use crate::certificates::{can_connect, connected, has_certificate_of, numbered, over_tls};
use crate::client::Connect;
use crate::http_api::{API, send};
use crate::node::{Node, until};
use crate::wire::Wire;

fn at(node: &Node, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], node.port(port)))
}

fn listed(node: &Node, id: &str) -> Option<Value> {
    let all = send(node, API, "admin:public", "GET /api/v4/listeners", "").json();
    all["data"][0]["listeners"].as_array().unwrap().iter().find(|it| it["identifier"] == id).cloned()
}

#[test]
fn only_the_removal_of_a_listener_disconnects_its_clients() {
    const ID: &str = "mqtt:tcp:more";
    let node = started("");
    let (old, new, mut other) = (at(&node, 6), at(&node, 7), node.client("other"));
    set(&node, "listener.tcp.more", &old.to_string());
    let mut first = Connect::new(old, "first").expiry(600).open();
    first.subscribe("t", 1);

    set(&node, "listener.tcp.more", &new.to_string());
    assert!(TcpStream::connect(old).is_err());
    let mut second = Connect::new(new, "second").will("will", "gone", 1, false).open();
    let mut unfinished = Wire::bare(new);
    unfinished.send("10");
    until("the counter has all three", || listed(&node, ID).unwrap()["current_conns"] == 3);
    assert_eq!(listed(&node, ID).unwrap()["listen_on"], new.to_string());

    set(&node, "listener.tcp.more.max_connections", "1");
    assert!(Connect::new(new, "third").attempt().is_none());
    until("it is full", || has_alarm(&node, "listener_full/mqtt:tcp:more"));
    node.ctl(&["listeners", "restart", ID]).ok();
    first.ping();
    second.ping();

    other.subscribe("will", 1);
    node.ctl(&["conf", "remove", "listener.tcp.more"]).ok();
    assert_eq!([first.ended(), second.ended()], [Some(0x8b); 2]);
    unfinished.ends();
    assert!(TcpStream::connect(new).is_err() && listed(&node, ID).is_none());
    assert_eq!(other.message().text(), "gone");
    other.publish("t", "kept", 1);
    assert_eq!(node.connect("first").expiry(600).open().message().text(), "kept");
    until("its alarm ends", || !has_alarm(&node, "listener_full/mqtt:tcp:more"));
}

#[test]
fn a_change_with_a_fault_or_a_dry_run_leaves_everything_as_it_was() {
    let node = started("");
    let _taken = TcpListener::bind(at(&node, 7)).unwrap();
    let valid = ["conf", "set", &format!("listener.tcp.external={}", at(&node, 6)), "allow_anonymous=false"];
    for (more, code, text) in [
        (format!("listener.ws.more={}", at(&node, 7)), 1, "is in use"),
        (format!("listener.ws.more={}", at(&node, 1)), 1, "mqtt:tcp:internal has this address too"),
        ("listener.ssl.external.certfile=etc/certs/none.pem".into(), 1, "none.pem"),
        ("--dry-run".into(), 0, "listener.tcp.external"),
    ] {
        assert_eq!(node.ctl(&[&valid[..], &[&more]].concat()).has(text).code, code);
        assert!(TcpStream::connect(at(&node, 6)).is_err());
        node.client("device").close();
    }
}

#[test]
fn listeners_exchange_their_ports_and_move_to_a_unix_socket() {
    let node = started("");
    let mut early = [Wire::v3(at(&node, 0), "tcp"), Wire::on(Web::upgrade(connected(&node, 3))).login("ws")];
    reload(&node, &format!("listener.tcp.external = {}\nlistener.ws.external = {}", at(&node, 3), at(&node, 0)));
    Wire::v3(at(&node, 3), "late").bye();
    Wire::on(Web::upgrade(connected(&node, 0))).login("late").alive();
    set(&node, "listener.ws.external.mqtt_path", "/other");
    assert_eq!(Web::upgrade_with(connected(&node, 0), &[]).err(), Some(404));

    let path = node.root.join("s");
    for line in [format!("listener.tcp.external = {}", path.display()), "listener.tcp.external.backlog = 9".into()] {
        reload(&node, &line);
        Wire::on(UnixStream::connect(&path).unwrap()).login("late").bye();
    }
    reload(&node, &format!("listener.tcp.external = {}", at(&node, 3)));
    assert!(!path.exists());
    early.iter_mut().for_each(|client| _ = client.alive());
}

#[test]
fn a_stopped_listener_stays_stopped_and_new_settings_end_a_fault() {
    let mut node = Node::new();
    let _taken = TcpListener::bind(at(&node, 1)).unwrap();
    node.set("listener.ssl.external.certfile", "etc/none.pem");
    node.start().ctl(&["listeners", "stop", "mqtt:tcp:external"]).ok();
    // The two faults do not stand in the way.
    reload(&node, &format!("listener.tcp.external = {}", at(&node, 6)));
    assert!(TcpStream::connect(at(&node, 6)).is_err() && has_alarm(&node, "listener_closed"));
    node.ctl(&["listeners", "start", "mqtt:tcp:external"]).ok();
    Wire::v3(at(&node, 6), "device").bye();

    node.set("listener.ssl.external.certfile", "etc/certs/cert.pem");
    reload(&node, &format!("listener.tcp.internal = {}", at(&node, 7)));
    Wire::v3(at(&node, 7), "device").bye();
    assert!(has_certificate_of(&node, 2, &node.root.join("etc/certs/cacert.pem")));
    assert!(!has_alarm(&node, "listener_closed"));

    node.ctl(&["listeners", "stop", "mqtt:tcp:external"]).ok();
    remove_lines(&node, "listener.tcp.external");
    reload(&node, "");
    assert!(!has_alarm(&node, "listener_stopped/mqtt:tcp:external"));
}

#[test]
fn a_new_tls_listener_follows_its_settings_its_revocation_lists_and_its_files() {
    let (node, key) = (started(""), "listener.ssl.more");
    let authority = Authority::new(&node.root.join("etc"), "root");
    let (own, clients) = (authority.issue("server", &["localhost"]), numbered(&authority));
    let address = at(&node, 6);
    reload(&node, &format!("{key} = {address}\n{key}.certfile = {}\n{key}.keyfile = {}", own.cert(), own.key()));
    let mut early = Wire::on(over_tls(&node, 6, &clients[1])).login("early");

    let (socket, list) = (TcpListener::bind("127.0.0.1:0").unwrap(), node.root.join("list.pem"));
    node.set(&format!("{key}.crl_cache_urls"), &format!("http://{}/", socket.local_addr().unwrap()));
    node.line(&format!("{key}.verify = verify_peer\n{key}.enable_crl_check = true"));
    node.set(&format!("{key}.cacertfile"), authority.file());
    let served = list.clone();
    std::thread::spawn(move || crate::revocation::serve(&socket, &served));
    node.ctl(&["conf", "reload"]).has("cannot be fetched").fails();
    fs::write(&list, authority.revoke(&[72])).unwrap();
    reload(&node, "");
    let admitted = || clients.each_ref().map(|client| can_connect(&node, 6, client));
    assert_eq!(admitted(), [true, false]);
    fs::write(&list, authority.revoke(&[71])).unwrap();
    set(&node, "crl_cache_refresh_interval", "1s");
    until("the next list counts", || admitted() == [false, true]);

    let next = Authority::new(&node.root.join("etc"), "next");
    next.issue("server", &["localhost"]);
    until("the new certificate is in use", || has_certificate_of(&node, 6, &next.file));
    early.alive();
}
