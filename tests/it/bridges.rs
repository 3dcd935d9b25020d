//! Bridges and the action `data_to_mqtt_broker`, with Mosquitto as the other broker.

mod defaults;
mod imported;

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::authority::Authority;
use crate::client::{Client, Connect, Publish, prop};
use crate::http_api::{API, send};
use crate::node::{CommandOutput, Node};
use crate::plugins::{change, configure};
use crate::process::{Process, wait_for};
use crate::rules::bad_records::GIVEN_UP_WITHIN;

const PLUGIN: &str = "emqx_bridge_mqtt";
const BOTH_WAYS: &str = "forwards = both/#,both/+; subscription.1.topic = both/#; subscription.1.qos = 2";

/// Starts Mosquitto on a spare port of a node.
pub fn mosquitto(node: &Node, lines: &str) -> Process {
    let port = node.port(6);
    let text = format!(
        "user root\nallow_anonymous true\nmax_queued_messages 0\nset_tcp_nodelay true\n{lines}\nlistener {port} 127.0.0.1\n"
    );
    fs::write(node.root.join("mosquitto.conf"), text).unwrap();
    let program = Some("/usr/sbin/mosquitto").filter(|path| fs::exists(path).unwrap()).unwrap_or("mosquitto");
    Process::start(program, &["-c", "mosquitto.conf"], &node.root, "mosquitto").listening(port)
}

pub fn far(node: &Node, id: &str) -> Connect {
    Connect::new(([127, 0, 0, 1], node.port(6)).into(), id)
}

/// The lines of a bridge. `settings` are separated by semicolons.
fn lines(name: &str, port: u16, settings: &str) -> String {
    let all =
        format!("address = 127.0.0.1:{port}; clientid = {name}-${{node}}; reconnect_interval = 200ms; {settings}");
    all.split("; ").map(|line| format!("bridge.mqtt.{name}.{line}\n")).collect::<Vec<_>>().concat()
}

/// A node with two shards and the plugin, not started.
fn new_node() -> Node {
    let node = Node::new();
    node.set("node.shards", "2");
    let plugins =
        ["emqx_management", "emqx_retainer", "emqx_rule_engine", PLUGIN].map(|name| format!("{{{name}, true}}.\n"));
    fs::write(node.root.join("data/loaded_plugins"), plugins.concat()).unwrap();
    node
}

fn bridges(node: &Node, words: &str) -> CommandOutput {
    node.ctl(&format!("bridges {words}").split(' ').collect::<Vec<_>>())
}

fn api(node: &Node, request: &str, body: &str) -> Value {
    let mut answer = send(node, API, "admin:public", &request.replacen(' ', " /api/v4/", 1), body).json();
    assert_eq!(answer["code"], 0, "{request}: {answer}");
    answer["data"].take()
}

/// Waits until a field of all bridges of the cluster has a value.
fn reaches(node: &Node, field: &str, value: Value) {
    let has_it = |bridge: &Value| bridge.pointer(field) == Some(&value);
    wait_for(&format!("{field} {value}"), || api(node, "GET bridges", "").as_array().unwrap().iter().all(has_it));
}

fn reload(node: &Node, lines: &str) {
    configure(node, PLUGIN, lines);
    change(node, "reload", PLUGIN).ok();
    reaches(node, "/status", json!("connected"));
}

fn has_alarm(node: &Node) -> bool {
    api(node, "GET alarms/activated", "").to_string().contains("bridge_down/b")
}

fn next(client: &mut Client) -> Publish {
    client.message_within(Duration::from_secs(30)).expect("a message")
}

/// Both sides publish in turn. A copy of one message would arrive before one of the next.
fn each_arrives_once(sides: &mut [Client; 2], case: &str) {
    for number in 0..12 {
        let text = format!("{case} {number}");
        sides[number % 2].publish("both/x", &text, (number % 3) as u8);
        assert_eq!(sides.each_mut().map(|side| next(side).text()), [&*text; 2]);
    }
}

pub fn subscribed(connect: Connect, filter: &str) -> Client {
    let mut client = connect.open();
    client.subscribe(filter, 1);
    client
}

