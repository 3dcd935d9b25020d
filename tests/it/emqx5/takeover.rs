//! The takeover of the data directory of a real EMQX 5.8.9, by one node and by a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::api::Api;
use super::installation;
use crate::client::{Connect, prop};
use crate::node::{Node, until};
use crate::web_hooks::Receiver;

/// A minute after the recorded node has stopped, in seconds since 1970.
const RECORDED_AT: i64 = 1_798_515_800;
pub const DATABASE: &str = "data/mnesia/emqx@127.0.0.1";
pub const USERS: &str = "authentication/password_based:built_in_database/users";

/// Returns a new node whose clock shows the time of the recording, so that no message or ban has ended.
pub fn node_at_recording() -> Node {
    let mut node = installation::new();
    node.preload("wrong_clock");
    set_clock(&node, 0);
    node.env("WRONG_CLOCK", &node.root.join("clock").display().to_string());
    node
}

fn set_clock(node: &Node, seconds_later: i64) {
    // All nodes of a test need the same offset.
    static BEGAN: std::sync::LazyLock<i64> =
        std::sync::LazyLock::new(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64);
    symlink((RECORDED_AT - *BEGAN + seconds_later).to_string(), node.root.join("clock.new")).unwrap();
    fs::rename(node.root.join("clock.new"), node.root.join("clock")).unwrap();
}

pub fn tar(dir: &Path, args: &[&str]) {
    assert!(Command::new("tar").current_dir(dir).args(args).status().unwrap().success());
}

/// Replaces bytes in a file.
pub fn patch(file: &Path, old: &[u8], new: &[u8]) {
    let (bytes, mut patched, mut at) = (fs::read(file).unwrap(), Vec::new(), 0);
    while at < bytes.len() {
        let is_match = bytes[at..].starts_with(old);
        patched.extend(if is_match { new } else { &bytes[at..=at] });
        at += if is_match { old.len() } else { 1 };
    }
    assert!(patched != bytes, "{file:?} lacks {old:?}");
    fs::write(file, patched).unwrap();
}

/// Lays the recorded data directory over a node. Its connector goes to `port(6)` of `service`.
fn lay_volume(node: &Node, service: &Node) {
    tar(&node.root, &["xzf", installation::path("data-volume.tar.gz").to_str().unwrap(), "--no-same-owner"]);
    patch(&node.root.join("data/configs/cluster.hocon"), b"8099", service.port(6).to_string().as_bytes());
}

pub fn with_volume() -> Node {
    let node = node_at_recording();
    lay_volume(&node, &node);
    node
}

fn discover(nodes: &mut [&mut Node]) {
    let seeds = nodes.iter().map(|node| node.name.clone()).collect::<Vec<_>>().join(",");
    for node in nodes {
        node.env("EMQX_CLUSTER__DISCOVERY_STRATEGY", "static");
        node.env("EMQX_CLUSTER__STATIC__SEEDS", &format!("[{seeds}]"));
    }
}

fn old_files(dir: &Path, found: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() { old_files(&path, found) } else { drop(found.insert(path.clone(), fs::read(path).unwrap())) }
    }
}

fn snapshot(node: &Node) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    ["mnesia", "configs", "authz"].iter().for_each(|dir| old_files(&node.root.join("data").join(dir), &mut found));
    found
}

pub fn admits(node: &Node, user: &str, password: &str) -> bool {
    node.connect("probe").login(user, password).attempt().is_some()
}

fn names(list: &Value, field: &str) -> Vec<String> {
    let rows = list.get("data").unwrap_or(list).as_array().unwrap();
    let mut names: Vec<String> = rows.iter().map(|row| row[field].as_str().unwrap().to_owned()).collect();
    names.sort();
    names
}

fn running_nodes(node: &Node) -> usize {
    node.json(&["cluster", "status"])["running_nodes"].as_array().unwrap().len()
}

fn delayed_count(node: &Node) -> usize {
    let list = Api::key(node, "tool:tool-secret").get("mqtt/delayed/messages").expect(200);
    names(&list, "topic").len()
}

