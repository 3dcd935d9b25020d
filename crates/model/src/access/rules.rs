//! The rules of an ACL file (`acl.conf`). The first rule that matches decides. A check allocates no memory.

use std::net::IpAddr;

use config::Pattern;
use mqtt::QoS;
use mqtt::topic::has_wildcard;
use serde::{Deserialize, Serialize};

use super::filter::resolve_filter;
pub use super::filter::{filter_covers, unknown_placeholders};
use super::read_rules::shared_topic;
use super::{Access, AclSubject, Denials, Operation, ReadRules, Verdict};

/// The clients that a rule applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientMatcher {
    All,
    /// The clients without a user name, or with an empty one.
    Anonymous,
    /// The clients of that zone.
    Zone(String),
    /// The client with that id.
    Client(String),
    /// The clients with that user name.
    User(String),
    /// The clients whose attribute of that name has that value.
    Attribute(String, String),
    /// The clients that have the field, with a value that the regular expression matches.
    Pattern(Field, Pattern),
    /// The clients of that network: an address and the length of its prefix in bits.
    Network(IpAddr, u8),
    /// Clients that match all of these.
    And(Vec<ClientMatcher>),
    /// Clients that match any of these.
    Or(Vec<ClientMatcher>),
    /// All other clients.
    Not(Box<ClientMatcher>),
}

/// A text of a client that a regular expression can test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    ClientId,
    Username,
    Attribute(String),
}

/// The operations that a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operations {
    Publish,
    /// Subscriptions and deliveries.
    Subscribe,
    /// All operations.
    Both,
    /// Deliveries only.
    Receive,
}

/// The topics that a rule applies to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Topics {
    All,
    /// Topics that match the filter, which may have placeholders: see [`filter_covers`].
    Filter(String),
    /// Only this text; its wildcards have no meaning (`eq` in the file).
    Exact(String),
}

/// The QoS and the retain flag that a rule applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// A bit for each QoS; 0: any.
    pub(super) qos: u8,
    /// The retain flag that a PUBLISH must have; `None` matches any. Ignored for reading.
    pub retain: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub verdict: Verdict,
    pub clients: ClientMatcher,
    pub operations: Operations,
    pub conditions: Conditions,
    pub topics: Vec<Topics>,
}

/// The rules of a file, in their order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rules(pub std::sync::Arc<[Rule]>);

impl Operations {
    pub fn applies_to(self, operation: Operation) -> bool {
        match operation {
            Operation::Publish { .. } => matches!(self, Operations::Publish | Operations::Both),
            Operation::Subscribe { .. } => matches!(self, Operations::Subscribe | Operations::Both),
            Operation::Receive { .. } => self != Operations::Publish,
        }
    }
}

impl Topics {
    /// Parses a topic from a database table or a token. The prefix `eq ` asks for an exact match.
    pub fn parse(text: &str) -> Topics {
        match text.strip_prefix("eq ") {
            Some(exact) => Topics::Exact(exact.to_owned()),
            None => Topics::Filter(text.to_owned()),
        }
    }

    /// True if a rule for these topics and operations decides about a topic or filter. See [`Denials`].
    #[inline]
    pub fn matches(&self, client: &AclSubject<'_>, topic: &str, verdict: Verdict, operations: Operations) -> bool {
        let covers = |topic| self.matches_topic(client, topic, verdict);
        // No SUBSCRIBE is checked against a rule for deliveries.
        let is_left_to_subscribe = |is_whole| operations != Operations::Receive && is_whole;
        match (client.denials, verdict) {
            (Denials::Partial, _) => verdict == Verdict::Deny && !is_left_to_subscribe(self.has_no_wider_filter()),
            (Denials::Covering, _) | (_, Verdict::Allow) => covers(topic),
            (Denials::Within(granted), _) if is_left_to_subscribe(self.has_no_wider_filter() || covers(granted)) => {
                false
            }
            (Denials::Within(_) | Denials::Overlapping, _) => covers(topic) || self.overlaps(client, topic),
        }
    }

