//! The command `emqx import-mosquitto`, and the topics under `$SYS/broker/`. Other tests compare the result with Mosquitto.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::node::{CommandOutput, Node, cluster, until};

const MARKER: &str = "data/mosquitto-import-unfinished";

/// Returns a node with the shipped settings, except for its name and ports, and a Mosquitto in `old/` with the user `joe`.
fn new_installations() -> Node {
    let node = Node::new();
    fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/release/etc/emqx.conf"), node.conf()).unwrap();
    node.set("node.name", &node.name);
    node.set("node.dist_use_interface", "127.0.0.1");
    let old = node.root.join("old");
    fs::create_dir(&old).unwrap();
    let made = Command::new("mosquitto_passwd").args(["-b", "-c"]).arg(old.join("passwd")).args(["joe", "pw"]).status();
    assert!(made.unwrap().success());
    write_conf(&node, "log_timestamp true\n");
    node
}

fn write_conf(node: &Node, more: &str) {
    let passwords = node.root.join("old/passwd");
    let text = format!("listener {} 127.0.0.1\npassword_file {}\n{more}", node.port(0), passwords.display());
    fs::write(node.root.join("old/mosquitto.conf"), text).unwrap();
}

fn import(node: &Node, options: &[&str]) -> CommandOutput {
    node.emqx(&[&["import-mosquitto"], options, &["old/mosquitto.conf"]].concat())
}

/// Returns all files in `etc/` and `data/` with their contents.
fn snapshot(node: &Node) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut files, mut dirs) = (BTreeMap::new(), vec![node.root.join("etc"), node.root.join("data")]);
    while let Some(dir) = dirs.pop() {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            files.insert(path.clone(), fs::read(&path).unwrap_or_default());
            dirs.extend(path.is_dir().then_some(path));
        }
    }
    files
}

#[track_caller]
fn assert_refused(node: &Node, cause: &str) {
    let before = snapshot(node);
    import(node, &[]).has(cause).fails();
    import(node, &["--yes"]).has(cause).has("Nothing was changed").fails();
    assert!(snapshot(node) == before, "{cause}");
}

fn assert_only_joe_logs_in(node: &mut Node) {
    node.start();
    node.connect("a").login("joe", "pw").open();
    node.connect("b").login("joe", "wrong").refused();
    node.connect("c").refused();
}

fn empty_data_dir(node: &Node) {
    fs::remove_dir_all(node.root.join("data")).unwrap();
    fs::create_dir(node.root.join("data")).unwrap();
}

#[test]
fn the_installed_mosquitto_gives_the_version_that_a_pattern_needs() {
    let mut node = new_installations();
    fs::write(node.root.join("old/acl"), "pattern id-%c\n").unwrap();
    write_conf(&node, &format!("acl_file {}\n", node.root.join("old/acl").display()));
    import(&node, &["--yes"]).ok();
    node.start().connect("a").login("joe", "pw").open().publish("id-a", "x", 1);
}

#[test]
fn a_report_changes_nothing_and_an_import_can_follow_a_rehearsal() {
    let mut node = new_installations();
    let before = snapshot(&node);
    import(&node, &[]).has("To take over:").has("  users: 1\n").has("mosquitto.conf:3: ").has("with --yes").ok();
    let report: serde_json::Value = serde_json::from_str(import(&node, &["--json"]).ok()).unwrap();
    assert_eq!((&report["outcome"], &report["found"]["users"]), (&"ready".into(), &1.into()));
    assert_eq!(report["without_effect"][0]["line"], 3);
    assert!(snapshot(&node) == before);

    let done = import(&node, &["--yes"]);
    let cookie = node.root.join("etc/secrets/node.cookie");
    let secret = fs::read_to_string(&cookie).unwrap();
    assert!(!done.has("Taken over:").has("can start: emqx start").ok().contains(secret.trim()));
    assert_eq!(fs::metadata(&cookie).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!node.emqx(&["check_conf"]).ok().contains("WARNING"));
    assert_only_joe_logs_in(&mut node);
    assert_eq!(node.ctl(&["listeners"]).ok().matches("mqtt:").count(), 1, "the shipped listeners are off");
    import(&node, &["--yes"]).has("This node runs").fails();
    node.stop();
    assert_refused(&node, "This node has data already");

    empty_data_dir(&node);
    let first = fs::read_to_string(node.conf()).unwrap();
    fs::write(node.conf(), first.replace("summary_interval = 10s", "summary_interval = 5s")).unwrap();
    assert_refused(&node, "has edits among the lines of an earlier import");
    fs::write(node.conf(), &first).unwrap();
    import(&node, &["--yes"]).ok();
    assert_eq!((fs::read_to_string(node.conf()).unwrap(), fs::read_to_string(&cookie).unwrap()), (first, secret));
    assert_only_joe_logs_in(&mut node);
}

