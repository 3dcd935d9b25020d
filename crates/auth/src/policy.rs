//! The answers of the real checks about a client that nobody knows, for the security report (decisions/access.md#the-security-report).
//!
//! No back end is asked, and no counter changes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use config::{Listener, ReadCheck, Zone};
use model::access::{AclSubject, Operation, Verdict};

use crate::authentication::Decision;
use crate::explain::DecisionTrace;
use crate::lists::Kind;
use crate::login_source::LoginSource;
use crate::method::{Answer, LoginRequest};
use crate::sources::{AclSource, Sources};

/// Topics that belong to no client. A rule for `#` matches only the first.
const FOREIGN_TOPICS: [&str; 2] = ["topic-of-somebody-else/state", "$topic-of-somebody-else/state"];

/// A client without credentials of its own.
#[derive(Clone, Copy)]
pub struct Stranger<'a> {
    pub username: Option<&'a str>,
    pub password: Option<&'a str>,
    pub address: IpAddr,
    /// True if a gateway has admitted the client by its own settings.
    pub is_vouched_for: bool,
    /// True if a gateway supplies the credentials, so that a back end presumably accepts them.
    pub has_shared_login: bool,
}

impl Stranger<'static> {
    const NAME: &'static str = "name-that-no-source-knows";

    /// A client without a user name, from an address for documentation (RFC 5737).
    pub const ANONYMOUS: Self = Stranger {
        username: None,
        password: None,
        address: IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
        is_vouched_for: false,
        has_shared_login: false,
    };

    /// A client with an invented user name and password.
    pub const NAMED: Self = Stranger { username: Some(Self::NAME), password: Some(Self::NAME), ..Self::ANONYMOUS };
}

/// A source of authentication or of ACL rules that a listener asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AskedSource {
    /// The name in `auth_order` or `acl_order`, or the key of a named source.
    pub name: &'static str,
    pub origin: SourceOrigin,
    /// An earlier file whose rules for all clients leave nothing to this source.
    pub shadowed_by: Option<&'static str>,
}

/// The place where a source has its users or rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceOrigin {
    /// The built-in users of a group, perhaps only those of one kind.
    Users {
        group: String,
        only: Option<Kind>,
    },
    BuiltInRules,
    File(PathBuf),
    /// The text that the cluster has stored in place of a file.
    EditedFile,
    /// The settings name a server or a key, or have the rules themselves.
    Settings,
}

impl Sources {
    /// Returns whether a stranger that is not banned can log in. This may compare one password.
    pub fn admits(&self, stranger: Stranger<'_>, listener: &Listener) -> bool {
        let zone = Zone { enable_ban: false, ..Zone::clone(&listener.zone) };
        if zone.needs_username && stranger.username.is_none() {
            return false;
        }
        let request = LoginRequest {
            password: stranger.password.map(str::as_bytes),
            is_local: stranger.address.is_loopback(),
            listener: &listener.full_name(),
            listener_port: listener.address.port(),
            gateway: listener.gateway,
            zone: &zone.name,
            placeholders: zone.placeholders,
            mountpoint: zone.mountpoint.as_deref(),
            is_known: stranger.is_vouched_for,
            ..LoginRequest::new(Stranger::NAME, stranger.username, SocketAddr::new(stranger.address, 1))
        };
        let sources = self.with_assumed(if stranger.has_shared_login { Answer::Allow(None) } else { Answer::Unknown });
        let mut earlier = None;
        loop {
            match sources.decide(&request, &zone, earlier) {
                Decision::Allow(_) => return true,
                Decision::Deny(_) => return false,
                Decision::Later(check) => earlier = check.run_here(&sources),
            }
            if earlier.is_none() {
                return false;
            }
        }
    }

    /// Returns a copy without counters, in which each back end gives this answer.
    fn with_assumed(&self, answer: Answer) -> Sources {
        let mut sources = self.clone();
        sources.login_usage.clear();
        for source in sources.methods.iter_mut().filter(|source| source.is_back_end) {
            source.assumed = Some(answer.clone());
        }
        sources
    }

