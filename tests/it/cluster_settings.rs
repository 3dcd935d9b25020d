//! Tests of `emqx_ctl conf`, its API and SIGHUP: the sources of values, and their way through a cluster.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use crate::http_api::{API, DASHBOARD, send};
use crate::node::{CommandOutput, Node, cluster, cluster_with, sessions_of_4_4, until};
use crate::plugins::configure;
use crate::web_logins::token;

const LEVELS: &str = "mqtt.max_topic_levels";
const FILE: &str = "data/cluster_settings.conf";

fn conf(node: &Node, words: &str) -> CommandOutput {
    node.ctl(&format!("conf {words}").split(' ').collect::<Vec<_>>())
}

fn value(node: &Node, key: &str) -> String {
    conf(node, &format!("get {key}")).ok().to_owned()
}

fn api(node: &Node, method: &str, path: &str, body: &Value) -> Value {
    send(node, API, "admin:public", &format!("{method} /api/v4/{path}"), &body.to_string()).json()
}

fn enters(node: &Node, password: &str) -> bool {
    node.connect("new").login("joe", password).attempt().is_some()
}

fn is_behind(node: &Node) -> bool {
    node.ctl(&["alarms", "list"]).ok().contains("settings_not_applied")
}

fn started() -> Node {
    let mut node = Node::new();
    node.start();
    node
}

#[test]
fn a_back_end_reaches_running_absent_and_new_nodes_and_its_secret_is_never_shown() {
    let mut nodes = cluster_with(2, sessions_of_4_4);
    let [old, new] = ["hidden-1", "hidden-2$(node.cookie)"].map(|secret| token(secret, "{}"));
    let mut client = nodes[0].client("stays");
    let first = conf(
        &nodes[1],
        "set plugins.enabled=emqx_auth_jwt auth.jwt.secret=hidden-1 allow_anonymous=off log.level=info",
    );
    assert!(nodes.iter().all(|node| enters(node, &old) && !enters(node, &new)), "{first:?}");

    nodes[1].stop();
    nodes[0].sees(&[&nodes[0]], &[&nodes[1]]);
    conf(&nodes[0], "set auth.jwt.secret hidden-2$(node.cookie)").has(&format!("away: {}", nodes[1].name)).ok();
    nodes[1].start();
    nodes.push(Node::new());
    sessions_of_4_4(&nodes[2]);
    nodes[2].start();
    nodes[2].join(&nodes[0]);
    for node in &nodes {
        node.sees(&nodes.iter().collect::<Vec<_>>(), &[]);
        until("the node has the new secret", || enters(node, &new) && !enters(node, &old));
    }
    assert_eq!(
        api(&nodes[0], "PUT", "settings", &json!({"set": {"auth.jwt.secret": "******"}}))["data"]["changes"],
        json!([])
    );

    let mut shown = first.ok().to_owned() + &nodes[0].console();
    for path in ["settings", "settings/cluster", "settings/history", "audit"] {
        let answer = api(&nodes[0], "GET", path, &json!({})).to_string();
        assert!(answer.contains("auth.jwt.secret"), "{path}: {answer}");
        shown += &answer;
    }
    assert!(!shown.contains("hidden-"), "{shown}");
    assert_eq!(fs::metadata(nodes[2].root.join(FILE)).unwrap().permissions().mode() & 0o777, 0o600);

    conf(&nodes[2], "undo").ok();
    assert!(nodes.iter().all(|node| enters(node, &old) && !enters(node, &new)));
    nodes[2].ctl(&["cluster", "leave"]).ok();
    until("the files count again", || enters(&nodes[2], &new));
    assert!(!fs::read_to_string(nodes[2].root.join(FILE)).unwrap().contains("hidden-"));
    nodes[..2].iter().for_each(|node| node.sees(&[&nodes[0], &nodes[1]], &[]));
    conf(&nodes[1], "undo").ok();
    assert!(nodes.iter().all(|node| enters(node, &new)));
    conf(&nodes[0], "undo").has("no change to undo").fails();
    client.ping();
}

