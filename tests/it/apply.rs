//! `flockmq apply` and `flockmq dump`: a cluster that is kept in files.

mod sets;

use std::fs;

use serde_json::json;

use crate::http_api::{API, send};
use crate::node::{CommandOutput, Node, until};
use crate::rules::receiver::Receiver;

const BAD_LOGIN: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

/// One entry of each kind.
const CLUSTER: &str = r#"
settings:
  zone.external.max_inflight: 64
  allow_anonymous: false
tenants:
  - {name: acme, limits: {max_connections: 5000}}
users:
  - {username: pump-7, tenant: acme, password_env: PUMP_7}
  - {username: collector, is_platform: true, password_file: secrets/collector}
  - {username: bond, password: 007}
acl:
  - {username: bond, topic: "files/open", action: pub, access: allow}
  - {username: bond, topic: "files/#", action: pub, access: deny}
bans:
  - {as: clientid, who: spammer, reason: it floods}
accounts:
  - {username: wall, role: viewer, password: s3cret-wall}
api_keys:
  - {app_id: ci, role: administrator, secret: s3cret-ci}
resources:
  - {id: web, type: web_hook, config: {url: "URL", headers: {authorization_env: PUMP_7}}}
rules:
  - id: store
    rawsql: SELECT payload FROM "readings/#"
    actions:
      - {name: data_to_webserver, params: {$resource: web, body: "${payload}", delivery: at_least_once}}
"#;

fn started() -> Node {
    let mut node = Node::new();
    node.env("PUMP_7", "s3cret-pump");
    fs::create_dir(node.root.join("secrets")).unwrap();
    fs::write(node.root.join("secrets/collector"), "s3cret-collector\n").unwrap();
    node.start();
    node
}

/// Writes `NAME.yaml`, and applies it. No output may have a secret.
pub fn apply(node: &Node, name: &str, text: &str, options: &[&str]) -> CommandOutput {
    let file = format!("{name}.yaml");
    fs::write(node.root.join(&file), text).unwrap();
    let said = node.flockmq(&[&["apply", &file], options].concat());
    assert!(!format!("{said:?}").contains("s3cret"), "{said:?}");
    said
}

fn without(text: &str, word: &str) -> String {
    text.lines().filter(|line| !line.contains(word)).map(|line| format!("{line}\n")).collect()
}

fn user_names(node: &Node) -> Vec<String> {
    let mut names = Vec::from_iter(node.ctl(&["users", "list"]).ok().lines().map(str::to_owned));
    names.sort();
    names
}

#[test]
fn a_file_sets_up_a_cluster_and_a_second_run_changes_nothing() {
    let (node, other, receiver) = (started(), started(), Receiver::start());
    other.join(&node);
    let text = CLUSTER.replace("URL", &receiver.url);
    assert_eq!(apply(&node, "cluster", &text, &["--dry-run", "--exit-code"]).has("+ users      pump-7").code, 2);
    assert_eq!(user_names(&node), [""; 0]);
    apply(&node, "cluster", &text, &[]).has("cluster: 12 added, 0 changed, 0 removed, 0 unchanged.").ok();

    // The other node has all of it when the command ends.
    let mut bond = other.connect("bond").login("bond", "007").open();
    assert_eq!(bond.publish_with("files/top", "x", 1, false, vec![]), NOT_AUTHORIZED);
    assert_ne!(bond.publish_with("files/open", "x", 1, false, vec![]), NOT_AUTHORIZED);
    let mut pump = other.connect("pump").login("pump-7", "s3cret-pump").open();
    let mut collector = other.connect("collector").login("collector", "s3cret-collector").open();
    assert_eq!(other.connect("spammer").login("bond", "007").refused(), 0x8A);
    assert_eq!(other.connect("nobody").refused(), NOT_AUTHORIZED);
    receiver.answer_with(503);
    bond.publish("readings/1", "waits", 1);

    apply(&other, "cluster", &text, &["--prune"]).has("cluster: nothing to change, 12 unchanged.").ok();
    let dumped = node.flockmq(&["dump"]);
    apply(&other, "present", dumped.ok(), &["--dry-run", "--exit-code"]).has("nothing to change").ok();
    assert!(!dumped.out.contains("s3cret") && !dumped.out.contains("007"), "{}", dumped.out);
    apply(&node, "present", &node.flockmq(&["dump", "--json"]).out, &[]).has("nothing to change").ok();
    [&mut bond, &mut pump, &mut collector].into_iter().for_each(|client| client.ping());
    receiver.answer_with(200);
    receiver.gets(&["200 POST", "authorization: s3cret-pump", "waits"]);
}

