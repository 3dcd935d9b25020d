//! The settings of a zone: limits and rules for the clients of its listeners.
//!
//! Each setting is declared once, as a row: a doc comment, the field of [`Zone`] with its type and parser, the type of the setting, and the key
//! with `= default` and `ships` as in [`rows!`]. Rows of `ACCESS` and `MQTT` declare with `else` the key that counts for all zones without a
//! line of their own. From the rows come the structure, its default, the check of a configuration, and the reference page.

use std::sync::LazyLock;
use std::time::Duration;

use super::settings::{SOURCES, source_name, source_words};
use super::table::Kind::{ByteSize, Flag, Float, Integer, OneOf, Seconds, Text};
use super::table::{Effect, Kind, Row, first, rows};
use super::value::{self, Rate};

macro_rules! zone {
    (
        $own:ident {$(
            $(#[doc = $doc:literal])+
            $field:ident: $type:ty = $parser:ident, $kind:expr,
            $key:literal $(= $default:literal)? $(ships $($ships:literal)+)?;
        )*}
        $($general:ident {$(
            $(#[doc = $general_doc:literal])+
            $general_field:ident: $general_type:ty = $general_parser:ident, $general_kind:expr,
            $zone_key:literal $(= $zone_default:literal)? $(ships $($zone_ships:literal)+)?
            else $general_key:literal $(= $general_default:literal)? $(ships $($general_ships:literal)+)?;
        )*})*
    ) => {
        /// The settings of a zone. A limit of `None` is no limit.
        #[derive(Debug, Clone, PartialEq)]
        pub struct Zone {
            /// Name of the zone; empty for listeners without a zone.
            pub name: String,
            $($(#[doc = $doc])+ pub $field: $type,)*
            $($($(#[doc = $general_doc])+ pub $general_field: $general_type,)*)*
        }

        /// Settings of one zone.
        pub(crate) const $own: &[Row] = &[
            $(row!($key, $kind, [$($default)?], [$($($ships),+)?], [$($doc),+]),)*
            $($(row!(
                $zone_key, $general_kind, [$($zone_default)?], [$($($zone_ships),+)?],
                [concat!("`", $general_key, "` for this zone.")]
            ),)*)*
        ];
        $(
            /// Settings for all zones without a line of their own.
            pub(crate) const $general: &[Row] = &[$(row!(
                $general_key, $general_kind, [$($general_default)?], [$($($general_ships),+)?], [$($general_doc),+]
            ),)*];
        )*

        impl Zone {
            /// Reads the settings of a zone.
            pub(crate) fn read(name: String, source: &mut impl Source) -> Self {
                Self {
                    name,
                    $($field: setting(source, $key, None, $parser),)*
                    $($($general_field: setting(source, $zone_key, Some($general_key), $general_parser),)*)*
                }
            }
        }
    };
}

macro_rules! row {
    ($key:expr, $kind:expr, [$($default:expr)?], [$($ships:expr),*], [$($doc:expr),+]) => {
        Row {
            key: $key,
            kind: $kind,
            default: first(&[$($default)?]),
            ships: &[$($ships),*],
            effect: Effect::Works,
            doc: &[$($doc),+],
        }
    };
}

zone! {
    ROWS {
        /// Checks the access rules for the clients of this zone.
        enable_acl: bool = flag, Flag,
            "zone.$name.enable_acl" = "off" ships "zone.external.enable_acl = on" "zone.internal.enable_acl = off";
        /// Refuses banned clients.
        enable_ban: bool = flag, Flag,
            "zone.$name.enable_ban" = "off" ships "zone.external.enable_ban = on";
        /// Bans clients that connect too often (`flapping_detect_policy`).
        enable_flapping_detect: bool = flag, Flag,
            "zone.$name.enable_flapping_detect" = "off" ships "zone.external.enable_flapping_detect = off" "zone.internal.enable_flapping_detect = off";
        /// Ignores user names and passwords: `allow_anonymous` alone accepts or refuses all clients of this zone.
        bypass_auth_plugins: bool = truth, TRUTH,
            "zone.$name.bypass_auth_plugins" = "false" ships "zone.internal.bypass_auth_plugins = true";
        /// The only systems that are asked whether a client of this zone may connect, in this order, with the names of
        /// `auth_order`. Without a name all are asked.
        auth_sources: Vec<String> = sources, Text,
            "zone.$name.auth_sources" = "none";
        /// The same for rights to publish and subscribe, with the names of `acl_order`.
        acl_sources: Vec<String> = sources, Text,
            "zone.$name.acl_sources" = "none";
        /// Uses the user name as client id.
        use_username_as_clientid: bool = truth, TRUTH,
            "zone.$name.use_username_as_clientid" = "false" ships "zone.external.use_username_as_clientid = false";
        /// Maximum time until a new connection has sent its CONNECT.
        idle_timeout: Duration = duration, Kind::Duration,
            "zone.$name.idle_timeout" = "15s" ships "zone.external.idle_timeout = 15s";
        /// Keep-alive in seconds that replaces the one an MQTT 5.0 client asks for.
        server_keepalive: Option<u16> = optional_number, Integer,
            "zone.$name.server_keepalive";
        /// A connection is closed after 2 × this factor × its keep-alive without a packet.
        keepalive_backoff: f64 = keepalive_backoff, Float,
            "zone.$name.keepalive_backoff" = "0.75" ships "zone.external.keepalive_backoff = 0.75";
        /// Maximum number of subscriptions of a client; 0 is no limit.
        max_subscriptions: Option<usize> = limit, Integer,
            "zone.$name.max_subscriptions" = "0" ships "zone.external.max_subscriptions = 0" "zone.internal.max_subscriptions = 0";
        /// Delivers a message with the higher QoS of message and subscription.
        upgrade_qos: bool = flag, Flag,
            "zone.$name.upgrade_qos" = "off" ships "zone.external.upgrade_qos = off";
        /// Maximum number of unacknowledged QoS 1 and 2 messages to a client; 0 is no limit. A higher number is faster over
        /// networks with a long delay; with a lower one less is repeated after a reconnect.
        max_inflight: Option<u16> = packet_ids, Integer,
            "zone.$name.max_inflight" = "0" ships "zone.external.max_inflight = 32" "zone.internal.max_inflight = 128";
        /// Maximum number of QoS 2 messages from a client that wait for its PUBREL; 0 is no limit.
        max_awaiting_rel: Option<u16> = packet_ids, Integer,
            "zone.$name.max_awaiting_rel" = "0" ships "zone.external.max_awaiting_rel = 100" "zone.internal.max_awaiting_rel = 1000";
        /// Time after which a QoS 2 message no longer waits for its PUBREL.
        await_rel_timeout: Option<Duration> = time_limit, Seconds,
            "zone.$name.await_rel_timeout" = "300s" ships "zone.external.await_rel_timeout = 300s";
        /// Time that the session of an MQTT 3.1 or 3.1.1 client without clean session outlives its connection.
        session_expiry_interval: Duration = seconds, Seconds,
            "zone.$name.session_expiry_interval" = "2h" ships "zone.external.session_expiry_interval = 2h";
        /// Maximum number of messages in the queue of an absent or slow client; 0 is no limit.
        max_mqueue_len: Option<usize> = limit, Integer,
            "zone.$name.max_mqueue_len" = "1000" ships "zone.external.max_mqueue_len = 0" "zone.internal.max_mqueue_len = 0";
        /// Maximum size of the messages in that queue; 0 is no limit.
        max_mqueue_bytes: Option<u64> = size_limit, ByteSize,
            "zone.$name.max_mqueue_bytes" = "0" ships "zone.external.max_mqueue_bytes = 1GB" "zone.internal.max_mqueue_bytes = 1GB";
        /// Reaction of a full queue: drop its oldest message, or refuse publishers. Only sessions with `quorum` can refuse.
        mqueue_overflow: Overflow = overflow, OneOf(&["drop_oldest", "refuse"]),
            "zone.$name.mqueue_overflow" = "drop_oldest";
        /// Priorities of topics in that queue, such as `topic/1=10,topic/2=8`. A message with a higher priority is delivered
        /// first.
        mqueue_priorities: Vec<(String, u8)> = priorities, Text,
            "zone.$name.mqueue_priorities" = "none" ships "zone.external.mqueue_priorities = none";
        /// Place of topics without a priority: before or after all others.
        mqueue_default_priority: DefaultPriority = default_priority, OneOf(&["highest", "lowest"]),
            "zone.$name.mqueue_default_priority" = "lowest" ships "zone.external.mqueue_default_priority = highest";
        /// Queues QoS 0 messages too.
        mqueue_store_qos0: bool = truth, TRUTH,
            "zone.$name.mqueue_store_qos0" = "true" ships "zone.external.mqueue_store_qos0 = true" "zone.internal.mqueue_store_qos0 = true";
        /// `MESSAGES|SIZE`, such as `10000|64MB`: a client loses its connection and session if more messages or bytes wait for
        /// it; 0 is no limit. `default`: only `max_mqueue_len` and the memory of the node limit them.
        force_shutdown_policy: QueueLimit = queue_limit, Text,
            "zone.$name.force_shutdown_policy" = "default";
        /// Prefix of every topic of a client; `%c` stands for its client id, `%u` for its user name.
        mountpoint: Option<String> = text, Text,
            "zone.$name.mountpoint";
        /// Maximum number of messages that a client may publish in a time, such as `10,1m`.
        publish_limit: Option<Rate> = rate, Text,
            "zone.$name.publish_limit";
        /// Maximum number of messages that a connection may send in a time, such as `100,10s`.
        conn_messages_in: Option<Rate> = rate, Text,
            "zone.$name.rate_limit.conn_messages_in";
        /// Maximum number of bytes that a connection may send in a time, such as `100KB,10s`.
        conn_bytes_in: Option<Rate> = rate, Text,
            "zone.$name.rate_limit.conn_bytes_in";
        /// Maximum number of messages of a connection that are routed in a time, such as `100,10s`.
        conn_messages_routing: Option<Rate> = rate, Text,
            "zone.$name.quota.conn_messages_routing";
        /// Maximum number of messages of all connections together that are routed in a time, such as `100,10s`.
        overall_messages_routing: Option<Rate> = rate, Text,
            "zone.$name.quota.overall_messages_routing";
        /// Activates the alarm `conn_congestion/CLIENTID/USERNAME` when a client reads more slowly than it gets messages.
        conn_congestion_alarm: bool = flag, Flag,
            "zone.$name.conn_congestion.alarm" = "off";
        /// Time without congestion after which that alarm ends.
        conn_congestion_min_alarm_sustain_duration: Duration = duration, Kind::Duration,
            "zone.$name.conn_congestion.min_alarm_sustain_duration" = "1m";
    }
    ACCESS {
        /// Accepts clients that no login method knows. `false_quick_deny` also refuses every client without a user name, even if
        /// its client id has a password.
        allow_anonymous: Anonymous = anonymous, OneOf(&["true", "false", "false_quick_deny"]),
            "zone.$name.allow_anonymous" ships "zone.internal.allow_anonymous = true"
            else "allow_anonymous" = "false" ships "true";
        /// Answer to a publish or subscribe that no access rule matches.
        acl_nomatch: Verdict = verdict, OneOf(&["allow", "deny"]),
            "zone.$name.acl_nomatch"
            else "acl_nomatch" = "deny" ships "allow";
        /// Reaction to a packet that an access rule denies: ignore the packet, or disconnect the client.
        acl_deny_action: DenyAction = deny_action, OneOf(&["ignore", "disconnect"]),
            "zone.$name.acl_deny_action" = "ignore" ships "zone.external.acl_deny_action = ignore" "zone.internal.acl_deny_action = ignore"
            else "acl_deny_action" = "ignore" ships "ignore";
    }
    MQTT {
        /// Largest packet that a client may send, in bytes; 0 and `256MB` are no limit. A CONNECT of more than 64 KiB is always
        /// refused.
        max_packet_size: Option<u32> = packet_size, ByteSize,
            "zone.$name.max_packet_size"
            else "mqtt.max_packet_size" = "1MB" ships "1MB";
        /// Maximum length of a client id, in characters.
        max_clientid_len: usize = number, Integer,
            "zone.$name.max_clientid_len"
            else "mqtt.max_clientid_len" = "65535" ships "65535";
        /// Maximum number of levels in a topic or filter; 0 is no limit.
        max_topic_levels: Option<u16> = topic_levels, Integer,
            "zone.$name.max_topic_levels"
            else "mqtt.max_topic_levels" = "128" ships "128";
        /// Highest QoS with which a client may publish.
        max_qos_allowed: u8 = qos, Integer,
            "zone.$name.max_qos_allowed"
            else "mqtt.max_qos_allowed" = "2" ships "2";
        /// Largest topic alias that a client may use; 0 forbids topic aliases.
        max_topic_alias: u16 = number, Integer,
            "zone.$name.max_topic_alias"
            else "mqtt.max_topic_alias" = "65535" ships "65535";
        /// Allows clients to publish retained messages.
        retain_available: bool = truth, TRUTH,
            "zone.$name.retain_available"
            else "mqtt.retain_available" = "true" ships "true";
        /// Allows subscriptions with wildcards.
        wildcard_subscription: bool = truth, TRUTH,
            "zone.$name.wildcard_subscription"
            else "mqtt.wildcard_subscription" = "true" ships "true";
        /// Allows shared subscriptions (`$share/…`, `$queue/…`).
        shared_subscription: bool = truth, TRUTH,
            "zone.$name.shared_subscription"
            else "mqtt.shared_subscription" = "true" ships "true";
        /// Where sessions are that outlive their connection: in `memory`; on the disk of their node too (`local`), which has them
        /// again after a crash; or on the disks of the cluster (`quorum`), so that they survive their node. A message for them is
        /// acknowledged when it is there.
        session_durability: SessionDurability = session_durability, OneOf(&["memory", "local", "quorum"]),
            "zone.$name.session_durability"
            else "mqtt.session_durability" = "memory" ships "quorum";
        /// Time that a client waits for an answer because a session is not on disk yet. After that it is refused with 0x97, or its
        /// connection ends without the answer, so that it tries again.
        session_quorum_wait: Duration = duration, Kind::Duration,
            "zone.$name.session_quorum_wait"
            else "mqtt.session_quorum_wait" = "5s";
        /// Allows exclusive subscriptions (`$exclusive/…`): only one client of the cluster can have such a filter at a time.
        exclusive_subscription: bool = truth, TRUTH,
            "zone.$name.exclusive_subscription"
            else "mqtt.exclusive_subscription" = "false" ships "false";
        /// Does not deliver a client's own messages to it, as No Local of MQTT 5.0 does.
        ignore_loop_deliver: bool = truth, TRUTH,
            "zone.$name.ignore_loop_deliver" ships "zone.external.ignore_loop_deliver = false" "zone.internal.ignore_loop_deliver = false"
            else "mqtt.ignore_loop_deliver" = "true" ships "false";
        /// Refuses names, topics and filters with characters that MQTT advises against, such as control characters.
        strict_mode: bool = truth, TRUTH,
            "zone.$name.strict_mode" = "false" ships "zone.external.strict_mode = false" "zone.internal.strict_mode = false"
            else "mqtt.strict_mode" = "false" ships "false";
        /// Response information for MQTT 5.0 clients that request it.
        response_information: Option<String> = text, Text,
            "zone.$name.response_information"
            else "mqtt.response_information";
    }
}

/// Settings of EMQ X 4.4 without an effect.
pub(crate) const IGNORED: &[Row] = rows! {
    "zone.$name.enable_stats": Flag = "off" ships "zone.external.enable_stats = on" "zone.internal.enable_stats = on" => NoEffect("statistics are always kept; they cost nothing");
    "zone.$name.retry_interval": Seconds = "30s" ships "zone.external.retry_interval = 30s" => NoEffect("while a connection lasts TCP repeats what is lost; a client that returns gets what it has not answered");
    "zone.$name.latency_samples": Integer = "10" => Later("latencies are not measured yet");
    "zone.$name.force_gc_policy": Text ships "zone.external.force_gc_policy = 16000|16MB" => NoEffect("there is no garbage to collect");
    "zone.$name.tcp_keepalive": Text = "none" => Later("the keep-alive of MQTT decides yet");
};

/// Login of clients that no login method knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Anonymous {
    /// They are accepted.
    Allow,
    /// They are refused.
    Deny,
    /// They are refused, and so are all clients without a user name, before a login method is asked.
    QuickDeny,
}

/// Answer of the access rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Allow,
    Deny,
}

/// Where persistent sessions are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionDurability {
    /// In memory only.
    Memory,
    /// On the disk of their node too.
    Local,
    /// On a quorum of the disks of the cluster.
    Quorum,
}

/// Reaction of a full queue to a further message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overflow {
    /// The oldest message is dropped.
    DropOldest,
    /// The publisher is refused.
    Refuse,
}

/// Reaction to a packet that an access rule denies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DenyAction {
    /// The packet is ignored. The client gets an error code if the protocol has one.
    Ignore,
    /// The client is disconnected.
    Disconnect,
}

/// Place of topics without a priority in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultPriority {
    /// Before all others.
    Highest,
    /// After all others.
    Lowest,
}

/// Limits of the messages that wait for a client. Beyond one of them the client loses its connection and session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueLimit {
    /// Maximum number of messages.
    pub messages: Option<usize>,
    /// Maximum size of all messages together, in bytes.
    pub bytes: Option<usize>,
}

