//! Access control: the interface of the ACL rules for publishing and subscribing, and the cache of their verdicts in a
//! client's home shard.

mod cache;
mod grant;
pub(crate) mod permissions;
pub mod rules;

pub use cache::{AclAnswer, CachedAnswer};
pub(crate) use cache::{AclCache, AuthorizationStage};
pub use config::Verdict;
pub use grant::{Grant, TokenAcl};
pub use mqtt::QoS;

/// An operation that needs permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    Publish { qos: QoS, retain: bool },
    Subscribe { qos: QoS },
}

impl Operation {
    /// A publish operation with QoS 0 and without the retain flag.
    pub const PUBLISH: Operation = Operation::Publish { qos: QoS::AtMostOnce, retain: false };
    /// A subscribe operation with QoS 0.
    pub const SUBSCRIBE: Operation = Operation::Subscribe { qos: QoS::AtMostOnce };

    pub fn is_publish(self) -> bool {
        matches!(self, Operation::Publish { .. })
    }

    pub fn qos(self) -> QoS {
        let (Operation::Publish { qos, .. } | Operation::Subscribe { qos }) = self;
        qos
    }
}

/// The attributes of a client that ACL rules can test.
#[derive(Clone, Copy, Debug)]
pub struct AclSubject<'a> {
    pub client_id: &'a str,
    pub username: Option<&'a str>,
    pub peer: std::net::SocketAddr,
    /// The verdict if no rule matches (`acl_nomatch` of the zone).
    pub no_match: Verdict,
    /// Names of the ACL sources that are asked (`acl_sources` of the zone). Empty: all.
    pub sources: &'a [String],
    /// Permissions and attributes from the client's authentication; usually `None`.
    pub grant: Option<&'a Grant>,
}

/// The access rules. They are asked for each PUBLISH and each filter of a SUBSCRIBE in zones with `enable_acl`.
pub trait Access: Send {
    /// Decides whether a client may publish to a topic or subscribe to a filter. For a shared subscription, `topic` is the
    /// filter after the group name.
    fn check_permission(&self, subject: &AclSubject<'_>, operation: Operation, topic: &str) -> Verdict;

    /// Returns the verdict if it is the same for all topics, QoS levels and retain flags; otherwise `None`.
    fn verdict_for_all_topics(&self, subject: &AclSubject<'_>, operation: Operation) -> Option<Verdict>;

    /// A number that changes whenever the rules change, which invalidates cached verdicts.
    fn version(&self) -> u32;

    /// True if a slow back end must be queried before [`Access::check_permission`]. [`crate::Shard::store_verdicts`] takes
    /// its answer.
    fn needs_back_end(&self, _subject: &AclSubject<'_>, _operation: Operation, _topic: &str) -> bool {
        false
    }
}

/// Rules that allow everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Access for AllowAll {
    fn check_permission(&self, _: &AclSubject<'_>, _: Operation, _: &str) -> Verdict {
        Verdict::Allow
    }

    fn verdict_for_all_topics(&self, _: &AclSubject<'_>, _: Operation) -> Option<Verdict> {
        Some(Verdict::Allow)
    }

    fn version(&self) -> u32 {
        0
    }
}

/// A client's ACL verdicts that are the same for all topics. They are computed once for each version of the rules.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AllTopicsVerdicts {
    version: u32,
    /// False until the verdicts have been computed.
    is_known: bool,
    publish: Option<Verdict>,
    subscribe: Option<Verdict>,
}

impl AllTopicsVerdicts {
    pub(crate) fn compute(access: &dyn Access, subject: &AclSubject<'_>) -> AllTopicsVerdicts {
        AllTopicsVerdicts {
            version: access.version(),
            is_known: true,
            publish: access.verdict_for_all_topics(subject, Operation::PUBLISH),
            subscribe: access.verdict_for_all_topics(subject, Operation::SUBSCRIBE),
        }
    }

    pub(crate) fn is_for_version(&self, version: u32) -> bool {
        self.is_known && self.version == version
    }

    pub(crate) fn for_operation(&self, operation: Operation) -> Option<Verdict> {
        match operation {
            Operation::Publish { .. } => self.publish,
            Operation::Subscribe { .. } => self.subscribe,
        }
    }
}