#[test]
fn a_mistake_has_its_line_and_changes_nothing() {
    let node = started();
    let text = CLUSTER.replace("URL", "http://127.0.0.1:9");
    for (right, wrong, expected) in [
        ("SELECT payload FROM", "SELECT payload FORM", "cluster.yaml:24: "),
        ("$resource: web", "$resource: webb", "cluster.yaml:26: "),
        ("tenant: acme", "tenant: acne", "cluster.yaml:8: there is no tenant acne"),
        ("delivery:", "delivry:", "did you mean `delivery`?"),
        (", password: 007", "", "cluster.yaml:10: "),
        ("max_inflight: 64", "max_inflight: many", "cluster.yaml:3: "),
    ] {
        apply(&node, "cluster", &text.replace(right, wrong), &[]).has(expected).has("Nothing has changed.").fails();
    }
    assert_eq!(node.json(&["tenants", "list"]), json!([]));
    assert_eq!(user_names(&node), [""; 0]);

    let mut offline = Node::new();
    offline.env("PUMP_7", "");
    apply(&offline, "cluster", &text, &["--check", "--no-secrets"]).has("The files are valid.").ok();
    apply(&offline, "cluster", &text, &["--check"]).has("cluster.yaml:8: the variable PUMP_7").fails();
    apply(&offline, "cluster", &text.replace(" FROM", " FORM"), &["--check", "--no-secrets"]).has(":24: ").fails();
}

#[test]
fn a_placeholder_is_no_secret_in_any_way_in() {
    let mut node = started();
    let post = |node: &Node, manifest| {
        let body = json!({"name": "posted", "manifest": manifest}).to_string();
        send(node, API, "admin:public", "POST /api/v4/manifest/apply", &body).json()
    };
    let manifests = |secret: serde_json::Value| {
        let config = json!({"url": "http://127.0.0.1:9", "headers": {"authorization": secret}});
        [
            json!({"users": [{"username": "u", "password": secret}]}),
            json!({"api_keys": [{"app_id": "ci", "role": "viewer", "secret": secret}]}),
            json!({"settings": {"auth.jwt.secret": secret}}),
            json!({"resources": [{"id": "web", "type": "web_hook", "config": config}]}),
        ]
    };
    for manifest in manifests(json!("${CI_SECRET}")) {
        apply(&node, "file", &manifest.to_string(), &[]).has("file.yaml:1: ").has("_env or ").fails();
        let answer = post(&node, manifest);
        assert!(answer["code"] != 0 && answer.to_string().contains("is a placeholder"), "{answer}");
    }
    assert_eq!(user_names(&node), [""; 0]);
    for manifest in manifests(json!({"literal": "${CI_SECRET}"})) {
        assert_eq!(post(&node, manifest.clone())["code"], 0);
        apply(&node, "posted", &manifest.to_string(), &[]).has("nothing to change").ok();
    }
    node.connect("u").login("u", "${CI_SECRET}").open();
    assert_eq!(send(&node, API, "ci:${CI_SECRET}", "GET /api/v4/clients", "").json()["code"], 0);

    node.env("PW", "{{ pw }}");
    apply(&node, "file", "users: [{username: v, password_env: PW}]", &[])
        .has("the variable PW is a placeholder")
        .fails();
    apply(&node, "file", "users: [{username: v, password: {literal_env: PW}}]", &[]).ok();
    node.connect("v").login("v", "{{ pw }}").open();

    // The API of EMQX takes a value as it is.
    let user = r#"{"username": "w", "password": "${PW}"}"#;
    assert_eq!(send(&node, API, "admin:public", "POST /api/v4/auth_username", user).json()["code"], 0);
    node.connect("w").login("w", "${PW}").open();

    let server = format!("http://127.0.0.1:{}", node.port(API));
    node.env("FLOCKMQ_API_KEY", "ci:${CI_SECRET}");
    node.flockmq(&["dump", "--server", &server]).has("FLOCKMQ_API_KEY is a placeholder").fails();
    node.env("FLOCKMQ_API_KEY", "");
    node.flockmq(&["clients", "list", "--server", &server, "--api-key", "ci:${CI_SECRET}"]).ok();
}

