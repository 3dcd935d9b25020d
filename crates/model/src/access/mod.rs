//! Access control: the interface of the ACL rules for publishing and subscribing, and the cache of their verdicts in a
//! client's home shard.

mod approval;
mod attributes;
pub mod cache;
mod filter;
mod grant;
pub mod mountpoint;
mod read_rules;
pub mod rules;
mod stored_grant;
mod will_query;

use config::PlaceholderRules;
use config::template::{self, Part, Placeholder};
use mqtt::topic::ParsedFilter;

pub use approval::Approval;
pub use attributes::{AttributeError, Attributes};
pub use cache::{AclAnswer, AclFailure, CachedAnswer};
pub use cache::{AclCache, AuthorizationStage};
pub use config::{ReadCheck, Verdict};
pub use grant::{Grant, TokenAcl};
pub use mqtt::QoS;
pub use read_rules::ReadRules;
pub use will_query::WillQueryKind;
pub use will_query::{WillDropCause, WillQuery};

/// An operation that needs permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    Publish {
        qos: QoS,
        retain: bool,
    },
    Subscribe {
        qos: QoS,
    },
    /// The delivery of a message with this QoS.
    Receive {
        qos: QoS,
    },
}

impl Operation {
    /// A publish operation with QoS 0 and without the retain flag.
    pub const PUBLISH: Operation = Operation::Publish { qos: QoS::AtMostOnce, retain: false };
    /// A subscribe operation with QoS 0.
    pub const SUBSCRIBE: Operation = Operation::Subscribe { qos: QoS::AtMostOnce };
    /// A delivery with QoS 0.
    pub const RECEIVE: Operation = Operation::Receive { qos: QoS::AtMostOnce };

    pub fn is_publish(self) -> bool {
        matches!(self, Operation::Publish { .. })
    }

    pub fn qos(self) -> QoS {
        let (Operation::Publish { qos, .. } | Operation::Subscribe { qos } | Operation::Receive { qos }) = self;
        qos
    }
}

/// True if the ACL decides about this filter of a SUBSCRIBE. It always does about an exclusive one, which locks others out.
pub fn is_checked_at_subscribe(filter: ParsedFilter<'_>, zone: &config::Zone) -> bool {
    zone.acl_read_check != ReadCheck::Delivery || matches!(filter, ParsedFilter::Exclusive(_))
}

/// Selects the rules that deny the topic or filter of a check (decisions/access.md#the-acl-at-delivery).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denials<'a> {
    /// The rules that cover it wholly.
    Covering,
    /// Also the rules that share a topic with it. No later check could keep their messages from the client.
    Overlapping,
    /// The rules that share a topic with it, and take only a part out of this filter, which the client has been granted.
    Within(&'a str),
    /// All rules that could take a part out of some filter. The topic of the check and the rules that allow do not count.
    Partial,
}

/// The attributes of a client that ACL rules can test.
#[derive(Clone, Copy, Debug)]
pub struct AclSubject<'a> {
    /// The client id without the prefix of a tenant.
    pub client_id: &'a str,
    pub tenant: Option<&'a str>,
    pub username: Option<&'a str>,
    /// See [`Grant::has_unproved_username`].
    pub has_unproved_username: bool,
    pub peer: std::net::SocketAddr,
    /// `acl_nomatch` of the zone. `None` is `auto`, which [`Access::no_match`] resolves.
    pub no_match: Option<Verdict>,
    pub denials: Denials<'a>,
    /// Names of the ACL sources that are asked (`acl_sources` of the zone). Empty: all.
    pub sources: &'a [String],
    /// Permissions and attributes from the client's authentication; usually `None`.
    pub grant: Option<&'a Grant>,
    /// Name of the client's zone.
    pub zone: &'a str,
    pub attributes: &'a Attributes,
    /// The common name of the client's certificate.
    pub common_name: Option<&'a str>,
    pub placeholders: PlaceholderRules,
}

