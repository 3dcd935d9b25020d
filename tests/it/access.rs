//! Tests of logins, bans, and the rights to publish and subscribe.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::client::{Connect, Level, Packet};
use crate::node::{Node, cluster, cluster_with, until};

const BANNED: u8 = 0x8A;
const BAD_LOGIN: u8 = 0x86;
const NOT_AUTHORIZED: u8 = 0x87;

/// Creates a node with its own access rules, not started.
fn with_rules(rules: &str) -> (Node, std::path::PathBuf) {
    let node = Node::new();
    let file = node.conf().with_file_name("own.acl");
    std::fs::write(&file, rules).expect("the folder of the settings can be written");
    node.set("acl_file", &file.display().to_string());
    (node, file)
}

/// Adds the user `joe` and the client id `device` to the configuration of a node, which must not run.
fn with_users(node: &Node) {
    let plugins = node.conf().with_file_name("plugins");
    std::fs::create_dir_all(&plugins).expect("a folder");
    let users = "auth.user.1.username = joe\nauth.user.1.password = secret\n\
        auth.client.1.clientid = device\nauth.client.1.password = pin\n";
    std::fs::write(plugins.join("emqx_auth_mnesia.conf"), users).expect("written");
}

#[test]
fn the_rules_of_the_access_file_decide() {
    let (mut node, _) = with_rules(
        "{deny, all, publish, [\"secret/#\"]}.\n{allow, all, subscribe, [\"c/%c\"]}.\n\
         {deny, all, subscribe, [\"c/#\", {eq, \"#\"}]}.\n{allow, all}.\n",
    );
    node.start();
    let mut client = node.client("me");
    assert_eq!(client.publish_with("secret/1", "x", 1, false, vec![]), NOT_AUTHORIZED);
    assert!(client.publish_with("open/1", "x", 1, false, vec![]) < 0x80);
    assert_eq!(client.subscribe_code("c/me", 1, vec![]), 1);
    assert_eq!(client.subscribe_code("c/you", 1, vec![]), NOT_AUTHORIZED);
    assert_eq!(client.subscribe_code("#", 1, vec![]), NOT_AUTHORIZED);
    assert_eq!(node.client("+").subscribe_code("c/+", 1, vec![]), NOT_AUTHORIZED);
    // A will is published only if its client might publish it.
    client.subscribe("w/#", 1);
    client.subscribe("secret/#", 1);
    drop(node.connect("a").will("secret/will", "no", 1, false).open());
    drop(node.connect("b").will("w/will", "yes", 1, false).open());
    assert_eq!(client.message().text(), "yes");
}

#[test]
fn zones_set_the_default_without_a_matching_rule_and_the_action_after_a_denial() {
    let (mut node, _) = with_rules("{allow, all, pubsub, [\"a\"]}.\n");
    node.set("acl_nomatch", "deny");
    node.set("zone.external.acl_deny_action", "disconnect");
    node.start();
    let mut client = node.client("me");
    client.subscribe("a", 1);
    client.publish("a", "x", 1);
    client.send_publish("b", b"x", 1, false, vec![]);
    assert_eq!(client.ended(), Some(NOT_AUTHORIZED));
    let mut other = node.connect("other").level(Level::V311).open();
    other.send_raw(&[0x82, 6, 0, 1, 0, 1, b'b', 0]);
    assert_eq!(other.ended(), None);
}

#[test]
fn rules_may_depend_on_the_qos_and_the_retain_flag() {
    let (mut node, _) = with_rules(
        "{deny, all, {publish, [{retain, true}]}, [\"#\"]}.\n{deny, all, {all, [{qos, 2}]}, [\"a\"]}.\n{allow, all}.\n",
    );
    node.start();
    let mut client = node.client("me");
    for (qos, retain, is_allowed) in [(1, false, true), (1, true, false), (2, false, false), (1, false, true)] {
        let code = client.publish_with("a", "x", qos, retain, vec![]);
        assert_eq!(code < 0x80, is_allowed, "QoS {qos}, retain {retain}");
    }
    assert_eq!(client.subscribe_code("a", 2, vec![]), NOT_AUTHORIZED);
    assert_eq!(client.subscribe_code("a", 1, vec![]), 1);
}

