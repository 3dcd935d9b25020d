//! The sections that become our plugins and modules, and those that have no effect here.

use std::collections::BTreeMap;

use config::Settings;
use serde_json::{Value, json};

use crate::entry::Entry;
use crate::keys::{self, Form, Key, key};
use crate::translation::Translation;
use crate::units::NEVER;

const KEYS: &[Key] = &[
    key("retainer.max_payload_size", "retainer.max_payload_size", Form::Bytes),
    key("retainer.msg_expiry_interval", "retainer.expiry_interval", Form::Duration),
    key("retainer.stop_publish_clear_msg", "retainer.stop_publish_clear_msg", Form::Boolean),
    key("retainer.backend.max_retained_messages", "retainer.max_retained_messages", Form::Integer),
    key("delayed.max_delayed_messages", "module.delayed.max_delayed_messages", Form::Integer),
    key("slow_subs.threshold", "module.slow_subs.threshold", Form::Duration),
    key("slow_subs.expire_interval", "module.slow_subs.expire_interval", Form::Duration),
    key("slow_subs.top_k_num", "module.slow_subs.top_k_num", Form::Integer),
    key("slow_subs.stats_type", "module.slow_subs.stats_type", Form::Text),
    key("psk_authentication.init_file", "psk.file.path", Form::Path),
    key("psk_authentication.separator", "psk.file.delimiter", Form::Text),
    key("crl_cache.refresh_interval", "crl_cache_refresh_interval", Form::Duration),
    key("crl_cache.http_timeout", "crl_cache_http_timeout", Form::Duration),
    key("crl_cache.capacity", "crl_cache_capacity", Form::Integer),
    key("banned.bootstrap_file", "ban_bootstrap_file", Form::Path),
    key("sys_topics.sys_msg_interval", "broker.sys_interval", Form::Duration).or("disabled", NEVER),
    key("sys_topics.sys_heartbeat_interval", "broker.sys_heartbeat", Form::Duration).or("disabled", NEVER),
    key("alarm.actions", "alarm.actions", Form::List),
    key("alarm.size_limit", "alarm.size_limit", Form::Integer),
    key("alarm.validity_period", "alarm.validity_period", Form::Duration),
    key("sysmon.os.cpu_check_interval", "os_mon.cpu_check_interval", Form::Duration),
    key("sysmon.os.cpu_high_watermark", "os_mon.cpu_high_watermark", Form::Percent),
    key("sysmon.os.cpu_low_watermark", "os_mon.cpu_low_watermark", Form::Percent),
    key("sysmon.os.mem_check_interval", "os_mon.mem_check_interval", Form::Duration).or("disabled", NEVER),
    key("sysmon.os.sysmem_high_watermark", "os_mon.sysmem_high_watermark", Form::Percent),
];
/// Each section with a key `enable`, its plugin or module, and its default.
const SWITCHES: [(&str, &str, bool); 4] = [
    ("retainer", "emqx_retainer", true),
    ("delayed", "emqx_mod_delayed", true),
    ("slow_subs", "emqx_mod_slow_subs", false),
    ("psk_authentication", "emqx_psk_file", false),
];
const WITHOUT_EFFECT: [(&str, &str); 10] = [
    (
        "authentication_settings.node_cache authentication_settings.total_latency_metric_buckets authorization.node_cache \
         authorization.total_latency_metric_buckets prometheus.latency_buckets cluster.description",
        "these keys of EMQX 5.9 and later only tune caches and metrics, or describe the cluster",
    ),
    ("retainer.backend retainer.external_backends", "retained messages are in memory and on disk, on every node"),
    (
        "retainer.flow_control retainer.delivery_rate retainer.deliver_rate retainer.max_publish_rate \
         retainer.msg_clear_interval retainer.msg_clear_limit",
        "retained messages flow as fast as each client reads, and expire by themselves",
    ),
    (
        "retainer.msg_expiry_interval_override retainer.allow_never_expire",
        "the expiry interval of a message itself always counts",
    ),
    ("sysmon psk_authentication.chunk_size trace", "there is no Erlang virtual machine here"),
    ("limiter", "the listeners have the limits"),
    ("durable_storage", "persistent sessions are always replicated to disks"),
    ("telemetry license", "FlockMQ needs no licence, and never sends usage data"),
    ("opentelemetry", "flockmq.opentelemetry.endpoint names the receiver, which is called by HTTP"),
    ("topic_metrics", "the dashboard and /api/v4/topic-metrics register topics"),
];
/// The placeholders of EMQX 5 in topics, and ours.
const PLACEHOLDERS: [(&str, &str); 2] = [("${clientid}", "%c"), ("${username}", "%u")];
const SUBSCRIPTION_OPTIONS: [&str; 4] = ["qos", "nl", "rap", "rh"];

pub(super) fn translate(root: &Entry, out: &mut Translation) {
    keys::apply(KEYS, root, "", out);
    for (section, name, usual) in SWITCHES {
        let enable = root.get(section).get("enable");
        out.switch(name, enable.flag().unwrap_or(usual), &enable);
    }
    if root.get("retainer.backend.enable").flag() == Some(false) {
        out.switch("emqx_retainer", false, &root.get("retainer.backend.enable"));
    }
    if out.value("plugins.preset.emqx_psk_file") == Some("on") && out.value("psk.file.path").is_none() {
        root.get("psk_authentication.enable").warn("keys come only from a file here: name it in init_file");
    }
    translate_rewrite(&root.get("rewrite"), out);
    translate_subscriptions(&root.get("auto_subscribe.topics"), out);
    refuse_extensions(root);
    WITHOUT_EFFECT.iter().for_each(|(paths, why)| root.ignore_keys(paths, why));
}