impl<'a> AclSubject<'a> {
    /// A client of which only the names and the address are known. It is denied whatever no rule allows. A qualified
    /// client id gives the tenant.
    #[inline]
    pub fn new(client_id: &'a str, username: Option<&'a str>, peer: std::net::SocketAddr) -> AclSubject<'a> {
        let (tenant, client_id) =
            mqtt::tenant::split(client_id).map_or((None, client_id), |(tenant, id)| (Some(tenant), id));
        AclSubject {
            client_id,
            tenant,
            username,
            has_unproved_username: false,
            peer,
            no_match: Some(Verdict::Deny),
            denials: Denials::Covering,
            sources: &[],
            grant: None,
            zone: "",
            attributes: Attributes::NONE,
            common_name: None,
            placeholders: PlaceholderRules::default(),
        }
    }

    /// Adds the settings of the client's zone, and the result of its authentication.
    #[inline]
    pub fn logged_in(self, zone: &'a config::Zone, grant: Option<&'a Grant>) -> AclSubject<'a> {
        AclSubject {
            no_match: zone.acl_nomatch,
            sources: &zone.acl_sources,
            grant,
            has_unproved_username: grant.is_some_and(|grant| grant.has_unproved_username),
            zone: &zone.name,
            attributes: grant.map_or(Attributes::NONE, |grant| &grant.attributes),
            common_name: grant.and_then(Grant::common_name),
            placeholders: zone.placeholders,
            ..self
        }
    }

    /// The user name for a rule with this verdict. An unproved name gains no permission, and escapes no denial.
    #[inline]
    pub fn username_for(&self, verdict: Verdict) -> Option<&'a str> {
        self.username.filter(|_| verdict == Verdict::Deny || !self.has_unproved_username)
    }

    /// The value of a placeholder in a topic or mountpoint.
    fn value_of(&self, placeholder: Placeholder<'_>) -> Option<&'a str> {
        match placeholder {
            Placeholder::ClientId => Some(self.client_id),
            Placeholder::Username => self.username,
            Placeholder::CertCommonName => self.common_name,
            Placeholder::Zone => Some(self.zone),
            Placeholder::Attribute(name) => self.attributes.get(name),
            _ => None,
        }
    }

    /// True if a part of a topic or mountpoint is empty once its placeholders are filled in.
    fn is_blank(&self, text: &str) -> bool {
        template::parts(text).all(|part| match part {
            Part::Value(name, _) => self.value_of(name) == Some(""),
            Part::Text(text) | Part::Unknown(text) => text.is_empty(),
        })
    }

    /// False if a value could reach the topics of others when it follows the text `before`: by a wildcard, by a `/` or an
    /// empty text that the client has chosen, or as the start of the broker's own `$` topics.
    fn is_safe_in_topic(&self, placeholder: Placeholder<'_>, value: &str, before: &str) -> bool {
        let has_client_slash = || match placeholder {
            Placeholder::Attribute(name) => self.attributes.has_client_slash(name),
            _ => value.contains('/'),
        };
        let selects_system_topics = value.starts_with('$') && self.is_blank(before);
        !(is_left_empty(placeholder, value) || value.contains(['+', '#']) || selects_system_topics)
            && (self.placeholders.allows_slashes || !has_client_slash())
    }
}

/// True for an empty value that the client may have chosen. Only a back end or a token can set an empty attribute.
fn is_left_empty(placeholder: Placeholder<'_>, value: &str) -> bool {
    value.is_empty() && !matches!(placeholder, Placeholder::Attribute(_))
}

/// Says whether the ACL has ended subscriptions of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionRights {
    Kept,
    Reduced,
}

/// The origin of an ACL verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclDecider<'a> {
    Superuser,
    Cache,
    /// The rules that came with the client's login.
    Login,
    /// `acl_nomatch`.
    NoMatch,
    /// An ACL source, by its name.
    Source(&'a str),
}