#[test]
fn a_zone_may_ask_some_sources_only() {
    let (mut node, _) = with_rules("{deny, all}.\n");
    with_users(&node);
    std::fs::write(node.root.join("data/loaded_plugins"), "{emqx_auth_jwt, true}.\n").expect("written");
    node.set("allow_anonymous", "false");
    node.set("listener.tcp.devices", &format!("127.0.0.1:{}", node.port(6)));
    node.set("listener.tcp.devices.zone", "devices");
    node.set("zone.devices.enable_acl", "on");
    node.set("zone.devices.auth_sources", "http");
    let checked = node.emqx(&["check_conf"]);
    assert_ne!(checked.code, 0);
    checked.has("zone.devices.auth_sources invalid, it names http, which is not switched on");
    node.set("zone.devices.auth_sources", "jwt");
    node.set("zone.devices.acl_sources", "mnesia");
    node.start();
    let joe = |port| Connect::new(([127, 0, 0, 1], node.port(port)).into(), "joe-1").login("joe", "secret");
    assert_eq!(joe(0).open().publish_with("a", "x", 1, false, vec![]), NOT_AUTHORIZED);
    assert_eq!(joe(6).refused(), NOT_AUTHORIZED, "only tokens count there");
}

#[test]
fn reloaded_rules_end_subscriptions_that_they_no_longer_allow() {
    let (mut node, file) = with_rules("{allow, all}.\n");
    node.start();
    let mut client = node.client("me");
    client.subscribe("a/b", 1).subscribe("c", 1).subscribe("$share/g/a/c", 1);
    std::fs::write(&file, "{deny, all, subscribe, [\"a/#\"]}.\n{allow, all}.\n").expect("written");
    assert_eq!(
        node.ctl(&["modules", "reload", "emqx_mod_acl_internal"]).ok(),
        "Module emqx_mod_acl_internal reloaded successfully."
    );
    until("the subscriptions have ended", || node.ctl(&["subscriptions", "show", "me"]).ok() == "me -> c");
    // After an invalid rule the old rules stay in force.
    std::fs::write(&file, "{allow, nobody}.\n").expect("written");
    node.ctl(&["modules", "reload", "emqx_mod_acl_internal"]).fails();
    assert_eq!(client.subscribe_code("a/b", 1, vec![]), NOT_AUTHORIZED);
    assert_eq!(client.subscribe_code("d", 1, vec![]), 1);
}

#[test]
fn a_node_does_not_start_with_rules_that_it_cannot_read() {
    let (node, _) = with_rules("{allow, everybody}.\n");
    let said = node.emqx(&["start"]);
    assert_ne!(said.code, 0);
    assert!(format!("{}{}", said.out, said.err).contains("own.acl"), "{said:?}");
}

#[test]
fn a_banned_client_is_disconnected_and_refused_on_every_node() {
    let nodes = cluster(2);
    let mut by_id = nodes[1].client("bad");
    let mut by_name = nodes[0].connect("x").login("joe", "x").open();
    let mut good = nodes[1].client("good");
    nodes[0].ctl(&["banned", "add", "clientid", "bad"]).ok();
    nodes[1].ctl(&["banned", "add", "username", "joe", "3600"]).ok();
    by_id.ended();
    by_name.ended();
    good.ping();
    for node in &nodes {
        until("the ban is known", || node.json(&["banned", "list"]).as_array().unwrap().len() == 2);
        assert_eq!(node.connect("bad").refused(), BANNED);
        assert_eq!(node.connect("bad").level(Level::V311).refused(), 5);
        assert_eq!(node.connect("y").login("joe", "x").refused(), BANNED);
    }
    nodes[1].ctl(&["banned", "del", "clientid", "bad"]).ok();
    nodes[1].ctl(&["banned", "del", "clientid", "bad"]).fails();
    until("the ban is over", || matches!(nodes[0].connect("bad").answer().1, Packet::Connack { code: 0, .. }));
    // A ban ends at a whole second, so one of 1 s may be over before the other node has it.
    nodes[0].ctl(&["banned", "add", "peerhost", "127.0.0.1", "5"]).ok();
    good.ended();
    until("the ban has expired", || matches!(nodes[1].connect("good").answer().1, Packet::Connack { code: 0, .. }));
    nodes[0].ctl(&["banned", "add", "peerhost", "no-address"]).fails();
}

