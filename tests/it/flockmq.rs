//! The program under the name `flockmq`, and the strict answers of the REST API.

use std::net::TcpStream;
use std::process::Command;

use base64::Engine;

use crate::http_api::{API, Answer, exchange_with};
use crate::node::Node;

#[test]
fn help_version_and_completions_need_no_node() {
    let node = Node::new();
    let version = node.flockmq(&["--version"]).ok().to_owned();
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
    assert_eq!([node.emqx(&["--version"]).ok(), node.ctl(&["--version"]).ok()], [&version; 2]);
    assert!(node.flockmq(&["--help"]).has("Cluster in files").ok().lines().count() <= 24);
    node.flockmq(&["users", "--help"]).has("flockmq users add").ok();
    node.flockmq(&["clints", "list"]).has("did you mean `clients`?").fails();
    node.flockmq(&["users", "list"]).has("Start one with `flockmq run`").fails();

    node.flockmq(&["help", "streams", "read"]).has("--from <TIME>").ok();

    for (typed, offered) in [
        ("clients k", "kick"),
        ("clients ''", "history kick list show"),
        ("apply --pr", "--prune"),
        ("apply ''", ""),
        ("--json clie", "clientid clients"),
        ("--server http : //a : 1 clients k", "kick"),
    ] {
        let script = format!(
            r#"source <(bin/flockmq completions bash); COMP_WORDS=(bin/flockmq {typed}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
            _flockmq bin/flockmq "${{COMP_WORDS[-1]}}"; echo "${{COMPREPLY[@]}}""#
        );
        let said = Command::new("bash").args(["-c", &script]).current_dir(&node.root).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&said.stdout).trim_end(), offered, "{said:?}");
    }
}

#[test]
fn a_doctor_that_finds_a_fault_prints_it_under_both_names() {
    let (mut node, absent) = (Node::new(), Node::new());
    node.start();
    let doctor = ["cluster", "doctor", &absent.name];
    for said in [node.ctl(&doctor), node.flockmq(&doctor)] {
        let report = said.has("checks found something wrong").fails();
        assert!(report.contains(&absent.name) && report.contains("WRONG") && report.contains("what to do"), "{report}");
    }
}

#[test]
fn lists_are_tables_and_a_client_is_found_on_any_node() {
    let (mut node, mut other) = (Node::new(), Node::new());
    node.start();
    other.start().join(&node);
    let mut client = other.connect("pump\u{1b}[2J").username("joe").open();
    let mut valve = other.client("valve");
    valve.subscribe("orders", 1);
    let table = node.flockmq(&["clients", "list"]);
    let lines = Vec::from_iter(table.ok().lines());
    let column = lines[0].find("NODE").unwrap();
    assert!(lines.len() == 3 && lines[1..].iter().all(|line| line[column..].starts_with(&other.name)), "{table:?}");
    assert!(!table.out.contains('\u{1b}'));
    node.flockmq(&["clients", "show", "valve"]).has(&other.name).ok();
    node.flockmq(&["subscriptions", "show", "valve"]).has("orders").ok();
    node.flockmq(&["clients", "kick", "valve"]).ok();
    valve.ended();
    client.ping();
    let missing = node.flockmq(&["clients", "show", "valve"]);
    assert_eq!(missing.has("Error: ").has("`flockmq clients list`").fails(), "");
}

#[test]
fn the_alarms_of_all_nodes_are_listed() {
    let mut nodes = crate::node::cluster(3);
    nodes[2].kill();
    let listed = || nodes[0].flockmq(&["alarms", "list"]);
    let has_own_line = |node: &Node| listed().out.lines().any(|line| line.starts_with(&node.name));
    crate::node::until("both miss the third node", || nodes[..2].iter().all(has_own_line));
    assert_eq!(nodes[0].json(&["alarms", "list"]).as_array().unwrap().len(), 1, "emqx_ctl keeps to its node");
}

