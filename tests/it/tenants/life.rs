//! Tests of the creation, suspension, deletion and export of tenants, and of the guide's commands.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::{
    PASSWORD, add_account, add_api_key, add_platform_user, add_tenant, add_user, await_user, ctl, device, platform,
};
use crate::http_api::{API, DASHBOARD, send};
use crate::node::{Node, cluster_with, until};
use crate::web_hooks::{self, Receiver};

const ADMINISTRATIVE_ACTION: u8 = 0x98;

pub fn started() -> Node {
    let mut node = Node::new();
    close(&node);
    node.start();
    node
}

/// Refuses unknown users, and allows delayed messages.
fn close(node: &Node) {
    node.set("allow_anonymous", "false");
    let modules = "{emqx_mod_acl_internal, true}.\n{emqx_mod_delayed, true}.\n{emqx_mod_trace, true}.\n";
    fs::write(node.root.join("data/loaded_modules"), modules).unwrap();
}

/// Returns the counts of a dry run that are not 0.
pub fn data_of(node: &Node, tenant: &str) -> Value {
    let mut counts = node.json(&["tenants", "delete", tenant]);
    counts.as_object_mut().unwrap().retain(|_, count| count.as_u64() > Some(0));
    counts
}

pub fn await_deletion(node: &Node, tenant: &str) {
    until("the tenant is gone", || ctl(node, "tenants list").rows().iter().all(|row| row[0] != tenant));
}