#[test]
fn users_are_known_on_every_node_by_their_password() {
    let nodes = cluster(2);
    assert_eq!(nodes[0].ctl(&["users", "add", "joe", "secret"]).ok(), "ok");
    assert_eq!(nodes[0].ctl(&["user", "add", "joe", "other"]).fails(), "Error: existed");
    assert_eq!(nodes[0].ctl(&["clientid", "add", "device", "pin"]).ok(), "ok");
    for node in &nodes {
        until("the user is known", || {
            node.ctl(&["users", "list"]).ok() == "joe" && node.ctl(&["clientid", "list"]).ok() == "device"
        });
        node.connect("a").login("joe", "secret").open().ping();
        assert_eq!(node.connect("a").login("joe", "Secret").refused(), BAD_LOGIN);
        assert_eq!(node.connect("a").level(Level::V311).login("joe", "").refused(), 4);
        node.connect("device").login("whoever", "pin").open().ping();
        assert_eq!(node.connect("device").refused(), BAD_LOGIN);
        // allow_anonymous is on, so unknown users can connect.
        node.connect("b").login("jim", "x").open().ping();
    }
    nodes[1].ctl(&["users", "update", "joe", "new"]).ok();
    until("the new password counts", || {
        matches!(nodes[0].connect("a").login("joe", "new").answer().1, Packet::Connack { code: 0, .. })
    });
    assert_eq!(nodes[1].ctl(&["users", "del", "joe"]).ok(), "ok");
    until("the user is gone", || nodes[0].ctl(&["users", "list"]).ok().is_empty());
}

#[test]
fn a_joining_node_admits_no_client_before_it_knows_the_users_of_the_cluster() {
    let mut nodes = [Node::new(), Node::new()];
    for node in &mut nodes {
        node.start();
    }
    nodes[0].ctl(&["users", "add", "joe", "secret"]).ok();
    // The join takes a while with this data.
    let mut writer = nodes[0].client("writer");
    (0..3_000).for_each(|n| writer.retain(&format!("t/{n}"), &"x".repeat(2_000)));
    let has_joined = AtomicBool::new(false);
    let mut inside = std::thread::scope(|scope| {
        let thief = scope.spawn(|| {
            let mut inside = None;
            while !has_joined.load(Ordering::Relaxed) {
                let (client, answer) = nodes[1].connect("thief").login("joe", "wrong").answer();
                if matches!(answer, Packet::Connack { code: 0, .. }) {
                    inside = Some(client);
                }
            }
            inside
        });
        nodes[1].join(&nodes[0]);
        has_joined.store(true, Ordering::Relaxed);
        thief.join().expect("goes on until the end")
    });
    assert_eq!(nodes[1].connect("thief").login("joe", "wrong").refused(), BAD_LOGIN);
    // The join has disconnected earlier clients.
    if let Some(client) = &mut inside {
        client.ended();
    }
    nodes[1].connect("joe").login("joe", "secret").open().ping();
}

#[test]
fn without_anonymous_clients_only_known_users_can_connect() {
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    node.start();
    assert_eq!(node.connect("a").refused(), NOT_AUTHORIZED);
    node.ctl(&["users", "add", "joe", "secret"]).ok();
    // Packets sent together with the CONNECT are processed after it.
    let mut joe = node.connect("a").login("joe", "secret").open();
    joe.subscribe("t", 1);
    joe.publish("t", "x", 1);
    assert_eq!(joe.message().text(), "x");
    // The answer is the same for an unknown user and for a wrong password.
    assert_eq!(node.connect("a").login("jim", "secret").refused(), BAD_LOGIN);
    assert_eq!(node.connect("a").login("joe", "other").refused(), BAD_LOGIN);
    assert_eq!(node.connect("a").level(Level::V311).login("jim", "secret").refused(), 4);
    node.stop();
    node.start();
    node.connect("a").login("joe", "secret").open().ping();
}

