//! The broker as a whole: `$SYS`, replicated sessions and shared subscriptions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::zone::Zone;
use crate::reader::{Reader, Setting, bytes, choice_converter, duration, flag, list, nonzero, number};
use crate::table::{Row, rows, settings};
use crate::values::Values;

settings! {
    /// `broker.*`, and the keys of `mqtt.*` that no zone can override.
    #[derive(Debug, Clone)]
    pub struct Broker(reader) @ AtOnce {
        /// Interval at which the topics under `$SYS` are published.
        sys_interval: Duration = duration, ["broker.sys_interval": Duration = "1m"];
        /// Interval at which uptime and time of day are published under `$SYS`.
        sys_heartbeat: Duration = duration, ["broker.sys_heartbeat": Duration = "30s"];
        /// Interval at which totals of the whole cluster are published as retained messages under `$SYS/broker/`, where many
        /// monitoring tools read them; 0 is off.
        sys_summary_interval: Duration = |it| if it.has_value("0s") { Duration::ZERO } else { duration(it) },
            ["broker.sys_summary_interval": DurationOr["0s"] = "0s"];
        /// Keeps a record of each client id under `$SYS/devices/`, for this time after it has left, such as `30d`.
        last_seen: Option<Duration> = |it| (!it.has_value("off")).then(|| duration(it)), ["broker.last_seen": DurationOr["off"] = "off"];
        /// The user names of the bridges whose word on the publisher and time of a message counts, separated by commas. `hall-*` stands
        /// for all names with that beginning. Such a bridge has its user name as its client id, and no other login may take that id.
        sites: Sites = |it| Sites(list(it).into()), ["mqtt.sites": Text @ Restart];
        /// Answers each message to `$CONTROL/…` with an error for `mosquitto_ctrl`, and delivers it to nobody. Without this line it is
        /// on if `acl_file` is the `imported_acl.conf` of an import.
        refuses_control_topics: bool = read_control_refusal, ["broker.refuse_control_topics": Flag];
        /// The events of clients that `emqx_mod_presence` publishes under `$SYS`: `connected`, `disconnected`, `subscribed` and
        /// `unsubscribed`, or `none`.
        sys_client_events: Vec<String> = read_client_events, ["broker.sys_client_events": Text = "connected, disconnected"];
        /// With `extended`, messages about clients have `protocol` and no `connack`, and their `expiry_interval` is in milliseconds.
        /// Messages of gateways are below `gateway/NAME/clients`, and the names below `stats` have slashes in place of dots.
        is_sys_extended: bool = |it| it.has_value("extended"), ["broker.sys_format": OneOf["classic", "extended"] = "classic"];
        /// Looks up each client id on all nodes, so that a client finds its session from every node. off: looks it up on this
        /// node only.
        enable_session_registry: bool = flag, ["broker.enable_session_registry": Flag = "on" @ Restart];
        /// Clients that may resume or end an existing session: `any` client with its id, or only those with the same `username`. Other
        /// clients are refused.
        session_owner: SessionOwner = choice_converter([SessionOwner::Any, SessionOwner::Username]),
            ["mqtt.session_owner": OneOf["any", "username"] = "username" @ NewConnections];
        /// Nodes whose disks count for `mqtt.session_durability = quorum`, if the cluster has so many. More than half of them have to
        /// run: 3 survive the loss of one, 5 that of two. Other nodes keep a copy without a vote.
        session_replicas: usize = number, ["mqtt.session_replicas": OneOf["1", "2", "3", "4", "5", "6", "7"] = "3" @ Restart];
        /// Groups among which a new cluster divides its replicated sessions. With 1 every node stores all sessions, and with 12
        /// three nodes store each. A node follows the cluster that it joins. `emqx_ctl durable divide` divides one that is in use.
        /// A division cannot be undone.
        session_groups: usize = number, ["mqtt.session_groups": OneOf["1", "12"] = "1" @ Restart];
        /// Time after which one of two nodes goes on with the replicated sessions alone. Messages may then come twice. With `off` it waits
        /// for the other node. A value of up to 10 s is that for a silent node: it is shorter for a process that has ended, and longer for
        /// a stalled disk.
        session_alone_after: Option<Duration> = |it| (!it.has_value("off")).then(|| duration(it)),
            ["mqtt.session_alone_after": DurationOr["off"] = "3s" @ Restart];
        /// Bytes a second that a node sends from its disk to nodes that catch up, beside new messages; 0 is no limit.
        session_move_rate: Option<u64> = nonzero(bytes), ["mqtt.session_move_rate": ByteSize = "100MB" @ Restart];
        /// `mqtt.session_quorum_wait`, for messages of the HTTP API. Clients have the value of their zone.
        session_quorum_wait: Option<Duration> = Zone::read_by_name(reader, "").session_quorum_wait;
        /// Choice of the member of a shared group that gets a message.
        shared_strategy: SharedStrategy = read_shared_strategy,
            ["broker.shared_subscription_strategy": OneOf["random", "round_robin", "sticky", "hash", "hash_clientid", "hash_topic", "local"] = "random"];
        /// `broker.shared_subscription_strategy` for one group.
        shared_strategy_of: BTreeMap<String, SharedStrategy> = group_strategies,
            ["broker.$name.shared_subscription_strategy": OneOf["random", "round_robin", "sticky", "hash", "hash_clientid", "hash_topic", "local"]];
        /// Sends a QoS 1 or 2 message for a shared group to a member that is connected and has space in its queue, if there is
        /// one.
        shared_dispatch_ack: bool = flag, ["broker.shared_dispatch_ack_enabled": Boolean = "false"];
        /// Publishes a client as disconnected under `$SYS` when another connection discards its session.
        client_disconnect_discarded: bool = flag, ["broker.client_disconnect_discarded": Flag = "off"];
        /// Publishes a client as disconnected under `$SYS` when another connection takes over its session.
        client_disconnect_takeovered: bool = flag, ["broker.client_disconnect_takeovered": Flag = "off"];
    }
}

