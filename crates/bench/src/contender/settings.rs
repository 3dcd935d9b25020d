//! The settings of the brokers. All have the same limits, windows of 100 and unlimited queues, and none uses Nagle's algorithm.

use super::home::Home;
use crate::fleet::LOGIN;
use crate::ports::{Ports, node_name};
use crate::scenarios::{Needs, Scenario};

/// The same rules for FlockMQ and Mosquitto. The last one allows the topics of the loads.
pub(super) const OUR_ACL: &str = r#"{deny, all, pubsub, ["bench/secret/#", "bench/+/key"]}.
{allow, all, pubsub, ["devices/%c/#"]}.
{allow, all, subscribe, ["plant/+/state"]}.
{allow, all, pubsub, ["bench/#"]}.
{deny, all}.
"#;
pub(super) const MOSQUITTO_ACL: &str = "topic deny bench/secret/#\ntopic deny bench/+/key\npattern readwrite devices/%c/#\n\
    topic read plant/+/state\ntopic readwrite bench/#\n";

/// Returns the part of `emqx.conf` that FlockMQ and EMQ X have in common.
pub(super) fn emqx(home: &Home, needs: Needs, cookie: &str) -> String {
    let (ports, home) = (home.ports, home.path.display());
    let listeners = [("tcp", ports.plain), ("ssl", ports.tls), ("ws", ports.web)].map(|(kind, port)| {
        format!(
            "listener.{kind}.external = 127.0.0.1:{port}\n\
             listener.{kind}.external.max_connections = 200000\n\
             listener.{kind}.external.max_conn_rate = 1000000\n\
             listener.{kind}.external.nodelay = true\n\
             listener.{kind}.external.zone = external\n"
        )
    });
    format!(
        "node.name = {name}\n\
         node.cookie = {cookie}\n\
         cluster.discovery = manual\n\
         allow_anonymous = {anonymous}\n\
         acl_nomatch = allow\n\
         {listeners}\
         listener.ssl.external.certfile = {home}/cert.pem\n\
         listener.ssl.external.keyfile = {home}/key.pem\n\
         zone.external.max_inflight = 100\n\
         zone.external.max_awaiting_rel = 1000\n\
         zone.external.max_mqueue_len = 0\n\
         log.level = error\n",
        name = node_name(ports),
        anonymous = needs != Needs::Login,
        listeners = listeners.concat(),
    )
}

/// Returns `emqx_auth_mnesia.conf`.
pub(super) fn users() -> String {
    format!("auth.user.1.username = {}\nauth.user.1.password = {}\n", LOGIN.0, LOGIN.1)
}

/// A WebSocket listener slows down all clients of Mosquitto, so it exists only where it is needed.
pub(super) fn mosquitto(home: &Home, needs: Needs) -> String {
    let (Ports { plain, tls, web }, home) = (home.ports, home.path.display());
    let needed = match needs {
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
         persistence false\n\
         set_tcp_nodelay true\n\
         max_inflight_messages 100\n\
         max_queued_messages 0\n\
         user root\n\
         log_dest none\n\
         {needed}"
    )
}

/// The window of FlashMQ also limits the queue of a client, so it is as long as the longest queue.
pub(super) fn flashmq(home: &Home, scenario: &Scenario) -> String {
    // Its manual advises buffers of the size that clients send at once. They would cost memory in the other loads.
    let buffers = if scenario.has_large_messages { "client_initial_buffer_size 1048576\n" } else { "" };
    let threads = home.cores.split(',').count();
    let (Ports { plain, tls, web }, home) = (home.ports, home.path.display());
    format!(
        "listen {{\n\
         protocol mqtt\n\
         port {plain}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         }}\n\
         listen {{\n\
         protocol mqtt\n\
         port {tls}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         fullchain {home}/cert.pem\n\
         privkey {home}/key.pem\n\
         }}\n\
         listen {{\n\
         protocol websockets\n\
         port {web}\n\
         inet4_bind_address 127.0.0.1\n\
         inet_protocol ip4\n\
         tcp_nodelay true\n\
         }}\n\
         mosquitto_password_file {home}/passwords\n\
         allow_anonymous true\n\
         thread_count {threads}\n\
         max_qos_msg_pending_per_client 65535\n\
         max_qos_bytes_pending_per_client 1000000000\n\
         client_max_write_buffer_size 1073741824\n\
         {buffers}\
         quiet true\n\
         log_level error\n"
    )
}