#[test]
fn a_topic_that_goes_both_ways_arrives_once_on_each_side() {
    let mut node = new_node();
    let _broker = mosquitto(&node, "");
    node.start();
    let mut sides = [node.connect("here"), far(&node, "there")].map(|side| subscribed(side, "both/#"));
    for mode in
        ["proto_ver = mqttv3", "proto_ver = mqttv4", "bridge_mode = true", "proto_ver = mqttv5; bridge_mode = true"]
    {
        reload(&node, &lines("b", node.port(6), &format!("{BOTH_WAYS}; {mode}")));
        each_arrives_once(&mut sides, mode);
        // An equal message of the other side is no echo.
        for side in [0, 1] {
            sides[side].publish("both/x", "equal", 1);
            assert_eq!(sides.each_mut().map(|side| next(side).text()), ["equal"; 2]);
        }
    }
    for side in [0, 1] {
        let properties = vec![(prop::USER, prop::pair("unit", "bar"))];
        sides[side].publish_with(&format!("both/{side}"), "kept", 1, true, properties.clone());
        assert!(sides.iter_mut().all(|side| next(side).props == properties));
    }
    assert!(next(&mut subscribed(far(&node, "late"), "both/0")).retain);
    wait_for("the retained messages", || node.retained() == ["both/0", "both/1"]);
    assert_eq!(api(&node, "GET retainer/messages/both%2F1", "")["publisher"], "bridge");

    let relay = lines(
        "a",
        node.port(6),
        "subscription.1.topic = relay; receive_mountpoint = in; forwards = in/#; forward_mountpoint = both/never",
    );
    reload(&node, &(relay + &lines("b", node.port(6), "forwards = in/#; forward_mountpoint = both/${node}/")));
    for text in ["1", "2"] {
        sides[1].publish("relay", text, 1);
        assert_eq!(next(&mut sides[1]).line(), format!("both/{}/in/relay {text}", node.name));
    }
}

#[test]
fn an_answer_reaches_its_requester_behind_a_prefix_and_a_shared_one() {
    let mut node = new_node();
    let _broker = mosquitto(&node, "");
    node.start();
    let entry = |id: u8, direction: &str, local: &str, remote: &str| {
        let fields = [("filter", "#"), ("direction", direction), ("local_prefix", local), ("remote_prefix", remote)];
        fields.map(|(field, value)| format!("; topic.{id}.{field} = {value}")).concat()
    };
    let entries = entry(1, "both", "local/", "plant/7/") + &entry(2, "in", "orders/", "$share/plant/site/7/");
    reload(&node, &lines("b", node.port(6), &format!("proto_ver = mqttv5{entries}")));
    let prefixes = ["local", "plant/7"];
    let mut sides = [node.connect("here").open(), far(&node, "there").open()];
    for (asks, answers) in [(0, 1), (1, 0)] {
        let [request, reply] = ["request", "reply"].map(|name| prefixes.map(|it| format!("{it}/{name}/{asks}")));
        sides[asks].subscribe(&reply[asks], 1);
        sides[answers].subscribe(&request[answers], 1);
        for (named, seen) in [("elsewhere", "elsewhere"), (&reply[asks], &reply[answers])] {
            sides[asks].publish_with(&request[asks], "?", 1, false, vec![(prop::RESPONSE_TOPIC, prop::text(named))]);
            assert_eq!(next(&mut sides[answers]).prop(prop::RESPONSE_TOPIC), Some(&prop::text(seen)[..]));
        }
        sides[answers].publish(&reply[answers], "!", 1);
        assert_eq!(next(&mut sides[asks]).line(), format!("{} !", reply[asks]));
    }
    sides[0].subscribe("orders/#", 1);
    sides[1].publish("site/7/valve", "open", 1);
    assert_eq!(next(&mut sides[0]).line(), "orders/valve open");
}

