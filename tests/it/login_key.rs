//! Tests of quick logins for fleets: the login key, generated passwords, floods and long imports.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::http_api::{API, send};
use crate::node::{Node, cluster_with, until};

const BAD_LOGIN: u8 = 0x86;
const KEY: &str = "a key of exactly thirty-two byte";

fn write(node: &Node, name: &str, text: &str) {
    fs::write(node.root.join(name), text).unwrap();
}

fn close(node: &Node) {
    node.set("allow_anonymous", "false");
}

fn close_with_key(node: &Node) {
    close(node);
    write(node, "etc/login.key", KEY);
    node.set("node.login_key_file", "etc/login.key");
}

fn count(node: &Node, name: &str) -> u64 {
    let answer = send(node, API, "admin:public", &format!("GET /api/v4/nodes/{}/metrics", node.name), "");
    serde_json::from_str::<Value>(&answer.body).unwrap()["data"][format!("client.auth.{name}")].as_u64().unwrap()
}

fn log_in(node: &Node, name: &str, password: &str) {
    node.connect(name).login(name, password).open().close();
}

fn has_text(node: &Node, directory: &str, text: &str) -> bool {
    Command::new("grep").args(["-rqF", text, directory]).current_dir(&node.root).status().unwrap().success()
}

fn numbered_users(count: usize, password: &str) -> String {
    (0..count).fold("user_id,password\n".to_owned(), |text, n| text + &format!("d{n},{password}\n"))
}

#[test]
fn passwords_that_are_set_or_imported_need_no_slow_hash_on_any_node() {
    let nodes = cluster_with(2, close_with_key);
    let (node, other) = (&nodes[0], &nodes[1]);
    write(node, "users.csv", "user_id,password\nimported,secret\n");
    for command in ["import users.csv", "add added secret", "add changed old", "update changed secret", "add last x"] {
        node.ctl(&Vec::from_iter(["users"].into_iter().chain(command.split(' ')))).ok();
    }
    until("the other node has the users", || other.ctl(&["users", "list"]).ok().contains("last"));
    for name in ["imported", "added", "changed"] {
        log_in(other, name, "secret");
        assert_eq!(other.connect("c").login(name, "old").refused(), BAD_LOGIN);
    }
    other.ctl(&["users", "del", "added"]).ok();
    assert_eq!(other.connect("c").login("added", "secret").refused(), BAD_LOGIN);
    assert_eq!(count(other, "slow_hashes"), 0);
    assert!(!node.ctl(&["cluster", "doctor"]).out.contains("login key"));
    node.ctl(&["data", "export"]).ok();
    assert!(has_text(node, "data", "user_digest1") && !has_text(node, "data/backup", "user_digest1"));
    assert!(!has_text(node, "data", KEY) && !has_text(node, "log", KEY) && !node.console().contains(KEY));
}

#[test]
fn a_lost_or_changed_key_costs_one_slow_hash() {
    let mut node = Node::new();
    close_with_key(&node);
    write(&node, "etc/plugins/emqx_auth_mnesia.conf", "auth.user.1.username = ann\nauth.user.1.password = secret\n");
    node.start();
    let hashes_after_restart = |node: &mut Node| {
        node.stop();
        node.start();
        (0..2).for_each(|_| log_in(node, "ann", "secret"));
        count(node, "slow_hashes")
    };
    assert_eq!(hashes_after_restart(&mut node), 0);
    fs::remove_file(node.root.join("etc/login.key")).unwrap();
    node.emqx(&["check_conf"]).has("login.key is not used").ok();
    assert_eq!(hashes_after_restart(&mut node), 1);
    node.logs("login.key is not used");
    node.ctl(&["cluster", "doctor"]).has("login.key is not used").ok();
    write(&node, "etc/login.key", &KEY.to_uppercase());
    assert_eq!([hashes_after_restart(&mut node), hashes_after_restart(&mut node)], [1, 0]);
}

