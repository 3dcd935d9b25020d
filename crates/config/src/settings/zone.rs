//! Zones: limits and rules for the clients of their listeners.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use super::sources::parse_source_names;
use crate::expression::{Expression, parse_assignments};
use crate::reader::{
    Reader, Setting, bytes, choice_converter, duration, flag, nonzero, number, optional, rate, string,
};
use crate::table::{Row, rows, settings};
use crate::value::{self, Rate, check_between, check_not_negative};
use crate::values::Values;

settings! {
    /// `zone.NAME.*`. A limit of `None` is no limit.
    #[derive(Debug, Clone, PartialEq)]
    pub struct Zone(reader, name: &str) @ AtOnce {
        /// Name of the zone; empty for listeners without a zone.
        name: String = name.to_owned();
        /// Checks the access rules for each publish and subscribe.
        enable_acl: bool = flag, ["zone.$name.enable_acl": Flag else "enable_acl" = "on"];
        /// Refuses banned clients.
        enable_ban: bool = flag, ["zone.$name.enable_ban": Flag else "enable_ban" = "on" @ UnlessReplicated];
        /// Bans clients that connect too often (`flapping_detect_policy`).
        enable_flapping_detect: bool = flag, ["zone.$name.enable_flapping_detect": Flag = "off" @ NewConnections];
        /// Ignores user names and passwords: `allow_anonymous` alone accepts or refuses all clients of this zone.
        bypass_auth_plugins: bool = flag, ["zone.$name.bypass_auth_plugins": Boolean = "false" @ NewConnections];
        /// The only systems that are asked whether a client of this zone may connect, in this order, with the names of
        /// `auth_order`. Without a name all are asked.
        auth_sources: Vec<String> = read_with_parser(parse_source_names), ["zone.$name.auth_sources": Text = "none" @ NewConnections];
        /// The same for authorization (ACL), with the names of `acl_order`.
        acl_sources: Vec<String> = read_with_parser(parse_source_names), ["zone.$name.acl_sources": Text = "none"];
        /// Group of built-in users whose passwords `emqx_auth_mnesia` accepts in this zone. Without a line: the default group.
        user_group: String = string, ["zone.$name.user_group": Text @ NewConnections];
        /// Answers a wrong user name or password with "not authorized", not with "bad user name or password".
        uniform_login_refusal: bool = flag, ["zone.$name.uniform_login_refusal": Flag else "uniform_login_refusal" = "off" @ NewConnections];
        /// Refuses clients without a user name, or with an empty one: see `enable_authn` of a listener.
        needs_username: bool = false;
        /// Uses the user name as client id.
        use_username_as_clientid: bool = flag, ["zone.$name.use_username_as_clientid": Boolean = "false" @ NewConnections];
        /// Maximum time until a new connection has sent its CONNECT.
        idle_timeout: Duration = duration, ["zone.$name.idle_timeout": Duration = "15s" @ NewConnections];
        /// Keep-alive in seconds that replaces the one an MQTT 5.0 client asks for.
        server_keepalive: Option<u16> = optional(number), ["zone.$name.server_keepalive": Integer @ NewConnections];
        /// Keep-alive of TCP as `IDLE,INTERVAL,PROBES`, with times in seconds. It also ends dead clients that have none in MQTT.
        tcp_keepalive: Option<[u16; 3]> = |it| it.text().and_then(parse_tcp_keepalive), ["zone.$name.tcp_keepalive": Text = "none" @ NewConnections];
        /// Longest keep-alive in seconds for MQTT 5.0 clients. It replaces a longer one, and none at all; 0 is no limit.
        max_keepalive: Option<u16> = nonzero(number), ["zone.$name.max_keepalive": Integer = "0" @ NewConnections where check_between::<0, 65_535>];
        /// A connection is closed after 2 × this factor × its keep-alive without a packet.
        keepalive_backoff: f64 = read_with_parser(keepalive_backoff), ["zone.$name.keepalive_backoff": Float = "0.75"];
        /// Maximum number of subscriptions of a client; 0 is no limit.
        max_subscriptions: Option<usize> = nonzero(number), ["zone.$name.max_subscriptions": Integer = "0"];
        /// Delivers a message with the higher QoS of message and subscription.
        upgrade_qos: bool = flag, ["zone.$name.upgrade_qos": Flag = "off" @ UnlessReplicated];
        /// Maximum number of unacknowledged QoS 1 and 2 messages to a client; 0 is no limit. A higher number is faster over
        /// networks with a long delay; with a lower one less is repeated after a reconnect.
        max_inflight: Option<u16> = nonzero(read_packet_id_count), ["zone.$name.max_inflight": Integer = "32" @ UnlessReplicated];
        /// Maximum number of QoS 2 messages from a client that wait for its PUBREL; 0 is no limit.
        max_awaiting_rel: Option<u16> = nonzero(read_packet_id_count), ["zone.$name.max_awaiting_rel": Integer = "100" @ NewConnections];
        /// Time after which a QoS 2 message no longer waits for its PUBREL; 0 is never. A later repetition then arrives twice.
        await_rel_timeout: Option<Duration> = nonzero(read_whole_seconds), ["zone.$name.await_rel_timeout": Seconds = "0s"];
        /// Time after which the MQTT-SN gateway repeats an unacknowledged message. MQTT clients get it again only after a reconnect, but
        /// a full window raises `consumer_stalled` after this time. UDP needs repeats, so 0 and `infinity` mean the default.
        retry_interval: Duration = |it| if it.has_value("infinity") { Duration::ZERO } else { read_whole_seconds(it) },
            ["zone.$name.retry_interval": DurationOr["infinity"] = "30s"];
        /// Time that the session of an MQTT 3.1 or 3.1.1 client without clean session outlives its connection. A new value also
        /// holds for absent clients. With `infinity` only a shortage ends sessions, and only those that were never resumed.
        session_expiry_interval: Duration = |it| if it.has_value("infinity") { Duration::from_secs(u32::MAX.into()) } else { read_whole_seconds(it) },
            ["zone.$name.session_expiry_interval": DurationOr["infinity"] = "infinity"];
        /// Longest session expiry interval that an MQTT 5.0 client gets. Without this line there is no limit.
        max_session_expiry_interval: Option<Duration> = optional(read_whole_seconds), ["zone.$name.max_session_expiry_interval": Seconds @ NewConnections];
        /// Maximum number of messages in the queue of an absent or slow client; 0 is no limit.
        max_mqueue_len: Option<usize> = nonzero(number), ["zone.$name.max_mqueue_len": Integer = "0" @ UnlessReplicated];
        /// Maximum size of the messages in that queue; 0 is no limit. With `auto` a replicated queue may occupy a quarter of the
        /// smallest disk, and one in memory has 1GB.
        max_mqueue_bytes: Option<u64> = |it| if it.has_value("auto") { Some(AUTO_BYTES) } else { nonzero(bytes)(it) },
            ["zone.$name.max_mqueue_bytes": ByteSizeOr["auto"] = "auto" @ UnlessReplicated];
        /// Maximum number of QoS 0 messages in the queue of a session with `quorum`; 0 is no limit. The oldest are dropped.
        max_mqueue_qos0_len: Option<usize> = nonzero(number), ["zone.$name.max_mqueue_qos0_len": Integer = "10000" @ UnlessReplicated];
        /// Reaction of a full queue. `auto` holds its publishers back unless that would starve others, and drops with a `max_mqueue_len`.
        /// The other values always drop the oldest message, or never. Only sessions with `quorum` can hold publishers back.
        mqueue_overflow: OverflowPolicy = choice_converter([OverflowPolicy::Auto, OverflowPolicy::DropOldest, OverflowPolicy::Refuse]),
            ["zone.$name.mqueue_overflow": OneOf["auto", "drop_oldest", "refuse"] = "auto" @ UnlessReplicated];
        /// Priorities of topics in that queue, such as `topic/1=10,topic/2=8`. A message with a higher priority is delivered
        /// first.
        mqueue_priorities: Vec<(String, u8)> = read_with_parser(parse_topic_priorities), ["zone.$name.mqueue_priorities": Text = "none" @ UnlessReplicated];
        /// Position of topics without a priority: before or after all others.
        mqueue_default_priority: DefaultPriority = choice_converter([DefaultPriority::Highest, DefaultPriority::Lowest]),
            ["zone.$name.mqueue_default_priority": OneOf["highest", "lowest"] = "highest" @ UnlessReplicated];
        /// Queues QoS 0 messages too.
        mqueue_store_qos0: bool = flag, ["zone.$name.mqueue_store_qos0": Boolean = "true" @ UnlessReplicated];
        /// `MESSAGES|SIZE`, such as `10000|64MB`: a client loses its connection and session if more messages or bytes wait for
        /// it; 0 is no limit. `default`: only `max_mqueue_len` and the memory of the node limit them.
        force_shutdown_policy: QueueLimit = read_with_parser(queue_limit), ["zone.$name.force_shutdown_policy": Text = "default"];
        /// Prefix of every topic of a client; `%c` stands for its client id, `%u` for its user name. It may also have the `${…}`
        /// placeholders of ACL rules, such as `${client_attrs.tenant}/`. `none` is no prefix.
        mountpoint: Option<String> = |it| optional(string)(it).filter(|text| text != "none"),
            ["zone.$name.mountpoint": Text else "mqtt.mountpoint" @ NewConnections];
        /// Maximum number of messages that a client may publish in a time, such as `10,1m`.
        publish_limit: Option<Rate> = rate, ["zone.$name.publish_limit": Text];
        /// Maximum number of messages that a connection may send in a time, such as `100,10s`.
        conn_messages_in: Option<Rate> = rate, ["zone.$name.rate_limit.conn_messages_in": Text];
        /// Maximum number of bytes that a connection may send in a time, such as `100KB,10s`.
        conn_bytes_in: Option<Rate> = rate, ["zone.$name.rate_limit.conn_bytes_in": Text];
        /// Maximum number of messages of a connection that are routed in a time, such as `100,10s`.
        conn_messages_routing: Option<Rate> = rate, ["zone.$name.quota.conn_messages_routing": Text];
        /// Maximum number of messages of all connections together that are routed in a time, such as `100,10s`.
        overall_messages_routing: Option<Rate> = rate, ["zone.$name.quota.overall_messages_routing": Text];
        /// Activates the alarm `conn_congestion/CLIENTID/USERNAME` when a client reads more slowly than it gets messages.
        conn_congestion_alarm: bool = flag, ["zone.$name.conn_congestion.alarm": Flag = "off"];
        /// Time without congestion after which that alarm ends.
        conn_congestion_min_alarm_sustain_duration: Duration = duration,
            ["zone.$name.conn_congestion.min_alarm_sustain_duration": Duration = "1m"];
        /// Accepts clients that no authentication method knows. `auto`: only from this host, until the cluster has a user, a login source
        /// or a tenant. `without_username`: only if they send no user name. `false_quick_deny` refuses every client without a user name.
        allow_anonymous: AnonymousPolicy = choice_converter([AnonymousPolicy::Auto, AnonymousPolicy::Allow, AnonymousPolicy::Deny, AnonymousPolicy::QuickDeny, AnonymousPolicy::WithoutUsername]),
            ["zone.$name.allow_anonymous": OneOf["auto", "true", "false", "false_quick_deny", "without_username"] else "allow_anonymous" = "auto" @ NewConnections];
        /// Answer to a publish or subscribe that no access rule matches. `auto` allows until the first allowing rule or ACL source exists,
        /// and denies from then on. A rule of a tenant counts for that tenant alone, and a rule for `$` topics does not count.
        acl_nomatch: Option<Verdict> = choice_converter([None, Some(Verdict::Allow), Some(Verdict::Deny)]),
            ["zone.$name.acl_nomatch": OneOf["auto", "allow", "deny"] else "acl_nomatch" = "auto"];
        /// The ACL's check of reading. `auto`: each filter of a SUBSCRIBE, and no denied topic arrives by a wider filter. `subscribe`: only the
        /// filters. `delivery`: no filter, but each message needs an allowing rule before any back end. `both`: each filter and each
        /// message needs one.
        acl_read_check: ReadCheck = choice_converter([ReadCheck::Auto, ReadCheck::Subscribe, ReadCheck::Delivery, ReadCheck::Both]),
            ["zone.$name.acl_read_check": OneOf["auto", "subscribe", "delivery", "both"] else "acl_read_check" = "auto"];
        /// Reaction to a packet that an access rule denies: ignore the packet, or disconnect the client. `auto` disconnects only for a
        /// message of QoS 1 or 2 before MQTT 5.0, whose acknowledgement cannot say no.
        acl_deny_action: DenyAction = choice_converter([DenyAction::Auto, DenyAction::Ignore, DenyAction::Disconnect]),
            ["zone.$name.acl_deny_action": OneOf["auto", "ignore", "disconnect"] else "acl_deny_action" = "auto"];
        /// Topic filters, separated by commas, for which decisions of the access rules are never cached.
        acl_cache_excludes: Vec<String> = read_with_parser(parse_filters),
            ["zone.$name.acl_cache_excludes": Text else "acl_cache_excludes" = "none"];
        /// The meaning of placeholders in access rules and in the mountpoint.
        placeholders: PlaceholderRules = read_placeholder_rules, {
            /// Lets `%c` and `%u` stand for the client id and the user name, in the topics of access rules and in mountpoints.
            /// With `off` they are plain text, and only `${clientid}` and `${username}` are placeholders.
            "zone.$name.acl_percent_placeholders": Flag else "acl_percent_placeholders" = "on";
            /// Lets a name with `/` fill a placeholder of a rule that allows, or one of a mountpoint. The client `a/b`
            /// then shares topics with the client `a`.
            "zone.$name.acl_placeholder_slashes": Flag else "acl_placeholder_slashes" = "off";
        };
        /// Attributes that each client gets before its authentication, as `NAME=EXPRESSION` with commas between them, such
        /// as `tenant=nth(1, tokens(username, '-')), device=cn`.
        client_attrs: Vec<(String, Expression)> = read_with_parser(parse_assignments),
            ["zone.$name.client_attrs": Text else "mqtt.client_attrs" = "none" @ NewConnections];
        /// An expression that replaces the client id of an MQTT client, such as `concat([client_attrs.tenant, ':', clientid])`.
        /// The client keeps its own id if the result is empty.
        clientid_override: Option<Expression> = read_with_parser(parse_optional_expression),
            ["zone.$name.clientid_override": Text else "mqtt.clientid_override" = "none" @ NewConnections];
        /// Largest packet that a client may send, in bytes; 0 and `256MB` are no limit. A CONNECT of more than 64 KiB is always
        /// refused.
        max_packet_size: Option<u32> = packet_size, ["zone.$name.max_packet_size": ByteSize else "mqtt.max_packet_size" = "1MB" @ UnlessAnnounced];
        /// Maximum length of a client id, in characters.
        max_clientid_len: usize = number,
            ["zone.$name.max_clientid_len": Integer else "mqtt.max_clientid_len" = "65535" @ NewConnections where check_between::<1, 65_535>];
        /// Accepts clients without a client id, and assigns them one.
        allow_empty_clientid: bool = flag, ["zone.$name.allow_empty_clientid": Boolean = "true" @ NewConnections];
        /// Text with which the client id in a CONNECT must begin. Other clients are refused.
        clientid_prefix: Option<String> = optional(string), ["zone.$name.clientid_prefix": Text else "mqtt.clientid_prefix" @ NewConnections];
        /// Versions of MQTT that are refused, separated by commas: `3.1`, `3.1.1`, `5.0`. Clients of gateways count as 5.0.
        refused_protocol_levels: Vec<u8> = read_with_parser(parse_protocol_levels), ["zone.$name.refused_mqtt_versions": Text = "none" @ NewConnections];
        /// Maximum number of levels in a topic or filter; 0 is no limit.
        max_topic_levels: Option<u16> = topic_levels,
            ["zone.$name.max_topic_levels": Integer else "mqtt.max_topic_levels" = "128" where check_not_negative];
        /// Highest QoS with which a client may publish.
        max_qos_allowed: u8 = read_with_parser(parse_qos),
            ["zone.$name.max_qos_allowed": Integer else "mqtt.max_qos_allowed" = "2" @ UnlessAnnounced where check_between::<0, 2>];
        /// Largest topic alias that a client may use; 0 forbids topic aliases.
        max_topic_alias: u16 = number,
            ["zone.$name.max_topic_alias": Integer else "mqtt.max_topic_alias" = "65535" @ NewConnections where check_between::<0, 65_535>];
        /// Allows clients to publish retained messages.
        retain_available: bool = flag, ["zone.$name.retain_available": Boolean else "mqtt.retain_available" = "true" @ UnlessAnnounced];
        /// Allows subscriptions with wildcards.
        wildcard_subscription: bool = flag, ["zone.$name.wildcard_subscription": Boolean else "mqtt.wildcard_subscription" = "true" @ UnlessAnnounced];
        /// Allows shared subscriptions (`$share/…`, `$queue/…`).
        shared_subscription: bool = flag, ["zone.$name.shared_subscription": Boolean else "mqtt.shared_subscription" = "true" @ UnlessAnnounced];
        /// Where sessions are that outlive their connection: in `memory`, or on the disks of the cluster (`quorum`), so that they
        /// survive their node. A message for them is acknowledged when it is there. `local` is an older word, and means `quorum`.
        session_durability: SessionDurability = choice_converter([SessionDurability::Memory, SessionDurability::Quorum, SessionDurability::Quorum]),
            ["zone.$name.session_durability": OneOf["memory", "local", "quorum"] else "mqtt.session_durability" = "quorum" @ Restart];
        /// Time that a client waits for a quorum of disks. After that it is refused with 0x97, or its connection ends, so that it tries
        /// again. `auto` is 5 s without a quorum, 30 s for a stalled disk or an election, and as long as one of two nodes needs to go on
        /// alone.
        session_quorum_wait: Option<Duration> = |it| (!it.has_value("auto")).then(|| duration(it)),
            ["zone.$name.session_quorum_wait": DurationOr["auto"] else "mqtt.session_quorum_wait" = "auto"];
        /// Allows exclusive subscriptions (`$exclusive/…`): only one client of the cluster can have such a filter at a time.
        exclusive_subscription: bool = flag,
            ["zone.$name.exclusive_subscription": Boolean else "mqtt.exclusive_subscription" = "false"];
        /// Does not deliver a client's own messages to it, as No Local of MQTT 5.0 does.
        ignore_loop_deliver: bool = flag, ["zone.$name.ignore_loop_deliver": Boolean else "mqtt.ignore_loop_deliver" = "false" @ NewConnections];
        /// Refuses client ids and user names with characters that MQTT advises against, such as control characters. Topics never have them.
        strict_mode: bool = flag, ["zone.$name.strict_mode": Boolean = "false" else "mqtt.strict_mode" = "false"];
        /// Response information for MQTT 5.0 clients that request it.
        response_information: Option<String> = optional(string),
            ["zone.$name.response_information": Text else "mqtt.response_information" @ NewConnections];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Zone::rows(), IGNORED.to_vec()].concat()
}

