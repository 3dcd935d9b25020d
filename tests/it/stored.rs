//! Opens each archive of `tests/stored/` on loopback, and checks its core. `tests/stored/make.sh` says what an archive has. The scripts
//! beside it check the other parts, and need root.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use crate::client::{Client, Connect};
use crate::emqx5::api::Api;
use crate::node::{Node, until};
use crate::plugins::{change, configure};
use crate::quorum::is_healthy;
use crate::rules::receiver::Receiver;

/// The seconds between the writing of an archive and the clock of its nodes, as in `tests/stored/lib.sh`.
const AGE: i64 = 3_600;
const NOT_AUTHORIZED: u8 = 0x87;
const WITH_TENANTS: [&str; 2] = ["tenants", "tenants-divided"];
const WITH_STREAMS: [&str; 2] = ["declared", "declared-divided"];

fn archives() -> impl Iterator<Item = PathBuf> {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    let files = list(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored")).flat_map(list);
    files.filter(|file| file.to_str().unwrap().ends_with(".tar.xz"))
}

/// Returns the node of a host such as `s1`, with the `etc/` and `data/` of the archive.
fn unpack(archive: &Path, host: &str) -> Node {
    let mut node = Node::new();
    let mut tar = Command::new("tar");
    tar.current_dir(&node.root).args(["--no-same-owner", "-xf"]).arg(archive).args(["written", host]);
    assert!(tar.status().expect("tar runs").success());
    for folder in ["etc", "data"] {
        fs::remove_dir_all(node.root.join(folder)).unwrap();
        fs::rename(node.root.join(host).join(folder), node.root.join(folder)).unwrap();
    }
    node.name = format!("emqx@{host}.emqx.io");
    node.preload("stored_hosts");
    // The shards bind the port that a first socket has got.
    for (asked, own) in [(1883, 0), (node.port(0), 0), (4370, 5), (18083, 9)] {
        node.env(&format!("OWN_PORT_{asked}"), &node.port(own).to_string());
    }
    if archive.ends_with("emqx5.tar.xz") {
        node.env("EMQX_COMPAT", "5");
    }
    node
}

/// Starts the nodes of each release's archive of this name, checks the members and retained messages, and calls `check` with the release.
fn open_each(name: &str, hosts: usize, check: impl Fn(&str, &[Node])) {
    open_each_with(name, hosts, |_| {}, check);
}

fn open_each_with(name: &str, hosts: usize, prepare: impl Fn(&mut Node), check: impl Fn(&str, &[Node])) {
    let found: Vec<_> = archives().filter(|archive| archive.ends_with(format!("{name}.tar.xz"))).collect();
    assert!(!found.is_empty(), "no release has {name}");
    for archive in found {
        println!("{}", archive.display());
        let mut nodes: Vec<_> = (1..=hosts).map(|n| unpack(&archive, &format!("s{n}"))).collect();
        nodes.iter_mut().for_each(&prepare);
        let written: i64 = fs::read_to_string(nodes[0].root.join("written")).unwrap().trim().parse().unwrap();
        let offset = written + AGE - UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
        let ports: Vec<_> = nodes.iter().map(|node| node.port(5).to_string()).collect();
        // Each node may wait for the others.
        std::thread::scope(|scope| {
            for node in &mut nodes {
                node.env("WRONG_CLOCK", &offset.to_string());
                (1..).zip(&ports).for_each(|(n, port)| node.env(&format!("CLUSTER_PORT_{n}"), port));
                scope.spawn(move || node.start());
            }
        });
        for node in &nodes {
            until("all members run", || {
                let status = node.json(&["cluster", "status"]);
                let count = |list: &str| status[list].as_array().map(Vec::len);
                (count("running_nodes"), count("stopped_nodes")) == (Some(hosts), Some(0))
            });
        }
        check(archive.parent().unwrap().file_name().unwrap().to_str().unwrap(), &nodes);
        nodes.iter().for_each(check_retained);
    }
}

fn keeper(node: &Node, id: &str) -> Connect {
    node.connect(id).login("keeper", "secret-of-the-test")
}

fn is_denied(client: &mut Client, topic: &str) -> bool {
    client.publish_with(topic, "on", 1, false, vec![]) == NOT_AUTHORIZED
}

fn check_retained(node: &Node) {
    let mut reader = keeper(node, &node.name).open();
    reader.subscribe("kept/deleted", 0).subscribe("kept/expired", 0);
    assert_eq!(reader.subscribe("kept/first", 0).message().text(), "one");
    assert_eq!(reader.subscribe("kept/second", 0).message().text(), "two");
}

fn check_user(node: &Node) {
    assert!(matches!(node.connect("guesser").login("keeper", "wrong").refused(), 0x86 | NOT_AUTHORIZED));
    let mut client = keeper(node, "user").open();
    assert!(is_denied(&mut client, "plant/secret") && !is_denied(&mut client, "plant/state"));
}

fn check_delayed(node: &Node, login: &str) {
    until("the due message is published", || node.retained().contains(&"late/due".to_owned()));
    until("only the other message waits", || {
        let list = Api::key(node, login).get("/api/v4/delayed").expect(200);
        list["data"].as_array().unwrap().iter().map(|message| &message["topic"]).eq(["late/waiting"])
    });
}

/// The clients do not subscribe again.
fn check_queues(node: &Node, ids: &[&str]) {
    keeper(node, "publisher").open().publish("t", "5", 2);
    for id in ids {
        let mut client = keeper(node, id).expiry(600).open();
        assert!(client.present, "{id}");
        assert_eq!(client.lines_until("5"), ["t 1", "t 2", "t 3", "t 4"], "{id}");
    }
}

/// No user may have logged in to the node since its start.
fn check_digests(node: &Node) {
    let slow_hashes = || {
        let metrics = Api::key(node, "admin:public").get("/api/v4/nodes/self/metrics").expect(200);
        metrics["data"]["client.auth.slow_hashes"].as_u64()
    };
    keeper(node, "user").open();
    node.connect("chief").login("chief", "U*U").open();
    assert_eq!(slow_hashes(), Some(0));
    node.connect("go-auth").login("go-auth", "secret").open();
    until("the user without a digest has needed a hash", || slow_hashes() == Some(1));
}

/// The platform has the same client ids and topics as the tenant.
fn check_tenant(node: &Node) {
    let pump = |id: &str| node.connect(id).login("pump", "secret-of-the-pump");
    assert_eq!(node.json(&["tenants", "show", "acme"])["limits"]["max_queue_messages"], 80);
    assert_eq!(pump("stolen").refused(), 0x8A);
    assert!(node.connect("suspended").login("idler", "secret-of-the-idler").attempt().is_none());
    let mut publisher = pump("publisher").open();
    assert!(is_denied(&mut publisher, "firmware/1"));
    assert_eq!(publisher.subscribe("kept/former", 0).subscribe("kept/first", 0).message().text(), "of acme");
    publisher.publish("t", "14", 1);
    for id in ["device", "member"] {
        assert_eq!(pump(id).expiry(600).open().lines_until("14"), ["t 11", "t 12", "t 13"], "{id}");
    }
    assert_eq!(pump("silent").expiry(600).open().message().line(), "news missed");
    let account = Api::key(node, "acme-ops:Secret-of-the-ops-1");
    assert_eq!(account.get("/api/v4/banned").expect(200)["data"][0]["who"], "stolen");
    assert_eq!(account.get("/api/v4/nodes").status, 403);
    until("the deletion of a tenant ends", || !node.ctl(&["tenants", "list"]).ok().contains("leaving"));
}

#[test]
fn each_archive_has_a_test() {
    let names = ["cluster", "divided", "local", "memory", "emqx5", "mosquitto", "mosquitto-unstarted"];
    for archive in archives() {
        let mut known = names.iter().chain(&WITH_TENANTS).chain(&WITH_STREAMS);
        assert!(known.any(|name| archive.ends_with(format!("{name}.tar.xz"))), "{archive:?}");
    }
}

#[test]
fn the_cluster_of_each_release_opens() {
    open_each("cluster", 3, |release, nodes| {
        if release != "0.1" {
            nodes[2].ctl(&["rebalance", "stop"]).ok();
            is_healthy(nodes);
            check_delayed(&nodes[0], "admin:public");
            check_queues(&nodes[1], &["device", "member"]);
        }
        check_user(&nodes[1]);
    });
}

#[test]
fn a_back_end_ends_no_subscription_of_which_an_earlier_release_has_not_stored_the_maker() {
    let back_end = Receiver::start();
    back_end.answer_with(403);
    // These nodes reach only the cluster ports of their hosts.
    let as_host = |node: &mut Node| node.env("CLUSTER_PORT_9", back_end.url.rsplit(':').next().unwrap());
    open_each_with("local", 1, as_host, |release, nodes| {
        let (node, url) = (&nodes[0], "http://127.0.0.9:4370");
        let lines = format!(
            "auth.http.auth_req.url = {url}/welcome\nauth.http.acl_req.url = {url}\nauth.http.acl_req.params = id=%c\n"
        );
        configure(node, "emqx_auth_http", &lines);
        change(node, "load", "emqx_auth_http").ok();
        // Its address differs from the stored one, so the back end is asked about the session of each release.
        let device = || node.connect("device").expiry(600);
        if release >= "0.5" {
            assert_eq!(device().refused(), NOT_AUTHORIZED, "{release}");
            change(node, "unload", "emqx_auth_http").ok();
            keeper(node, "publisher").open().publish("t", "5", 1);
            return assert_eq!(device().open().lines_until("5"), ["t 1", "t 2", "t 3", "t 4"], "{release}");
        }
        let mut device = device().open();
        assert_eq!(device.subscribe_code("new", 1, vec![]), NOT_AUTHORIZED);
        node.logs("a subscription from release 0.4 stays");
        keeper(node, "welcome").open().publish("t", "5", 1);
        assert_eq!(device.lines_until("5"), ["t 1", "t 2", "t 3", "t 4"], "{release}");
        change(node, "unload", "emqx_auth_http").ok();
    });
}

#[test]
fn the_divided_cluster_of_each_release_opens() {
    open_each("divided", 3, |_, nodes| {
        is_healthy(nodes);
        check_delayed(&nodes[0], "admin:public");
        check_queues(&nodes[1], &["device", "member"]);
        let mut lister = nodes[2].connect("lister").login("lister", "secret-of-the-lister").open();
        assert_eq!(
            ["hall/door", "hall/light", "edited"].map(|topic| is_denied(&mut lister, topic)),
            [false, true, true]
        );
    });
}

#[test]
fn the_tenants_and_login_digests_of_each_release_open() {
    for name in WITH_TENANTS {
        open_each(name, 3, |_, nodes| {
            check_digests(&nodes[1]);
            is_healthy(nodes);
            check_tenant(&nodes[2]);
            check_queues(&nodes[1], &["device", "member"]);
            assert_eq!(nodes[0].ctl(&["conf", "get", "dashboard.sso.tenant_claim"]).ok(), "customer");
        });
    }
}

#[test]
fn the_streams_queues_schemas_and_sets_of_each_release_open() {
    for name in WITH_STREAMS {
        open_each(name, 3, |_, nodes| {
            is_healthy(nodes);
            let (node, mut publisher) = (&nodes[1], keeper(&nodes[1], "publisher").open());
            ["dev/1", "jobs/1"].into_iter().for_each(|topic| publisher.publish(topic, "5", 1));
            let readings = ["dev/1 1", "dev/1 2", "dev/1 3", "dev/1 4"];
            assert_eq!(keeper(node, "new").open().subscribe("$stream/meters@earliest", 1).lines_until("5"), readings);
            assert_eq!(keeper(node, "behind").expiry(600).open().lines_until("5"), readings);
            assert_eq!(keeper(node, "midway").expiry(600).open().lines_until("5"), readings[2..]);

            let mut worker = keeper(node, "worker").expiry(600).open();
            worker.subscribe("$share/print/jobs/#", 1);
            let jobs = BTreeSet::from_iter((1..=5).map(|_| worker.message().text()));
            assert!(jobs.iter().eq(["1", "2", "3", "4", "5"]), "{jobs:?}");
            node.ctl(&["queues", "dead-letters", "print"]).has("expired").ok();

            publisher.subscribe("decoded", 0).publish("coded", "\n\x03bar", 0);
            assert_eq!(publisher.message().text(), "bar");

            // The set has one user more than this file, and does not own `by-hand`.
            let file = nodes[0].root.join("etc/plant.yaml");
            let text = fs::read_to_string(&file).unwrap();
            fs::write(&file, &text[..text.find("  - {username: pruned").unwrap()]).unwrap();
            node.flockmq(&["apply", file.to_str().unwrap(), "--prune"]).has("0 added, 0 changed, 1 removed").ok();
            assert_eq!(node.ctl(&["users", "list"]).ok(), "by-hand\nkeeper");
        });
    }
}

#[test]
fn only_data_from_before_the_identity_check_of_lwm2m_makes_that_a_warning() {
    open_each("memory", 1, |release, nodes| {
        let expected = if release < "0.4" { "warn" } else { "on" };
        until(expected, || nodes[0].ctl(&["conf", "get", "lwm2m.check_identity"]).ok() == expected);
    });
}

#[test]
fn the_single_nodes_of_each_release_open() {
    open_each("local", 1, |_, nodes| {
        check_delayed(&nodes[0], "admin:public");
        check_queues(&nodes[0], &["device", "member"]);
    });
    open_each("memory", 1, |_, nodes| {
        check_delayed(&nodes[0], "admin:public");
        assert!(!keeper(&nodes[0], "device").expiry(600).open().present);
    });
}

#[test]
fn a_node_that_has_taken_over_from_emqx_5_keeps_the_old_data_and_its_own_changes() {
    open_each("emqx5", 1, |_, nodes| {
        let node = &nodes[0];
        is_healthy(nodes);
        check_user(node);
        check_delayed(node, "tool:tool-secret");
        check_queues(node, &["device"]);
        assert!(node.connect("deleted").login("a/b ü", "other-secret").attempt().is_none(), "no second takeover");
        assert_eq!(keeper(node, "test-9").refused(), 0x8A);
        let mut pump = node.connect("pump").login("pump-7", "secret").open();
        assert!(is_denied(&mut pump, "plant/valve") && is_denied(&mut pump, "edited"));
        pump.subscribe("copy", 0).publish("original", "ruled", 0);
        assert_eq!(pump.message().line(), "copy ruled");
        Api::user(node, "second", "second-secret1").get("rules/store").expect(200);
    });
}

#[test]
fn an_imported_mosquitto_opens_before_and_after_its_first_start() {
    for name in ["mosquitto-unstarted", "mosquitto"] {
        open_each(name, 1, |_, nodes| {
            let node = &nodes[0];
            is_healthy(nodes);
            check_user(node);
            check_queues(node, &["device"]);
            assert!(node.connect("anonymous").attempt().is_none());
            let mut client = keeper(node, "me").open();
            assert!(is_denied(&mut client, "own/other"));
            client.subscribe("inbox", 1).subscribe("own/me", 1).publish("inbox", "unreadable", 1);
            client.publish("own/me", "readable", 1);
            assert_eq!(client.message().text(), "readable");
        });
    }
}