#[test]
fn an_answer_reaches_its_requester_behind_a_mountpoint() {
    let mut node = new_node();
    let _broker = mosquitto(&node, "");
    node.start();
    let settings = "proto_ver = mqttv5; forwards = up/#; forward_mountpoint = plant/; subscription.1.topic = down/#; receive_mountpoint = cloud/";
    reload(&node, &lines("b", node.port(6), settings));
    let mut sides = [node.connect("here").open(), far(&node, "there").open()];
    // The topics as they are sent, and as they arrive.
    let (up, down) = (["up", "plant/up"], ["down", "cloud/down"]);
    for (asks, answers, request, reply) in [(0, 1, up, down), (1, 0, down, up)] {
        let (request, reply) = (request.map(|it| format!("{it}/request")), reply.map(|it| format!("{it}/reply")));
        sides[asks].subscribe(&reply[1], 1);
        sides[answers].subscribe(&request[1], 1);
        for (named, seen) in [(&reply[0], &reply[0]), (&reply[1], &reply[0])] {
            sides[asks].publish_with(&request[0], "?", 1, false, vec![(prop::RESPONSE_TOPIC, prop::text(named))]);
            assert_eq!(next(&mut sides[answers]).prop(prop::RESPONSE_TOPIC), Some(&prop::text(seen)[..]));
        }
        sides[answers].publish(&reply[0], "!", 1);
        assert_eq!(next(&mut sides[asks]).line(), format!("{} !", reply[1]));
    }
}

#[test]
fn a_cluster_makes_no_loop_with_one_bridge_shared_bridges_or_a_rule() {
    let (mut first, mut second) = (new_node(), new_node());
    let (_broker, port) = (mosquitto(&first, ""), first.port(6));
    configure(&first, PLUGIN, &lines("b", port, BOTH_WAYS));
    configure(&second, PLUGIN, "");
    first.start().join(second.start());
    let mut sides = [second.connect("here"), far(&first, "there")].map(|side| subscribed(side, "both/#"));
    for (node, other) in [(&first, &second), (&second, &first)] {
        node.sees(&[&first, &second], &[]);
        node.routes("both/#", other);
    }
    reaches(&first, "/status", json!("connected"));
    each_arrives_once(&mut sides, "after a join");

    for version in ["mqttv4", "mqttv5"] {
        for node in [&first, &second] {
            reload(node, &lines("b", port, &format!("proto_ver = {version}; forwards = $share/g/both/#")));
        }
        // Each announces its filter, and so learns that the other one sends too.
        for node in [&first, &second] {
            bridges(node, "add-subscription b $share/g/both/# 1").ok();
        }
        each_arrives_once(&mut sides, version);
    }

    change(&second, "unload", PLUGIN).ok();
    reload(&first, &lines("b", port, "proto_ver = mqttv5"));
    let config = json!({"address": format!("localhost:{port}"), "mountpoint": ""});
    api(&first, "POST resources", &json!({"id": "resource:far", "type": "bridge_mqtt", "config": config}).to_string());
    for (filter, topic, payload) in [("both/#", "", "${payload}"), ("both/ask", "answer/${clientid}", "re: ${payload}")]
    {
        let action = json!({"name": "data_to_mqtt_broker", "params": {"$resource": "resource:far", "forward_topic": topic, "payload_tmpl": payload}});
        api(
            &first,
            "POST rules",
            &json!({"rawsql": format!("SELECT * FROM \"{filter}\""), "actions": [action]}).to_string(),
        );
    }
    bridges(&first, "add-subscription b both/# 1").ok();
    each_arrives_once(&mut sides, "rule");
    let mut asker = subscribed(far(&first, "asker"), "answer/#");
    asker.publish("both/ask", "time?", 1);
    assert_eq!(next(&mut asker).line(), "answer/bridge re: time?");
}

