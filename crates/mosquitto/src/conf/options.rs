//! Every option of Mosquitto 1.6 to 2.1: the section that it belongs to, and its fate if no translator takes it.

use Fate::{NoEffect, Stop};
use Scope::{Access, Bridge, Global, Listener, Plugin, Structure};

/// The section that an option belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Global,
    Listener,
    /// The latest listener with `per_listener_settings`, else the whole broker.
    Access,
    Bridge,
    Plugin,
    /// The option begins a section, or decides where other lines belong.
    Structure,
}

/// The treatment of a line that no translator has taken.
#[derive(Clone, Copy)]
pub(crate) enum Fate {
    /// The option may concern access.
    Stop,
    /// The report gives this reason.
    NoEffect(&'static str),
}

const NO_COUNTERPART: Fate = NoEffect("FlockMQ has no such setting");

/// Names are separated by blanks. One that ends in `_` is a prefix.
const OPTIONS: &[(Scope, Fate, &str)] = &[
    (Structure, Stop, "listener port bind_address connection include_dir per_listener_settings"),
    (Structure, Stop, "plugin global_plugin plugin_load plugin_use"),
    (Plugin, Stop, "plugin_opt_ auth_plugin_deny_special_chars"),
    (Access, Stop, "acl_file password_file allow_anonymous allow_zero_length_clientid"),
    (Access, NoEffect("no listener that it applies to has psk_hint"), "psk_file"),
    (Access, NoEffect("assigned client ids always begin with auto-"), "auto_id_prefix"),
    (Listener, NoEffect("assigned client ids always begin with auto-"), "listener_auto_id_prefix"),
    (
        Listener,
        Stop,
        "listener_allow_anonymous use_identity_as_username use_subject_as_username use_username_as_clientid",
    ),
    (Listener, Stop, "protocol socket_domain bind_interface mount_point accept_protocol_versions"),
    (Listener, Stop, "certfile keyfile psk_hint require_certificate tls_keyform"),
    (Listener, Stop, "enable_proxy_protocol proxy_protocol_v2_require_tls"),
    (Listener, NO_COUNTERPART, "max_connections max_qos max_topic_alias"),
    (Listener, NoEffect("the listener has no TLS"), "tls_version ciphers ciphers_tls1.3"),
    (Listener, NoEffect("the listener has no certfile"), "cafile capath"),
    (Listener, NoEffect("the listener asks for no client certificates"), "crlfile"),
    (Listener, NoEffect("the dates of client certificates are always checked"), "disable_client_cert_date_checks"),
    (Listener, NoEffect("the key exchange uses elliptic curves"), "dhparamfile"),
    (Listener, NoEffect("OpenSSL engines are not used"), "tls_engine tls_engine_kpass_sha1"),
    (Listener, NoEffect("the listener has no WebSocket"), "websockets_origin"),
    (Listener, NoEffect("listeners serve no files"), "http_dir"),
    (Listener, NoEffect("the client decides how many topic aliases it gets"), "max_topic_alias_broker"),
    (Global, Stop, "clientid_prefixes"),
    (Global, NoEffect("the settings log.* decide about the log"), "log_dest log_facility log_type log_timestamp"),
    (
        Global,
        NoEffect("the settings log.* decide about the log"),
        "log_timestamp_format connection_messages websockets_log_level",
    ),
    (Global, NoEffect("the service manager starts the node"), "pid_file user"),
    (
        Global,
        NoEffect("messages and sessions are always written to node.data_dir"),
        "persistence persistence_file persistence_location",
    ),
    (Global, NoEffect("each change is written at once"), "autosave_interval autosave_on_changes"),
    (Global, NoEffect("node.max_memory limits the memory"), "memory_limit"),
    (Global, NoEffect("the window is limited by its number of messages"), "max_inflight_bytes"),
    (Global, NoEffect("small packets are sent at once, unless a listener has nodelay = false"), "set_tcp_nodelay"),
    (Global, NoEffect("buffers grow as they are needed"), "packet_buffer_size websockets_headers_size"),
    (Global, NoEffect("expired retained messages are always removed"), "retain_expiry_interval"),
    (Global, NoEffect("the REST API and emqx_ctl manage the broker"), "enable_control_api"),
    (Global, NoEffect("the number of sessions is limited only by node.max_memory"), "global_max_clients"),
    (Global, NO_COUNTERPART, "allow_duplicate_messages check_retain_source global_max_connections sys_interval"),
    (Global, NO_COUNTERPART, "max_inflight_messages max_keepalive max_packet_size message_size_limit retain_available"),
    (Global, NO_COUNTERPART, "max_queued_bytes max_queued_messages queue_qos0_messages upgrade_outgoing_qos"),
    (Global, NO_COUNTERPART, "persistent_client_expiration"),
    (Global, NoEffect("Mosquitto ignores it too"), "retry_interval store_clean_interval max_log_entries"),
    (Global, NoEffect("Mosquitto ignores it too"), "ffdc_output trace_level trace_output"),
    (Bridge, Stop, "address topic remote_username remote_password bridge_identity bridge_psk bridge_insecure"),
    (Bridge, Stop, "bridge_cafile bridge_capath bridge_certfile bridge_keyfile bridge_require_ocsp"),
    (Bridge, Stop, "bridge_tls_use_os_certs bridge_tls_version"),
    (
        Bridge,
        NO_COUNTERPART,
        "remote_clientid local_clientid local_username local_password cleansession local_cleansession",
    ),
    (Bridge, NO_COUNTERPART, "notifications notifications_local_only notification_topic try_private round_robin"),
    (Bridge, NO_COUNTERPART, "keepalive_interval idle_timeout restart_timeout start_type threshold"),
    (
        Bridge,
        NO_COUNTERPART,
        "bridge_alpn bridge_attempt_unsubscribe bridge_bind_address bridge_ciphers bridge_ciphers_tls1.3",
    ),
    (
        Bridge,
        NO_COUNTERPART,
        "bridge_max_packet_size bridge_max_topic_alias bridge_outgoing_retain bridge_protocol_version",
    ),
    (Bridge, NO_COUNTERPART, "bridge_receive_maximum bridge_reload_type bridge_session_expiry_interval"),
    (Bridge, NO_COUNTERPART, "bridge_tcp_keepalive bridge_tcp_user_timeout"),
];

/// Returns the scope and the fate of an option; `None` if it is unknown.
pub(crate) fn find(name: &str) -> Option<(Scope, Fate)> {
    let is_it = |known: &str| if known.ends_with('_') { name.starts_with(known) } else { name == known };
    OPTIONS.iter().find(|(_, _, names)| names.split(' ').any(is_it)).map(|(scope, fate, _)| (*scope, *fate))
}

/// Returns true if each line of an option adds to the earlier ones.
pub(crate) fn is_repeatable(name: &str) -> bool {
    matches!(name, "topic" | "log_dest" | "log_type" | "websockets_origin") || name.starts_with("plugin_opt_")
}

/// Returns the newer name of an option that has two.
pub(super) fn current_name(name: &str) -> String {
    let current = match name {
        "addresses" => "address",
        "auth_plugin" => "plugin",
        "clientid" => "remote_clientid",
        "maximum_qos" => "max_qos",
        "password" => "remote_password",
        "retained_persistence" => "persistence",
        "username" => "remote_username",
        other => other,
    };
    current.strip_prefix("auth_opt_").map_or_else(|| current.to_owned(), |option| format!("plugin_opt_{option}"))
}