#[test]
fn allow_anonymous_decides_if_a_zone_bypasses_the_login() {
    for (anonymous, refused) in [("true", false), ("false", true)] {
        let mut node = Node::new();
        node.set("allow_anonymous", anonymous);
        node.set("zone.external.bypass_auth_plugins", "true");
        node.start();
        let answer = node.connect("a").login("jim", "x").answer().1;
        assert_eq!(matches!(answer, Packet::Connack { code: NOT_AUTHORIZED, .. }), refused, "{answer:?}");
    }
}

#[test]
fn configured_users_exist_when_the_node_serves_and_keep_a_changed_password() {
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    with_users(&node);
    node.start();
    node.connect("a").login("joe", "secret").open().ping();
    node.connect("device").login("whoever", "pin").open().ping();
    node.ctl(&["users", "update", "joe", "new"]).ok();
    node.stop();
    node.start();
    node.connect("a").login("joe", "new").open().ping();
    assert_eq!(node.connect("a").login("joe", "secret").refused(), BAD_LOGIN);
}

#[test]
fn a_setting_chooses_the_hash_of_new_passwords_and_older_ones_stay_valid() {
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    node.start();
    node.ctl(&["users", "add", "old", "secret"]).ok();
    node.stop();
    node.env("EMQX_AUTH__MNESIA__NEW_PASSWORDS", "sha256");
    node.start();
    node.ctl(&["users", "add", "new", "random"]).ok();
    node.connect("a").login("old", "secret").open().ping();
    node.connect("a").login("new", "random").open().ping();
    assert_eq!(node.connect("a").login("new", "secret").refused(), BAD_LOGIN);
    let export = node.ctl(&["data", "export"]);
    let path = export.ok().rsplit(' ').next().and_then(|word| word.strip_suffix('.')).expect("a path");
    let export: serde_json::Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    // That is `$argon2id` in Base64.
    let has_argon2id = |name: &str| {
        let user = export["auth_mnesia"].as_array()?.iter().find(|user| user["login"] == name)?;
        Some(user["password"].as_str()?.starts_with("JGFyZ29uMmlk"))
    };
    assert_eq!(["old", "new"].map(has_argon2id), [Some(true), Some(false)], "{export}");
}

#[test]
fn configured_users_are_created_again_after_a_node_has_left_its_cluster() {
    let nodes = cluster_with(2, with_users);
    nodes[1].ctl(&["cluster", "leave"]).ok();
    until("joe is known", || nodes[1].ctl(&["users", "list"]).ok() == "joe");
    assert_eq!(nodes[1].connect("a").login("joe", "wrong").refused(), BAD_LOGIN);
    nodes[1].connect("a").login("joe", "secret").open().ping();
}

#[test]
fn a_returning_node_does_not_restore_a_configured_password() {
    let mut nodes = cluster(2);
    nodes[1].stop();
    nodes[0].ctl(&["users", "add", "joe", "new"]).ok();
    with_users(&nodes[1]);
    nodes[1].start();
    let comes_in = |node: &Node, password: &str| {
        matches!(node.connect("a").login("joe", password).answer().1, Packet::Connack { code: 0, .. })
    };
    until("it knows joe", || comes_in(&nodes[1], "new"));
    // The other node knows the users of this one by now.
    until("the other node knows device", || nodes[0].ctl(&["clientid", "list"]).ok() == "device");
    for node in &nodes {
        assert!(comes_in(node, "new") && !comes_in(node, "secret"));
    }
}

#[test]
fn rights_set_by_command_precede_the_rules_of_the_file() {
    let (mut node, _) = with_rules("{allow, all}.\n");
    node.start();
    let mut joe = node.connect("c").login("joe", "x").open();
    joe.subscribe("a/b", 1);
    assert_eq!(node.ctl(&["acl", "add", "_all", "a/#", "sub", "deny"]).ok(), "ok");
    assert_eq!(node.ctl(&["acl", "add", "username", "joe", "a/c", "pubsub", "allow"]).ok(), "ok");
    node.ctl(&["acl", "add", "username", "joe", "a/c", "all", "allow"]).fails();
    assert_eq!(
        node.ctl(&["acl", "list"]).ok(),
        "Acl(username = <<\"joe\">> topic = <<\"a/c\">> action = sub access = allow)\n\
         Acl(username = <<\"joe\">> topic = <<\"a/c\">> action = pub access = allow)\n\
         Acl($all topic = <<\"a/#\">> action = sub access = deny)"
    );
    until("the subscription has ended", || node.ctl(&["subscriptions", "show", "c"]).code != 0);
    assert_eq!(joe.subscribe_code("a/c", 1, vec![]), 1);
    assert_eq!(joe.subscribe_code("a/b", 1, vec![]), NOT_AUTHORIZED);
    assert_eq!(node.ctl(&["acl", "del", "_all", "a/#"]).ok(), "ok");
    until("the right is back", || joe.subscribe_code("a/b", 1, vec![]) == 1);
    assert_eq!(node.ctl(&["acl", "cache-clean", "all"]).ok(), "ACL cache drain start OK");
    assert_eq!(node.ctl(&["acl", "cache-clean", "c"]).ok(), "ACL cache drain start OK");
    node.ctl(&["acl", "cache-clean", "nobody"]).fails();
}