#[test]
fn another_machine_manages_a_node_as_far_as_its_key_allows() {
    let (mut node, mut workstation) = (Node::new(), Node::new());
    node.start();
    node.ctl(&["mgmt", "insert", "ci", "CI"]).ok();
    node.ctl(&["mgmt", "secret", "ci", "s3cret"]).ok();
    workstation.env("FLOCKMQ_SERVER", &format!("http://127.0.0.1:{}", node.port(API)));
    workstation.flockmq(&["status"]).has("FLOCKMQ_API_KEY").fails();
    workstation.flockmq(&["status", "--api-key", "ci:wrong"]).has("the API key is wrong").fails();
    workstation.env("FLOCKMQ_API_KEY", "ci:s3cret");
    workstation.flockmq(&["users", "add", "joe", "pw"]).ok();
    assert_eq!(workstation.flockmq(&["users", "list"]).ok(), node.flockmq(&["users", "list"]).has("joe").ok());
    workstation.flockmq(&["stop"]).has("only on the node of this machine").fails();

    node.ctl(&["mgmt", "role", "ci", "viewer"]).ok();
    workstation.flockmq(&["cluster", "status"]).has(&node.name).ok();
    std::fs::write(workstation.root.join("a.yaml"), "users: [{username: eve, password: pw}]").unwrap();
    for refused in
        ["users del joe", "mgmt list", "mgmt role ci administrator", "apply a.yaml", "apply a.yaml --dry-run", "dump"]
    {
        workstation.flockmq(&Vec::from_iter(refused.split(' '))).has("Use another key").fails();
    }
}

#[test]
fn a_strict_refusal_has_an_error_status() {
    let mut node = Node::new();
    node.start();
    let login = base64::engine::general_purpose::STANDARD.encode("admin:public");
    let send = |prefer: &str, request: &str, body: &str| -> Answer {
        let stream = TcpStream::connect(("127.0.0.1", node.port(API))).unwrap();
        exchange_with(stream, &format!("Authorization: Basic {login}{prefer}"), request, body)
    };
    let (joe, ann) = (r#"{"username":"joe","password":"a"}"#, r#"{"username":"ann","password":"a"}"#);
    send("", "POST /api/v4/auth_username", joe);
    for (request, body, status) in [
        ("GET /api/v4/brokers", "", 200),
        ("GET /api/v4/rules/none", "", 404),
        ("DELETE /api/v4/clients/none", "", 404),
        ("POST /api/v4/auth_username", joe, 409),
        ("POST /api/v4/mqtt/publish", r##"{"topic":"#"}"##, 400),
        ("POST /api/v4/rules", r#"{"rawsql":"SELECT","actions":[]}"#, 400),
        ("POST /api/v4/auth_username", &format!("[{joe}]"), 400),
        ("POST /api/v4/auth_username", &format!("[{joe},{ann}]"), 200),
    ] {
        let strict = send("\r\nPrefer: handling=strict", request, body);
        assert_eq!(strict.status, status, "{request} {body}: {}", strict.body);
        assert!(strict.head.contains("preference-applied: handling=strict"), "{}", strict.head);
        let lenient = send("", request, body);
        assert!([&strict, &lenient].iter().all(|it| it.head.contains("vary: prefer")), "{}", lenient.head);
        assert!(lenient.status == 200 && !lenient.head.contains("preference-applied"), "{request}: {}", lenient.head);
    }
}

#[test]
fn a_password_with_hyphens_is_taken_unless_it_is_near_an_option() {
    let node = &crate::node::cluster(1)[0];
    node.flockmq(&["users", "add", "ann", "--7fQ-x1zKw"]).ok();
    node.flockmq(&["users", "add", "bob", "--", "--generat"]).ok();
    node.connect("a").login("ann", "--7fQ-x1zKw").open();
    node.connect("b").login("bob", "--generat").open();
}