    /// True if all of these topics begin with `$`.
    pub fn are_reserved(&self) -> bool {
        matches!(self, Topics::Filter(text) | Topics::Exact(text) if is_reserved(text))
    }

    /// True if a denial of these topics refuses each SUBSCRIBE that could get one of them.
    fn has_no_wider_filter(&self) -> bool {
        match self {
            Topics::All => true,
            Topics::Filter(filter) => ["#", "+/#", "$SYS/#"].contains(&filter.as_str()),
            Topics::Exact(text) => has_wildcard(text),
        }
    }

    /// True if a denial of these topics shares a topic with a filter that has wildcards.
    #[inline(never)]
    fn overlaps(&self, client: &AclSubject<'_>, filter: &str) -> bool {
        let own = match self {
            _ if !has_wildcard(filter) => None,
            Topics::All => return true,
            Topics::Filter(own) => resolve_filter(own, client, Verdict::Deny).and_then(|it| String::from_utf8(it).ok()),
            Topics::Exact(text) => (!has_wildcard(text)).then(|| text.clone()),
        };
        own.is_some_and(|own| {
            own.starts_with('$') == filter.starts_with('$') && shared_topic(&own, filter, 0).is_some()
        })
    }

    fn matches_topic(&self, client: &AclSubject<'_>, topic: &str, verdict: Verdict) -> bool {
        match self {
            Topics::All => true,
            Topics::Exact(text) => text == topic,
            Topics::Filter(filter) => filter_covers(filter, topic, client, verdict),
        }
    }
}

impl Conditions {
    /// Adds a QoS that the rule applies to. A rule to which no QoS was added applies to every QoS.
    pub fn add_qos(&mut self, qos: QoS) {
        self.qos |= 1 << qos as u8;
    }

    pub fn are_met_by(self, operation: Operation) -> bool {
        let has_qos = self.qos == 0 || self.qos & 1 << operation.qos() as u8 != 0;
        let has_retain = match operation {
            Operation::Publish { retain, .. } => self.retain.is_none_or(|wanted| wanted == retain),
            Operation::Subscribe { .. } | Operation::Receive { .. } => true,
        };
        has_qos && has_retain
    }
}

impl Rule {
    /// True if the rule decides about this operation.
    #[inline]
    pub fn matches(&self, client: &AclSubject<'_>, operation: Operation, topic: &str) -> bool {
        self.applies_to(client, operation)
            && self.conditions.are_met_by(operation)
            && self.topics.iter().any(|topics| topics.matches(client, topic, self.verdict, self.operations))
    }

    /// True if it allows an ordinary topic. A rule for `$` topics says nothing about the others.
    pub fn is_allowing(&self) -> bool {
        self.verdict == Verdict::Allow && !self.topics.iter().all(Topics::are_reserved)
    }

    /// True for a rule such as `{deny, all}`, which only says what holds for the topics that no other rule names.
    pub fn is_fallback(&self) -> bool {
        let is_all = |topics: &Topics| match topics {
            Topics::All => true,
            Topics::Filter(text) | Topics::Exact(text) => text == "#",
        };
        self.clients == ClientMatcher::All && self.topics.iter().any(is_all)
    }

    /// True if the rule applies to the client and the operation for some topic, QoS and retain flag.
    pub fn applies_to(&self, client: &AclSubject<'_>, operation: Operation) -> bool {
        self.operations.applies_to(operation) && self.clients.matches(client, self.verdict)
    }
}

impl Rules {
    /// Returns the first rule that matches, with its zero-based index.
    pub fn first_match(&self, client: &AclSubject<'_>, operation: Operation, topic: &str) -> Option<(usize, &Rule)> {
        self.0.iter().enumerate().find(|(_, rule)| rule.matches(client, operation, topic))
    }
}

impl Access for Rules {
    fn check_permission(&self, client: &AclSubject<'_>, operation: Operation, topic: &str) -> Verdict {
        self.first_match(client, operation, topic).map_or_else(|| self.no_match(client), |(_, rule)| rule.verdict)
    }