#[test]
fn the_acl_at_delivery_follows_changes_of_rules_and_settings() {
    let (mut node, _) =
        with_rules("{deny, all, receive, [\"secret/#\"]}.\n{deny, all, subscribe, [{eq, \"#\"}]}.\n{allow, all}.\n");
    node.set("acl_read_check", "delivery");
    node.start();
    let (mut reader, mut publisher) = (node.client("reader"), node.client("publisher"));
    reader.subscribe("#", 1);
    let mut passing = || {
        ["secret/a", "open/a"].into_iter().for_each(|topic| publisher.publish(topic, "x", 1));
        publisher.publish("last", "end", 1);
        reader.lines_until("end")
    };
    assert_eq!(passing(), ["open/a x"]);
    node.ctl(&["acl", "explain", "reader", "receive", "secret/a"]).has("deny: own.acl line 1");
    node.ctl(&["acl", "explain", "reader", "subscribe", "#"]).has("allow: acl_read_check is delivery");
    for (filter, code, verdict) in
        [("$share/g/secret/#", 0x87, "deny: "), ("$share/g/secret/a", 0x87, "deny: "), ("$share/g/x/#", 1, "allow: ")]
    {
        let mut worker = node.client("worker");
        assert_eq!(worker.subscribe_code(filter, 1, vec![]), code);
        node.ctl(&["acl", "explain", "worker", "subscribe", filter]).has(verdict);
    }
    node.ctl(&["broker", "metrics"]).has("delivery.dropped.not_authorized");
    node.ctl(&["acl", "add", "clientid", "reader", "secret/a", "receive", "allow"]).ok();
    node.ctl(&["acl", "add", "_all", "open/#", "sub", "deny"]).ok();
    assert_eq!(passing(), ["secret/a x"]);

    let exported = node.ctl(&["data", "export"]);
    let file = exported.ok().split_whitespace().last().expect("a path").trim_end_matches('.');
    let export: serde_json::Value = serde_json::from_slice(&std::fs::read(file).expect("written")).expect("JSON");
    assert!(!export["acl_mnesia"].to_string().contains("receive"), "4.4 does not know the action");
    node.ctl(&["acl", "del", "clientid", "reader", "secret/a"]).ok();
    assert!(passing().is_empty());
    node.ctl(&["data", "import", file]).ok();
    assert_eq!(passing(), ["secret/a x"]);

    node.ctl(&["conf", "set", "zone.external.acl_read_check", "subscribe"]).ok();
    until("the subscription has ended", || node.ctl(&["subscriptions", "show", "reader"]).code != 0);
}

