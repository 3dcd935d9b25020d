//! Tests of the configuration: `etc/emqx.conf`, the environment, and invalid settings.

use std::net::TcpStream;

use crate::carriers::{client_config, tls};
use crate::node::{Node, until};
use crate::timing::on_a_quiet_machine;

/// `check_conf` refuses these lines, and its message contains all of these texts.
fn refused(lines: &[&str], texts: &[&str]) {
    let node = Node::new();
    for line in lines {
        node.line(line);
    }
    let said = node.emqx(&["check_conf"]);
    assert_ne!(said.code, 0, "{lines:?} was accepted: {said:?}");
    for text in texts {
        said.has(text);
    }
}

/// `check_conf` accepts these lines.
fn accepted(lines: &[&str]) {
    let node = Node::new();
    for line in lines {
        node.line(line);
    }
    node.emqx(&["check_conf"]).ok();
}

#[test]
fn the_shipped_configuration_is_ok() {
    let node = Node::new();
    node.emqx(&["check_conf"]).has("emqx.conf").has("is ok").ok();
}

#[test]
fn a_node_name_from_the_environment_is_valid_for_one_start() {
    let mut node = Node::new();
    let other = format!("other{}@127.0.0.1", node.port(6) - 4370);
    node.env("EMQX_NODE_NAME", &other);
    node.start();
    node.ctl(&["status"]).has(&format!("Node '{other}'")).has("is started").ok();
    assert!(TcpStream::connect(("127.0.0.1", node.port(6))).is_ok(), "the peers' port follows the name");
    assert!(TcpStream::connect(("127.0.0.1", node.port(5))).is_err(), "the port of the file's name stays closed");
    node.stop();
    node.no_env();
    node.start();
    let name = node.name.clone();
    node.ctl(&["status"]).has(&format!("Node '{name}'")).ok();
}

#[test]
fn an_unknown_key_is_refused_with_the_nearest_ones() {
    refused(&["cluster.bogus = 1"], &["cluster.bogus", "Did you mean one of these?"]);
}

#[test]
fn an_unknown_key_refuses_the_start_at_once() {
    let node = Node::new();
    node.set("cluster.bogus", "1");
    let start = std::time::Instant::now();
    let said = node.emqx(&["start"]);
    assert_ne!(said.code, 0, "{said:?}");
    said.has("cluster.bogus");
    // The time-out of a start is 150 s, for which no command of a test waits.
    on_a_quiet_machine(start.elapsed(), std::time::Duration::from_secs(5));
}

#[test]
fn a_flag_is_on_or_off() {
    refused(&["cluster.autoheal = true"], &["cluster.autoheal", "acceptable values are: on, off"]);
}

#[test]
fn a_duration_has_a_unit() {
    refused(&["cluster.autoclean = 300"], &["Invalid duration value: 300"]);
    refused(&["cluster.autoclean = 0s"], &["Invalid duration value: 0s"]);
    for value in ["5m", "300s", "1m30s", ".5h"] {
        accepted(&[&format!("cluster.autoclean = {value}")]);
    }
}

#[test]
fn the_waits_of_a_stop_can_be_zero() {
    accepted(&["node.stop_will_delay = 0s", "node.stop_wait_health_check = 0s"]);
}

#[test]
fn all_wrong_settings_are_reported_at_once() {
    refused(
        &["cluster.autoheal = yes", "cluster.autoclean = 7", "node.bogus = 1"],
        &["acceptable values are: on, off", "Invalid duration value: 7", "node.bogus"],
    );
}

#[test]
fn an_unknown_discovery_is_refused() {
    refused(&["cluster.discovery = consul"], &["discovery"]);
}

#[test]
fn kubernetes_needs_a_namespace() {
    refused(
        &[
            "cluster.discovery = k8s",
            "cluster.k8s.apiserver = http://127.0.0.1:1",
            "cluster.k8s.service_name = emqx",
            "cluster.k8s.app_name = emqx",
        ],
        &["cluster.k8s.namespace"],
    );
}

