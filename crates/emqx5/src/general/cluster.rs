//! `node`, `cluster` and `rpc`.

use config::{Environment, Settings};
use serde_json::{Value, json};

use crate::entry::Entry;
use crate::keys::{self, Form, Key, key};
use crate::translation::Translation;

pub(crate) const DATA_DIR: &str = "data";
const NO_ERLANG: &str = "there is no Erlang virtual machine here";

const NODE: &[Key] = &[
    key("cookie", "cookie", Form::Secret),
    key("data_dir", "data_dir", Form::Path).default(DATA_DIR),
    key("role|db_role", "role", Form::Text),
];
const CLUSTER: &[Key] = &[
    key("name", "name", Form::Text),
    key("discovery_strategy", "discovery", Form::Text),
    key("autoclean", "autoclean", Form::Duration).default("1d"),
    key("autoheal", "autoheal", Form::Flag).default("on"),
];
/// Each strategy of discovery, and the keys of its section.
const STRATEGIES: &[(&str, &[Key])] = &[
    ("static", &[key("seeds", "seeds", Form::List)]),
    ("dns", &[key("name", "name", Form::Text).default("localhost"), key("record_type", "type", Form::Text)]),
    (
        "etcd",
        &[
            key("server", "server", Form::List),
            key("prefix", "prefix", Form::Text).default("emqxcl"),
            key("node_ttl", "node_ttl", Form::Duration),
        ],
    ),
    (
        "k8s",
        &[
            key("apiserver", "apiserver", Form::Text).default("https://kubernetes.default.svc:443"),
            key("service_name", "service_name", Form::Text).default("emqx"),
            key("address_type", "address_type", Form::Text),
            key("namespace", "namespace", Form::Text).default("default"),
            key("suffix", "suffix", Form::Text).default("pod.local"),
        ],
    ),
    (
        "mcast",
        &[
            key("addr", "addr", Form::Text),
            key("ports", "ports", Form::List),
            key("iface", "iface", Form::Text),
            key("ttl", "ttl", Form::Integer),
            key("loop", "loop", Form::Flag),
        ],
    ),
];
const ETCD_TLS: &[Key] = &[
    key("ssl_options|ssl.cacertfile", "cacertfile", Form::Path),
    key("ssl_options|ssl.certfile", "certfile", Form::Path),
    key("ssl_options|ssl.keyfile", "keyfile", Form::Path),
];

pub(super) fn translate(root: &Entry, environment: &Environment, out: &mut Translation) {
    let (node, cluster) = (root.get("node"), root.get("cluster"));
    let name = node_name(&node, environment);
    out.set("node.name", &name, &node.get("name"));
    keys::apply(NODE, &node, "node.", out);
    // A data directory may still have the lists of an earlier EMQ X 4.x, which EMQX 5 has ignored.
    let data_dir = out.value("node.data_dir").unwrap_or(DATA_DIR).trim_end_matches('/').to_owned();
    for list in ["plugins", "modules"] {
        out.set_default(format!("{list}.loaded_file"), format!("{data_dir}/switched_{list}"));
    }
    node.ignore_keys(
        "process_limit max_ports dist_buffer_size max_ets_tables config_files global_gc_interval crash_dump_file \
         crash_dump_seconds crash_dump_bytes dist_net_ticktime backtrace_depth applications etc_dir cluster_call db_backend \
         rpc_module tlog_push_mode default_shard_transport shard_transports default_bootstrap_batch_size broker_pool_size \
         generic_pool_size channel_cleanup_batch_size",
        NO_ERLANG,
    );
    cluster.ignore_keys(
        "core_nodes quic_lb_mode prevent_overlapping_partitions description",
        "all nodes connect to each other",
    );
    cluster.get("links").ignore("cluster links are resources here");

    keys::apply(CLUSTER, &cluster, "cluster.", out);
    if out.value("cluster.discovery") == Some("singleton") {
        out.set("cluster.discovery", "manual", &cluster.get("discovery_strategy"));
    }
    translate_discovery(&cluster, name.split('@').next().unwrap_or_default(), out);
    translate_transport(&cluster.get("proto_dist"), &root.get("rpc"), environment, out);
}

/// Returns the name of the node. A name without a host gets the short name of this one, as Erlang does it.
pub(crate) fn node_name(node: &Entry, environment: &Environment) -> String {
    let name = node.get("name").text().filter(|name| !name.is_empty()).unwrap_or_else(|| "emqx@127.0.0.1".to_owned());
    if name.contains('@') {
        return name;
    }
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let host = host.as_deref().or(environment.variable("HOSTNAME")).unwrap_or("localhost");
    format!("{name}@{}", host.trim().split('.').next().unwrap_or_default())
}

fn translate_discovery(cluster: &Entry, short_name: &str, out: &mut Translation) {
    let chosen = out.value("cluster.discovery").unwrap_or_default().to_owned();
    for (strategy, keys) in STRATEGIES {
        let section = cluster.get(strategy);
        if *strategy != chosen {
            section.ignore("cluster.discovery_strategy names another strategy");
            continue;
        }
        keys::apply(keys, &section, &format!("cluster.{strategy}."), out);
        match *strategy {
            "dns" => out.set_default("cluster.dns.app", short_name),
            "k8s" => out.set_default("cluster.k8s.app_name", short_name),
            "etcd" => {
                section.get("server").required();
                keys::apply(ETCD_TLS, &section, "cluster.etcd.ssl.", out);
                section.ignore_keys(
                    "ssl_options ssl",
                    "the URL of etcd decides about TLS, and its certificate is verified",
                );
            }
            _ => {}
        }
        section.ignore_keys("app app_name", "all nodes have the same name before the @");
        section.ignore_keys("sndbuf recbuf buffer", "the system has good values");
    }
}

fn translate_transport(transport: &Entry, rpc: &Entry, environment: &Environment, out: &mut Translation) {
    let word = transport.word(&["inet_tcp", "inet6_tcp", "inet_tls", "inet6_tls"]).unwrap_or("inet_tcp");
    out.set("cluster.proto_dist", word.replace("inet6_tls", "inet_tls"), transport);
    if word == "inet6_tls" {
        out.set("node.dist_use_interface", "::", transport);
    }
    let protocol = rpc.get("protocol|driver");
    if word.ends_with("_tls") {
        out.set_default("node.ssl_dist_optfile", environment.variable("EMQX_SSL_DIST_OPTFILE").unwrap_or_default());
    } else if protocol.is("ssl") {
        protocol.refuse("nodes speak over one port here, which would lack TLS. Set cluster.proto_dist = inet_tls too");
    }
    rpc.ignore("nodes speak over one port; there is no second one");
}

pub(super) fn show(settings: &Settings) -> Value {
    let mut all =
        json!({"node": keys::show(NODE, settings, "node."), "cluster": keys::show(CLUSTER, settings, "cluster.")});
    all["node"]["name"] = settings.node.name.as_str().into();
    all["cluster"]["proto_dist"] = settings.effective_value("cluster.proto_dist").into();
    let chosen = settings.effective_value("cluster.discovery");
    if let Some((strategy, keys)) = STRATEGIES.iter().find(|(strategy, _)| chosen == Some(strategy)) {
        all["cluster"][*strategy] = keys::show(keys, settings, &format!("cluster.{strategy}."));
    }
    all
}