#[test]
fn the_queue_of_an_absent_session_takes_only_what_the_acl_of_the_moment_allows() {
    let nodes = cluster_with(2, |node| {
        node.set("mqtt.session_durability", "quorum");
        node.set("acl_read_check", "delivery");
    });
    nodes[1].ctl(&["acl", "add", "_all", "secret/#", "receive", "deny"]).ok();
    let mut reader = nodes[1].connect("reader").expiry(600).open();
    reader.subscribe("#", 1);
    reader.close();
    let mut publisher = nodes[1].client("publisher");
    // A client is not listed while its connection ends.
    let field = |name: &str| {
        let shown = nodes[1].ctl(&["clients", "show", "reader", "--json"]);
        serde_json::from_str::<serde_json::Value>(&shown.out).expect("JSON")[name].take()
    };
    let queue = || field("mqueue_len").as_u64();
    until("the session is absent", || field("connected") == false);
    let mut is_queued = |topic| {
        let before = queue();
        publisher.publish(topic, "x", 1);
        before.zip(queue()).map(|(before, after)| after > before)
    };
    until("the queue takes only readable messages", || {
        [is_queued("secret/a"), is_queued("open/a")] == [Some(false), Some(true)]
    });
    nodes[1].ctl(&["acl", "add", "clientid", "reader", "secret/a", "receive", "allow"]).ok();
    until("the new right counts", || is_queued("secret/a") == Some(true));
    until("the other denial still counts", || is_queued("secret/b") == Some(false));

    let mut reader = nodes[1].connect("reader").expiry(600).open();
    nodes[1].ctl(&["conf", "set", "listener.tcp.external.zone", "internal"]).ok();
    until("the client has left the zone that checks", || field("zone") == "internal");
    nodes[1].client("last").publish("last", "end", 1);
    reader.lines_until("end");
    reader.close();
    until("the session is absent", || field("connected") == false);
    (1..=5).for_each(|_| publisher.publish("secret/b", "x", 1));
    until("the rules of the former zone have dropped nothing", || queue() == Some(5));
}

#[test]
fn rights_set_by_command_may_depend_on_the_qos_and_the_retain_flag_and_are_exported() {
    let (mut node, _) = with_rules("{deny, all}.\n");
    node.start();
    let add = |rest: &[&str]| node.ctl(&[&["acl", "add", "username", "joe", "t"], rest].concat());
    add(&["pubsub", "allow", "qos0,qos1"]).ok();
    add(&["pub", "deny", "retained"]).ok();
    add(&["pub", "allow", "qos=2"]).has("is no list of qos0").fails();
    add(&["sub", "allow", "retained"]).has("only a right to publish").fails();
    let check = |node: &Node| {
        let mut joe = node.connect("c").login("joe", "x").open();
        let codes =
            [(1, false), (1, true), (2, false)].map(|(qos, retain)| joe.publish_with("t", "x", qos, retain, vec![]));
        assert_eq!(codes.map(|code| code == NOT_AUTHORIZED), [false, true, true]);
        assert_eq!([2, 1].map(|qos| joe.subscribe_code("t", qos, vec![])), [NOT_AUTHORIZED, 1]);
        node.ctl(&["acl", "list"]).has("action = pub access = deny only = retained)");
        node.ctl(&["acl", "explain", "c", "publish", "t", "qos1,retained"])
            .has("deny: An ACL rule of its user name, for t (retained).");
    };
    check(&node);
    let exported = node.ctl(&["data", "export"]);
    let file = exported.ok().split_whitespace().last().expect("a path").trim_end_matches('.');
    let export: serde_json::Value = serde_json::from_slice(&std::fs::read(file).expect("written")).expect("JSON");
    assert_eq!(export["acl_mnesia"], serde_json::json!([]), "4.4 would not see the restrictions");
    node.ctl(&["acl", "del", "username", "joe", "t"]).ok();
    assert_eq!(node.ctl(&["acl", "list"]).ok(), "");
    node.ctl(&["data", "import", file]).ok();
    check(&node);
}

#[test]
fn the_rights_to_publish_and_to_subscribe_are_independent() {
    let (mut node, _) = with_rules("{allow, all}.\n");
    node.start();
    node.ctl(&["acl", "add", "username", "joe", "t", "pubsub", "deny"]).ok();
    node.ctl(&["acl", "add", "username", "joe", "t", "sub", "allow"]).ok();
    let mut joe = node.connect("c").login("joe", "x").open();
    assert_eq!(joe.subscribe_code("t", 1, vec![]), 1);
    assert_eq!(joe.publish_with("t", "x", 1, false, vec![]), NOT_AUTHORIZED);
    assert_eq!(node.ctl(&["acl", "del", "username", "joe", "t"]).ok(), "ok");
    assert_eq!(node.ctl(&["acl", "list"]).ok(), "");
    until("both are gone", || joe.publish_with("t", "x", 1, false, vec![]) < 0x80);
}