#[test]
fn settings_of_the_node_are_neither_lost_nor_allowed_to_open_it() {
    let mut node = new_installations();
    let shipped = fs::read_to_string(node.conf()).unwrap();
    for (line, cause) in [
        ("listener.tcp.external = 127.0.0.1:1999", "your value of listener.tcp.external would be lost"),
        ("mqtt.session_durability = memory", "mqtt.session_durability"),
        ("plugins.enabled = emqx_stomp", "emqx_stomp must be off"),
        ("no.such.key = 1", "The settings of this node are not valid"),
    ] {
        node.line(line);
        assert_refused(&node, cause);
        fs::write(node.conf(), &shipped).unwrap();
    }
    for (name, value, cause) in [
        ("EMQX_ALLOW_ANONYMOUS", "true", "EMQX_ALLOW_ANONYMOUS: allow_anonymous overrides"),
        ("EMQX_ACL_NOMATCH", "", "removes the imported setting acl_nomatch"),
        ("EMQX_LISTENER__TCP__INTERNAL", "127.0.0.1:11883", "EMQX_LISTENER__TCP__INTERNAL"),
    ] {
        node.env(name, value);
        assert_refused(&node, cause);
        node.no_env();
    }
    fs::write(node.root.join("etc/imported_acl.conf"), "{deny, all}.\n").unwrap();
    assert_refused(&node, "acl.conf has contents of its own");
    fs::remove_file(node.root.join("etc/imported_acl.conf")).unwrap();
    fs::write(node.root.join("data/loaded_plugins"), "{emqx_retainer, false}.\n").unwrap();
    assert_refused(&node, "emqx_retainer must be on");
}

#[test]
fn a_fault_names_its_line_and_no_password() {
    let node = new_installations();
    write_conf(&node, "plugin /usr/lib/unknown.so\n");
    assert_refused(&node, "mosquitto.conf:3: ");
    fs::write(node.root.join("old/cert.pem"), "no certificate").unwrap();
    write_conf(&node, "certfile cert.pem\nkeyfile cert.pem\n");
    assert_refused(&node, "cert.pem");
    write_conf(&node, "mount_point $(node.cookie)/\n");
    assert_refused(&node, "mosquitto.conf:3: ");

    let bridge = format!("connection up\naddress 127.0.0.1:{}\ntopic # out\nremote_username u\n", node.port(6));
    write_conf(&node, &format!("{bridge}remote_password file://$(s3cret)\n"));
    assert!(!import(&node, &["--yes"]).has("bridges: 1").ok().contains("s3cret"));
    let has_password = |(_, bytes): &(PathBuf, Vec<u8>)| String::from_utf8_lossy(bytes).contains("s3cret");
    let files: Vec<_> = snapshot(&node).into_iter().filter(has_password).map(|(path, _)| path).collect();
    assert_eq!(files, [node.root.join("etc/secrets/bridge.mqtt.up.password")]);

    for words in [&["import-mosquitto"][..], &["import-mosquitto", "--force", "a"], &["import-mosquitto", "a", "b"]] {
        node.emqx(words).has("Usage: emqx import-mosquitto").fails();
    }
    node.emqx(&["import-mosquitto", "missing.conf"]).has("missing.conf").fails();
}

#[test]
fn a_failed_import_leaves_the_old_node_or_one_that_does_not_start() {
    let mut node = new_installations();
    let shipped = fs::read(node.conf()).unwrap();
    // A directory in the place of a file makes its write fail, also for root.
    let blocked = node.root.join("etc/emqx.conf.importing");
    fs::create_dir(&blocked).unwrap();
    let files = |node: &Node| snapshot(node).into_iter().filter(|(path, _)| path.is_file() && !path.ends_with("lock"));
    let before: Vec<_> = files(&node).collect();
    import(&node, &["--yes"]).has("emqx.conf cannot be written").has("Nothing was changed").fails();
    assert!(files(&node).eq(before));
    fs::remove_dir(blocked).unwrap();

    let blocked = node.root.join("data/imported-from-mosquitto");
    fs::create_dir(&blocked).unwrap();
    import(&node, &["--yes"]).has("The import has failed").fails();
    assert!(node.root.join(MARKER).exists());
    for command in ["start", "foreground", "check_conf"] {
        node.emqx(&[command]).has("has not finished. Repeat it: emqx import-mosquitto --yes /").fails();
    }
    fs::remove_dir(blocked).unwrap();
    import(&node, &["--yes"]).ok();
    assert_only_joe_logs_in(&mut node);
    node.stop();

    fs::write(node.conf(), shipped).unwrap();
    node.emqx(&["foreground"]).has("has the shipped settings, without its listeners and rules").fails();
}