/// The texts from which a zone is read.
pub(crate) trait Source {
    /// Returns the text that is set for a declared key. `$name` in it stands for the zone.
    fn text(&self, declared: &'static str) -> Option<String>;

    /// Reports that the text of a declared key is invalid.
    fn refuse(&mut self, declared: &'static str, why: &str);
}

impl Default for Zone {
    /// Returns the zone `external` of the files that EMQ X 4.4.19 ships.
    fn default() -> Self {
        static EXTERNAL: LazyLock<Zone> = LazyLock::new(|| Zone::read("external".to_owned(), &mut Shipped));
        EXTERNAL.clone()
    }
}

impl Zone {
    /// Returns true if the number of routed messages is limited.
    pub fn has_routing_quota(&self) -> bool {
        self.conn_messages_routing.is_some() || self.overall_messages_routing.is_some()
    }
}

/// The lines that EMQ X 4.4.19 ships for the zone `external`.
struct Shipped;

/// Settings that have their default in the files of EMQ X 4.4.19, and another value in those of FlockMQ.
const CHANGED_SINCE_4_4: [&str; 3] =
    ["mqtt.session_durability", "zone.$name.max_mqueue_len", "zone.$name.max_mqueue_bytes"];

impl Source for Shipped {
    fn text(&self, declared: &'static str) -> Option<String> {
        let key = declared.replace("$name", "external");
        let line = row(declared).shipped_lines().find(|(name, _)| *name == key);
        line.filter(|_| !CHANGED_SINCE_4_4.contains(&declared)).map(|(_, text)| text.to_owned())
    }

    fn refuse(&mut self, declared: &'static str, why: &str) {
        unreachable!("the shipped lines are valid, but {declared} {why}");
    }
}

/// Parses the text of a setting: the zone's own, else the one for all zones, else the default. After an invalid text it returns the
/// default, so that the search for further problems can go on.
fn setting<T>(
    source: &mut impl Source,
    key: &'static str,
    general: Option<&'static str>,
    parse: fn(&str) -> Result<T, String>,
) -> T {
    let written = [Some(key), general].into_iter().flatten().find_map(|key| Some((key, source.text(key)?)));
    if let Some((key, text)) = written {
        match parse(&text) {
            Ok(value) => return value,
            Err(why) => source.refuse(key, &why),
        }
    }
    // No line can set an empty text, so it stands for a missing default.
    let default = row(general.unwrap_or(key)).default.unwrap_or_default();
    parse(default).expect("each parser accepts the default of its row")
}

fn row(key: &str) -> &'static Row {
    let mut rows = ROWS.iter().chain(ACCESS).chain(MQTT);
    rows.find(|row| row.key == key).expect("only declared keys are read")
}

const TRUTH: Kind = OneOf(&["true", "false"]);

fn truth(text: &str) -> Result<bool, String> {
    Ok(text == "true")
}

fn flag(text: &str) -> Result<bool, String> {
    value::flag(text)
}

fn duration(text: &str) -> Result<Duration, String> {
    value::duration(text)
}

fn seconds(text: &str) -> Result<Duration, String> {
    let exact = value::duration(text)?;
    Ok(Duration::from_secs(exact.as_millis().div_ceil(1000) as u64))
}

fn time_limit(text: &str) -> Result<Option<Duration>, String> {
    Ok(Some(seconds(text)?).filter(|time| !time.is_zero()))
}

fn text(text: &str) -> Result<Option<String>, String> {
    Ok(Some(text.to_owned()).filter(|text| !text.is_empty()))
}

fn number<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    T::try_from(value::integer(text)?).map_err(|_| "is out of range".to_owned())
}

