//! The settings of the whole broker. The settings of a listener's clients are in [`config::Zone`].

use std::time::Duration;

use config::{AclCacheRules, SharedStrategy};

/// The settings of the whole broker. The defaults are those of the files that EMQ X 4.4.19 ships.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Strategy of shared groups (`broker.shared_subscription_strategy`).
    pub shared_strategy: SharedStrategy,
    /// Strategies of single groups (`broker.NAME.shared_subscription_strategy`).
    pub group_strategies: Vec<(String, SharedStrategy)>,
    /// True if a QoS 1 or 2 message prefers the connected members of a group (`broker.shared_dispatch_ack_enabled`).
    pub shared_ack: bool,
    /// True if client ids are unique in the cluster and sessions follow their clients (`broker.enable_session_registry`).
    pub registry: bool,
    /// True if `$delayed/SECONDS/TOPIC` delays a message (the module `emqx_mod_delayed`).
    pub delayed: bool,
    /// True if some zone has `session_durability = quorum`.
    pub replicates: bool,
    /// True if messages are retained (the plugin `emqx_retainer`). Otherwise the retain flag has no effect.
    pub retains: bool,
    /// True if subscribers do not get the empty message that clears a retained message (`retainer.stop_publish_clear_msg`).
    pub clears_unseen: bool,
    /// Cache of access decisions; `None`: off (`enable_acl_cache`, `acl_cache_max_size`, `acl_cache_ttl`).
    pub acl_cache: Option<AclCacheRules>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            shared_strategy: SharedStrategy::Random,
            group_strategies: Vec::new(),
            shared_ack: false,
            registry: true,
            delayed: false,
            replicates: false,
            retains: true,
            clears_unseen: false,
            acl_cache: Some(AclCacheRules { entries_max: 32, ttl: Duration::from_secs(60) }),
        }
    }
}