fn read_client_events(setting: &Setting) -> Vec<String> {
    let events: Vec<String> = list(setting).into_iter().filter(|event| event != "none").collect();
    let is_known =
        |event: &String| ["connected", "disconnected", "subscribed", "unsubscribed"].contains(&event.as_str());
    setting.require(events.iter().all(is_known), "the events are connected, disconnected, subscribed and unsubscribed");
    events
}

/// An import by release 0.4 has no such line. Its ACL file shows it, also on the nodes that have joined with a copy of `etc/`.
fn read_control_refusal(setting: &Setting) -> bool {
    match setting.text() {
        Some(_) => flag(setting),
        None => setting.reader.values.text("acl_file").is_some_and(|path| path.ends_with("/imported_acl.conf")),
    }
}

/// The value of `mqtt.sites`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sites(std::sync::Arc<[String]>);

impl Sites {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.iter().any(|it| it.strip_suffix('*').map_or(it == name, |start| name.starts_with(start)))
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Broker::rows(), IGNORED.to_vec()].concat()
}

impl Default for Broker {
    /// Returns the settings of the shipped configuration files.
    fn default() -> Self {
        Self::read(&Reader::from_values(Values::shipped()))
    }
}

/// Clients that may resume or end an existing session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionOwner {
    /// Any client that uses the session's client id.
    Any,
    /// Only a client with the same user name as the session's latest connection.
    Username,
}

/// Choice of the member of a shared group that gets a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SharedStrategy {
    /// A random member.
    Random,
    /// The members in turn.
    RoundRobin,
    /// A publisher's messages go to the same member, as long as that member is in the group.
    Sticky,
    /// The member is chosen by a hash of the publisher's client id.
    HashClientId,
    /// The member is chosen by a hash of the topic.
    HashTopic,
    /// A random member on the publisher's node, or on any node if the publisher's node has no member.
    Local,
}

fn read_shared_strategy(setting: &Setting) -> SharedStrategy {
    use SharedStrategy::{HashClientId, HashTopic, Local, Random, RoundRobin, Sticky};
    choice_converter([Random, RoundRobin, Sticky, HashClientId, HashClientId, HashTopic, Local])(setting)
}

fn group_strategies(setting: &Setting) -> BTreeMap<String, SharedStrategy> {
    let groups = setting.instances().into_iter().filter(|(_, it)| it.written.is_some());
    groups.map(|(group, it)| (group.replace("\\.", "."), read_shared_strategy(&it))).collect()
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "broker.session_locking_strategy": OneOf["local", "leader", "quorum", "all"] = "quorum" => NoEffect("a client id has one home; nothing is locked");
    "broker.route_batch_clean": Flag = "on" => NoEffect("the routes of a dead node always go together");
    "broker.perf.route_lock_type": OneOf["key", "tab", "global"] = "key" => NoEffect("the route index needs no lock and is always compact");
    "broker.perf.trie_compaction": Boolean = "true" => NoEffect("the route index needs no lock and is always compact");
};