/// The size `auto` of a queue or a stream. The Raft log has this number, which is no limit before machine version 6.
pub const AUTO_BYTES: u64 = 1 << 48;
/// The meaning of `auto` for a queue in memory.
const AUTO_BYTES_IN_MEMORY: u64 = 1 << 30;

/// The meaning of `auto` on a disk of this size. Messages take up to twice their size there, and so a quarter of the disk.
pub fn queue_room(disk_size: u64) -> u64 {
    (disk_size / 8).clamp(1, AUTO_BYTES)
}

/// Zones by name.
pub type Zones = BTreeMap<String, Arc<Zone>>;

/// Reads each zone that a `zone.` key or a listener refers to, and the zone `""` for listeners without a zone.
pub(super) fn read_zones<'a>(reader: &Reader, of_listeners: impl Iterator<Item = &'a str>) -> Zones {
    let mut names: BTreeSet<String> = of_listeners.chain([""]).map(str::to_owned).collect();
    names.extend(reader.values.names_under_prefix("zone").iter().map(|word| word.replace("\\.", ".")));
    names.into_iter().map(|name| (name.clone(), Arc::new(Zone::read_by_name(reader, &name)))).collect()
}

impl Zone {
    /// Returns the key of one of its settings, such as `zone.external.enable_acl`.
    pub fn key(&self, setting: &str) -> String {
        format!("zone.{}.{setting}", self.name.replace('.', "\\."))
    }

