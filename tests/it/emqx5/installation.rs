//! Nodes with `EMQX_COMPAT=5`. Each is a new installation with free ports, over which a test lays files and variables.
//!
//! The usual ports stand for those of the node: 1883 for `port(0)`, 8883 for `port(2)`, 8083 for `port(3)`, 8084 for `port(4)`,
//! and 18083 for `port(9)`. [`Node::set`] writes the form of 4.x; use [`write`] and [`Node::env`] instead.

use std::fs;
use std::path::{Path, PathBuf};

use crate::node::{Node, copy_folder};

/// The ports that installations name, and the number of the node's port for each.
const PORTS: [(u16, u16); 8] =
    [(1883, 0), (1884, 0), (8883, 2), (8083, 3), (8084, 4), (18083, 9), (18085, 9), (18090, 9)];

/// The lowest layer. It moves the shipped listeners to the node's ports, gives slow machines time, and sets the password of the tests.
const BASE: &str = r#"
listeners {
  tcp.default { bind = "127.0.0.1:1883", tcp_options.send_timeout = 10m }
  ssl.default { bind = "127.0.0.1:8883", ssl_options.handshake_timeout = 10m }
  ws.default.bind = "127.0.0.1:8083"
  wss.default.bind = "127.0.0.1:8084"
}
mqtt.idle_timeout = 10m
dashboard.default_password = public
"#;

/// Returns the path of an installation or an archive in `installations/`.
pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/emqx5/installations").join(name)
}

/// Returns a node that is not started, with the shipped files and the dashboard on `port(9)`.
pub fn new() -> Node {
    let mut node = without_dashboard();
    node.env("EMQX_DASHBOARD__LISTENERS__HTTP__BIND", &format!("127.0.0.1:{}", node.port(9)));
    node
}

/// Like [`new`], with this text as `etc/emqx.conf`.
pub fn with_conf(text: &str) -> Node {
    let node = new();
    write(&node, "etc/emqx.conf", text);
    node
}

/// Returns a node that is not started, with an installation such as `03-http-service` laid over it. `services` replaces
/// further ports, such as `(8099, port of the test's web service)`. The node keeps its own name.
pub fn from_input(name: &str, services: &[(u16, u16)]) -> Node {
    let input = path(name);
    let mut node = if input.join("etc/emqx.conf").exists() { without_dashboard() } else { new() };
    for folder in ["etc", "data"].into_iter().filter(|folder| input.join(folder).exists()) {
        copy_folder(&input.join(folder), &node.root.join(folder));
    }
    for file in ["etc/emqx.conf", "data/configs/cluster.hocon"] {
        if let Ok(text) = fs::read_to_string(input.join(file)) {
            fs::write(node.root.join(file), with_own_ports(&node, &text, services)).unwrap();
        }
    }
    set_variables(&mut node, &fs::read_to_string(input.join("env")).unwrap_or_default(), services);
    node
}

/// Sets the variables of a text with lines `NAME=VALUE`, except for the name of the node.
pub fn set_variables(node: &mut Node, lines: &str, services: &[(u16, u16)]) {
    for (name, value) in lines.lines().filter_map(|line| line.trim().split_once('=')) {
        if name != "EMQX_NODE_NAME" {
            node.env(name, &with_own_ports(node, value, services));
        }
    }
}

/// Writes a file of the installation, with the node's ports in place of the usual ones.
pub fn write(node: &Node, file: &str, text: &str) {
    let file = node.root.join(file);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, with_own_ports(node, text, &[])).unwrap();
}

fn without_dashboard() -> Node {
    let mut node = Node::new();
    copy_folder(&Path::new(env!("CARGO_MANIFEST_DIR")).join("release/etc"), &node.root.join("etc"));
    write(&node, "etc/base.hocon", BASE);
    node.env("EMQX_COMPAT", "5");
    node.env("EMQX_NODE_NAME", &node.name.clone());
    node.env("EMQX_NODE__COOKIE", "cookie-of-the-tests");
    node.env("EMQX_NODE__DATA_DIR", "data");
    node
}

fn with_own_ports(node: &Node, text: &str, services: &[(u16, u16)]) -> String {
    let ports: Vec<(u16, u16)> =
        services.iter().copied().chain(PORTS.map(|(usual, own)| (usual, node.port(own)))).collect();
    let text = text.replace("0.0.0.0:", "127.0.0.1:");
    let runs = text.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    let replace = |run: &str| ports.iter().find(|(usual, _)| usual.to_string() == run).map(|(_, own)| own.to_string());
    runs.map(|run| std::str::from_utf8(run).unwrap())
        .map(|run| replace(run).unwrap_or_else(|| run.to_owned()))
        .collect()
}