#[test]
fn no_message_is_lost_in_an_outage_a_reload_or_a_restart() {
    let mut node = new_node();
    let (broker, port) = (mosquitto(&node, "persistence true"), node.port(6));
    let settings = "forwards = up; delivery = best_effort; subscription.1.topic = down";
    configure(&node, PLUGIN, &lines("b", port, settings));
    subscribed(far(&node, "reader").expiry(600), "up").close();
    reaches(node.start(), "/status", json!("connected"));
    broker.signal("TERM");
    wait_for("the alarm", || has_alarm(&node) && node.root.join("mosquitto.db").exists());
    drop(broker);

    // More than the queue of a session takes. The id is that of the bridge's messages, and takes nothing over.
    let mut device = node.connect("bridge").will("up", "2001", 1, false).open();
    (0..100).for_each(|round| assert_eq!(device.publish_burst("up", round * 20 + 1..=round * 20 + 20), [0; 20]));
    reaches(&node, "/queue/queued", json!(2_000));
    assert_eq!(api(&node, &format!("GET nodes/{}/metrics", node.name), "")["bridge.mqtt.message_received"], 2_000);
    change(&node, "unload", PLUGIN).ok();
    configure(&node, PLUGIN, &lines("b", port, &format!("{settings}; queue.replayq_dir = data/replayq/")));
    change(&node, "load", PLUGIN).ok();
    change(&node, "reload", PLUGIN).ok();
    bridges(&node, "start b").has("Start bridge failed.").has("refused");
    subscribed(node.connect("pump").expiry(600), "down").close();
    node.stop();

    let old = node.root.join("data/replayq/emqx@old");
    fs::create_dir_all(&old).and_then(|()| fs::write(old.join("0000000001.replaylog"), "x")).unwrap();
    let _broker = mosquitto(&node, "persistence true");
    let mut reader = far(&node, "reader").expiry(600).open();
    reader.publish("down", "while the node was away", 1);
    node.start();
    (1..=2_001).for_each(|number| assert_eq!(next(&mut reader).text(), number.to_string()));
    assert_eq!(next(&mut node.connect("pump").expiry(600).open()).text(), "while the node was away");
    wait_for("the warning", || node.console().contains("does not send the queue of EMQ X 4.4") && !has_alarm(&node));
}

#[test]
fn refused_messages_become_dead_letters_and_a_hanging_broker_loses_none() {
    let mut node = new_node();
    fs::write(node.root.join("acl"), "topic readwrite t/open\n").unwrap();
    let broker = mosquitto(&node, "acl_file acl\nmax_packet_size 300");
    let (mut device, mut reader) = (node.start().client("device"), subscribed(far(&node, "reader"), "t/open"));
    // Before 5.0 Mosquitto acknowledges a denied message, and closes the connection after a large one. With 5.0, some versions close
    // it after each denial.
    for (version, count, cause) in [("mqttv5", 4, "not_authorized"), ("mqttv4", 1, "connection")] {
        reload(
            &node,
            &lines("b", node.port(6), &format!("forwards = t/#; max_inflight_size = 2; proto_ver = {version}")),
        );
        (0..3).for_each(|_| device.publish("t/closed", "denied", 1));
        device.publish("t/open", &"large".repeat(100), 1);
        device.publish("t/open", version, 1);
        assert_eq!(reader.message_within(GIVEN_UP_WITHIN).unwrap().text(), version);
        reaches(&node, "/queue/queued", json!(0));
        assert_eq!(
            bridges(&node, "show b").rows().iter().find(|row| row[0] == "queue.dead_letters").unwrap()[1],
            count.to_string()
        );
        bridges(&node, "dead-letters b").has(cause).has("  largelarge");
        let letters = node.ctl(&["buffers", "dead-letters", "bridge:b"]).has(cause).rows();
        assert!(letters.iter().any(|row| row[3] == "t/open" && row[4].starts_with("largelarge")), "{letters:?}");
        bridges(&node, "dead-letters b delete --yes").ok();
    }
    reload(&node, &lines("b", node.port(6), "forwards = t/#; retry_interval = 1s"));
    broker.signal("STOP");
    device.publish("t/open", "late", 1);
    wait_for("the alarm", || has_alarm(&node));
    broker.signal("CONT");
    assert_eq!(next(&mut reader).text(), "late");
    wait_for("the end of the alarm", || !has_alarm(&node));
}

