//! The settings that make brokers comparable. All have the same limits, windows of 100 and unlimited queues, and none uses Nagle's
//! algorithm.

use super::setup::{Needs, Profile, Setup};
use crate::daemon::Daemon;
use crate::fleet::LOGIN;
use crate::ports::Ports;

/// The same rules for FlockMQ and Mosquitto. The last one allows the topics of the loads.
pub(super) const OUR_ACL: &str = r#"{deny, all, pubsub, ["bench/secret/#", "bench/+/key"]}.
{allow, all, pubsub, ["devices/%c/#"]}.
{allow, all, subscribe, ["plant/+/state"]}.
{allow, all, pubsub, ["bench/#"]}.
{deny, all}.
"#;
pub(super) const MOSQUITTO_ACL: &str = "topic deny bench/secret/#\ntopic deny bench/+/key\npattern readwrite devices/%c/#\n\
    topic read plant/+/state\ntopic readwrite bench/#\n";
/// The password of [`LOGIN`] as Mosquitto and FlashMQ store it: one round of SHA-512 with a salt.
const PASSWORD_HASH: &str =
    "$6$ZmxvY2ttcWJlbmNo$oS4XtPNEMWV9qXi+X9sMlB9lIeOkjXCtdTvZ8DK6foiWkPZvZJF8i64I6X+6ucq4hI/SquyqSUffROXoQy1qWQ==";

/// Returns the name and the listeners of a node of FlockMQ or EMQ X.
pub(super) fn emqx_node(node: &Daemon, setup: Setup<'_>, secret: &str) -> String {
    let (Ports { plain, tls, web, .. }, name, is_open) = (node.ports, node.name(), setup.needs != Needs::Login);
    format!(
        "node.name = {name}\n\
         node.cookie = c{secret}\n\
         cluster.discovery = manual\n\
         allow_anonymous = {is_open}\n\
         listener.tcp.external = 127.0.0.1:{plain}\n\
         listener.ssl.external = 127.0.0.1:{tls}\n\
         listener.ws.external = 127.0.0.1:{web}\n"
    )
}

/// Returns the limits of FlockMQ and EMQ X.
pub(super) fn emqx_limits(node: &Daemon) -> String {
    let listeners = ["tcp", "ssl", "ws"].map(|kind| {
        format!(
            "listener.{kind}.external.max_connections = 200000\n\
             listener.{kind}.external.max_conn_rate = 1000000\n\
             listener.{kind}.external.nodelay = true\n\
             listener.{kind}.external.zone = external\n"
        )
    });
    let (listeners, home) = (listeners.concat(), node.home.display());
    format!(
        "acl_nomatch = allow\n\
         {listeners}\
         listener.ssl.external.certfile = {home}/cert.pem\n\
         listener.ssl.external.keyfile = {home}/key.pem\n\
         zone.external.max_inflight = 100\n\
         zone.external.max_awaiting_rel = 1000\n\
         zone.external.max_mqueue_len = 0\n\
         log.level = error\n"
    )
}

/// Returns `emqx_auth_mnesia.conf`.
pub(super) fn emqx_users() -> String {
    format!("auth.user.1.username = {}\nauth.user.1.password = {}\n", LOGIN.0, LOGIN.1)
}

/// Returns the users of Mosquitto and FlashMQ.
pub(super) fn passwords() -> String {
    format!("{}:{PASSWORD_HASH}\n", LOGIN.0)
}

/// Beside the shipped settings, a peer saves its sessions too.
fn has_storage(setup: Setup<'_>) -> bool {
    setup.needs == Needs::Disk || setup.profile == Profile::Shipped
}

/// A WebSocket listener slows down all clients of Mosquitto, so it exists only where it is needed.
pub(super) fn mosquitto(node: &Daemon, setup: Setup<'_>) -> String {
    let (Ports { plain, tls, web, .. }, home, has_storage) = (node.ports, node.home.display(), has_storage(setup));
    let needed = match setup.needs {
        Needs::WebSocket => format!("listener {web} 127.0.0.1\nprotocol websockets\nsocket_domain ipv4\n"),
        Needs::Login => format!("password_file {home}/passwords\n"),
        Needs::ReadCheck => format!("acl_file {home}/acl\n"),
        _ => String::new(),
    };
    format!(
        "listener {plain} 127.0.0.1\n\
         listener {tls} 127.0.0.1\n\
         certfile {home}/cert.pem\n\
         keyfile {home}/key.pem\n\
         allow_anonymous true\n\
         persistence {has_storage}\n\
         persistence_location {home}/data/\n\
         set_tcp_nodelay true\n\
         max_inflight_messages 100\n\
         max_queued_messages 0\n\
         user root\n\
         log_dest none\n\
         {needed}"
    )
}

/// The window of FlashMQ also limits the queue of a client, so it is as long as the longest queue.
pub(super) fn flashmq(node: &Daemon, setup: Setup<'_>) -> String {
    let (Ports { plain, tls, web, .. }, home) = (node.ports, node.home.display());
    let keys = format!("fullchain {home}/cert.pem\nprivkey {home}/key.pem\n");
    let listeners =
        [("mqtt", plain, ""), ("mqtt", tls, &keys), ("websockets", web, "")].map(|(protocol, port, keys)| {
            format!(
                "listen {{\n\
             protocol {protocol}\n\
             port {port}\n\
             inet4_bind_address 127.0.0.1\n\
             inet_protocol ip4\n\
             tcp_nodelay true\n\
             {keys}}}\n"
            )
        });
    // Its manual advises buffers of the size that clients send at once. They would cost memory in the other loads.
    let buffers = if setup.has_large_messages { "client_initial_buffer_size 1048576\n" } else { "" };
    let storage = if has_storage(setup) { format!("storage_dir {home}/data\n") } else { String::new() };
    let (listeners, threads) = (listeners.concat(), setup.cores_of(0).map_or(2, |cores| cores.split(',').count()));
    format!(
        "{listeners}{buffers}{storage}\
         mosquitto_password_file {home}/passwords\n\
         allow_anonymous true\n\
         thread_count {threads}\n\
         max_qos_msg_pending_per_client 65535\n\
         max_qos_bytes_pending_per_client 1000000000\n\
         client_max_write_buffer_size 1073741824\n\
         quiet true\n\
         log_level error\n"
    )
}

/// No client uses TLS here, so that port serves the routes between the servers.
pub(super) fn nats(node: &Daemon, all: &[Daemon]) -> String {
    let (Ports { plain, tls, api, .. }, home, replicas) = (node.ports, node.home.display(), all.len());
    let mut settings = format!(
        "server_name: n{plain}\n\
         host: 127.0.0.1\n\
         port: {api}\n\
         jetstream {{ store_dir: \"{home}/data\" }}\n\
         mqtt {{ listen: \"127.0.0.1:{plain}\", max_ack_pending: 100, stream_replicas: {replicas} }}\n"
    );
    if replicas > 1 {
        let routes: Vec<String> = all.iter().map(|node| format!("nats://127.0.0.1:{}", node.ports.tls)).collect();
        settings += &format!("cluster {{ name: bench, listen: \"127.0.0.1:{tls}\", routes: {routes:?} }}\n");
    }
    settings
}