#[test]
fn a_change_that_one_node_cannot_apply_changes_none() {
    let nodes = cluster(2);
    let [a, b] = [&nodes[0], &nodes[1]];
    let before = value(a, LEVELS);
    fs::write(a.root.join("etc/other.conf"), "{deny, all}.").unwrap();
    conf(a, &format!("set {LEVELS}=5 acl_file=etc/other.conf")).has(&b.name).has("Nothing has changed").fails();
    // Each node may find the port free, but only one can have it.
    conf(a, &format!("set {LEVELS}=5 listener.tcp.more=127.0.0.1:{}", a.port(6))).has("Nothing has changed").fails();
    until("the port is closed", || TcpStream::connect(("127.0.0.1", a.port(6))).is_err());
    conf(a, &format!("set {LEVELS} = 5 --dry-run")).has("-> 5").ok();
    a.set(LEVELS, "6");
    b.line("no setting");
    conf(a, "reload --all").has(&b.name).has("Syntax error").fails();
    for node in &nodes {
        assert_eq!((value(node, LEVELS), is_behind(node)), (before.clone(), false));
        assert_eq!(node.json(&["conf", "history"]), json!([]));
    }

    // Edits of the files neither block a change nor come with it.
    conf(b, "set alarm.size_limit 5").ok();
    assert_eq!(value(a, LEVELS), before);
    configure(a, "emqx_auth_jwt", "auth.jwt.secret = other");
    conf(a, "reload").ok();
    for (key, agree) in [(LEVELS, false), ("auth.jwt.secret", false), ("node.cookie", true), ("alarm.size_limit", true)]
    {
        assert_eq!(b.json(&["conf", "get", key])["agree"], agree, "{key}");
        assert_eq!(conf(b, "diff").ok().contains(key), !agree, "{key}");
    }
}

#[test]
fn concurrent_changes_have_one_order_on_all_nodes() {
    let nodes = cluster(2);
    std::thread::scope(|scope| {
        for (n, node) in nodes.iter().cycle().take(6).enumerate() {
            scope.spawn(move || conf(node, &format!("set {LEVELS}=1{n} zone.z{n}.max_inflight=5")).ok().len());
        }
    });
    let history = nodes[0].json(&["conf", "history"]);
    assert_eq!(history, nodes[1].json(&["conf", "history"]));
    let levels = |n: usize| &history[n]["changes"][0];
    assert!((0..5).all(|n| levels(n)["old"] == levels(n + 1)["new"]), "{history}");
    assert!(nodes.iter().all(|node| levels(0)["new"] == value(node, LEVELS)));
    assert_eq!(conf(&nodes[1], "show --cluster").ok().lines().count(), 7);
    conf(&nodes[0], &format!("undo {}", history[3]["id"].as_str().unwrap())).has("has changed again").fails();
}

#[test]
fn variables_win_over_the_cluster_and_the_cluster_over_the_files_also_at_a_start() {
    let mut node = Node::new();
    node.env("EMQX_ALARM__SIZE_LIMIT", "7");
    node.start();
    let words = format!("set alarm.size_limit=8 {LEVELS}=9 node.shards=1");
    conf(&node, &words).has("EMQX_ALARM__SIZE_LIMIT wins").has("A restart is needed for: node.shards").ok();
    node.set(LEVELS, "10");
    conf(&node, "reload").has("the cluster wins").has("needed for: node.shards").ok();
    conf(&node, "diff").has("after a restart 1 of cluster").ok();
    conf(&node, &format!("show {LEVELS}")).has("= 9  # cluster; hides 10 of etc/emqx.conf:").ok();
    let values = |node: &Node| ["alarm.size_limit", LEVELS, "node.shards"].map(|key| value(node, key));
    assert_eq!(values(&node), ["7", "9", "0"]);
    conf(&node, "remove zone.internal").has("listener.tcp.internal.zone").fails();
    conf(&node, "remove mqtt:tcp:internal zone.internal").ok();

    node.kill();
    node.no_env();
    node.emqx(&["check_conf"]).has("Values of the cluster").ok();
    let taken = TcpListener::bind(("127.0.0.1", node.port(1))).unwrap();
    node.start();
    assert_eq!(values(&node), ["8", "9", "1"]);
    drop(taken);
    conf(&node, "diff").has("nothing waits").ok();
    conf(&node, &format!("unset {LEVELS} listener.tcp.internal zone.internal")).has("9 -> 10").ok();
    TcpStream::connect(("127.0.0.1", node.port(1))).expect("the listener of the file is back");
}