/// Checks the content that the recorded backup and the recorded data directory share.
pub fn has_recorded_content(node: &Node, admin_password: &str, receiver: &Receiver) {
    assert!(admits(node, "a/b ü", "other-secret") && !admits(node, "pump-7", "wrong"));
    assert_eq!(node.connect("anonymous").refused(), 0x86);
    for (id, user) in [("bad-1", "root"), ("test-9", "root"), ("other", "bad-2")] {
        assert_eq!(node.connect(id).login(user, "root-secret").refused(), 0x8A, "{id}");
    }
    let mut root = node.connect("watch").login("root", "root-secret").open();
    root.subscribe("$SYS/brokers/+/nothing", 0).subscribe("plant/#", 1);
    let mut pump = node.connect("c1").login("pump-7", "secret").open();
    assert_eq!(pump.publish_with("plant/valve", "open", 1, false, vec![]), 0x87, "the list of the user");
    assert_eq!(pump.subscribe_code("$SYS/#", 0, vec![]), 0x87, "the edited ACL file");
    assert_eq!(pump.subscribe_code("#", 0, vec![]), 0, "the shipped ACL file does not count");
    pump.unsubscribe("#");
    let topic = format!("plant/pump-7/{}", node.port(0));
    pump.publish(&topic, "on", 1);
    assert_eq!(root.message().topic, topic);
    assert_eq!(receiver.gets(json!({"topic": topic}))["payload"], "on");

    let (key, admin) = (Api::key(node, "tool:tool-secret"), Api::user(node, "admin", admin_password));
    assert_eq!(names(&key.get(USERS).expect(200), "user_id"), ["a/b ü", "pump-7", "root"]);
    assert_eq!(
        names(&key.get("banned").expect(200), "who"),
        ["192.0.2.7", "198.51.100.0/24", "^test-", "bad-1", "bad-2"]
    );
    for (holder, topics) in [
        ("all", &["news"][..]),
        ("clients/c1", &["c/${clientid}"]),
        ("users/pump-7", &["eq plant/#", "plant/${username}/#", "plant/valve"]),
    ] {
        let list = key.get(&format!("authorization/sources/built_in_database/rules/{holder}")).expect(200);
        assert_eq!(names(&list["rules"], "topic"), topics);
    }
    assert_eq!(names(&key.get("rules").expect(200), "id"), ["hot", "store"]);
    assert_eq!(names(&key.get("connectors").expect(200), "name"), ["backend"]);
    assert_eq!(names(&admin.get("api_key").expect(200), "api_key"), ["327232b67c88cba8", "tool"]);
    assert_eq!(
        names(&Api::user(node, "second", "second-secret1").get("users").expect(200), "username"),
        ["admin", "second"]
    );
    assert!(node.ctl(&["conf", "show", "mqtt"]).ok().contains("max_inflight = 64"));
}

/// Checks the two retained messages of the recorded backup.
pub fn has_recorded_messages(node: &Node) {
    let mut client = node.connect("reader").login("root", "root-secret").open();
    assert_eq!(client.subscribe("state/bin", 1).message().payload, [0, 255, 1]);
    let one = client.subscribe("state/one", 1).message();
    assert_eq!((one.text().as_str(), one.qos, one.retain), ("on", 1, true));
    assert_eq!(one.prop(prop::CONTENT_TYPE), Some(&prop::text("text/plain")[..]));
    assert_eq!(one.prop(prop::USER), Some(&prop::pair("k", "v")[..]));
    let left = u32::from_be_bytes(one.prop(prop::MESSAGE_EXPIRY).unwrap().try_into().unwrap());
    assert!((80_000..86_400).contains(&left), "{left}");
}

/// Adds the retained messages of the recorded backup, as a node with `storage_type = disc` has them.
fn lay_retained_table(node: &Node) {
    tar(&node.root, &["xzf", installation::path("backup.tar.gz").to_str().unwrap(), "--strip-components=1"]);
    let table = node.root.join(DATABASE).join("emqx_retainer_message.DCD");
    fs::rename(node.root.join("mnesia/emqx_retainer_message"), table).unwrap();
}

