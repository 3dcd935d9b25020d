//! The keys of connectors, actions and sources, with the defaults of EMQX 5.8.

use integration::form::Params;

use super::keys::Key;
use super::keys::Kind::{self, *};

const fn key(path: &'static str, param: &'static str, kind: Kind, default: &'static str) -> Key {
    Key { path, param, kind, default }
}

const HEADERS: &str = r#"{"accept": "application/json", "cache-control": "no-cache", "connection": "keep-alive",
    "content-type": "application/json", "keep-alive": "timeout=5"}"#;
const METHODS: Kind = Words(&[("post", "POST"), ("put", "PUT"), ("get", "GET"), ("delete", "DELETE")]);

pub(super) const CONNECTOR: &[Key] = &[
    key("tags", "", Label, ""),
    key("resource_opts.health_check_interval", "", Unused, r#""15s""#),
    key("resource_opts.start_after_created", "", Unused, "true"),
    key("resource_opts.start_timeout", "", Unused, r#""5s""#),
    key("ssl.cacertfile", "cacertfile", Pem, ""),
    key("ssl.certfile", "certfile", Pem, ""),
    key("ssl.keyfile", "keyfile", Pem, ""),
    key("ssl.verify", "verify", Words(&[("verify_none", "false"), ("verify_peer", "true")]), "false"),
    key("ssl.server_name_indication", "server_name_indication", Text, ""),
    key("ssl.ciphers", "", Unused, "[]"),
    key("ssl.depth", "", Unused, "10"),
    key("ssl.hibernate_after", "", Unused, r#""5s""#),
    key("ssl.log_level", "", Unused, r#""notice""#),
    key("ssl.reuse_sessions", "", Unused, "true"),
    key("ssl.secure_renegotiate", "", Unused, "true"),
    key("ssl.versions", "", Label, r#"["tlsv1.3", "tlsv1.2"]"#),
];

pub(super) const HTTP_CONNECTOR: &[Key] = &[
    key("url", "url", RequiredText, ""),
    key("headers", "headers", Texts, HEADERS),
    key("connect_timeout", "connect_timeout", Duration, r#""15s""#),
    key("pool_size", "pool_size", Count(1_024), "8"),
    key("enable_pipelining", "enable_pipelining", Pipelining, "true"),
    key("pool_type", "", Unused, r#""random""#),
    // The scheme of the URL decides about TLS.
    key("ssl.enable", "", Label, "false"),
];

pub(super) const MQTT_CONNECTOR: &[Key] = &[
    key("server", "address", RequiredText, ""),
    key("proto_ver", "proto_ver", Words(&[("v3", "mqttv3"), ("v4", "mqttv4"), ("v5", "mqttv5")]), r#""mqttv4""#),
    key("username", "username", Text, ""),
    key("password", "password", Secret, ""),
    key("clientid_prefix", "clientid", Text, ""),
    key("clean_start", "clean_start", Flag, "true"),
    key("bridge_mode", "bridge_mode", Flag, "false"),
    key("keepalive", "keepalive", Duration, r#""160s""#),
    key("retry_interval", "retry_interval", Duration, r#""15s""#),
    key("max_inflight", "max_inflight", Count(65_535), "32"),
    key("pool_size", "pool_size", Count(1_024), "8"),
    key("ssl.enable", "ssl", Flag, "false"),
    key("connect_timeout", "", Unused, r#""10s""#),
];

pub(super) const ACTION: &[Key] = &[
    key("enable", "enabled", Flag, "true"),
    key("tags", "", Label, ""),
    key("resource_opts.query_mode", "insert_mode", Words(&[("async", "async"), ("sync", "sync")]), r#""async""#),
    key("resource_opts.request_ttl|request_timeout", "request_ttl", Duration, r#""45s""#),
    key("resource_opts.max_buffer_bytes|max_queue_bytes", "max_buffer_bytes", Bytes, r#""256MB""#),
    key(
        "resource_opts.buffer_mode",
        "buffer_mode",
        Words(&[("memory_only", "memory"), ("volatile_offload", "disk")]),
        "",
    ),
    key("resource_opts.health_check_interval", "", Unused, r#""15s""#),
    key("resource_opts.inflight_window|async_inflight_window", "", Unused, "100"),
    key("resource_opts.worker_pool_size", "", Unused, "16"),
];

/// The keys below `parameters` of an HTTP action.
pub(super) const HTTP_PARAMETERS: &[Key] = &[
    key("method", "method", METHODS, r#""POST""#),
    key("path", "path", Text, ""),
    key("headers", "headers", Texts, HEADERS),
    key("body", "body", Payload, ""),
    key("max_retries", "", Unused, "2"),
];

pub(super) const MQTT_PARAMETERS: &[Key] = &[
    key("topic", "forward_topic", RequiredText, ""),
    key("qos", "target_qos", Scalar, "1"),
    key("retain", "target_retain", Scalar, "false"),
    key("payload", "payload_tmpl", Payload, ""),
];

pub(super) const SOURCE: &[Key] =
    &[key("tags", "", Label, ""), key("resource_opts.health_check_interval", "", Unused, r#""15s""#)];

/// The keys below `parameters` of a source, without its subscription.
pub(super) const SOURCE_PARAMETERS: &[Key] = &[key("no_local", "keep_echoes", InvertedFlag, "true")];

/// The keys below `parameters.local` of a source.
pub(super) const LOCAL: &[Key] = &[
    key("topic", "local_topic", Text, ""),
    key("qos", "local_qos", Scalar, r#""${qos}""#),
    key("retain", "local_retain", Scalar, r#""${retain}""#),
    key("payload", "local_payload", Payload, ""),
];

pub(super) const REPUBLISH: &[Key] = &[
    key("topic", "target_topic", RequiredText, ""),
    key("qos", "target_qos", Scalar, r#""${qos}""#),
    key("retain", "target_retain", Scalar, r#""${retain}""#),
    key("payload", "payload_tmpl", Text, r#""${payload}""#),
    key("user_properties", "user_properties", Text, r#""${user_properties}""#),
    key("mqtt_properties", "mqtt_properties", Texts, "{}"),
    key("direct_dispatch", "direct_dispatch", Scalar, "false"),
];

/// The parameters that a new definition gets although EMQX 5 has no key for them.
const PRESETS: [&str; 5] = ["append", "dialect", "mountpoint", "reconnect_interval", "request_timeout"];

/// Returns the parameters of a changed definition. A parameter for which EMQX 5 has no key keeps its value.
pub fn merge_params(earlier: &Params, new: Params) -> Params {
    let mut merged = earlier.clone();
    merged.0.extend(new.0.into_iter().filter(|(name, _)| !PRESETS.contains(&name.as_str())));
    merged
}