#[test]
fn the_shipped_file_works_with_tls_and_the_commands() {
    let mut node = new_node();
    let authority = Authority::new(&node.root, "plant");
    let (server, own) = (authority.issue("far", &["far.example"]), authority.issue("edge", &[]));
    let files = format!("cafile {}\ncertfile {}\nkeyfile {}", authority.file(), server.cert(), server.key());
    let _broker = mosquitto(&node, &format!("listener {} 127.0.0.1\nrequire_certificate true\n{files}", node.port(7)));
    let distributed = include_str!("../../crates/config/src/distributed-plugins.conf").lines();
    let shipped = Vec::from_iter(distributed.filter(|line| line.starts_with("bridge."))).join("\n");
    configure(&node, PLUGIN, &format!("{shipped}\nbridge.mqtt.b.address = hub@plant.example"));
    node.emqx(&["check_conf"]).has("Erlang RPC");
    bridges(node.start(), "start b").has("Erlang RPC: use HOST:PORT");
    change(&node, "reload", PLUGIN).has("Erlang RPC").fails();
    wait_for("the alarm", || has_alarm(&node));

    for (name, outcome) in [("other.example", "TLS: "), ("far.example", "Start bridge successfully.")] {
        let files = format!("cacertfile = {}; certfile = {}; keyfile = {}", authority.file(), own.cert(), own.key());
        let tls = lines("aws", node.port(7), &format!("ssl = on; server_name_indication = {name}; {files}"));
        configure(&node, PLUGIN, &format!("{shipped}\n{tls}"));
        change(&node, "reload", PLUGIN).ok();
        assert_eq!(bridges(&node, "list").ok(), "name: aws     status: Stopped");
        bridges(&node, "start aws").has(outcome);
        bridges(&node, "stop aws").ok();
    }
    let (mut here, mut there) =
        (subscribed(node.connect("here"), "set/#"), subscribed(far(&node, "there"), "bridge/#"));
    for words in ["add-forward aws extra/+", "del-forward aws topic1/#", "add-subscription aws set/a 1"] {
        bridges(&node, words).ok();
    }
    ["topic1/a", "extra/a"].into_iter().for_each(|topic| here.publish(topic, "while stopped", 1));
    for words in ["start aws", "add-subscription aws set/b 2", "del-subscription aws set/a"] {
        bridges(&node, words).ok();
    }
    assert_eq!(next(&mut there).topic, format!("bridge/aws/{}/extra/a", node.name));
    ["set/a", "set/b"].into_iter().for_each(|topic| there.publish(topic, "on", 2));
    assert_eq!(next(&mut here).topic, "set/b");
    bridges(&node, "start aws").has("already started");
    bridges(&node, "add-forward aws a/#/b").has("is no topic filter").fails();
    bridges(&node, "add-subscription aws a 3").has("0, 1 or 2").fails();
    assert_eq!(bridges(&node, "stop none").fails(), "Stop bridge failed.");
    assert!(!has_alarm(&node));
}

#[test]
fn a_subscription_that_is_removed_from_the_file_ends_at_the_other_broker() {
    let mut node = new_node();
    let (_broker, port) = (mosquitto(&node, ""), node.port(6));
    let with = |topic| lines("b", port, &format!("clean_start = false; subscription.1.topic = {topic}"));
    configure(&node, PLUGIN, &with("t/old"));
    reaches(node.start(), "/status", json!("connected"));
    node.stop();
    configure(&node, PLUGIN, &with("t/new"));
    reaches(node.start(), "/status", json!("connected"));
    let (mut here, mut there) = (subscribed(node.connect("here"), "t/#"), far(&node, "there").open());
    ["t/old", "t/new"].into_iter().for_each(|topic| there.publish(topic, "x", 1));
    assert_eq!(next(&mut here).topic, "t/new");
}

#[test]
fn equal_messages_arrive_from_a_broker_that_returns_none_and_echoes_are_dropped() {
    for echoes in [false, true] {
        let (mut node, mut hub) = (new_node(), Node::new());
        hub.set("zone.external.ignore_loop_deliver", &(!echoes).to_string());
        let settings = lines("b", hub.start().mqtt().port(), BOTH_WAYS);
        reload(node.start(), &settings);
        let mut sides = [&node, &hub].map(|side| subscribed(side.connect("reader"), "both/#"));
        let mut writers = [&node, &hub].map(|side| side.client("writer"));
        let mut publish = |side: usize, word: &str| {
            writers[side].publish("both/lamp", word, 1);
            assert_eq!(sides.each_mut().map(|side| next(side).text()), [word; 2], "echoes: {echoes}");
        };
        publish(0, "ON");
        reaches(&node, "/echoes", json!(echoes));
        for word in ["ON", "OFF", "OFF", "ON"] {
            [1, 0, 1].into_iter().for_each(|side| publish(side, word));
        }
        publish(1, "end");
    }
}