#[test]
fn the_doctor_advises_a_key_for_1000_slow_hashes_and_finds_a_node_without_it() {
    let mut nodes = cluster_with(2, close);
    write(&nodes[0], "names.csv", &numbered_users(1_000, ""));
    nodes[0].ctl(&["users", "import", "names.csv", "--generate", "new.csv"]).ok();
    assert!(!nodes[0].ctl(&["cluster", "doctor"]).out.contains("login key"));
    let hashes = numbered_users(1_000, "$2b$04$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe");
    write(&nodes[0], "hashes.csv", &hashes.replace("password", "password_hash"));
    nodes[0].ctl(&["users", "import", "hashes.csv", "--overwrite"]).ok();
    nodes[0].ctl(&["cluster", "doctor"]).has("1000 or more users").has("node.login_key_file");
    nodes[1].stop();
    close_with_key(&nodes[1]);
    nodes[1].start();
    let finding = format!("it lacks the login key of {}", nodes[1].name);
    until("the doctor compares the keys", || nodes[0].ctl(&["cluster", "doctor"]).out.contains(&finding));
}

#[test]
fn a_flood_of_wrong_passwords_takes_no_hashes_from_a_right_one() {
    let node = &cluster_with(1, close)[0];
    write(node, "users.csv", &numbered_users(2, "secret"));
    node.ctl(&["users", "import", "users.csv"]).ok();
    log_in(node, "d0", "secret");
    let names = (0..200).flat_map(|n| ["d0".to_owned(), format!("unknown-{n}")]);
    let flood = Vec::from_iter(names.map(|name| node.connect(&name).login(&name, "wrong").send()));
    until("the node has read the flood", || count(node, "unhashed_refusals") == 400);
    log_in(node, "d1", "secret");
    drop(flood);
    log_in(node, "d0", "secret");
    assert_eq!(count(node, "slow_hashes"), 2);
}

#[test]
fn generated_passwords_are_saved_first_and_get_no_slow_hash() {
    let node = &cluster_with(1, close)[0];
    let own = node.ctl(&["users", "add", "old", "--generate"]).ok().to_owned();
    write(node, "names.csv", "user_id\r\npump\r\nold\r\n\"jörg, jr\"\r\n=1+1\r\npump\r\n");
    let import = |options: &[&str]| node.ctl(&[&["users", "import", "names.csv", "--generate"], options].concat());
    import(&["names.csv"]).has("it exists").fails();
    import(&["missing/new.csv"]).has("No user is imported").fails();
    import(&["new.csv", "--dry-run"]).has("Would import 3 new users").ok();
    assert_eq!(node.ctl(&["users", "list"]).ok(), "old");
    import(&["new.csv"]).has("as a formula").has("Imported 3 new users; 0 overwritten, 2 left").ok();
    assert_eq!(node.root.join("new.csv").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let saved = fs::read_to_string(node.root.join("new.csv")).unwrap();
    assert!(saved.starts_with("\u{feff}user_id,password,") && saved.lines().count() == 4, "{saved}");
    let cells = [("pump", "pump,"), ("jörg, jr", "\"jörg, jr\","), ("=1+1", "'=1+1,")];
    for (line, (name, cell)) in saved.lines().skip(1).zip(cells) {
        log_in(node, name, line.strip_prefix(cell).unwrap().split(',').next().unwrap());
    }
    log_in(node, "old", &own);
    assert_eq!(count(node, "slow_hashes"), 0);
    import(&["again.csv"]).has("again.csv is not written").ok();
    import(&["again.csv", "--overwrite"]).ok();
    assert_eq!(node.connect("c").login("old", &own).refused(), BAD_LOGIN);

    let short = json!({"username": "short", "password": "1234", "password_is_random": true});
    send(node, API, "admin:public", "POST /api/v4/auth_username", &short.to_string());
    log_in(node, "short", "1234");
    assert_eq!(count(node, "slow_hashes"), 1);
}

#[test]
fn a_long_import_shows_the_time_left_and_is_cancelled_by_a_signal_or_a_command() {
    let node = &cluster_with(1, close)[0];
    write(node, "users.csv", &numbered_users(20_000, "secret"));
    for signal in [Some("-INT"), Some("-TERM"), None] {
        let mut command = node.command("emqx_ctl");
        command.args(["users", "import", "users.csv"]).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut import = command.spawn().unwrap();
        let mut progress = BufReader::new(import.stderr.take().unwrap()).lines();
        assert!(progress.any(|line| line.unwrap().contains(" of 20000 passwords, about ")));
        if let Some(signal) = signal {
            Command::new("kill").args([signal, &import.id().to_string()]).status().unwrap();
        } else {
            assert_eq!(node.ctl(&["users", "import", "--cancel"]).ok(), "Cancelled 1 imports.");
        }
        let output = import.wait_with_output().unwrap();
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stdout).contains("cancelled"),
            "{output:?}"
        );
        assert_eq!(node.ctl(&["users", "list"]).ok(), "");
    }
}