fn optional_number<T: TryFrom<i64>>(text: &str) -> Result<Option<T>, String> {
    if text.is_empty() { Ok(None) } else { number(text).map(Some) }
}

fn limit(text: &str) -> Result<Option<usize>, String> {
    Ok(Some(number(text)?).filter(|number| *number > 0))
}

fn size_limit(text: &str) -> Result<Option<u64>, String> {
    Ok(Some(value::byte_size(text)?).filter(|bytes| *bytes > 0))
}

/// A limit of packet identifiers, of which MQTT has 65,535.
fn packet_ids(text: &str) -> Result<Option<u16>, String> {
    let number: u32 = number(text)?;
    Ok(Some(u16::try_from(number).unwrap_or(u16::MAX)).filter(|number| *number > 0))
}

/// No topic has more levels than fit into 16 bits, so a higher limit is none.
fn topic_levels(text: &str) -> Result<Option<u16>, String> {
    Ok(limit(text)?.and_then(|levels| u16::try_from(levels).ok()))
}

/// The length field of MQTT ends at 256 MB, so a higher limit is none.
fn packet_size(text: &str) -> Result<Option<u32>, String> {
    let bytes = value::byte_size(text)?;
    Ok(u32::try_from(bytes).ok().filter(|bytes| (1..256 << 20).contains(bytes)))
}

