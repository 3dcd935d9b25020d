//! `auth.mongo.srv_record` with a real DNS server.
//!
//! The driver asks the server of `/etc/resolv.conf`. So the test runs itself again in namespaces, where it has its own such file
//! and only the loopback interface. All processes in there end with it.

use std::process::Command;

use super::{ACCOUNT, PLUGIN, SELECTORS, SHORT_LIMIT, check_fault, check_login, comes_to, fill};
use crate::process::conda;
use crate::process::mongo::Server;
use crate::requests::back_end;

const NAMESPACES: [&str; 6] = ["--map-root-user", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"];
/// A variable that is set inside the namespaces.
const INSIDE: &str = "SRV_TEST_IN_NAMESPACES";

#[tokio::test]
async fn records_name_the_servers_and_options() {
    if std::env::var_os(INSIDE).is_none() {
        return run_in_namespaces();
    }
    dns(&["up"]);
    dns(&["set", "db1.emqx.io", "A", "127.0.0.1"]);
    let server = Server::new("--replSet rs").unwrap();
    server.initiate(&[format!("db1.emqx.io:{}", server.port)]).await;
    fill(&server).await;
    server.add_account("accounts", "node", "SCRAM-SHA-256").await;

    let base = format!("{SELECTORS}{ACCOUNT}auth.mongo.srv_record = true\nauth.mongo.server = fleet.emqx.io\n");
    let early = back_end(PLUGIN, &format!("{base}{SHORT_LIMIT}"));
    comes_to(&*early, "_mongodb._tcp.fleet.emqx.io").await;
    // Nothing listens at the first port.
    let records = [1, server.port].map(|port| format!("0 5 {port} db1.emqx.io."));
    dns(&["set", "_mongodb._tcp.fleet.emqx.io", "SRV", &records[0], &records[1]]);
    check_fault(&base, "Authentication failed").await;
    check_login(&format!("{base}auth.mongo.auth_source = accounts\n"), "in").await;

    dns(&["set", "fleet.emqx.io", "TXT", "authSource=accounts&replicaSet=rs"]);
    comes_to(&*early, "in").await;
    check_login(&format!("{base}auth.mongo.type = rs\n"), "in").await;
    check_login(&base.replace(ACCOUNT, ""), "in").await;

    // Settings count more than the record.
    check_fault(&format!("{base}auth.mongo.auth_source = admin\n"), "Authentication failed").await;
    dns(&["set", "fleet.emqx.io", "TXT", "authSource=accounts&replicaSet=other"]);
    check_fault(&base, "replica set other").await;
    check_login(&format!("{base}auth.mongo.type = rs\nauth.mongo.rs_set_name = rs\n"), "in").await;
}

fn run_in_namespaces() {
    if conda::program("mongod").is_none() {
        return;
    }
    if !Command::new("unshare").args(NAMESPACES).arg("true").output().unwrap().status.success() {
        return conda::report_skipped("this kernel or container allows no namespaces");
    }
    let dir = tempfile::tempdir().unwrap();
    let resolver = dir.path().join("resolv.conf");
    std::fs::write(&resolver, "nameserver 127.0.0.1\n").unwrap();
    run(Command::new("unshare")
        .args(NAMESPACES)
        .args(["sh", "-ec", r#"ip link set lo up; mount --bind "$0" /etc/resolv.conf; exec "$@""#])
        .args([resolver, std::env::current_exe().unwrap()])
        .args(["--exact", std::thread::current().name().unwrap()])
        .envs([(INSIDE, "1"), ("DNS_PORT", "53")])
        .env("DNS_DIR", dir.path().join("dns")));
    assert!(dir.path().join("dns").exists(), "the test has run in the namespaces");
}

fn dns(arguments: &[&str]) {
    run(Command::new("../../tests/lab/dns.sh").args(arguments).env_remove("IN"));
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