#[test]
fn a_dry_run_shows_drift_and_an_omitted_secret_stays() {
    let node = started();
    let text = CLUSTER.replace("URL", "http://127.0.0.1:9");
    apply(&node, "cluster", &text, &[]).ok();
    node.ctl(&["users", "update", "bond", "by-hand"]).ok();
    node.ctl(&["conf", "set", "zone.external.max_inflight=8"]).ok();
    let drift = apply(&node, "cluster", &text, &["--dry-run", "--exit-code"]);
    assert_eq!(drift.has("~ users      bond: password").has("zone.external.max_inflight: 8 -> 64").code, 2);
    apply(&node, "cluster", &text.replace(", password: 007", ", is_superuser: true"), &[])
        .has("bond: is_superuser")
        .ok();
    node.connect("bond").login("bond", "by-hand").open();
    apply(&node, "cluster", &text, &[]).ok();
    assert_eq!(node.connect("bond").login("bond", "by-hand").refused(), BAD_LOGIN);
}

#[test]
fn pruning_removes_only_what_the_set_owns() {
    let (mut node, other) = (started(), started());
    other.join(&node);
    let users = |names: &str| {
        let lines = names.split_whitespace().map(|name| format!("- {{username: {name}, password: pw}}\n"));
        format!("settings: {{allow_anonymous: false}}\nusers:\n{}", String::from_iter(lines))
    };
    for name in ["earlier", "by-hand"] {
        node.ctl(&["users", "add", name, "pw"]).ok();
    }
    apply(&node, "one", &users("earlier gone shared stays"), &[]).ok();
    apply(&node, "two", &users("shared"), &[]).ok();
    let mut gone = other.connect("gone").login("gone", "pw").keep().expiry(600).open();
    gone.subscribe("orders", 1);
    let mut stays = other.connect("stays").login("stays", "pw").open();

    // The set remembers its entries through a run without --prune, and through a restart.
    apply(&node, "one", &users("stays"), &[]).has("? users      gone").has("--prune removes them").ok();
    gone.ping();
    node.stop();
    node.start();
    node.sees(&[&node, &other], &[]);
    apply(&node, "one", &users("stays"), &["--prune"]).has("shared stays in effect").fails();
    apply(&node, "one", &users("stays"), &["--prune", "--yes"]).has("- users      earlier").has("shared stays").ok();
    assert_eq!(user_names(&other), ["by-hand", "shared", "stays"]);
    gone.ended();
    assert_eq!(other.connect("gone").login("gone", "pw").refused(), BAD_LOGIN);

    // A revert loses no message.
    stays.publish("orders", "kept", 1);
    apply(&node, "one", &users("gone stays"), &["--prune"]).ok();
    assert_eq!(other.connect("gone").login("gone", "pw").keep().open().message().text(), "kept");

    apply(&node, "two", "# nothing\n", &["--prune"]).has("--yes").fails();
    apply(&node, "two", "# nothing\n", &["--prune", "--yes"]).has("- users      shared").ok();
    assert_eq!(user_names(&node), ["by-hand", "gone", "stays"]);
}