    pub(super) fn read_by_name(reader: &Reader, name: &str) -> Zone {
        // The unnamed zone has no settings of its own, so it is read under the name ".", which matches no key.
        let word = if name.is_empty() { ".".to_owned() } else { name.replace('.', "\\.") };
        Zone::read(&reader.with_scope(&["zone", &word]), name)
    }

    /// Returns the zone for an open connection that began under the settings `before`. Settings that cannot change for that
    /// connection (see `Applies`) keep their old values.
    pub fn for_connection(&self, before: &Zone, fixed: FixedSettingReasons) -> Zone {
        let announced = if fixed.are_announced { before } else { self };
        let replicated = if fixed.are_replicated { before } else { self };
        Zone {
            // Keep the old list of sources, because an authentication in progress holds an index into it.
            auth_sources: before.auth_sources.clone(),
            server_keepalive: before.server_keepalive,
            tcp_keepalive: before.tcp_keepalive,
            max_keepalive: before.max_keepalive,
            max_session_expiry_interval: before.max_session_expiry_interval,
            max_awaiting_rel: before.max_awaiting_rel,
            max_topic_alias: before.max_topic_alias,
            mountpoint: before.mountpoint.clone(),
            ignore_loop_deliver: before.ignore_loop_deliver,
            session_durability: before.session_durability,

            max_packet_size: announced.max_packet_size,
            max_qos_allowed: announced.max_qos_allowed,
            retain_available: announced.retain_available,
            wildcard_subscription: announced.wildcard_subscription,
            shared_subscription: announced.shared_subscription,

            enable_ban: replicated.enable_ban,
            upgrade_qos: replicated.upgrade_qos,
            max_inflight: replicated.max_inflight,
            max_mqueue_len: replicated.max_mqueue_len,
            max_mqueue_bytes: replicated.max_mqueue_bytes,
            max_mqueue_qos0_len: replicated.max_mqueue_qos0_len,
            mqueue_overflow: replicated.mqueue_overflow,
            mqueue_priorities: replicated.mqueue_priorities.clone(),
            mqueue_default_priority: replicated.mqueue_default_priority,
            mqueue_store_qos0: replicated.mqueue_store_qos0,
            ..self.clone()
        }
    }