#[test]
fn users_and_rights_are_imported_from_an_export_of_4_4() {
    let mut node = Node::new();
    node.start();
    // Base64 of a salt of four bytes and the digest of salt and password: sha256("salt" "public").
    let kept = "c2FsdGYyZWY3ZjlhZWRiMmMzYjUwNDBiYzE2NjkxYTExNzc3NThhOTJhZDkxZTFlZTc3NzcwMjE1YTMzMmJmNjA5OWY=";
    // The export has an entry for each action, the latest first.
    let right = |topic, action, access, at| {
        serde_json::json!({
            "type": "username", "type_value": "joe",
            "topic": topic, "action": action, "access": access, "created_at": at,
        })
    };
    let export = serde_json::json!({
        "version": "4.4",
        "auth_mnesia": [{"login": "joe", "type": "username", "password": kept, "created_at": 1}],
        "acl_mnesia": [right("x/9", "pub", "allow", 2), right("x/#", "pub", "deny", 1), right("x/#", "sub", "deny", 1)],
    });
    let file = node.conf().with_file_name("export.json");
    // This is the format "Unicode" of Notepad.
    let text = format!("\u{feff}{export:#}").replace('\n', "\r\n");
    std::fs::write(&file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).expect("written");
    let file = file.display().to_string();
    assert_eq!(node.ctl(&["users", "import", &file]).ok(), "Imported 1 users (0 were here already) and 3 ACL rules.");
    let mut joe = node.connect("a").login("joe", "public").open();
    assert_eq!(joe.publish_with("x/1", "x", 1, false, vec![]), NOT_AUTHORIZED);
    assert!(joe.publish_with("x/9", "x", 1, false, vec![]) < 0x80);
    assert_eq!(joe.subscribe_code("x/1", 1, vec![]), NOT_AUTHORIZED);
    assert_eq!(node.connect("a").login("joe", "Public").refused(), BAD_LOGIN);
}

#[test]
fn clients_that_connect_too_often_are_banned_for_a_while() {
    let mut node = Node::new();
    node.set("zone.external.enable_flapping_detect", "on");
    node.set("flapping_detect_policy", "3, 1m, 2s");
    node.start();
    node.client("often").close();
    node.client("often").close();
    assert_eq!(node.connect("often").refused(), BANNED);
    assert_eq!(node.connect("often").refused(), BANNED);
    assert!(node.ctl(&["banned", "list"]).ok().contains("flapping detector"));
    node.client("seldom").ping();
    until("the ban is over", || matches!(node.connect("often").answer().1, Packet::Connack { code: 0, .. }));
}

#[test]
fn refused_logins_and_denied_operations_are_logged_and_counted() {
    let (mut node, _) = with_rules("{deny, all, pubsub, [\"secret\"]}.\n{allow, all}.\n");
    node.ctl(&["users", "list"]).fails();
    node.start();
    node.ctl(&["users", "add", "u1", "right"]).ok();
    assert_eq!(node.connect("thief").login("u1", "wrong").refused(), BAD_LOGIN);
    let mut client = node.connect("pump").login("u1", "right").open();
    assert_eq!(client.publish_with("secret", "x", 1, false, vec![]), NOT_AUTHORIZED);
    assert_eq!(client.subscribe_code("secret", 1, vec![]), NOT_AUTHORIZED);
    until("the log says so", || {
        let said = node.console();
        let has =
            |words: &[&str]| said.lines().any(|l| l.contains("[warning]") && words.iter().all(|word| l.contains(word)));
        has(&["a login failed", "clientid=thief", "username=u1", "peer=127.0.0.1:"])
            && has(&["do not allow a client to publish", "clientid=pump", "topic=secret"])
            && has(&["do not allow a client to subscribe", "clientid=pump", "topic=secret"])
    });
    assert!(!node.console().contains("wrong"), "a password is never logged");
    let metrics = node.json(&["broker", "metrics"]);
    for (name, value) in [
        ("client.connect", 2),
        ("client.authenticate", 2),
        ("client.auth.success", 1),
        ("client.auth.failure", 1),
        ("client.acl.deny", 2),
        ("packets.connack.error", 1),
        ("packets.connack.auth_error", 1),
    ] {
        assert_eq!(metrics[name], value, "{name} in {metrics}");
    }
}