#[test]
fn the_recorded_data_directory_goes_on_and_its_files_stay_as_they_are() {
    let mut node = with_volume();
    lay_retained_table(&node);
    let before = snapshot(&node);
    before.keys().for_each(|file| fs::set_permissions(file, fs::Permissions::from_mode(0o400)).unwrap());
    let receiver = Receiver::start(&node, &[]);
    node.emqx(&["check_conf"]).ok();
    node.start().logs("ACL lists: 3, applications: 2, bans: 5, dashboard users: 2, delayed messages: 1, retained messages: 2, users: 3");
    has_recorded_content(&node, "longer-secret1", &receiver);
    has_recorded_messages(&node);
    Api::open(&node).post("login", json!({"username": "admin", "password": "public"})).expect(401);
    let exports = Api::key(&node, "tool:tool-secret").get("/api/v4/data/export").expect(200);
    assert_eq!(exports["data"], json!([]), "no state of the node can be deleted as an export");

    Api::key(&node, "tool:tool-secret").delete(&format!("{USERS}/pump-7")).expect(204);
    node.kill();
    node.start();
    assert!(!admits(&node, "pump-7", "secret") && !node.console().contains("takes over"));
    let mut client = node.connect("watch").login("root", "root-secret").open();
    client.subscribe("later", 1);
    assert_eq!(delayed_count(&node), 1);
    set_clock(&node, 3_600);
    assert_eq!(client.message().topic, "later");
    node.stop();
    assert!(snapshot(&node) == before);
}

#[test]
fn a_damaged_table_stops_the_start_and_the_takeover_is_repeated_whole() {
    let mut node = with_volume();
    let table = node.root.join(DATABASE).join("emqx_acl.DCD");
    let intact = fs::read(&table).unwrap();
    fs::write(&table, "no table").unwrap();
    for command in ["check_conf", "foreground"] {
        node.emqx(&[command])
            .has("emqx_acl.DCD cannot be read: it is not a log file")
            .has("nothing was changed")
            .fails();
    }
    fs::write(&table, intact).unwrap();
    // The last step of the takeover fails, as if the node had crashed before it.
    fs::create_dir(node.root.join("data/takeover.state.new")).unwrap();
    node.emqx(&["foreground"]).has("takeover.state cannot be written").fails();
    fs::remove_dir(node.root.join("data/takeover.state.new")).unwrap();
    node.start();
    assert!(admits(&node, "pump-7", "secret"));
    assert_eq!(delayed_count(&node), 1);
}

#[test]
fn a_node_that_ran_without_the_mode_takes_the_data_over_and_then_needs_the_variable() {
    let mut node = node_at_recording();
    let old_conf = Node::new();
    let own_conf = fs::read(node.conf()).unwrap();
    let without_mode = |node: &mut Node| {
        fs::copy(old_conf.conf(), node.conf()).unwrap();
        for plugin in ["management", "dashboard"].map(|name| format!("etc/plugins/emqx_{name}.conf")) {
            fs::copy(old_conf.root.join(&plugin), node.root.join(&plugin)).unwrap();
        }
        node.env("EMQX_COMPAT", "");
    };
    fs::rename(node.root.join("etc/base.hocon"), node.root.join("base.hocon")).unwrap();
    without_mode(&mut node);
    node.start().ctl(&["user", "add", "root", "own-secret"]).ok();
    node.stop();

    lay_volume(&node, &node);
    patch(&node.root.join(DATABASE).join("LATEST.LOG"), b"m\0\0\0\x05admin", b"m\0\0\0\x05chief");
    fs::rename(node.root.join("base.hocon"), node.root.join("etc/base.hocon")).unwrap();
    fs::write(node.conf(), own_conf).unwrap();
    node.env("EMQX_COMPAT", "5");
    node.start();
    assert!(admits(&node, "pump-7", "secret") && admits(&node, "root", "own-secret"), "a user of the node wins");
    Api::user(&node, "chief", "longer-secret1");
    Api::open(&node).post("login", json!({"username": "admin", "password": "public"})).expect(401);
    node.stop();

    without_mode(&mut node);
    node.emqx(&["foreground"]).has("cluster.hocon sets authentication").has("EMQX_COMPAT=5").fails();
}

#[test]
fn users_follow_when_their_authenticator_is_configured_later() {
    let mut node = with_volume();
    let (file, aside) = (node.root.join("data/configs/cluster.hocon"), node.root.join("cluster.hocon"));
    fs::rename(&file, &aside).unwrap();
    node.start().logs("users of a chain without the built-in database");
    Api::key(&node, "tool:tool-secret").delete("banned/clientid/bad-1").expect(204);
    node.stop();
    fs::rename(&aside, &file).unwrap();
    node.start().connect("bad-1").login("pump-7", "secret").open();
    assert!(!admits(&node, "pump-7", "wrong"));
}