    /// Returns `max_mqueue_bytes` for a queue in memory.
    #[inline]
    pub fn mqueue_bytes_in_memory(&self) -> Option<u64> {
        self.max_mqueue_bytes.map(|max| if max == AUTO_BYTES { AUTO_BYTES_IN_MEMORY } else { max })
    }

    /// Returns the keep-alive in seconds of an MQTT 5.0 client that has asked for `asked`.
    pub fn granted_keepalive(&self, asked: u16) -> u16 {
        self.server_keepalive.or(self.max_keepalive.filter(|max| asked == 0 || asked > *max)).unwrap_or(asked)
    }

    /// Returns the session expiry interval in seconds of an MQTT 5.0 client that has asked for `asked`.
    pub fn granted_session_expiry(&self, asked: u32) -> u32 {
        let max = self.max_session_expiry_interval.and_then(|max| u32::try_from(max.as_secs()).ok());
        max.map_or(asked, |max| asked.min(max))
    }

    /// Returns true if each message to a client needs a rule that allows it.
    #[inline]
    pub fn checks_deliveries(&self) -> bool {
        matches!(self.acl_read_check, ReadCheck::Delivery | ReadCheck::Both) && self.enable_acl
    }

    /// Returns true if the number of routed messages is limited.
    pub fn has_routing_quota(&self) -> bool {
        self.conn_messages_routing.is_some() || self.overall_messages_routing.is_some()
    }
}