#[test]
fn a_loss_needs_yes() {
    let (node, receiver) = (started(), Receiver::start());
    let text = CLUSTER.replace("URL", &receiver.url);
    apply(&node, "cluster", &text, &[]).ok();
    let no_tenant = without(&text, "acme").replace("tenants:\n", "");
    apply(&node, "cluster", &no_tenant, &["--prune"]).has("the tenant acme is deleted").fails();

    let (server, no_key) =
        (format!("http://127.0.0.1:{}", node.port(8)), without(&text, "app_id").replace("api_keys:\n", ""));
    let remote = ["--prune", "--server", &server, "--api-key", "ci:s3cret-ci"];
    apply(&node, "cluster", &text, &remote).has("nothing to change").ok();
    apply(&node, "cluster", &no_key, &remote).has("ci, which makes this run, is removed").fails();

    receiver.answer_with(503);
    node.connect("bond").login("bond", "007").open().publish("readings/1", "waits", 1);
    let no_rule = text.split("rules:").next().unwrap();
    let (shorter, weaker) =
        (text.replace("delivery:", "request_ttl: 1s, delivery:"), text.replace("at_least_once", "best_effort"));
    apply(&node, "cluster", &shorter, &[]).has("up to 1 record of the buffer store/").fails();
    apply(&node, "cluster", &weaker, &[]).ok();
    receiver.answer_with(200);
    receiver.gets(&["200 POST", "waits"]);
    apply(&node, "cluster", no_rule, &["--prune"]).has("- rules      store").ok();
    apply(
        &node,
        "cluster",
        &without(&no_tenant, "app_id").replace("api_keys:\n", ""),
        &[&remote[..], &["--yes"]].concat(),
    )
    .ok();
    assert_eq!(node.json(&["tenants", "list"]), json!([]));
}

#[test]
fn a_rule_that_is_removed_under_traffic_sends_all_its_records() {
    let (node, receiver) = (started(), Receiver::start());
    let text = CLUSTER.replace("URL", &receiver.url);
    apply(&node, "cluster", &text, &[]).ok();
    let mut device = node.connect("bond").login("bond", "007").open();
    let renamed = text.replace("id: store", "id: save");
    let sent = std::thread::scope(|scope| {
        let run = scope.spawn(|| apply(&node, "cluster", &renamed, &["--prune"]).has("- rules      store").ok().len());
        let numbers = (0..).take_while(|_| !run.is_finished());
        numbers.map(|number: u32| device.publish("readings/1", &number.to_string(), 1)).count()
    });
    until("each message has arrived", || std::collections::BTreeSet::from_iter(receiver.accepted()).len() == sent);
}

#[test]
fn the_next_run_finishes_one_that_a_crash_has_interrupted() {
    let mut node = started();
    let users = String::from_iter((0..150).map(|n| format!("- {{username: u{n}, password: p{n}}}\n")));
    fs::write(node.root.join("many.yaml"), format!("tenants: [{{name: acme}}]\nusers:\n{users}")).unwrap();
    let mut run =
        node.command("flockmq").args(["apply", "many.yaml"]).stderr(std::process::Stdio::null()).spawn().unwrap();
    until("the run has begun to write", || node.json(&["tenants", "list"]) != json!([]));
    node.kill();
    run.wait().unwrap();
    node.start();
    apply(&node, "many", "users: [{username: u7, password: p7}]", &["--prune", "--yes"]).has("- tenants    acme").ok();
    assert_eq!(user_names(&node), ["u7"]);
}

#[test]
fn a_restored_cluster_knows_its_sets() {
    let (node, new) = (started(), started());
    apply(&node, "set", "users: [{username: a, password: a}, {username: b, password: b}]", &[]).ok();
    let export = node.json(&["data", "export"]);
    let file = node.root.join("data/backup").join(export["filename"].as_str().unwrap());
    new.flockmq(&["data", "import", file.to_str().unwrap()]).ok();
    apply(&new, "set", "users: [{username: a}]", &["--prune"]).has("1 removed, 1 unchanged").ok();
}

#[test]
fn one_set_undoes_no_other_one_unnoticed() {
    let node = started();
    let (both, one) =
        ("users: [{username: a, password: pw}, {username: b, password: pw}]", "users: [{username: a, password: pw}]");
    apply(&node, "old", both, &[]).ok();
    apply(&node, "renamed", both, &[]).ok();
    assert_eq!(apply(&node, "renamed", one, &["--prune", "--dry-run", "--exit-code"]).has("--forget old").code, 2);
    apply(&node, "renamed", one, &["--prune"]).has("--forget old").fails();
    node.flockmq(&["apply", "--forget", "old"]).ok();
    node.flockmq(&["apply", "--forget", "old"]).fails();
    apply(&node, "renamed", one, &["--prune"]).has("- users      b").ok();

    let of_other_team = "users: [{username: c, password: pw}]";
    apply(&node, "renamed", of_other_team, &["--prune"]).has("none of the entries").fails();
    assert_eq!(user_names(&node), ["a"]);

    apply(&node, "first", "acl: [{topic: x, action: pub, access: deny}]", &[]).ok();
    apply(&node, "second", "acl: [{topic: y, action: pub, access: deny}]", &[]).has("those of the set first").fails();
}