/// Adds a tenant with a user of the same name, and with data of each kind. Its clients use the last node.
pub fn populate(nodes: &[Node], tenant: &str) {
    let (node, last) = (&nodes[0], nodes.last().unwrap());
    add_tenant(node, &format!("{tenant} --max-connections 50"));
    add_account(node, tenant, &format!("{tenant}-ops"), "operator");
    add_api_key(node, tenant, &format!("{tenant}-key"), "viewer");
    for command in ["acl add _all closed pub deny", "banned add clientid thief", "banned add peerhost 192.0.2.1"] {
        ctl(node, &format!("{command} --tenant {tenant}")).ok();
    }
    for (request, body) in [
        ("PUT /api/v4/acl_lists/clientid/c", r#"{"rules":[{"topic":"x","action":"pubsub","access":"deny"}]}"#),
        ("POST /api/v4/trace", r#"{"name":"door","type":"clientid","clientid":"c"}"#),
    ] {
        let answer = platform(node, &format!("{request}?_tenant={tenant}"), body);
        assert_eq!(answer["code"], 0, "{answer}");
    }
    add_user(node, tenant, tenant);
    await_user(nodes, tenant);
    let mut absent = device(last, tenant, "absent").expiry(3_600).open();
    absent.subscribe("orders", 1);
    absent.close();
    let mut sender = device(last, tenant, "sender").open();
    sender.publish("orders", tenant, 1);
    sender.publish("$delayed/3600/later", tenant, 1);
    sender.retain("state", tenant);
    sender.close();
    await_data(node, tenant, &populated());
}

fn populated() -> Value {
    json!({
        "sessions": 1, "queued_messages": 1, "retained_messages": 1, "delayed_messages": 1, "users": 1, "acl_rules": 2,
        "bans": 2, "accounts": 2, "traces": 1
    })
}

fn await_data(node: &Node, tenant: &str, expected: &Value) {
    crate::rules::becomes(expected.clone(), || data_of(node, tenant));
}

/// Returns the lists of the platform that show data of the tenant `acme`.
fn lists_with_acme(node: &Node) -> Vec<&'static str> {
    let lists = ["clients", "retainer/topics", "delayed", "auth_username", "acl", "banned", "trace", "apps", "users"];
    let has_acme = |list: &&str| {
        let answer = send(node, DASHBOARD, "admin:public", &format!("GET /api/v4/{list}"), "");
        assert_eq!(answer.json()["code"], 0, "{list}");
        answer.body.replace("acme2", "").contains("acme")
    };
    lists.into_iter().filter(has_acme).collect()
}

/// Runs the commands below a heading of the guide, and returns their output.
fn run_guide(node: &Node, heading: &str) -> String {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guide/tenants.md")).unwrap();
    let section = page.split_once(&format!("## {heading}\n")).unwrap().1;
    let script = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    let output =
        Command::new("sh").args(["-ec", script]).env("PASSWORD", PASSWORD).current_dir(&node.root).output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{heading}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_commands_of_the_guide_work_on_a_node_as_shipped() {
    let mut node = Node::new();
    node.start();
    let is_warned = || ctl(&node, "security --json").out.contains("outside_tenants");
    assert!(!is_warned());
    let printed = run_guide(&node, "Add a customer");
    assert!(is_warned());
    let mut pump = node.connect("pump").login("pump-7", printed.lines().nth(1).unwrap()).open();
    let _stranger = node.client("stranger");
    let seen = send(&node, DASHBOARD, &format!("acme-ops:{PASSWORD}"), "GET /api/v4/clients", "").json();
    assert_eq!((&seen["data"][0]["clientid"], &seen["data"][1]), (&json!("pump"), &Value::Null));

    run_guide(&node, "Manage a tenant");
    let limits = node.json(&["tenants", "show", "acme"])["limits"].take();
    let limits = ["max_connections", "max_publish_rate", "max_retained_bytes"].map(|name| limits[name].as_u64());
    assert_eq!(limits, [Some(5_000), None, Some(10 << 20)]);
    assert_eq!(pump.publish_with("firmware/1", "x", 1, false, vec![]), 0x87);
    ctl(&node, "mgmt lookup acme-billing").has("role: viewer, tenant: acme").ok();

    run_guide(&node, "Read the messages of all tenants");
    let mut collector = device(&node, "collector", "collector").open();
    collector.subscribe("$tenants/+/alarms/#", 1);
    pump.subscribe("notices", 1).retain("alarms/heat", "hot");
    assert_eq!([collector.message().line(), pump.message().line()], ["$tenants/acme/alarms/heat hot", "notices hot"]);
    for list in ["users list", "clients list", "subscriptions list", "retainer topics", "acl list", "banned list"] {
        let text = ctl(&node, &format!("{list} --tenant acme")).ok().to_owned();
        let headings = usize::from(list == "banned list");
        assert!(text.lines().count() == headings + 1 && !text.contains("$tenants"), "{list}: {text}");
    }
    ctl(&node, "tenants usage --csv").has("acme,").ok();

    run_guide(&node, "Suspend or delete a tenant");
    await_deletion(&node, "acme");
}

#[test]
fn bad_input_gets_its_cause_and_changes_nothing() {
    let node = started();
    add_tenant(&node, "acme --max-sessions 7");
    let state = || ["tenants list", "tenants show acme", "users list", "mgmt list"].map(|it| ctl(&node, it).out);
    let before = state();
    for (line, cause) in [
        ("tenants add acme", "exists already"),
        ("tenants add Acme", "lower-case"),
        ("tenants add a/b", "lower-case"),
        ("tenants add b --max-conections 1", "--max-connections"),
        ("tenants add b --max-connections", "needs a value"),
        ("tenants update acme --max-sessions 8 --max-connections -1", "whole number"),
        ("tenants update acme --max-byte-rate fast", "size"),
        ("tenants suspend bolt", "no such tenant"),
        ("users add joe --tenant", "needs a value"),
        ("users add joe --tenant=acme", "incomplete"),
        ("users add joe secret --tenant bolt", "tenant"),
        ("users add joe secret --tenant acme --platform", "--tenant cannot be used with --platform"),
        ("mgmt insert key Key --tenant bolt", "tenant"),
        ("mgmt insert key Key --tenant acme --role boss", "viewer"),
    ] {
        ctl(&node, line).has(cause).fails();
    }
    for (request, body, cause) in [
        ("PUT /api/v4/tenants/acme", r#"{"max_sessions":1}"#, "unknown field"),
        ("PUT /api/v4/tenants/acme", r#"{"limits":{"max_session":1}}"#, "no limit max_session"),
        ("PUT /api/v4/tenants/acme", r#"{"limits":{"max_sessions":1.5}}"#, "whole number"),
        ("PUT /api/v4/tenants/acme", r#"{"name":"bolt"}"#, "cannot change"),
        ("DELETE /api/v4/tenants/acme?dryrun=true", "", "dry_run"),
        ("DELETE /api/v4/tenants/acme?dry_run=1", "", "true or false"),
        ("DELETE /api/v4/tenants/acme", "dry_run=true", "true or false"),
    ] {
        let answer = platform(&node, request, body);
        assert!(answer["code"] != 0 && answer.to_string().contains(cause), "{request} {body}: {answer}");
    }
    assert_eq!(state(), before);
}

#[test]
fn a_suspension_disconnects_on_all_nodes_and_keeps_the_data() {
    let nodes = cluster_with(2, close);
    populate(&nodes, "acme");
    populate(&nodes, "acme2");
    let mut clients = [0, 1].map(|n| device(&nodes[n], "acme", &format!("c{n}")).expiry(3_600).open());
    let mut neighbour = device(&nodes[1], "acme2", "c1").open();
    let status_of_key = || send(&nodes[1], API, &format!("acme-key:{PASSWORD}"), "GET /api/v4/clients", "").status;

    ctl(&nodes[0], "tenants suspend acme").ok();
    for (node, client) in nodes.iter().zip(&mut clients) {
        assert_eq!(client.ended(), Some(ADMINISTRATIVE_ACTION));
        assert!(device(node, "acme", "new").refused() >= 0x80);
    }
    assert_ne!(status_of_key(), 200);
    neighbour.ping();
    let mut kept = populated();
    kept["sessions"] = json!(3);
    await_data(&nodes[0], "acme", &kept);

    ctl(&nodes[0], "tenants resume acme").ok();
    assert_eq!(device(&nodes[1], "acme", "absent").expiry(3_600).open().message().line(), "orders acme");
    assert_eq!(status_of_key(), 200);
}

#[test]
fn a_deletion_removes_all_data_and_wills_and_spares_the_neighbour() {
    let nodes = cluster_with(3, close);
    populate(&nodes, "acme");
    populate(&nodes, "acme2");
    let with_will = |n: usize, id: &str| device(&nodes[n], "acme", id).will(id, "gone", 1, true);
    drop(with_will(0, "waiting").expiry(3_600).will_delay(600).open());
    let clients = [with_will(1, "clean").open(), with_will(2, "lasting").expiry(3_600).will_delay(600).open()];
    assert_eq!(lists_with_acme(&nodes[0]).len(), 9);

    ctl(&nodes[1], "tenants delete acme --yes").ok();
    assert_eq!(clients.map(|mut client| client.ended()), [Some(ADMINISTRATIVE_ACTION); 2]);
    for node in &nodes {
        await_deletion(node, "acme");
        assert_eq!(lists_with_acme(node), [""; 0]);
    }
    add_platform_user(&nodes[0], "late");
    device(&nodes[0], "late", "late").open().retain("$tenants/acme/state", "for the former customer");
    add_tenant(&nodes[2], "acme");
    assert_eq!([data_of(&nodes[0], "acme"), data_of(&nodes[0], "acme2")], [json!({}), populated()]);
    let history =
        |tenant: &str| platform(&nodes[0], &format!("GET /api/v4/clients/sender/history?_tenant={tenant}"), "");
    assert_eq!(["acme", "acme2"].map(|tenant| history(tenant)["data"] == json!([])), [true, false]);
}

#[test]
fn a_deletion_waits_for_an_absent_node_and_survives_a_crash_of_all() {
    let mut nodes = cluster_with(3, |node| {
        close(node);
        node.set("mqtt.session_durability", "quorum");
    });
    populate(&nodes, "acme");
    let _client = device(&nodes[2], "acme", "c").expiry(3_600).will("will", "gone", 1, true).open();
    nodes[2].kill();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);
    ctl(&nodes[0], "tenants delete acme --yes").has("locked out").has(&nodes[2].name).ok();
    for command in ["tenants add acme", "tenants resume acme"] {
        ctl(&nodes[1], command).has("is being deleted").fails();
    }
    nodes[..2].iter_mut().for_each(Node::kill);
    std::thread::scope(|scope| {
        for node in &mut nodes {
            scope.spawn(move || node.start().pid());
        }
    });
    for node in &nodes {
        await_deletion(node, "acme");
        assert_eq!(lists_with_acme(node), [""; 0]);
    }
}

#[test]
fn the_name_of_a_deleted_tenant_waits_for_a_node_that_autoclean_has_removed() {
    let mut nodes = cluster_with(2, |node| {
        close(node);
        node.set("mqtt.session_durability", "local");
        node.set("cluster.autoclean", "3s");
    });
    populate(&nodes, "acme");
    let mut dying =
        device(&nodes[1], "acme", "dying").expiry(3_600).will("old/will", "", 1, false).will_delay(2).open();
    dying.publish("$delayed/2/old/delayed", "", 1);
    nodes[1].kill();
    nodes[0].sees(&[&nodes[0]], &[]);
    ctl(&nodes[0], "tenants delete acme --yes").ok();
    await_deletion(&nodes[0], "acme");
    ctl(&nodes[0], "tenants add acme").has(&format!("force-leave {}", nodes[1].name)).fails();
    add_tenant(&nodes[0], "bolt");

    nodes[1].start();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
    until("the old data is gone", || ctl(&nodes[0], "tenants add acme").code == 0);
    add_user(&nodes[0], "acme", "heir");
    let mut heir = device(&nodes[0], "heir", "new").expiry(3_600).open();
    heir.subscribe("#", 1);
    await_user(&nodes, "heir");
    await_data(&nodes[1], "acme", &json!({"connections": 1, "sessions": 1, "users": 1}));
    device(&nodes[1], "heir", "sender").open().publish("$delayed/3/new", "last", 1);
    assert_eq!(heir.lines_until("last"), [""; 0]);

    nodes[1].kill();
    nodes[0].sees(&[&nodes[0]], &[]);
    ctl(&nodes[0], "tenants delete acme --yes").ok();
    await_deletion(&nodes[0], "acme");
    ctl(&nodes[0], "tenants add acme").fails();
    nodes[0].ctl(&["cluster", "force-leave", &nodes[1].name]).ok();
    add_tenant(&nodes[0], "acme");
}

#[test]
fn an_export_restores_tenants_and_has_none_of_them_in_the_lists_of_older_releases() {
    let (source, target) = ([started()], started());
    populate(&source, "acme");
    add_platform_user(&source[0], "collector");
    ctl(&source[0], "tenants suspend acme").ok();
    ctl(&source[0], "data export --retained").ok();
    let files = fs::read_dir(source[0].root.join("data/backup")).unwrap();
    let file = files.map(|it| it.unwrap().path()).find(|it| it.to_string_lossy().contains("emqx-export")).unwrap();
    let mut export: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let import = || target.ctl(&["data", "import", file.to_str().unwrap()]);

    let mut orphans = export.clone();
    orphans["flockmq"]["tenant_records1"].as_array_mut().unwrap().retain(|row| row["key"][0] != "tenant1");
    let refusal = send(&target, DASHBOARD, "admin:public", "POST /api/v4/data/import", &orphans.to_string());
    assert!(refusal.body.contains("but not that tenant"), "{}", refusal.body);
    ctl(&target, "users add acme other").ok();
    import().has("belongs to the platform").fails();
    assert_eq!(ctl(&target, "tenants list").ok(), "No entries.");
    ctl(&target, "users del acme").ok();
    ctl(&target, "clientid add acme other").ok();
    import().has("the login acme belongs to the platform").fails();
    ctl(&target, "clientid del acme").ok();
    let upload = |text: String| send(&target, DASHBOARD, "admin:public", "POST /api/v4/data/import", &text).body;
    assert!(
        upload(export.to_string().replace("acme-ops", "admin")).contains("the login admin belongs to the platform")
    );
    import().ok();

    let definition = |node: &Node| {
        Vec::from_iter(ctl(node, "tenants show acme").rows().into_iter().filter(|row| !row[0].starts_with("usage.")))
            .concat()
            .join(" ")
    };
    assert_eq!(definition(&target), definition(&source[0]));
    let restored = json!({"retained_messages": 1, "users": 1, "acl_rules": 2, "bans": 2, "accounts": 2});
    assert_eq!(data_of(&target, "acme"), restored);
    ctl(&target, "tenants resume acme").ok();
    import().ok();
    ctl(&target, "tenants list").has("acme  active");
    assert_eq!(device(&target, "acme", "c").open().subscribe("state", 1).message().line(), "state acme");
    assert_eq!(device(&target, "collector", "c").open().subscribe("$tenants/#", 1).message().text(), "acme");

    let in_group = export.to_string().replace(r#""username","acme"]"#, r#""username","collector","inner"]"#);
    assert!(upload(in_group).contains("the login collector belongs to the platform"));

    export["flockmq"]["tenant_records1"].take();
    export["flockmq"]["retained"].as_array_mut().unwrap().retain(|row| row["topic"].is_string());
    assert!(!export.to_string().contains("acme"), "{export}");
}

#[test]
fn rules_and_webhooks_have_the_tenant_of_the_login() {
    let node = started();
    let receiver = Receiver::start(&node, &[]);
    web_hooks::load(&node, &Receiver::url(&node, "/"), "client.connack client.connected message.publish", "");
    add_tenant(&node, "acme");
    add_user(&node, "acme", "pump");
    add_platform_user(&node, "collector");
    let mut collector = device(&node, "collector", "collector").open();
    collector.subscribe("seen", 0);
    let action = r#"[{"name":"republish","params":{"target_topic":"seen","target_qos":0,"payload_tmpl":""}}]"#;
    node.ctl(&["rules", "create", r#"SELECT * FROM "$events/client_connected", "$tenants/+/t", "t""#, action]).ok();

    device(&node, "pump", "p").open().publish("t", "1", 1);
    let mut next = || serde_json::from_str::<Value>(&collector.message().text()).unwrap().get("tenant").cloned();
    assert_eq!([next(), next()], [Some(json!("acme")), Some(json!("acme"))]);
    device(&node, "collector", "plain").open().publish("t", "2", 1);
    assert_eq!([next(), next()], [None, None]);

    receiver.gets(json!({"action": "client_connected", "tenant": "acme"}));
    receiver.gets(json!({"topic": "$tenants/acme/t", "tenant": "acme"}));
    node.connect("$tenants/acme/claimed").login("nobody", "x").refused();
    for fields in [json!({"topic": "t"}), json!({"username": "nobody"})] {
        assert_eq!(receiver.gets(fields).get("tenant"), None);
    }
}

#[test]
fn the_last_of_10_000_tenants_cost_as_much_as_the_first() {
    let node = started();
    let cpu_ticks = || {
        let stat = fs::read_to_string(format!("/proc/{}/stat", node.pid())).unwrap();
        stat.rsplit_once(") ").unwrap().1.split(' ').skip(11).take(2).map(|it| it.parse::<u64>().unwrap()).sum::<u64>()
    };
    let ticks = Vec::from_iter((0..10).map(|thousand| {
        let before = cpu_ticks();
        for number in 0..1_000 {
            // The socket has no limit of requests a second.
            let socket = std::os::unix::net::UnixStream::connect(node.root.join("data/ctl.sock")).unwrap();
            let body = json!({"name": format!("t{number}-{thousand}")}).to_string();
            let answer = crate::http_api::exchange_with(socket, "Accept: */*", "POST /api/v4/tenants", &body);
            assert_eq!(answer.json()["code"], 0, "{}", answer.body);
        }
        cpu_ticks() - before
    }));
    println!("CPU ticks for each 1,000 tenants: {ticks:?}");
    assert!(ticks[8] + ticks[9] < 3 * (ticks[0] + ticks[1]), "{ticks:?}");
    assert_eq!(ctl(&node, "tenants list").ok().lines().skip(1).count(), 10_000);
}