/// The access rules. They are asked for each PUBLISH and each filter of a SUBSCRIBE in zones with `enable_acl`.
pub trait Access: Send {
    /// Decides whether a client may publish to a topic or subscribe to a filter. For a shared subscription, `topic` is the
    /// filter after the group name.
    fn check_permission(&self, subject: &AclSubject<'_>, operation: Operation, topic: &str) -> Verdict;

    /// Decides as [`Access::check_permission`] does, and counts the answer of each source. `None`: no rule matches, so
    /// [`Access::no_match`] applies.
    fn check_and_count(&self, subject: &AclSubject<'_>, operation: Operation, topic: &str) -> Option<Verdict> {
        Some(self.check_permission(subject, operation, topic))
    }

    /// The verdict if no rule matches.
    fn no_match(&self, subject: &AclSubject<'_>) -> Verdict {
        subject.no_match.unwrap_or(Verdict::Allow)
    }

    /// True if a rule denies a delivery. The lack of a rule does not, nor does a back end, as the SUBSCRIBE has passed them.
    fn has_denial(&self, _subject: &AclSubject<'_>, _qos: QoS, _topic: &str) -> bool {
        false
    }

    /// False if no ordinary subscription in this zone needs a check before its session is resumed.
    fn restricts(&self, _zone: &config::Zone) -> bool {
        false
    }

    /// Returns the verdict if it is the same for all topics, QoS levels and retain flags; otherwise `None`. For publishing, topics
    /// that begin with `$` do not count. So the shipped rules for `$SYS` cost other messages no check.
    fn verdict_for_all_topics(&self, subject: &AclSubject<'_>, operation: Operation) -> Option<Verdict>;

    /// Returns rules that decide about [`Operation::Receive`] for this client as [`Access::check_permission`] does. With
    /// `None` that function is asked for each topic.
    fn read_rules(&self, _subject: &AclSubject<'_>) -> Option<ReadRules> {
        None
    }

    /// A number that changes whenever the rules change, which invalidates cached verdicts.
    fn version(&self) -> u32;

    /// False if [`Access::needs_back_end`] is false for all operations.
    fn has_back_end(&self) -> bool {
        false
    }

    /// True if a slow back end must be queried before [`Access::check_permission`]. `Shard::on_verdicts` takes
    /// its answer.
    fn needs_back_end(&self, _subject: &AclSubject<'_>, _operation: Operation, _topic: &str) -> bool {
        false
    }

    /// The name of the source whose rule decides in [`Access::check_permission`]; `None` if no rule matches.
    fn deciding_source(&self, _subject: &AclSubject<'_>, _operation: Operation, _topic: &str) -> Option<&str> {
        None
    }

    /// The verdict that a check has just given, and its rule in words. The cache has the answers of back ends.
    fn deciding_rule(&self, who: &AclSubject<'_>, asked: (Operation, &str), _: Option<&AclCache>) -> (Verdict, String) {
        (self.check_permission(who, asked.0, asked.1), String::new())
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
pub struct AllTopicsVerdicts {
    pub version: u32,
    /// `None` until the verdicts have been computed.
    computed: Option<VerdictPair>,
    /// The verdicts that have been used before. The first use is counted in the metrics, and later ones pay nothing for that.
    used: VerdictPair,
    /// True once it is known that the deliveries to the client need no check.
    pub reads_all: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct VerdictPair {
    publish: Option<Verdict>,
    subscribe: Option<Verdict>,
}

impl VerdictPair {
    fn for_operation(&self, operation: Operation) -> Option<Verdict> {
        match operation {
            Operation::Publish { .. } => self.publish,
            Operation::Subscribe { .. } => self.subscribe,
            Operation::Receive { .. } => None,
        }
    }
}

impl AllTopicsVerdicts {
    pub fn compute(access: &dyn Access, subject: &AclSubject<'_>) -> AllTopicsVerdicts {
        AllTopicsVerdicts {
            version: access.version(),
            computed: Some(VerdictPair {
                publish: access.verdict_for_all_topics(subject, Operation::PUBLISH),
                subscribe: access.verdict_for_all_topics(subject, Operation::SUBSCRIBE),
            }),
            used: VerdictPair::default(),
            reads_all: false,
        }
    }

    pub fn is_for_version(&self, version: u32) -> bool {
        self.computed.is_some() && self.version == version
    }

    pub fn for_operation(&self, operation: Operation) -> Option<Verdict> {
        self.computed?.for_operation(operation)
    }

    /// Returns the verdict only after [`AllTopicsVerdicts::use_first`].
    #[inline]
    pub fn use_again(&self, operation: Operation, topic: &str) -> Option<Verdict> {
        self.used.for_operation(operation).filter(|_| is_included(operation, topic))
    }

    pub fn for_topic(&self, operation: Operation, topic: &str) -> Option<Verdict> {
        self.for_operation(operation).filter(|_| is_included(operation, topic))
    }

    pub fn use_first(&mut self, operation: Operation, topic: &str) -> Option<Verdict> {
        let verdict = Some(self.for_topic(operation, topic)?);
        match operation {
            Operation::Publish { .. } => self.used.publish = verdict,
            Operation::Subscribe { .. } => self.used.subscribe = verdict,
            Operation::Receive { .. } => {}
        }
        verdict
    }
}

/// See [`Access::verdict_for_all_topics`].
#[inline]
fn is_included(operation: Operation, topic: &str) -> bool {
    !(operation.is_publish() && topic.starts_with('$'))
}