#[test]
fn a_node_that_is_migrated_later_brings_its_newer_users_but_no_deleted_one() {
    let (mut first, mut second) = (with_volume(), node_at_recording());
    lay_volume(&second, &first);
    // EMQX 5 went on there for a second: it has lost one user, and has got another one and a delayed message of its own.
    let log = second.root.join(DATABASE).join("LATEST.LOG");
    patch(&log, b"b\0\0\x07\x06b\0\x07\xde\x8f", b"b\0\0\x07\x06b\0\x07\xde\xb0");
    patch(&log, "a/b ü".as_bytes(), b"newest");
    patch(&log, b"\xf4\x45\0\0\x0b\x8f\0\x0c", b"\xf4\x45\0\0\x0b\x8f\0\x0d");
    discover(&mut [&mut first, &mut second]);
    first.start();
    Api::key(&first, "tool:tool-secret").delete(&format!("{USERS}/pump-7")).expect(204);
    first.stop();
    first.start();
    second.start();
    assert_eq!(running_nodes(&second), 2);
    for node in [&second, &first] {
        until("the users are merged", || {
            admits(node, "newest", "other-secret") && !admits(node, "a/b ü", "other-secret")
        });
        assert!(!admits(node, "pump-7", "secret") && admits(node, "root", "root-secret"));
    }
    assert_eq!(delayed_count(&first), 2);
}

#[test]
fn members_that_were_joined_by_hand_come_together_and_double_nothing() {
    let (mut first, mut second) = (with_volume(), node_at_recording());
    lay_volume(&second, &first);
    [&first, &second].iter().for_each(|node| write_schema(node, [&first.name, &second.name]));
    let receiver = Receiver::start(&first, &[]);
    first.start();
    second.start();
    assert_eq!(running_nodes(&second), 2);
    has_recorded_content(&second, "longer-secret1", &receiver);
    assert_eq!(delayed_count(&second), 1, "both volumes are copies of one");

    second.ctl(&["cluster", "leave"]).ok();
    second.stop();
    second.start();
    assert_eq!(running_nodes(&second), 1);
    assert!(!admits(&second, "pump-7", "secret"), "the old files count only once");
}

/// Writes a `schema.DAT` whose only row names these members.
fn write_schema(node: &Node, members: [&str; 2]) {
    let atom = |name: &str| [&[119, name.len() as u8], name.as_bytes()].concat();
    let copies =
        [&b"h\x02"[..], &atom("disc_copies"), b"l\0\0\0\x02", &atom(members[0]), &atom(members[1]), b"j"].concat();
    let row = [&b"\x83h\x03"[..], &atom("schema"), &atom("schema"), b"l\0\0\0\x01", &copies, b"j"].concat();
    let (mut file, size) = (vec![0; 6_000], row.len() as u32);
    // The header leads to a part, that to a segment, and that to the slot with the row.
    let words = [(4, 0xAB_CDEF), (8, 1), (16, 9), (312, 1_400), (1_400, 3_500), (3_504, 6_000)];
    words.into_iter().for_each(|(at, word): (usize, u32)| file[at..at + 4].copy_from_slice(&word.to_be_bytes()));
    file.extend([size + 12, 0x1234_5678, size + 4].map(u32::to_be_bytes).concat());
    fs::write(node.root.join(DATABASE).join("schema.DAT"), [file, row].concat()).unwrap();
}

#[test]
fn nothing_is_lost_when_the_node_that_is_joined_is_empty() {
    let (mut empty, mut migrated) = (node_at_recording(), with_volume());
    lay_retained_table(&migrated);
    let receiver = Receiver::start(&migrated, &[]);
    empty.start();
    migrated.start();
    Api::key(&migrated, "tool:tool-secret").post("banned", json!({"as": "clientid", "who": "since"})).expect(200);
    migrated.ctl(&["cluster", "join", &empty.name]).ok();
    let is_ready = |node: &Node| admits(node, "root", "root-secret") && !admits(node, "root", "wrong");
    until("both nodes have users and chain", || is_ready(&empty) && is_ready(&migrated));
    Api::key(&empty, "tool:tool-secret").delete("banned/clientid/since").expect(204);
    until("the messages have arrived", || empty.retained().len() == 2);
    has_recorded_content(&empty, "longer-secret1", &receiver);
    has_recorded_messages(&empty);
    assert_eq!(delayed_count(&empty), 1);
}