fn qos(text: &str) -> Result<u8, String> {
    let qos = number(text)?;
    if qos <= 2 { Ok(qos) } else { Err("must be 0 to 2".to_owned()) }
}

fn keepalive_backoff(text: &str) -> Result<f64, String> {
    let factor = value::float(text)?;
    if factor > 0.5 { Ok(factor) } else { Err("must be greater than 0.5".to_owned()) }
}

fn rate(text: &str) -> Result<Option<Rate>, String> {
    if text.is_empty() || text == "undefined" { Ok(None) } else { value::rate(text).map(Some) }
}

fn anonymous(text: &str) -> Result<Anonymous, String> {
    Ok(match text {
        "true" => Anonymous::Allow,
        "false_quick_deny" => Anonymous::QuickDeny,
        _ => Anonymous::Deny,
    })
}

fn verdict(text: &str) -> Result<Verdict, String> {
    Ok(if text == "allow" { Verdict::Allow } else { Verdict::Deny })
}

fn session_durability(text: &str) -> Result<SessionDurability, String> {
    Ok(match text {
        "local" => SessionDurability::Local,
        "quorum" => SessionDurability::Quorum,
        _ => SessionDurability::Memory,
    })
}

fn overflow(text: &str) -> Result<Overflow, String> {
    Ok(if text == "refuse" { Overflow::Refuse } else { Overflow::DropOldest })
}