#[test]
fn with_late_echoes_one_copy_is_dropped_that_comes_long_after_its_acknowledgement() {
    let (mut node, mut hub) = (new_node(), Node::new());
    hub.set("zone.external.ignore_loop_deliver", "true");
    let settings = lines("b", hub.start().mqtt().port(), &format!("{BOTH_WAYS}; late_echoes = true"));
    reload(node.start(), &settings);
    let [mut near, mut far] = [&node, &hub].map(|side| subscribed(side.connect("reader"), "both/#"));
    let mut late = hub.client("late");
    node.client("writer").publish("both/lamp", "ON", 1);
    assert_eq!([next(&mut near).text(), next(&mut far).text()], ["ON"; 2]);
    reaches(&node, "/queue/success", json!(1));
    ["ON", "OFF", "ON"].into_iter().for_each(|word| late.publish("both/lamp", word, 1));
    assert_eq!([next(&mut near).text(), next(&mut near).text()], ["OFF", "ON"]);
}

#[test]
fn with_mqtt_5_an_equal_message_arrives_although_the_echo_has_not_come() {
    let mut node = new_node();
    let (_broker, port) = (mosquitto(&node, ""), node.port(6));
    let settings = "proto_ver = mqttv5; forwards = both/#; subscription.1.topic = $share/g/both/#";
    // The first member of the group gets the echo.
    let mut member = subscribed(far(&node, "member"), "$share/g/both/#");
    reload(node.start(), &lines("b", port, settings));
    node.client("writer").publish("both/lamp", "ON", 1);
    assert_eq!(next(&mut member).text(), "ON");
    member.unsubscribe("$share/g/both/#");

    let mut reader = subscribed(node.connect("reader"), "both/#");
    ["ON", "OFF"].into_iter().for_each(|word| member.publish("both/lamp", word, 1));
    assert_eq!(next(&mut reader).text(), "ON");
}

#[test]
fn after_an_outage_both_sides_keep_the_retained_messages_that_have_changed() {
    for mode in ["proto_ver = mqttv4", "proto_ver = mqttv5; bridge_mode = true"] {
        let mut node = new_node();
        let (_broker, port) = (mosquitto(&node, ""), node.port(6));
        reload(node.start(), &lines("b", port, &format!("{BOTH_WAYS}; {mode}")));
        let mut here = node.client("here");
        ["both/ours", "both/theirs", "both/gone"].into_iter().for_each(|topic| here.retain(topic, "old"));
        reaches(&node, "/queue/success", json!(3));

        bridges(&node, "stop b").ok();
        here.retain("both/ours", "new");
        here.retain("both/gone", "");
        far(&node, "there").open().retain("both/theirs", "new");
        bridges(&node, "start b").ok();
        reaches(&node, "/queue/success", json!(5));
        for side in [node.connect("reader"), far(&node, "reader")] {
            let mut reader = subscribed(side, "both/#");
            let mut kept = [next(&mut reader).line(), next(&mut reader).line()];
            kept.sort();
            assert_eq!(kept, ["both/ours new", "both/theirs new"], "{mode}");
        }
        assert_eq!(node.retained(), ["both/ours", "both/theirs"]);
    }
}