#[test]
fn a_new_node_has_the_configuration_of_the_cluster_before_it_admits_clients() {
    let (mut migrated, mut new) = (with_volume(), node_at_recording());
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    installation::write(&migrated, "data/certs/own/unused", "");
    fs::write(migrated.root.join("data/certs/own/cert-1"), made.cert.pem()).unwrap();
    fs::write(migrated.root.join("data/certs/own/key-1"), made.signing_key.serialize_pem()).unwrap();
    let append = |file: PathBuf, text: &str| fs::write(&file, fs::read_to_string(&file).unwrap() + text).unwrap();
    let listeners = "listeners { tcp.extra.enable = true, ws.default.enable = false
        ssl.default.ssl_options { certfile = \"data/certs/own/cert-1\", keyfile = \"data/certs/own/key-1\" } }\n";
    append(migrated.root.join("data/configs/cluster.hocon"), listeners);
    for node in [&migrated, &new] {
        let extra = format!("listeners.tcp.extra {{ bind = \"127.0.0.1:{}\", enable = false }}\n", node.port(1));
        append(node.root.join("etc/base.hocon"), &extra);
    }
    let receiver = Receiver::start(&migrated, &[]);
    discover(&mut [&mut migrated, &mut new]);
    migrated.start();
    let address = |node: &Node, port| SocketAddr::from(([127, 0, 0, 1], node.port(port)));
    let has_listeners = |node: &Node| {
        assert_eq!(Connect::new(address(node, 1), "anonymous").refused(), 0x86);
        assert!(TcpStream::connect(address(node, 3)).is_err());
    };
    has_listeners(new.start());
    has_recorded_content(&new, "longer-secret1", &receiver);
    assert!(new.root.join("data/certs/own/key-1").exists() && !new.root.join("data/certs/own/unused").exists());

    // An edit of the file on one node reaches the other, whose own copy stays.
    migrated.stop();
    append(migrated.root.join("data/configs/cluster.hocon"), "authorization.no_match = deny\n");
    migrated.start();
    let denies =
        |node: &Node| node.connect("c").login("pump-7", "secret").open().subscribe_code("a", 0, vec![]) == 0x87;
    until("the edit has arrived", || denies(&new));
    migrated.stop();
    new.stop();
    has_listeners(new.start());
    assert!(denies(&new));
}

#[test]
fn a_new_node_that_cannot_use_the_configuration_of_the_cluster_does_not_start() {
    let (mut migrated, mut new) = (with_volume(), node_at_recording());
    installation::write(&migrated, "etc/only-here.conf", "{deny, all}.\n");
    patch(&migrated.root.join("data/configs/cluster.hocon"), b"data/authz/acl.conf", b"etc/only-here.conf");
    discover(&mut [&mut migrated, &mut new]);
    migrated.start();
    new.emqx(&["foreground"]).has("The configuration of the cluster cannot be used").has("only-here.conf").fails();
}

const SHA256_OF_SECRET: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

/// Appends the users `u0`, `u1` and so on to the file of their table. Each has the password `secret`.
pub fn append_users(file: &Path, count: usize) {
    let binary = |bytes: &[u8]| [&[109][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let (mut log, hash) = (fs::read(file).unwrap(), SHA256_OF_SECRET);
    for name in (0..count).map(|number| format!("u{number}")) {
        let head = b"\x83h\x05w\x09user_infoh\x02w\x0bmqtt:global".to_vec();
        let row =
            [head, binary(name.as_bytes()), binary(hash.as_bytes()), binary(b""), b"w\x05false".to_vec()].concat();
        log.extend([&(row.len() as u32).to_be_bytes()[..], b"bWLA", &row].concat());
    }
    fs::write(file, log).unwrap();
}

#[test]
fn a_database_and_a_backup_of_many_parts_are_taken_whole() {
    const USERS_ADDED: usize = 20_000;
    let (mut taking, mut importing) = (with_volume(), node_at_recording());
    append_users(&taking.root.join(DATABASE).join("emqx_authn_mnesia.DCD"), USERS_ADDED);
    super::backups::backup(&importing, |folder| append_users(&folder.join("mnesia/emqx_authn_mnesia"), USERS_ADDED));
    importing.start().ctl(&["data", "import", "backup.tar.gz"]).ok();
    taking.start();
    for node in [&taking, &importing] {
        let listed = Api::key(node, "tool:tool-secret").get(USERS).expect(200);
        assert_eq!(listed["meta"]["count"], USERS_ADDED + 3);
        assert!(admits(node, "u0", "secret") && admits(node, "u19999", "secret") && !admits(node, "u7", "wrong"));
    }
}