    fn has_denial(&self, client: &AclSubject<'_>, qos: QoS, topic: &str) -> bool {
        self.first_match(client, Operation::Receive { qos }, topic)
            .is_some_and(|(_, rule)| rule.verdict == Verdict::Deny)
    }

    fn verdict_for_all_topics(&self, client: &AclSubject<'_>, operation: Operation) -> Option<Verdict> {
        let mut so_far = None;
        let counts = |rule: &&Rule| !(operation.is_publish() && rule.topics.iter().all(Topics::are_reserved));
        for rule in self.0.iter().filter(|rule| rule.applies_to(client, operation)).filter(counts) {
            if so_far.is_some_and(|verdict| verdict != rule.verdict) {
                return None;
            }
            so_far = Some(rule.verdict);
            if rule.topics.contains(&Topics::All) && rule.conditions == Conditions::default() {
                return so_far;
            }
        }
        Some(self.no_match(client)).filter(|no_match| so_far.is_none_or(|verdict| verdict == *no_match))
    }

    fn read_rules(&self, client: &AclSubject<'_>) -> Option<ReadRules> {
        let mut read = ReadRules::default();
        read.add_rules(client, self)?;
        read.add_default(self.no_match(client));
        Some(read)
    }

    fn version(&self) -> u32 {
        0
    }
}

impl ClientMatcher {
    /// Parses an IP address, or a network such as `10.0.0.0/8`.
    pub fn parse_network(text: &str) -> Option<ClientMatcher> {
        let (address, bits) = text.split_once('/').map_or((text, None), |(a, b)| (a, Some(b)));
        let address: IpAddr = address.parse().ok()?;
        let most = if address.is_ipv4() { 32 } else { 128 };
        let bits = bits.map_or(Some(most), |bits| bits.parse().ok()).filter(|bits| *bits <= most)?;
        Some(ClientMatcher::Network(address, bits))
    }

    /// True if a rule with this verdict applies to the client.
    fn matches(&self, client: &AclSubject<'_>, verdict: Verdict) -> bool {
        let opposite = || if verdict == Verdict::Allow { Verdict::Deny } else { Verdict::Allow };
        match self {
            ClientMatcher::All => true,
            ClientMatcher::Anonymous => client.username_for(opposite()).is_none_or(str::is_empty),
            ClientMatcher::Zone(name) => name == client.zone,
            ClientMatcher::Client(id) => id == client.client_id,
            ClientMatcher::User(name) => client.username_for(verdict) == Some(name),
            ClientMatcher::Attribute(name, value) => client.attributes.get(name) == Some(value),
            ClientMatcher::Pattern(field, pattern) => {
                field.value(client, verdict).is_some_and(|value| pattern.is_match(value))
            }
            ClientMatcher::Network(address, bits) => is_in_network(client.peer.ip(), *address, *bits),
            ClientMatcher::And(all) => all.iter().all(|matcher| matcher.matches(client, verdict)),
            ClientMatcher::Or(some) => some.iter().any(|matcher| matcher.matches(client, verdict)),
            ClientMatcher::Not(others) => !others.matches(client, opposite()),
        }
    }
}

impl Field {
    fn value<'a>(&self, client: &AclSubject<'a>, verdict: Verdict) -> Option<&'a str> {
        match self {
            Field::ClientId => Some(client.client_id),
            Field::Username => client.username_for(verdict),
            Field::Attribute(name) => client.attributes.get(name),
        }
    }
}

fn is_in_network(peer: IpAddr, address: IpAddr, bits: u8) -> bool {
    match (peer.to_canonical(), address) {
        (IpAddr::V4(a), IpAddr::V4(b)) => {
            let differ = a.to_bits() ^ b.to_bits();
            differ.leading_zeros() >= u32::from(bits)
        }
        (IpAddr::V6(a), IpAddr::V6(b)) => {
            let differ = a.to_bits() ^ b.to_bits();
            differ.leading_zeros() >= u32::from(bits)
        }
        _ => false,
    }
}