impl Default for Zone {
    /// Returns a zone for tests and simulations. As in EMQ X 4.4 it admits everybody, and has short queues in memory for two hours.
    fn default() -> Self {
        const LINES: &str = "allow_anonymous = true\nacl_nomatch = allow\nmqtt.session_durability = memory\n\
            zone.external.max_mqueue_len = 1000\nzone.external.max_mqueue_bytes = 0\n\
            zone.external.session_expiry_interval = 2h\n";
        static EXTERNAL: LazyLock<Zone> =
            LazyLock::new(|| Zone::read_by_name(&Reader::from_values(&Values::parse([("", LINES)])), "external"));
        EXTERNAL.clone()
    }
}

/// The reasons why some zone settings cannot change for an open connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct FixedSettingReasons {
    /// An MQTT 5.0 CONNACK has announced the values to the client.
    pub are_announced: bool,
    /// The values are stored with the session in the Raft log.
    pub are_replicated: bool,
}

/// The meaning of placeholders in the topics of access rules and in mountpoints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PlaceholderRules {
    /// True if `%c` and `%u` are placeholders.
    pub has_percent_forms: bool,
    /// True if a value may have a `/` that the client has chosen.
    pub allows_slashes: bool,
}

impl Default for PlaceholderRules {
    fn default() -> Self {
        PlaceholderRules { has_percent_forms: true, allows_slashes: false }
    }
}