#[test]
fn a_running_mosquitto_is_reported_and_stops_the_import() {
    let node = new_installations();
    let mut command = Command::new("mosquitto");
    write_conf(&node, "user root\npersistence true\n");
    command.args(["-c", "mosquitto.conf"]).current_dir(node.root.join("old")).stderr(Stdio::null());
    let mut mosquitto = command.spawn().unwrap();
    let (report, refusal) = (import(&node, &[]), import(&node, &["--yes"]));
    mosquitto.kill().unwrap();
    mosquitto.wait().unwrap();
    let cause = format!("Mosquitto still runs as process {}", mosquitto.id());
    report.has(&cause).ok();
    refusal.has(&cause).fails();
    import(&node, &["--yes"]).ok();
}

#[test]
fn root_leaves_files_that_the_user_of_the_node_can_use() {
    const USER: u32 = 54_321;
    let node = new_installations();
    // The directory of cargo may be closed to other users.
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    node.emqx(&["init", dir.path().to_str().unwrap()]).ok();
    fs::create_dir(dir.path().join("data")).unwrap();
    let is_root = chown(dir.path().join("data"), Some(USER), Some(USER)).is_ok();
    let user = if is_root { USER } else { fs::metadata(dir.path()).unwrap().uid() };
    let mut command = Command::new(dir.path().join("bin/emqx"));
    let output = command.args(["import-mosquitto", "--yes"]).arg(node.root.join("old")).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let dashboard = fs::read_to_string(dir.path().join("etc/plugins/emqx_dashboard.conf")).unwrap();
    assert!(dashboard.contains("\ndashboard.listener.http = 127.0.0.1:18083\n"), "{dashboard}");
    let owner = |path: &Path| fs::metadata(dir.path().join(path)).unwrap().uid();
    assert_eq!(["data/lock", "data/store", "etc/secrets/node.cookie"].map(|path| owner(path.as_ref())), [user; 3]);
    assert_eq!(owner("etc/emqx.conf".as_ref()), owner("etc".as_ref()));
}

/// Returns the retained payload of a topic below `$SYS/broker/`.
fn summary(node: &Node, topic: &str) -> Option<String> {
    let mut client = node.connect("monitor").open();
    let message = client.subscribe(&format!("$SYS/broker/{topic}"), 0).message_within(Duration::from_millis(300));
    message.map(|message| message.text())
}

#[test]
fn one_node_publishes_the_totals_of_the_cluster() {
    let mut nodes = cluster(3);
    assert_eq!(summary(&nodes[0], "#"), None);
    nodes[0].ctl(&["conf", "set", "broker.sys_summary_interval", "200ms"]).ok();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let mut clients: Vec<_> = nodes.iter().map(|node| node.connect(&node.name).open()).collect();
    clients.iter_mut().for_each(|client| _ = client.subscribe("$share/g/t", 0));
    let count = |node: &Node| summary(node, "shared_subscriptions/count").unwrap_or_default();
    until("all nodes have the total", || nodes.iter().all(|node| count(node) == "3"));
    assert!(summary(&nodes[1], "version").unwrap().starts_with("FlockMQ version "));
    assert!(summary(&nodes[1], "uptime").unwrap().ends_with(" seconds"));
    let load = || summary(&nodes[1], "load/connections/1min").and_then(|text| text.parse::<f64>().ok());
    until("the connections count as load", || load().is_some_and(|load| load > 0.0));

    nodes[0].stop();
    until("the next node publishes", || count(&nodes[2]) == "2");
    nodes[1].ctl(&["conf", "set", "broker.sys_summary_interval", "0s"]).ok();
    until("the old values are deleted", || summary(&nodes[2], "#").is_none());
}