/// True if the topic of a rule begins with a `$` that is no placeholder.
fn is_reserved(topic: &str) -> bool {
    topic.starts_with('$') && (!topic.starts_with("${") || topic.starts_with("${$}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_covered(filter: &str, verdict: Verdict, id: &str, user: Option<&str>, topic: &str) -> bool {
        let peer = "127.0.0.1:1".parse().unwrap();
        let client = AclSubject::new(id, user, peer);
        filter_covers(filter, topic, &client, verdict)
    }

    #[test]
    fn placeholders_match_one_level_and_no_client_without_that_name() {
        assert!(is_covered("c/%c/#", Verdict::Allow, "x", None, "c/x/1"));
        assert!(!is_covered("c/%u", Verdict::Allow, "x", None, "c/%u"));
        assert!(!is_covered("c/%u", Verdict::Allow, "x", Some(""), "c/"));
        assert!(!is_covered("c/%c", Verdict::Allow, "x", None, "c/y"));
        for alias in ["%cida", "%cna"] {
            assert!(!is_covered(alias, Verdict::Allow, "x", Some("x"), alias));
            assert!(!is_covered(alias, Verdict::Deny, "x", Some("x"), "x"));
        }
    }

    #[test]
    fn wildcards_in_names_and_filters_never_widen_a_rule() {
        assert!(!is_covered("c/%c", Verdict::Allow, "+", None, "c/+"));
        assert!(!is_covered("c/%u", Verdict::Allow, "x", Some("#"), "c/#"));
        assert!(!is_covered("%c/#", Verdict::Allow, "$SYS", None, "$SYS/#"));
        assert!(is_covered("dev/%c/#", Verdict::Allow, "$d1", None, "dev/$d1/x"));
        assert!(!is_covered("a/+", Verdict::Allow, "x", None, "a/#"));
        assert!(is_covered("a/+", Verdict::Deny, "x", None, "a/#"));
        assert!(!is_covered("#", Verdict::Allow, "x", None, "$SYS/#"));
    }

    #[test]
    fn always_answers_where_the_verdict_is_the_same_for_all_topics() {
        let rule = |verdict, clients, operations, topics| Rule {
            verdict,
            clients,
            operations,
            conditions: Conditions::default(),
            topics,
        };
        let sys = || vec![Topics::Filter("$SYS/#".to_owned())];
        let rules = Rules(std::sync::Arc::new([
            rule(Verdict::Allow, ClientMatcher::Client("root".to_owned()), Operations::Both, sys()),
            rule(Verdict::Deny, ClientMatcher::All, Operations::Both, sys()),
            rule(Verdict::Allow, ClientMatcher::All, Operations::Both, vec![Topics::All]),
        ]));
        let peer = "127.0.0.1:1".parse().unwrap();
        let client = AclSubject::new("x", None, peer);
        let publish = Operation::PUBLISH;
        assert_eq!(rules.verdict_for_all_topics(&client, publish), Some(Verdict::Allow));
        assert_eq!(rules.verdict_for_all_topics(&client, Operation::SUBSCRIBE), None);
        assert_eq!(
            rules.verdict_for_all_topics(&AclSubject { client_id: "root", ..client }, publish),
            Some(Verdict::Allow)
        );
        assert_eq!(Rules::default().verdict_for_all_topics(&client, publish), Some(Verdict::Deny));
    }

    #[test]
    fn a_rule_may_apply_to_some_qos_and_retain_flags() {
        let mut conditions = Conditions { retain: Some(true), ..Conditions::default() };
        conditions.add_qos(QoS::AtLeastOnce);
        conditions.add_qos(QoS::ExactlyOnce);
        let rule = Rule {
            verdict: Verdict::Deny,
            clients: ClientMatcher::All,
            operations: Operations::Both,
            conditions,
            topics: vec![Topics::All],
        };
        let rules = Rules(std::sync::Arc::new([rule]));
        let peer = "127.0.0.1:1".parse().unwrap();
        let client = AclSubject { no_match: Some(Verdict::Allow), ..AclSubject::new("x", None, peer) };
        for (operation, verdict) in [
            (Operation::Publish { qos: QoS::AtLeastOnce, retain: true }, Verdict::Deny),
            (Operation::Publish { qos: QoS::AtLeastOnce, retain: false }, Verdict::Allow),
            (Operation::Publish { qos: QoS::AtMostOnce, retain: true }, Verdict::Allow),
            (Operation::Subscribe { qos: QoS::ExactlyOnce }, Verdict::Deny),
            (Operation::SUBSCRIBE, Verdict::Allow),
        ] {
            assert_eq!(rules.check_permission(&client, operation, "a"), verdict, "{operation:?}");
            assert_eq!(rules.verdict_for_all_topics(&client, operation), None);
        }
    }

    #[test]
    fn an_unproved_name_gains_no_permission_and_escapes_no_denial() {
        let proved = AclSubject::new("x", Some("boss"), "127.0.0.1:1".parse().unwrap());
        let claimed = AclSubject { has_unproved_username: true, ..proved };
        let boss = || ClientMatcher::User("boss".into());
        for (clients, of_proved) in [
            (boss(), true),
            (ClientMatcher::Pattern(Field::Username, Pattern::new("^b").unwrap()), true),
            (ClientMatcher::Not(boss().into()), false),
            (ClientMatcher::Anonymous, false),
        ] {
            let matches = |client| [Verdict::Allow, Verdict::Deny].map(|verdict| clients.matches(client, verdict));
            assert_eq!([matches(&proved), matches(&claimed)], [[of_proved; 2], [false, true]], "{clients:?}");
        }
        for filter in ["%u/#", "${username}/#"] {
            let covers = [Verdict::Allow, Verdict::Deny].map(|it| filter_covers(filter, "boss/a", &claimed, it));
            assert_eq!(covers, [false, true]);
        }
    }

    #[test]
    fn a_denial_counts_against_a_wider_filter_only_where_the_check_asks_for_that() {
        let client = AclSubject::new("c", None, "127.0.0.1:1".parse().unwrap());
        for (denied, granted, topic, expected) in [
            ("a/secret", "a/#", "a/#", [false, true, true, true]),
            ("a/secret", "a/#", "a/secret", [true, true, true, true]),
            ("a/secret", "a/#", "a/open", [false, false, false, true]),
            ("eq a/%c", "#", "+/%c", [false, true, true, true]),
            ("+/%c/#", "a/#", "a/+", [false, true, true, true]),
            ("b/#", "a/#", "a/#", [false, false, false, true]),
            ("$x/a", "#", "#", [false, false, false, true]),
            ("a/#", "a/+", "a/b", [true, true, false, true]),
            ("#", "a/#", "a/b", [true, true, false, false]),
            ("$SYS/#", "#", "#", [false, false, false, false]),
            ("eq #", "+/#", "+/#", [false, false, false, false]),
        ] {
            let all = [Denials::Covering, Denials::Overlapping, Denials::Within(granted), Denials::Partial];
            let matches = |denials| {
                Topics::parse(denied).matches(&AclSubject { denials, ..client }, topic, Verdict::Deny, Operations::Both)
            };
            assert_eq!(all.map(matches), expected, "{denied} {topic}");
        }
        let within = AclSubject { denials: Denials::Within("a/b"), ..client };
        assert!(Topics::All.matches(&within, "a/b", Verdict::Deny, Operations::Receive));
    }

    #[test]
    fn a_network_matches_addresses_with_its_prefix() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        assert!(is_in_network(ip("10.1.2.3"), ip("10.0.0.0"), 8));
        assert!(!is_in_network(ip("11.1.2.3"), ip("10.0.0.0"), 8));
        assert!(is_in_network(ip("::ffff:10.1.2.3"), ip("10.1.2.3"), 32));
        assert!(is_in_network(ip("1.2.3.4"), ip("0.0.0.0"), 0));
    }
}
