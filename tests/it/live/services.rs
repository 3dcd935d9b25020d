//! The settings of the node as a whole: log, alarms, memory, `$SYS`, retained messages, shared groups, backups and OpenTelemetry.

use std::fs;
use std::net::TcpListener;

use serde_json::{Value, json};

use super::{has_alarm, reload, set, started};
use crate::node::{Node, until};

#[test]
fn the_log_takes_a_new_level_format_directory_and_rotation() {
    let mut node = Node::new();
    node.env("EMQX_LOG__TO", "both");
    node.start();
    let read = |file: &str| fs::read_to_string(node.root.join(file)).unwrap_or_default();
    // A kick has a line of the level `info`.
    let logged = |id: &str, file: &str| {
        let _client = node.client(id);
        node.ctl(&["clients", "kick", id]).ok();
        until(&format!("{file} has {id}"), || {
            read(file).split_inclusive('\n').any(|it| it.contains(id) && it.ends_with('\n'))
        });
        read(file).lines().find(|line| line.contains(id)).unwrap().to_owned()
    };
    node.ctl(&["log", "set-level", "info"]).ok();
    node.set("log.dir", "etc/emqx.conf");
    node.ctl(&["conf", "reload"]).has("The log cannot be written").fails();
    reload(&node, "log.dir = moved\nlog.formatter = json");
    let line = logged("pump-1", "moved/emqx.log.1");
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["level"], "info");
    assert!(!read("log/emqx.log.1").contains("pump-1"));

    set(&node, "log.level", "error");
    let _both = [node.client("pump-2"), node.client("pump-2")];
    reload(&node, "log.rotation = off\nlog.formatter = text");
    set(&node, "log.level", "info");
    assert!(logged("pump-3", "moved/emqx.log").contains("[info]"));
    assert!(!read("moved/emqx.log.1").contains("pump-2"));
    until("the audit log has moved too", || read("moved/audit.log").contains("log.level"));
}

#[test]
fn alarms_take_new_thresholds_intervals_and_actions() {
    const NAME: &str = "high_system_memory_usage";
    let node = started("alarm.actions = log\nos_mon.mem_check_interval = 1h");
    let mut watcher = node.client("watcher");
    watcher.subscribe("$SYS/brokers/+/alarms/activate", 0);
    reload(&node, "alarm.actions = publish\nos_mon.mem_check_interval = 1s\nos_mon.sysmem_high_watermark = 0%");
    while !watcher.message().text().contains(NAME) {}
    set(&node, "os_mon.sysmem_high_watermark", "100%");
    until("the alarm ends", || !has_alarm(&node, NAME));
    let is_in_history = || node.ctl(&["alarms", "history"]).ok().contains(NAME);
    assert!(is_in_history());
    set(&node, "alarm.size_limit", "0");
    assert!(!is_in_history());
}

#[test]
fn a_higher_memory_limit_admits_clients_and_one_below_the_use_is_refused() {
    let node = started("node.max_memory = 1MB");
    assert_eq!(node.connect("device").refused(), 0x89);
    reload(&node, "node.max_memory = off");
    until("the shortage ends", || !has_alarm(&node, "high_memory_usage"));
    let mut device = node.client("device");
    node.ctl(&["conf", "set", "node.max_memory", "2MB"]).has("the node uses").fails();
    set(&node, "node.max_memory", "4GB");
    assert_eq!(node.json(&["broker", "stats"])["memory.limit"], json!(4_u64 << 30));
    device.publish("t", "", 1);
}

#[test]
fn sys_topics_retained_messages_and_shared_groups_follow_their_settings() {
    let node = started("node.shards = 1\nbroker.sys_heartbeat = 1h\nbroker.shared_subscription_strategy = sticky");
    let mut source = node.client("source");
    set(&node, "retainer.max_payload_size", "1");
    for topic in ["a", "long"] {
        source.publish_with(topic, topic, 1, true, vec![]);
    }
    assert_eq!(node.retained(), ["a"]);

    let mut members = ["one", "two"].map(|id| node.client(id));
    members.iter_mut().for_each(|member| _ = member.subscribe("$share/g/t", 1));
    set(&node, "broker.g.shared_subscription_strategy", "round_robin");
    (0..2).for_each(|_| source.publish("t", "turn", 1));
    assert_eq!(members.map(|mut member| member.message().text()), ["turn"; 2]);

    set(&node, "broker.sys_heartbeat", "100ms");
    source.subscribe("$SYS/brokers/+/uptime", 0);
    (0..3).for_each(|_| assert!(source.message().topic.ends_with("/uptime")));
}

#[test]
fn backups_and_the_export_of_metrics_begin_without_a_restart() {
    let (node, receiver) = (started(""), TcpListener::bind("127.0.0.1:0").unwrap());
    receiver.set_nonblocking(true).unwrap();
    set(&node, "opentelemetry.endpoint", &format!("http://{}", receiver.local_addr().unwrap()));
    until("the node connects", || receiver.accept().is_ok());
    set(&node, "backup.interval", "1d");
    let backups = || fs::read_dir(node.root.join("data/backup")).map_or(0, Iterator::count);
    until("there is a backup", || backups() > 0);
}