/// Stops the start for hook servers and plugins that are on. Either may refuse clients, and neither runs here.
fn refuse_extensions(root: &Entry) {
    let kinds = [
        ("exhook.servers", "the gRPC package emqx.exhook.v2 is not spoken here, and this server may check clients"),
        ("plugins.states", "plugins in Erlang do not run here, and this one may check clients"),
    ];
    for (path, why) in kinds {
        for element in root.get(path).items() {
            if element.get("enable").flag() != Some(false) {
                element.refuse(format!("{why}. Replace its checks, and set enable = false"));
            }
            element.accept();
        }
    }
    root.get("plugins").ignore("plugins in Erlang do not run here");
}

fn translate_rewrite(section: &Entry, out: &mut Translation) {
    let rules = section.items();
    out.switch("emqx_mod_rewrite", !rules.is_empty(), section);
    // Both versions try the last rule first.
    for (number, rule) in (1..).zip(&rules) {
        let [filter, expression, target] =
            ["source_topic", "re", "dest_topic"].map(|word| rule.get(word).required().text());
        let action = rule.get("action").required().word(&["publish", "subscribe", "all"]);
        let (Some(filter), Some(expression), Some(target), Some(action)) = (filter, expression, target, action) else {
            continue;
        };
        if [&filter, &target].iter().any(|topic| topic.contains(char::is_whitespace)) {
            rule.refuse("the topics of a rule cannot contain blanks here");
        }
        let target = PLACEHOLDERS.iter().fold(target, |topic, (theirs, ours)| topic.replace(theirs, ours));
        let text = format!("{filter} {} {target}", expression.replace(' ', "\\x20"));
        for (kind, _) in [("pub", "subscribe"), ("sub", "publish")].iter().filter(|(_, other)| *other != action) {
            out.set(format!("module.rewrite.{kind}.rule.{number:03}"), &text, rule);
        }
    }
}

fn translate_subscriptions(section: &Entry, out: &mut Translation) {
    let subscriptions = section.items();
    out.switch("emqx_mod_subscription", !subscriptions.is_empty(), section);
    for (number, subscription) in (1..).zip(&subscriptions) {
        let Some(topic) = subscription.get("topic").required().text() else { continue };
        let ours = |level| PLACEHOLDERS.iter().find(|(theirs, _)| *theirs == level).map_or(level, |(_, ours)| *ours);
        let topic = topic.split('/').map(ours).collect::<Vec<_>>().join("/");
        if topic.contains("${") {
            subscription.warn("it is not made: only ${clientid} and ${username} are put in, each as a whole level");
            subscription.accept();
            continue;
        }
        out.set(format!("module.subscription.{number:03}.topic"), topic, subscription);
        for word in SUBSCRIPTION_OPTIONS {
            let option = subscription.get(word);
            out.set(format!("module.subscription.{number:03}.{word}"), option.integer::<u8>().unwrap_or(0), &option);
        }
    }
}

pub(super) fn show(settings: &Settings) -> Value {
    let (mut all, modules) = (keys::show(KEYS, settings, ""), &settings.modules);
    for (section, name, _) in SWITCHES {
        let list = if name.starts_with("emqx_mod_") { &modules.loaded } else { &modules.plugins };
        all[section]["enable"] = list.is_on(name).into();
    }
    let theirs =
        |topic: &str| PLACEHOLDERS.iter().fold(topic.to_owned(), |topic, (theirs, ours)| topic.replace(ours, theirs));
    let rewriting = &modules.rewriting;
    let lists = [
        ("publish", &rewriting.publish_rules),
        ("subscribe", &rewriting.subscribe_rules),
        ("all", &rewriting.common_rules),
    ];
    // A rule for both actions has the same id in both lists.
    let mut rules = BTreeMap::new();
    for (action, list) in lists {
        for (key, text) in list {
            rules.entry((action == "all", key.rsplit('.').next(), text)).and_modify(|it| *it = "all").or_insert(action);
        }
    }
    let rules = rules.into_iter().filter(|_| modules.loaded.is_on("emqx_mod_rewrite"));
    let rules = rules.filter_map(|((_, _, text), action)| {
        let [filter, expression, target] = text.split_ascii_whitespace().collect::<Vec<_>>()[..] else { return None };
        Some(json!({"action": action, "source_topic": filter, "re": expression, "dest_topic": theirs(target)}))
    });
    all["rewrite"] = rules.collect();
    let topics = rewriting.subscriptions.iter().filter(|_| modules.loaded.is_on("emqx_mod_subscription")).map(|it| {
        json!({"topic": theirs(&it.topic), "qos": it.qos, "nl": it.no_local, "rap": it.retain_as_published, "rh": it.retain_handling})
    });
    all["auto_subscribe"]["topics"] = topics.collect();
    all
}
