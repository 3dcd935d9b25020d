//! The settings of the whole broker. The settings of a listener's clients are in [`config::Zone`].

use std::borrow::Cow;
use std::sync::Arc;

use config::{Access, AclCacheRules, Broker, Retainer, SessionOwner, SharedStrategy, Zone, Zones};

/// The part of the configuration that a shard acts on. The defaults are those of the shipped files.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Strategy of shared groups (`broker.shared_subscription_strategy`).
    pub shared_strategy: SharedStrategy,
    /// Strategies of individual shared groups (`broker.NAME.shared_subscription_strategy`).
    pub group_strategies: Vec<(String, SharedStrategy)>,
    /// True if a QoS 1 or 2 message prefers the connected members of a group (`broker.shared_dispatch_ack_enabled`).
    pub shared_ack: bool,
    /// True if client ids are unique in the cluster and sessions follow their clients (`broker.enable_session_registry`).
    pub registry: bool,
    /// Says which clients may take over a session (`mqtt.session_owner`).
    pub session_owner: SessionOwner,
    /// True if `$delayed/SECONDS/TOPIC` delays a message (the module `emqx_mod_delayed`).
    pub delayed: bool,
    /// True if the ACL also checks the `$delayed/` topic of a delayed message (`acl_check_delay_prefix`).
    pub checks_delay_prefix: bool,
    /// True if some zone has `session_durability = quorum`.
    pub replicates: bool,
    /// True if messages are retained (the plugin `emqx_retainer`). Otherwise the retain flag has no effect.
    pub retains: bool,
    /// True if subscribers do not get the empty message that clears a retained message (`retainer.stop_publish_clear_msg`).
    pub clears_unseen: bool,
    /// Cache of access decisions; `None`: off (`enable_acl_cache`, `acl_cache_max_size`, `acl_cache_ttl`).
    pub acl_cache: Option<AclCacheRules>,
    /// True if waiting messages and wills need the present rights of their publisher (`recheck_publishers`).
    pub rechecks_publishers: bool,
    /// True if the nodes publish the records of devices (`broker.last_seen`).
    pub records_devices: bool,
    /// The zones by name, for sessions that are restored from disk or arrive from another node without a connection.
    pub zones: Zones,
}

impl Settings {
    /// Returns the settings of a broker without delayed messages and replicated sessions.
    pub fn new(broker: &Broker, retainer: &Retainer, access: &Access) -> Settings {
        Settings {
            shared_strategy: broker.shared_strategy,
            group_strategies: broker.shared_strategy_of.clone().into_iter().collect(),
            shared_ack: broker.shared_dispatch_ack,
            registry: broker.enable_session_registry,
            session_owner: broker.session_owner,
            delayed: false,
            checks_delay_prefix: access.checks_delay_prefix,
            replicates: false,
            retains: retainer.enabled,
            clears_unseen: retainer.enabled && retainer.stop_publish_clear_msg,
            acl_cache: access.acl_cache,
            rechecks_publishers: access.rechecks_publishers,
            records_devices: broker.last_seen.is_some(),
            zones: Zones::new(),
        }
    }

    /// The zone with this name, or the default zone if this node has no such zone.
    pub fn zone(&self, name: &str) -> Arc<Zone> {
        self.zones.get(name).or_else(|| self.zones.get("")).cloned().unwrap_or_default()
    }

    /// The topics that the ACL has to allow for a message.
    #[inline]
    pub fn acl_topics<'a>(&self, topic: &'a str) -> impl Iterator<Item = Cow<'a, str>> + use<'a> {
        let target = if self.is_delayed(topic) { crate::delayed::stored_target(topic) } else { None };
        [(target.is_none() || self.checks_delay_prefix).then_some(Cow::Borrowed(topic)), target].into_iter().flatten()
    }

    /// True if the topic is that of a delayed message. The topic includes the mountpoint: as in EMQ X 4.4, a client with a
    /// mountpoint cannot delay messages. The prefix of a tenant does not count as one.
    #[inline]
    pub fn is_delayed(&self, topic: &str) -> bool {
        self.delayed && crate::delayed::is_delayed(topic)
    }

    /// True if a message would be put into the store of delayed messages.
    pub fn would_delay(&self, message: &mqtt::MessageRef<'_>) -> bool {
        self.is_delayed(message.topic) && !crate::delayed::is_malformed(message.topic, message.created)
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::new(&Broker::default(), &Retainer::default(), &Access::default())
    }
}