/// Treatment of clients that no authentication method knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnonymousPolicy {
    /// Local clients are accepted until the cluster has its first login.
    Auto,
    /// Anonymous clients are accepted.
    Allow,
    /// Anonymous clients are refused.
    Deny,
    /// Like `Deny`, and clients without a user name are refused before any authentication method is asked.
    QuickDeny,
    /// Anonymous clients are accepted only if they have no user name, or an empty one.
    WithoutUsername,
}

/// Result of an ACL check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Allow,
    Deny,
}

/// The time at which the ACL decides whether a client may read a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadCheck {
    /// At the SUBSCRIBE, and at the delivery for a client to which a rule denies a part of a filter.
    Auto,
    /// At the SUBSCRIBE, for its filters.
    Subscribe,
    /// At the delivery of each message, for its topic.
    Delivery,
    /// At both times.
    Both,
}

/// Where persistent sessions are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionDurability {
    /// In memory only.
    Memory,
    /// On a quorum of the disks of the cluster.
    Quorum,
}

/// Behaviour of a full message queue when another message arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OverflowPolicy {
    /// The publisher is held back, unless that would starve others (decisions/memory.md#why-a-full-queue-holds-its-publishers). With a limit by count
    /// it is `DropOldest`.
    Auto,
    /// The oldest message is dropped.
    DropOldest,
    /// The publisher is refused.
    Refuse,
}