#[test]
fn an_empty_value_is_a_syntax_error_with_its_place() {
    refused(&["node.cookie ="], &["Syntax error in", "after line"]);
}

#[test]
fn the_last_line_for_a_key_wins() {
    let mut node = Node::new();
    let name = format!("last{}@127.0.0.1", node.port(5) - 4370);
    node.set("node.name", "first@127.0.0.1");
    node.set("node.name", &name);
    node.start();
    node.ctl(&["status"]).has(&name).ok();
}

#[test]
fn the_main_file_wins_over_an_included_one() {
    let mut node = Node::new();
    std::fs::write(node.root.join("etc/more.conf"), "node.name = included@127.0.0.1\n").unwrap();
    node.line("include etc/more.conf");
    node.start();
    let name = node.name.clone();
    node.ctl(&["status"]).has(&name).ok();
}

#[test]
fn an_invalid_node_name_is_refused_by_every_command() {
    let mut node = Node::new();
    node.env("EMQX_NODE_NAME", "em!qx@127.0.0.1");
    for args in [&["start"][..], &["ping"], &["check_conf"]] {
        let said = node.emqx(args);
        assert_eq!(said.code, 1, "{args:?}: {said:?}");
        said.has("Invalid node name, should be of format '^[0-9A-Za-z_-]+$'.");
    }
}

#[test]
fn the_first_start_creates_certificates_that_only_the_owner_can_read() {
    use std::os::unix::fs::PermissionsExt;
    let mut node = Node::new();
    node.start();
    let key = node.root.join("etc/certs/key.pem");
    let mode = std::fs::metadata(&key).unwrap_or_else(|e| panic!("{}: {e}", key.display())).permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    // All five listeners of the distributed file are open.
    for i in 0..5 {
        assert!(TcpStream::connect(("127.0.0.1", node.port(i))).is_ok(), "listener {i} is open");
    }
}

#[test]
fn certificates_are_created_in_the_data_directory_if_etc_is_read_only() {
    let mut node = Node::new();
    // Root can write to every directory. A file in the place of the new directory prevents that.
    std::fs::write(node.root.join("etc/certs.new"), "").expect("etc/ can be written");
    for _ in 0..2 {
        node.start();
        let config = client_config(&node.root.join("data/certs/cacert.pem"), None);
        let tcp = TcpStream::connect(("127.0.0.1", node.port(2))).expect("the listener is open");
        tls(tcp, &config).expect("its certificate is of that authority");
        node.stop();
    }
}

#[test]
fn test_certificates_replace_only_the_files_that_a_used_directory_lacks() {
    let mut node = Node::new();
    let (own, made) = (node.root.join("etc/certs"), node.root.join("data/certs"));
    std::fs::create_dir_all(&own).unwrap();
    std::fs::create_dir_all(made.join("uploaded")).unwrap();
    let authority = crate::authority::Authority::new(&node.root, "plant");
    std::fs::copy(authority.file(), own.join("plant.pem")).unwrap();
    let serves = |node: &mut Node, authority: &std::path::Path| {
        node.emqx(&["check_conf"]).ok();
        node.start();
        let tcp = TcpStream::connect(("127.0.0.1", node.port(2))).expect("the listener is open");
        tls(tcp, &client_config(authority, None)).expect("its certificate is of that authority");
        node.stop();
    };
    serves(&mut node, &made.join("cacert.pem"));
    assert_eq!(std::fs::read_dir(&own).unwrap().count(), 1);

    let pair = authority.issue("server", &["localhost"]);
    std::fs::copy(&pair.cert, own.join("cert.pem")).unwrap();
    node.emqx(&["check_conf"]).has("etc/certs/").fails();
    std::fs::copy(&pair.key, own.join("key.pem")).unwrap();
    serves(&mut node, &own.join("plant.pem"));
    node.set("listener.ssl.external.verify", "verify_peer");
    node.emqx(&["check_conf"]).has("etc/certs/cacert.pem").fails();
}

