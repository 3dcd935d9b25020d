//! Access control: the interface of the rules that say who may publish and subscribe what, and their answers that a
//! client's home shard remembers.

mod cache;
mod grant;
pub mod rules;

pub(crate) use cache::{AclCache, Stage};
pub use cache::{Answer, CachedAnswer};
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
    /// Publishes with QoS 0, and retains nothing.
    pub const PUBLISH: Operation = Operation::Publish { qos: QoS::AtMostOnce, retain: false };
    /// Subscribes with QoS 0.
    pub const SUBSCRIBE: Operation = Operation::Subscribe { qos: QoS::AtMostOnce };

    pub fn is_publish(self) -> bool {
        matches!(self, Operation::Publish { .. })
    }

    pub fn qos(self) -> QoS {
        let (Operation::Publish { qos, .. } | Operation::Subscribe { qos }) = self;
        qos
    }
}

/// A client as rules see it.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub client_id: &'a str,
    pub username: Option<&'a str>,
    pub peer: std::net::SocketAddr,
    /// The answer if no rule fits (`acl_nomatch` of the zone).
    pub no_match: Verdict,
    /// Names of the ACL sources that are asked (`acl_sources` of the zone). Empty: all.
    pub sources: &'a [String],
    /// Facts from its login; mostly none.
    pub grant: Option<&'a Grant>,
}

/// The access rules. They are asked for each PUBLISH and each filter of a SUBSCRIBE in zones with `enable_acl`.
pub trait Access: Send {
    /// Whether a client may publish to a topic, or subscribe a filter. A shared subscription is asked for by the filter behind
    /// the group's name.
    fn ask(&self, subject: &Subject<'_>, operation: Operation, topic: &str) -> Verdict;

    /// The answer for all topics, QoS and retain flags; `None`: it depends on them.
    fn always(&self, subject: &Subject<'_>, operation: Operation) -> Option<Verdict>;

    /// Changes with the rules: earlier answers may be wrong then.
    fn version(&self) -> u32;

    /// Whether a system that takes time has to be asked before [`Access::ask`] is. [`crate::Shard::note_verdicts`] takes its answer.
    fn needs_back_end(&self, _subject: &Subject<'_>, _operation: Operation, _topic: &str) -> bool {
        false
    }
}

/// Rules that allow everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Access for AllowAll {
    fn ask(&self, _: &Subject<'_>, _: Operation, _: &str) -> Verdict {
        Verdict::Allow
    }

    fn always(&self, _: &Subject<'_>, _: Operation) -> Option<Verdict> {
        Some(Verdict::Allow)
    }

    fn version(&self) -> u32 {
        0
    }
}

/// The answers for a client that hold for all topics, computed once for each version of the rules.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Verdicts {
    version: u32,
    /// False: they were not computed yet.
    is_known: bool,
    publish: Option<Verdict>,
    subscribe: Option<Verdict>,
}

impl Verdicts {
    pub(crate) fn of(access: &dyn Access, subject: &Subject<'_>) -> Verdicts {
        Verdicts {
            version: access.version(),
            is_known: true,
            publish: access.always(subject, Operation::PUBLISH),
            subscribe: access.always(subject, Operation::SUBSCRIBE),
        }
    }

    pub(crate) fn is_of(&self, version: u32) -> bool {
        self.is_known && self.version == version
    }

    pub(crate) fn to(&self, operation: Operation) -> Option<Verdict> {
        match operation {
            Operation::Publish { .. } => self.publish,
            Operation::Subscribe { .. } => self.subscribe,
        }
    }
}