/// Reaction to a packet that an access rule denies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DenyAction {
    /// Like `Ignore`, but the client is disconnected instead of getting an acknowledgement without an error code.
    Auto,
    /// The packet is ignored. The client gets an error code if the protocol has one.
    Ignore,
    /// The client is disconnected.
    Disconnect,
}

/// The queue priority of topics that have no configured priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultPriority {
    /// Higher than all configured priorities.
    Highest,
    /// Lower than all configured priorities.
    Lowest,
}

/// Limits on the messages queued for a client. If a limit is exceeded, the client loses its connection and session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueLimit {
    /// Maximum number of messages.
    pub messages: Option<usize>,
    /// Maximum size of all messages together, in bytes.
    pub bytes: Option<usize>,
}

fn read_whole_seconds(setting: &Setting) -> Duration {
    Duration::from_secs(duration(setting).as_millis().div_ceil(1000) as u64)
}

/// Reads a count of packet identifiers, capped at the 65,535 that MQTT has.
fn read_packet_id_count(setting: &Setting) -> u16 {
    number::<u32>(setting).try_into().unwrap_or(u16::MAX)
}

/// Reads the maximum number of topic levels. A value above 65,535 means no limit, as no topic has that many levels.
fn topic_levels(setting: &Setting) -> Option<u16> {
    nonzero(number::<usize>)(setting)?.try_into().ok()
}

/// Reads the maximum packet size. 256 MB or more means no limit, as the MQTT length field cannot exceed that.
fn packet_size(setting: &Setting) -> Option<u32> {
    u32::try_from(bytes(setting)).ok().filter(|bytes| (1..256 << 20).contains(bytes))
}

/// Turns a text parser into a function that reads a setting.
fn read_with_parser<T: Default>(parse: fn(&str) -> Result<T, String>) -> impl Fn(&Setting) -> T {
    move |setting| setting.parse(parse).unwrap_or_default()
}

fn parse_qos(text: &str) -> Result<u8, String> {
    let qos = value::number(text)?;
    if qos <= 2 { Ok(qos) } else { Err("must be 0 to 2".to_owned()) }
}

/// Parses versions of MQTT, or `none`, into their protocol levels.
fn parse_protocol_levels(text: &str) -> Result<Vec<u8>, String> {
    let level = |version: &String| {
        (3..).zip(["3.1", "3.1.1", "5.0"]).find(|(_, it)| *it == version.as_str()).map(|(level, _)| level)
    };
    let levels: Option<_> = value::split_list(text).iter().filter(|word| *word != "none").map(level).collect();
    levels.ok_or_else(|| "the versions are 3.1, 3.1.1 and 5.0".to_owned())
}

fn keepalive_backoff(text: &str) -> Result<f64, String> {
    let factor = value::float(text)?;
    if factor > 0.5 { Ok(factor) } else { Err("must be greater than 0.5".to_owned()) }
}

fn parse_optional_expression(text: &str) -> Result<Option<Expression>, String> {
    (text != "none").then(|| Expression::parse(text)).transpose()
}

/// Parses topic filters with commas between them, or `none`.
fn parse_filters(text: &str) -> Result<Vec<String>, String> {
    Ok(text
        .split(',')
        .map(str::trim)
        .filter(|filter| !filter.is_empty() && text != "none")
        .map(str::to_owned)
        .collect())
}

fn read_placeholder_rules([percent, slashes]: &[Setting; 2]) -> PlaceholderRules {
    PlaceholderRules { has_percent_forms: flag(percent), allows_slashes: flag(slashes) }
}

/// Parses `topic/1=10,topic/2=8`, or `none`.
fn parse_topic_priorities(text: &str) -> Result<Vec<(String, u8)>, String> {
    if text == "none" {
        return Ok(Vec::new());
    }
    // Blanks are allowed around `=` and between pairs.
    let text = text.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    let (mut priorities, mut invalid) = (Vec::new(), Vec::new());
    for pair in value::split_list(&text) {
        match pair.rsplit_once('=').map(|(topic, priority)| (topic, priority.parse())) {
            Some((topic, Ok(priority))) => priorities.push((topic.to_owned(), priority)),
            _ => invalid.push(format!("\"{pair}\"")),
        }
    }
    if invalid.is_empty() {
        return Ok(priorities);
    }
    Err(format!("{} is not topic=priority with a priority of 0 to 255", invalid.join(", ")))
}