#[test]
fn check_conf_finds_faults_that_would_prevent_a_start() {
    let node = Node::new();
    let rules = node.conf().with_file_name("acl.conf");
    std::fs::write(&rules, "{allow, all\n").expect("the folder of the settings can be written");
    node.line("listener.ssl.external.certfile = etc/nothing.pem");
    node.line("listener.ssl.external.keyfile = etc/nothing.pem");
    let said = node.emqx(&["check_conf"]);
    said.has("acl.conf").has("mqtt:ssl:external listener on 127.0.0.1").has("etc/nothing.pem").fails();
}

#[test]
fn a_missing_login_plugin_is_an_error() {
    let node = Node::new();
    let plugins = node.conf().with_file_name("../data/loaded_plugins");
    std::fs::write(&plugins, "{emqx_management, true}.\n{emqx_exproto, true}.\n").expect("written");
    node.emqx(&["check_conf"]).has("Switched on, but not there: emqx_exproto").has("connect by MQTT").ok();
    std::fs::write(&plugins, "{emqx_lua_hook, true}.\n{emqx_auth_mnesia, true}.\n").expect("written");
    node.emqx(&["check_conf"]).has("emqx_lua_hook is switched on and not available").fails();
    node.emqx(&["start"]).has("emqx_lua_hook is switched on and not available").fails();
}

#[test]
fn check_conf_names_a_queue_that_cannot_refuse() {
    let node = Node::new();
    let has_no_warning = || {
        let said = node.emqx(&["check_conf"]);
        assert!(!said.ok().contains("WARNING"), "{said:?}");
    };
    node.set("zone.external.mqueue_overflow", "refuse");
    node.set("zone.internal.session_durability", "memory");
    has_no_warning();
    node.set("zone.internal.mqueue_overflow", "refuse");
    node.emqx(&["check_conf"]).has("zone.internal.mqueue_overflow = refuse has no effect").ok();
}

#[test]
fn probable_mistakes_are_reported_by_check_conf_and_in_the_log() {
    let mut node = Node::new();
    node.env("EMQX_ALLOW_ANONIMOUS", "false");
    node.env("EMQX_SERVICE_HOST", "10.0.0.1");
    node.set("zone.external.mountpoint", "\"dev/\"");
    let rules = node.conf().with_file_name("acl.conf");
    std::fs::write(&rules, "{allow, all, publish, [\"a/%cida\"]}.\n{allow, all}.\n").expect("written");
    let words = [
        "environment EMQX_ALLOW_ANONIMOUS: it has no effect",
        "Did you mean EMQX_ALLOW_ANONYMOUS",
        "the pair of quotes around the value of zone.external.mountpoint is taken",
        "acl.conf: line 1: \"a/%cida\" matches no topic",
    ];
    let said = node.emqx(&["check_conf"]);
    said.ok();
    node.start();
    for word in words {
        said.has(word);
        let logged = |line: &str| line.contains("[warning]") && line.contains(word);
        until("a line in the log", || node.console().lines().any(logged));
    }
    assert!(!node.console().contains("SERVICE_HOST"));
}

#[test]
fn each_invalid_rule_is_reported_with_its_line() {
    let node = Node::new();
    let rules = node.conf().with_file_name("acl.conf");
    let text = "%% rules\r\n\r\n{allow, {ipaddr, \"10.0.0.300\"}, pubsub, [\"#\"]}.\r\n{deny, all, write, \"a\"}.\r\n";
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        std::fs::write(&rules, bytes).expect("written");
        let said = node.emqx(&["check_conf"]);
        said.has("acl.conf: line 3: \"10.0.0.300\" is no IP address").has("acl.conf: line 4: write is none of").fails();
    }
}