#[test]
fn a_value_that_prevents_the_start_has_a_way_out_and_an_alarm() {
    let mut node = started();
    let rules = node.root.join("etc/other.conf");
    fs::write(&rules, "{allow, all}.").unwrap();
    conf(&node, "set acl_file etc/other.conf").ok();
    conf(&node, "set allow_anonymous false").ok();
    node.stop();
    fs::remove_file(&rules).unwrap();
    for command in ["check_conf", "foreground"] {
        node.emqx(&[command]).has("other.conf").has(FILE).fails();
    }
    fs::remove_file(node.root.join(FILE)).unwrap();
    node.start();
    assert!(is_behind(&node) && !enters(&node, "any"));
    conf(&node, "set alarm.size_limit 5").ok();
    fs::write(&rules, "{allow, all}.").unwrap();
    conf(&node, "reload").ok();
    assert_eq!((value(&node, "acl_file").as_str(), is_behind(&node)), ("etc/other.conf", false));
}

#[test]
fn sighup_applies_all_files_or_none() {
    let node = started();
    let mut client = node.client("stays");
    client.subscribe("kept", 0).subscribe("denied", 0);
    node.set("acl_nomatch", "deny");
    configure(&node, "emqx_retainer", "retainer.max_payload_size = 2");
    let rules = |text| fs::write(node.root.join("etc/acl.conf"), text).unwrap();
    rules("{allow, nobody");
    node.signal("HUP");
    node.logs("nothing has changed");
    conf(&node, "reload").has("acl.conf").fails();
    client.retain("long", "123");

    rules(r#"{allow, all, pubsub, ["kept"]}."#);
    node.signal("HUP");
    node.logs("the files were read again");
    assert_eq!(client.publish_with("long", "x", 1, false, vec![]), 0x87);
    node.routes_nowhere("denied");
    assert_eq!(node.client("other").publish_with("kept", "123", 1, true, vec![]), 0x97);
    node.client("other").publish("kept", "123", 1);
    assert_eq!(client.message().line(), "kept 123");
    assert_eq!(node.retained(), ["long"]);
    let entry = r#"{"name":"acl_nomatch","old":"allow","new":"deny","effect":"live"}"#;
    until("the audit has the change", || api(&node, "GET", "audit", &json!({})).to_string().contains(entry));
    assert_eq!(conf(&node, "reload").ok(), "Nothing to change.");
}

#[test]
fn mistakes_and_paths_from_the_ports_are_refused_with_their_cause() {
    let node = started();
    for (words, why) in [
        ("set allow_anonimous false", "Did you mean allow_anonymous?"),
        ("set mqtt.max_packet_size big", "mqtt.max_packet_size"),
        ("set node.cookie other", "each node has its own"),
        ("set log.error.file other.log", "each node has its own"),
        ("set plugins.enabled emqx_auth_jtw", "emqx_auth_jtw"),
        ("set log.level", "KEY=VALUE"),
        ("set log.level=info --dryrun", "the nearest is --dry-run"),
        ("set log.level=", "empty"),
        ("unset log.levl", "Did you mean log.level?"),
        ("remove listener.tcp.externl", "no running node has"),
        ("remove listener.tcp.externl.*", "no running node has"),
        ("relaod", "the nearest is `conf reload`"),
    ] {
        conf(&node, words).has(why).fails();
    }
    conf(&node, "set zone.externl.max_inflight 5 --dry-run").has("no listener uses zone.externl").ok();
    let socket = node.root.join("etc/certs/socket").display().to_string();
    for (key, text, why) in [
        ("zone.external.mountpoint", "a\nallow_anonymous = true", "one line"),
        ("zone.external.mountpoint", "$(node.cookie)", "only in files"),
        ("zone.a\nb.mountpoint", "a", "a key consists"),
        ("auth.jwt.secret", "file://etc/certs/key.pem", "takes only"),
        ("acl_file", "etc/certs/key.pem", "takes only"),
        ("listener.ssl.external.keyfile", "etc/certs/../emqx.conf", "takes only"),
        ("listener.tcp.keyfile", &socket, "takes only"),
    ] {
        let answer = api(&node, "PUT", "settings", &json!({"set": {key: text}}));
        assert!(answer["code"] == 400 && answer["problems"][0]["message"].as_str().unwrap().contains(why), "{answer}");
        let answer =
            api(&node, "POST", "data/import", &json!({"version": "4.4", "flockmq": {"settings": {key: text}}}));
        assert!(
            answer["cause"].as_str().is_some_and(|it| it.starts_with("nothing is imported") && it.contains(why)),
            "{answer}"
        );
    }
    assert_eq!(api(&node, "PUT", "settings", &json!({"set": {LEVELS: 5}, "dryrun": true}))["code"], 400);
    let user = r#"{"username":"night","password":"shift-123","tags":"","role":"operator"}"#;
    send(&node, DASHBOARD, "admin:public", "POST /api/v4/users", user);
    for request in [
        "PUT /api/v4/settings",
        "POST /api/v4/settings/undo",
        "POST /api/v4/nodes/self/settings/reload",
        "GET /api/v4/settings/history",
    ] {
        assert_eq!(send(&node, DASHBOARD, "night:shift-123", request, "").status, 403, "{request}");
    }
    assert_eq!(node.json(&["conf", "history"]), json!([]));
}

#[test]
fn a_reload_refuses_an_emptied_main_file() {
    let node = started();
    let mut client = node.client("stays");
    let file = node.root.join("etc/emqx.conf");
    let text = fs::read(&file).unwrap();
    fs::write(&file, "").unwrap();
    let answer = api(&node, "POST", "settings/reload", &json!({}));
    fs::write(&file, text).unwrap();
    assert!(answer["message"].to_string().contains("has no settings any more"), "{answer}");
    client.ping();
}

#[test]
fn a_new_list_of_plugins_warns_of_those_that_it_unloads() {
    let node = started();
    conf(&node, "set plugins.enabled=emqx_auth_jwt auth.jwt.secret=hidden-1").ok();
    conf(&node, "set plugins.enabled emqx_retainer --dry-run").has("this unloads emqx_auth_jwt").ok();
    let both = conf(&node, "set plugins.enabled emqx_auth_jwt,emqx_retainer --dry-run");
    assert!(!both.ok().contains("unloads"), "{both:?}");
}

#[test]
fn a_change_names_mistakes_in_logins_without_their_secrets() {
    let node = started();
    conf(&node, "set plugins.enabled=emqx_auth_jwt --dry-run").has("as it has no key").ok();
    conf(&node, "set auth_order=jtw --dry-run").has("auth_order has a name that is none of").ok();
    conf(&node, "set web.hook.url=http://127.0.0.1/?token=******").has("asterisks").fails();
    conf(&node, "set auth.jwt.secret:hidden==").has("a key consists of words").fails();
    conf(&node, "set plugins.enabled=emqx_auth_mnesia auth.user.1.username=joe auth.user.1.password=x").ok();
    conf(&node, "undo").has("deletes the built-in user joe").ok();
}

#[test]
fn an_export_restores_the_values_of_the_cluster() {
    let node = started();
    let body = json!({"set": {LEVELS: 5, "auth.jwt.pubkey": "etc/certs/cert.pem"}, "remove": ["listener.ws.external"]});
    assert_eq!(api(&node, "PUT", "settings", &body)["code"], 0);
    assert_eq!(node.json(&["conf", "history"])[0]["account"], "admin");
    let file = api(&node, "POST", "data/export", &json!({}))["data"]["filename"].clone();
    let other = started();
    let path = node.root.join("data/backup").join(file.as_str().unwrap());
    other.ctl(&["data", "import", path.to_str().unwrap()]).ok();
    assert_eq!(conf(&other, "show --cluster").ok(), conf(&node, "show --cluster").ok());
    assert_eq!(value(&other, LEVELS), "5");
    until("the port is closed", || TcpStream::connect(("127.0.0.1", other.port(3))).is_err());
}