    /// Returns the sources of authentication of a listener, in their order.
    pub fn logins_of(&self, listener: &Listener) -> Vec<AskedSource> {
        let (name, zone) = (listener.full_name(), &*listener.zone);
        let describe = |source: &LoginSource| {
            let origin = match source.named.as_ref().and_then(|named| named.built_in.as_ref()) {
                _ if source.is_back_end => SourceOrigin::Settings,
                Some(users) => SourceOrigin::Users { group: users.group.clone(), only: Some(Kind::of_users(users)) },
                None => SourceOrigin::Users { group: zone.user_group.clone(), only: None },
            };
            AskedSource { name: source.name, origin, shadowed_by: None }
        };
        let methods = self.chain_for(&name, zone);
        methods.filter(|_| !zone.bypass_auth_plugins).map(describe).collect()
    }

    /// Returns the sources of ACL rules of a zone, in their order.
    pub fn acl_sources_of(&self, zone: &Zone) -> Vec<AskedSource> {
        let (who, mut all, mut shadowed_by) = (subject(Stranger::NAMED, zone), Vec::new(), None);
        for source in self.sources_for(&who).filter(|_| zone.enable_acl) {
            let name = self.acl_sources.iter().find(|(_, known)| *known == source).map_or("", |(name, _)| name);
            let Some(origin) = self.origin_of(source) else { continue };
            all.push(AskedSource { name, origin, shadowed_by });
            let decides = |operation| self.rule_for(source, &who, operation, FOREIGN_TOPICS[0]).is_some();
            if source != AclSource::BuiltIn && decides(Operation::PUBLISH) && decides(Operation::SUBSCRIBE) {
                shadowed_by = shadowed_by.or(Some(name));
            }
        }
        all
    }

    /// Reads the file that an edited text can replace, and returns the digest of its rules. A named pipe is not read.
    pub fn digest_of_file_on_disk(&self) -> Option<String> {
        Some(crate::acl_file::read(self.rule_file_path().filter(|path| path.is_file())?).ok()?.digest())
    }

    /// Returns `None` for `acl_file` while that is not read.
    fn origin_of(&self, source: AclSource) -> Option<SourceOrigin> {
        Some(match source {
            _ if self.editable == Some(source) && self.edited_rules.is_some() => SourceOrigin::EditedFile,
            AclSource::BuiltIn => SourceOrigin::BuiltInRules,
            AclSource::File => SourceOrigin::File(self.rules_path.as_deref()?.to_owned()),
            AclSource::NamedFile(number) => {
                self.named[number].config.files.first().cloned().map_or(SourceOrigin::Settings, SourceOrigin::File)
            }
            AclSource::BackEnd(_) | AclSource::Hook => SourceOrigin::Settings,
        })
    }

    /// Returns the rule or setting that lets a client write or read a foreign topic, if no back end denies that.
    pub fn rule_that_opens(&self, stranger: Stranger<'_>, zone: &Zone) -> Option<String> {
        let [ordinary, reserved] =
            FOREIGN_TOPICS.map(|topic| self.rule_that_allows(&subject(stranger, zone), zone, topic));
        ordinary.or_else(|| Some(format!("{}, for topics that begin with $", reserved?)))
    }

    fn rule_that_allows(&self, who: &AclSubject<'_>, zone: &Zone, topic: &str) -> Option<String> {
        let setting = if who.no_match.is_some() { "acl_nomatch = allow" } else { "acl_nomatch = auto" };
        let allowing = |operation| {
            let first = self.sources_for(who).find_map(|source| self.rule_for(source, who, operation, topic));
            let (verdict, rule) = first.unwrap_or_else(|| (self.no_match(who), setting.to_owned()));
            (verdict == Verdict::Allow).then_some(rule)
        };
        allowing(Operation::PUBLISH).or_else(|| match zone.acl_read_check {
            ReadCheck::Auto | ReadCheck::Subscribe => allowing(Operation::SUBSCRIBE),
            ReadCheck::Delivery => allowing(Operation::RECEIVE),
            ReadCheck::Both => allowing(Operation::RECEIVE).and(allowing(Operation::SUBSCRIBE)),
        })
    }

    fn rule_for(
        &self,
        source: AclSource,
        who: &AclSubject<'_>,
        operation: Operation,
        topic: &str,
    ) -> Option<(Verdict, String)> {
        let mut steps = Vec::new();
        let verdict = self.local_verdict(source, who, operation, topic, &mut DecisionTrace(Some(&mut steps)))?;
        Some((verdict, steps.pop()?.text))
    }
}

fn subject<'a>(stranger: Stranger<'a>, zone: &'a Zone) -> AclSubject<'a> {
    AclSubject::new(Stranger::NAME, stranger.username, SocketAddr::new(stranger.address, 1)).logged_in(zone, None)
}