#[test]
fn a_login_leaves_its_tenant_only_with_a_secret_of_the_files() {
    let node = started();
    let of_tenant = "tenants: [{name: acme}]\nusers: [{username: u, tenant: acme, password: theirs}]\n\
        api_keys: [{app_id: k, role: viewer, tenant: acme, secret: theirs}]";
    apply(&node, "tenant", of_tenant, &[]).ok();
    for entry in ["users: [{username: u, is_superuser: true}]", "api_keys: [{app_id: k, role: administrator}]"] {
        apply(&node, "platform", entry, &[]).has("to move it").fails();
    }
    apply(&node, "platform", "users: [{username: u, is_superuser: true, password: ours}]", &[]).ok();
    assert_eq!(node.connect("u").login("u", "theirs").refused(), BAD_LOGIN);
}

#[test]
fn a_dump_masks_all_that_came_from_a_variable_and_applies_again() {
    let mut node = started();
    node.env("HOOK", "http://127.0.0.1:9/s3cret-path");
    let text = r#"
resources: [{id: web, type: web_hook, config: {url_env: HOOK, headers: {x-any_env: PUMP_7, x_env: {value: prod}}}}]
rules: [{id: r, rawsql: SELECT * FROM "t", actions: [{name: data_to_webserver, params: {$resource: web, body_env: PUMP_7}}]}]
"#;
    apply(&node, "cluster", text, &[]).ok();
    let dump = node.flockmq(&["dump"]).has("prod").ok().to_owned();
    assert!(!dump.contains("s3cret"), "{dump}");
    apply(&node, "cluster", &dump, &["--dry-run", "--exit-code"]).ok();
    apply(&node, "cluster", &dump.replace(r#"FROM "t""#, r#"FROM "u""#), &[]).has("1 changed").ok();
    apply(&node, "cluster", &text.replace(r#"FROM "t""#, r#"FROM "u""#), &["--dry-run", "--exit-code"]).ok();
}

#[test]
fn a_removed_resource_leaves_no_buffer_of_an_earlier_version() {
    let node = started();
    let text = CLUSTER.replace("URL", "http://127.0.0.1:9");
    let queued = || node.json(&["buffers", "list"]).as_array().unwrap().iter().any(|it| it["queued"] != 0);
    apply(&node, "cluster", &text, &[]).ok();
    node.connect("bond").login("bond", "007").open().publish("readings/1", "x", 1);
    until("the record waits", queued);
    apply(&node, "cluster", &text.replace("at_least_once", "best_effort"), &["--yes"]).ok();
    apply(&node, "cluster", text.split("rules:").next().unwrap(), &["--prune", "--yes"]).has("- rules").ok();
    assert!(queued());
    apply(&node, "cluster", text.split("resources:").next().unwrap(), &["--prune"]).has("1 record of").fails();
    apply(&node, "cluster", text.split("resources:").next().unwrap(), &["--prune", "--yes"]).has("- resources").ok();
    node.logs("A buffer is deleted with its records");
}

#[test]
fn a_dump_has_each_end_of_a_ban_in_a_form_that_apply_reads() {
    let mut node = Node::new();
    node.start();
    for (who, until) in [("soon", 4_000_000_000_u64), ("late", 203_001_311_200), ("last", 253_402_300_799)] {
        let ban = json!({"who": who, "as": "clientid", "until": until});
        assert_eq!(crate::tenants::platform(&node, "POST /api/v4/banned", &ban.to_string())["code"], 0);
    }
    for words in [&["dump"][..], &["dump", "--json"]] {
        let dump = node.flockmq(words);
        let said = apply(&node, "set", dump.ok(), &["--dry-run", "--exit-code"]);
        assert_eq!(said.code, 0, "{said:?}");
    }
    let file = "bans: [{as: clientid, who: a, until: 20300131}]";
    apply(&node, "set", file, &[]).has("Write a date as").fails();
}