#[test]
fn neither_a_bridge_nor_a_source_publishes_to_sys_or_loses_a_delayed_message() {
    let mut node = new_node();
    node.set("module.delayed.max_delayed_messages", "1");
    let mut hub = Node::new();
    hub.set("plugins.preset.emqx_mod_delayed", "off");
    fs::write(hub.root.join("etc/acl.conf"), "{allow, all}.\n").unwrap();
    hub.start();
    let from_hub =
        |topic: &str| api(&hub, "POST mqtt/publish", &json!({"topic": topic, "payload": "x", "qos": 1}).to_string());
    let filters =
        "subscription.1.topic = $SYS/bridge; subscription.2.topic = $delayed/+/bridge/#; subscription.2.qos = 1";
    reload(node.start(), &lines("b", hub.mqtt().port(), filters));
    let filters = ["$SYS/source", "$delayed/+/source/#", "$delayed/+/$SYS/source"].map(|topic| json!({"topic": topic}));
    let config = json!({"address": hub.mqtt().to_string(), "subscription_opts": filters});
    api(&node, "POST resources", &json!({"id": "s", "type": "mqtt_subscriber", "config": config}).to_string());
    wait_for("all subscriptions", || api(&hub, "GET subscriptions", "").as_array().unwrap().len() == 5);

    let mut reader = subscribed(node.connect("reader"), "+/later/#");
    for topic in ["$SYS/bridge", "$SYS/source", "$delayed/1/$SYS/source", "$delayed/x/bridge/1", "$delayed/x/source/1"]
    {
        from_hub(topic);
    }
    let mut topics = Vec::from_iter(["bridge/later/1", "bridge/later/2", "source/later/1", "source/later/2"]);
    topics.iter().for_each(|topic| _ = from_hub(&format!("$delayed/1/{topic}")));
    while !topics.is_empty() {
        let arrived = next(&mut reader).topic;
        topics.retain(|topic| *topic != arrived);
    }
    assert_eq!(api(&node, "GET resource_status/s", "")["source"]["failed"], 3);
    assert_eq!(api(&node, "GET metrics", "")[0]["metrics"]["bridge.mqtt.message_failed"], 2);
}

#[test]
fn a_change_of_one_bridge_leaves_the_others_as_they_are() {
    let (mut node, mut hub) = (new_node(), Node::new());
    let port = hub.start().mqtt().port();
    let with = |topic: &str| {
        lines("a", port, "state_topic = state")
            + &lines("b", port, &format!("forwards = {topic}"))
            + &lines("c", port, "forwards = unused")
    };
    reload(node.start(), &with("one"));
    let (mut here, mut there) = (subscribed(node.connect("here"), "state"), subscribed(hub.connect("there"), "+"));
    while next(&mut here).text() != "1" {}
    let mut forwards = |topic: &str| {
        here.publish(topic, "x", 1);
        assert_eq!(next(&mut there).topic, topic);
        here.publish("state", "end", 1);
        assert_eq!(here.lines_until("end"), [""; 0], "the bridge a has reconnected");
    };
    reload(&node, &with("two"));
    forwards("two");

    bridges(&node, "add-forward a added").ok();
    bridges(&node, "stop c").ok();
    crate::live::set(&node, "bridge.mqtt.b.forwards", "three");
    ["three", "added"].into_iter().for_each(&mut forwards);
    bridges(&node, "show c").has("stopped");

    // A reload of the plugin undoes the commands.
    reload(&node, &with("two"));
    assert!(!bridges(&node, "forwards a").ok().contains("added"));
}

#[test]
fn an_echo_arrives_under_a_topic_that_its_bridge_does_not_forward_and_never_leaves_again() {
    let (mut node, mut hub) = (new_node(), Node::new());
    let port = hub.start().mqtt().port();
    let trip = |name, from, to| {
        let topics = format!("forwards = {from}/#; subscription.1.topic = {from}/#; subscription.1.qos = 1");
        lines(name, port, &format!("{topics}; receive_mountpoint = {to}"))
    };
    // Together the two bridges would make a loop.
    reload(node.start(), &(trip("a", "ping", "pong") + &trip("b", "pong", "ping")));
    let (mut near, mut far) = (subscribed(node.connect("near"), "pong/#"), subscribed(hub.connect("far"), "#"));
    for text in ["1", "1", "2", "3"] {
        near.publish("ping/x", text, 1);
        assert_eq!(
            [next(&mut near).line(), next(&mut far).line()],
            [format!("pong/ping/x {text}"), format!("ping/x {text}")]
        );
    }
}