/// Parses `10000|64MB`, where 0 and negative numbers are no limit, or `default`.
fn queue_limit(text: &str) -> Result<QueueLimit, String> {
    if text == "default" {
        return Ok(QueueLimit::default());
    }
    let limit = |number: Option<usize>| number.filter(|number| *number > 0);
    let parsed = text.split_once('|').and_then(|(messages, bytes)| {
        let messages = limit(value::integer(messages.trim()).ok()?.try_into().ok());
        let bytes = limit(value::byte_size(bytes.trim()).ok()?.try_into().ok());
        Some(QueueLimit { messages, bytes })
    });
    parsed.ok_or_else(|| format!("\"{text}\" is not MESSAGES|SIZE such as 10000|64MB"))
}

/// Returns the idle time, the interval and the number of probes, within the bounds of Linux.
fn parse_tcp_keepalive(text: &str) -> Option<[u16; 3]> {
    let numbers =
        text.trim_matches('"').split(',').map(|it| it.trim().parse().ok().filter(|it| (1..=32_767).contains(it)));
    match numbers.collect::<Option<Vec<u16>>>()?[..] {
        [idle, interval, probes @ ..=127] => Some([idle, interval, probes]),
        _ => None,
    }
}

/// Returns a warning for each line of a zone that has no effect. An invalid `tcp_keepalive` is no error, because EMQ X accepts any text.
pub(crate) fn warnings(values: &Values) -> Vec<String> {
    let is_invalid = |text: &str| !["none", "off", "false", "0"].contains(&text) && parse_tcp_keepalive(text).is_none();
    let mut lines = Vec::new();
    for zone in values.names_under_prefix("zone") {
        let own = |setting| values.text(&format!("zone.{zone}.{setting}"));
        if own("tcp_keepalive").is_some_and(is_invalid) {
            lines.push(format!("zone.{zone}.tcp_keepalive has no effect: it is neither none nor IDLE,INTERVAL,PROBES such as 240,30,5, from 1,1,1 to 32767,32767,127"));
        }
        let durability = own("session_durability").or(values.text("mqtt.session_durability"));
        if own("mqueue_overflow") == Some("refuse") && durability == Some("memory") {
            lines.push(format!("zone.{zone}.mqueue_overflow = refuse has no effect without session_durability = quorum: a full queue drops its oldest message"));
        }
    }
    lines
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "zone.$name.enable_stats": Flag = "off" => NoEffect("statistics are always kept; they cost nothing");
    "zone.$name.latency_samples": Integer = "10" => Later("latencies are not measured yet");
    "zone.$name.force_gc_policy": Text => NoEffect("there is no garbage to collect");
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Applies, Origin};

    #[test]
    fn a_connection_takes_a_new_value_as_its_row_says() {
        let texts = "on false 1 7s 1KB 0.9 1,1s 1|1 t=1 file allow disconnect refuse lowest memory quorum both off";
        let before = Zone::read_by_name(&Reader::from_values(&Values::default()), "z");
        for row in Zone::rows() {
            let with = |text: &str| {
                let mut values = Values::default();
                values.entries.insert(row.key.replace("$name", "z"), (text.into(), Origin::Variable(String::new())));
                Zone::read_by_name(&Reader::from_values(&values), "z")
            };
            for (are_announced, are_replicated) in [(true, false), (false, true)] {
                let is_taken = match row.applies {
                    Applies::AtOnce => true,
                    Applies::UnlessAnnounced => !are_announced,
                    Applies::UnlessReplicated => !are_replicated,
                    Applies::Restart => false,
                    // Most of these are not read after the login.
                    Applies::NewConnections => continue,
                };
                let after = texts.split(' ').map(with).find(|zone| *zone != before).expect(row.key);
                let zone = after.for_connection(&before, FixedSettingReasons { are_announced, are_replicated });
                assert_eq!(&zone, if is_taken { &after } else { &before }, "{}", row.key);
            }
        }
    }

    #[test]
    fn the_default_is_the_zone_external_of_4_4() {
        let zone = Zone::default();
        assert_eq!((&*zone.name, zone.max_inflight, zone.max_awaiting_rel), ("external", Some(32), Some(100)));
        assert_eq!((zone.max_packet_size, zone.max_topic_levels), (Some(1 << 20), Some(128)));
        assert_eq!((zone.allow_anonymous, zone.acl_nomatch), (AnonymousPolicy::Allow, Some(Verdict::Allow)));
        assert!(zone.enable_acl && zone.enable_ban && !zone.ignore_loop_deliver);
        assert_eq!(zone.max_subscriptions, None);
    }
}