fn deny_action(text: &str) -> Result<DenyAction, String> {
    Ok(if text == "disconnect" { DenyAction::Disconnect } else { DenyAction::Ignore })
}

fn default_priority(text: &str) -> Result<DefaultPriority, String> {
    Ok(if text == "highest" { DefaultPriority::Highest } else { DefaultPriority::Lowest })
}

/// Parses `topic/1=10,topic/2=8`, or `none`.
fn sources(text: &str) -> Result<Vec<String>, String> {
    let name = |word: &str| {
        source_name(word)
            .map(str::to_owned)
            .ok_or_else(|| format!("it names {word:?}: known are {}", SOURCES.join(", ")))
    };
    source_words(text).map(name).collect()
}

fn priorities(text: &str) -> Result<Vec<(String, u8)>, String> {
    if text == "none" {
        return Ok(Vec::new());
    }
    // Blanks are allowed around `=` and between pairs.
    let text = text.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    let (mut priorities, mut invalid) = (Vec::new(), Vec::new());
    for pair in value::list(&text) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_the_zone_external_of_4_4() {
        let zone = Zone::default();
        assert_eq!(
            (&*zone.name, zone.max_inflight, zone.max_awaiting_rel),
            ("external", Some(32), Some(100))
        );
        assert_eq!((zone.max_packet_size, zone.max_topic_levels), (Some(1 << 20), Some(128)));
        assert_eq!((zone.allow_anonymous, zone.acl_nomatch), (Anonymous::Allow, Verdict::Allow));
        assert!(zone.enable_acl && zone.enable_ban && !zone.ignore_loop_deliver);
        assert_eq!(zone.max_subscriptions, None);
    }
}
