//! The rules that decide which messages one client may receive, collected from all ACL sources and with their placeholders
//! filled in. A check takes no lock and allocates no memory (decisions/access.md#the-acl-at-delivery).

use consensus::codec::{self, Raw};

use super::filter::resolve_filter;
use super::rules::{Conditions, Rules, Topics};
use super::{AclSubject, Operation, QoS, Verdict};

/// Maximum number of rules that are collected for one client.
const RULES_MAX: usize = 512;
/// Maximum number of rules that a client keeps. The sources themselves are asked about the deliveries to a client with more.
const KEPT_MAX: usize = 64;
/// A level that no rule names, and the number of such levels with which a `#` is tried.
const OTHER_LEVEL: &str = "\0";
const OTHER_LEVELS_MAX: usize = 4;

/// The rules of one client for [`Operation::Receive`], in their order.
#[derive(Debug, Default)]
pub struct ReadRules {
    rules: Vec<ReadRule>,
    /// The verdict if no rule matches. No rule is added after it.
    default: Option<Verdict>,
    /// True if a rule `#` has decided about all topics without `$`.
    has_catch_all: bool,
}

#[derive(Debug)]
struct ReadRule {
    /// `None` matches all topics, also those with `$`.
    filter: Option<Box<[u8]>>,
    /// The length of the text with which each matching topic begins.
    prefix_len: usize,
    conditions: Conditions,
    verdict: Verdict,
}

/// The filter, the QoS bits and the verdict of each rule, and the default. A verdict is true if it allows.
type EncodedRules<'a> = (Vec<(Option<Raw<'a>>, u8, bool)>, bool);

impl ReadRules {
    /// Adds the rules of a file or token that apply to the client. Returns `None` if there are too many.
    pub fn add_rules(&mut self, client: &AclSubject<'_>, rules: &Rules) -> Option<()> {
        for rule in rules.0.iter().filter(|rule| rule.applies_to(client, Operation::RECEIVE)) {
            rule.topics.iter().try_for_each(|topics| self.add(client, rule.verdict, rule.conditions, topics))?;
        }
        Some(())
    }

    /// Adds a rule behind the others. Returns `None` if there are too many.
    pub fn add(
        &mut self,
        client: &AclSubject<'_>,
        verdict: Verdict,
        conditions: Conditions,
        topics: &Topics,
    ) -> Option<()> {
        let is_unconditional = conditions == Conditions::default();
        let filter = match topics {
            _ if self.default.is_some() => return Some(()),
            Topics::All if is_unconditional => {
                self.add_default(verdict);
                return Some(());
            }
            Topics::All => None,
            Topics::Exact(text) if text.contains(['+', '#']) => return Some(()),
            Topics::Exact(text) => Some(text.as_bytes().to_vec()),
            Topics::Filter(filter) => match resolve_filter(filter, client, verdict) {
                None => return Some(()),
                resolved => resolved,
            },
        };
        let bytes = filter.as_deref().unwrap_or_default();
        if self.has_catch_all && filter.is_some() && !bytes.starts_with(b"$") {
            return Some(());
        }
        self.has_catch_all |= is_unconditional && bytes == b"#";
        self.rules.push(ReadRule::new(filter.map(Vec::into_boxed_slice), conditions, verdict));
        (self.rules.len() <= RULES_MAX).then_some(())
    }

    /// Allows the topics of these filters, whatever the other rules say. Returns `None` if there are too many rules.
    pub fn allowing_first<'a>(mut self, filters: impl Iterator<Item = &'a str>) -> Option<ReadRules> {
        let allow = |filter: &str| ReadRule::new(Some(filter.as_bytes().into()), Conditions::default(), Verdict::Allow);
        self.rules.splice(..0, filters.map(allow));
        (self.rules.len() <= RULES_MAX).then_some(self)
    }

    /// Decides about all topics that no rule so far matches. Later rules and defaults have no effect.
    pub fn add_default(&mut self, verdict: Verdict) {
        self.default.get_or_insert(verdict);
        self.rules.shrink_to_fit();
    }

    /// True if all topics are decided, so that later sources do not count.
    pub fn has_default(&self) -> bool {
        self.default.is_some()
    }

    /// True if the rules are few enough for each client to keep its own.
    pub fn are_few(&self) -> bool {
        self.rules.len() <= KEPT_MAX
    }

    /// True if some topic that a filter matches may be received. For each rule that allows, the most general topics that it
    /// shares with the filter are tried.
    pub fn allow_any_of(&self, filter: &str, qos: QoS) -> bool {
        let allowing = self.rules.iter().filter(|rule| rule.verdict == Verdict::Allow);
        let of_rules = allowing.filter_map(|rule| str::from_utf8(rule.filter.as_deref()?).ok());
        of_rules.chain(["#"]).any(|allowed| {
            let mut topics = (0..=OTHER_LEVELS_MAX).map_while(|depth| shared_topic(allowed, filter, depth));
            topics.any(|it| {
                !it.is_empty() && mqtt::topic::matches(filter, &it) && self.verdict(&it, qos) == Verdict::Allow
            })
        })
    }

    /// True if the topics of a filter may all be received. It may be false in unusual cases although they may.
    pub fn allow_all_of(&self, filter: &str) -> bool {
        for rule in &self.rules {
            let own = rule.filter.as_deref().and_then(|own| str::from_utf8(own).ok());
            if rule.verdict == Verdict::Deny && own.is_none_or(|own| shared_topic(own, filter, 0).is_some()) {
                return false;
            }
            let is_as_deep = own.is_some_and(|own| own.ends_with('#') || !filter.ends_with('#'));
            if rule.conditions == Conditions::default() && is_as_deep && rule.matches(filter.as_bytes()) {
                return rule.verdict == Verdict::Allow;
            }
        }
        self.default == Some(Verdict::Allow)
    }

    pub fn len(&self) -> usize {
        self.rules.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Encodes the rules for the Raft log.
    pub fn encode(&self) -> Vec<u8> {
        let rules = self.rules.iter();
        let rules = rules.map(|it| (it.filter.as_deref().map(Raw), it.conditions.qos, it.verdict == Verdict::Allow));
        let (encoded, mut bytes): (EncodedRules<'_>, _) =
            ((rules.collect(), self.default == Some(Verdict::Allow)), Vec::new());
        codec::put(&mut bytes, &encoded);
        bytes
    }

    /// The inverse of [`ReadRules::encode`].
    pub fn decode(mut bytes: &[u8]) -> Option<ReadRules> {
        let (rules, allows_others): EncodedRules<'_> = codec::take(&mut bytes)?;
        let verdict = |allows| if allows { Verdict::Allow } else { Verdict::Deny };
        let rule = |(filter, qos, allows): (Option<Raw<'_>>, u8, bool)| {
            ReadRule::new(filter.map(|filter| filter.0.into()), Conditions { qos, retain: None }, verdict(allows))
        };
        let rules = (rules.len() <= RULES_MAX).then(|| rules.into_iter().map(rule).collect())?;
        Some(ReadRules { rules, default: Some(verdict(allows_others)), has_catch_all: false })
    }

    /// Decides about a delivery. Without a default, a topic that no rule matches is denied.
    #[inline]
    pub fn verdict(&self, topic: &str, qos: QoS) -> Verdict {
        let applies =
            |rule: &&ReadRule| rule.matches(topic.as_bytes()) && rule.conditions.are_met_by(Operation::Receive { qos });
        self.rules.iter().find(applies).map(|rule| rule.verdict).or(self.default).unwrap_or(Verdict::Deny)
    }
}

impl ReadRule {
    fn new(filter: Option<Box<[u8]>>, conditions: Conditions, verdict: Verdict) -> ReadRule {
        let bytes = filter.as_deref().unwrap_or_default();
        // The prefix of `a/#` is `a`, as the filter also matches that topic.
        let wildcard = bytes.iter().position(|byte| matches!(byte, b'+' | b'#'));
        let prefix_len = wildcard.map_or(bytes.len(), |at| at.saturating_sub(1));
        ReadRule { filter, prefix_len, conditions, verdict }
    }

    #[inline(always)]
    fn matches(&self, topic: &[u8]) -> bool {
        let Some(filter) = &self.filter else { return true };
        let (prefix, wanted) = filter.split_at(self.prefix_len);
        let Some(last) = prefix.last() else {
            return !(topic.starts_with(b"$") && matches!(wanted, [b'+' | b'#', ..])) && matches_levels(wanted, topic);
        };
        // Most rules differ from the topic in this byte, which saves the call that compares all bytes.
        topic.get(prefix.len() - 1) == Some(last)
            && topic.strip_prefix(prefix).is_some_and(|rest| matches_levels(wanted, rest))
    }
}

/// Returns a topic that has the levels of both filters, if there is one. `depth` levels stand for a `#` that both have.
pub(super) fn shared_topic(first: &str, second: &str, depth: usize) -> Option<String> {
    let (mut first, mut second, mut levels) = (first.split('/').peekable(), second.split('/').peekable(), Vec::new());
    loop {
        let level = match (first.peek().copied(), second.peek().copied()) {
            (Some("#"), Some("#")) => return Some([levels, vec![OTHER_LEVEL; depth]].concat().join("/")),
            (None | Some("#"), None | Some("#")) => return Some(levels.join("/")),
            (Some("#" | "+"), Some("#" | "+")) => OTHER_LEVEL,
            (Some("#" | "+"), Some(level)) | (Some(level), Some("#" | "+")) => level,
            (Some(level), Some(other)) if level == other => level,
            _ => return None,
        };
        levels.push(level);
        first.next_if(|level| *level != "#");
        second.next_if(|level| *level != "#");
    }
}

/// Matches the rest of a topic with the rest of a filter in which each `+` and `#` is a wildcard.
#[inline]
fn matches_levels(mut wanted: &[u8], mut rest: &[u8]) -> bool {
    loop {
        (wanted, rest) = match (wanted, rest) {
            ([b'#', ..], _) | ([], []) => return true,
            ([b'+', after @ ..], _) => {
                (after, &rest[rest.iter().position(|byte| *byte == b'/').unwrap_or(rest.len())..])
            }
            ([first, after @ ..], [byte, later @ ..]) if first == byte => (after, later),
            (_, []) => return wanted == b"/#",
            _ => return false,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Access;
    use crate::access::rules::{ClientMatcher, Operations, Rule};

    fn rule(verdict: Verdict, operations: Operations, topics: Topics) -> Rule {
        let (clients, conditions) = (ClientMatcher::All, Conditions::default());
        Rule { verdict, clients, operations, conditions, topics: vec![topics] }
    }

    fn user(name: Option<&str>, no_match: Verdict) -> AclSubject<'_> {
        AclSubject { no_match: Some(no_match), ..AclSubject::new("c", name, "127.0.0.1:1".parse().unwrap()) }
    }

    /// Returns all texts of one to `count` of these levels.
    fn spell(levels: &[&str], count: usize) -> Vec<String> {
        let shorter = if count > 1 { spell(levels, count - 1) } else { Vec::new() };
        let longer = shorter.iter().flat_map(|start| levels.iter().map(move |level| format!("{start}/{level}")));
        levels.iter().map(|level| (*level).to_owned()).chain(longer).collect()
    }

    #[track_caller]
    fn assert_same_verdicts(rules: Vec<Rule>, client: &AclSubject<'_>, topics: &[String]) {
        let rules = Rules(rules.into());
        let read = rules.read_rules(client).unwrap();
        let decoded = ReadRules::decode(&read.encode()).unwrap();
        for (topic, qos) in topics.iter().flat_map(|topic| [(topic, QoS::AtMostOnce), (topic, QoS::ExactlyOnce)]) {
            let expected = rules.check_permission(client, Operation::Receive { qos }, topic);
            let verdicts = [&read, &decoded].map(|rules| rules.verdict(topic, qos));
            assert_eq!(verdicts, [expected; 2], "{topic} {client:?} {rules:?}");
        }
    }

    #[test]
    fn a_copied_rule_matches_the_same_topics_as_its_source() {
        let topics = spell(&["", "a", "ä", "$s"], 3);
        for filter in spell(&["", "a", "$s", "+", "#", "a+", "%u", "${username}#", "${$}s"], 2) {
            for name in [None, Some(""), Some("ä"), Some("a/a"), Some("a/"), Some("+"), Some("#"), Some("$s")] {
                for (verdict, no_match) in [(Verdict::Allow, Verdict::Deny), (Verdict::Deny, Verdict::Allow)] {
                    let only = rule(verdict, Operations::Receive, Topics::Filter(filter.clone()));
                    assert_same_verdicts(vec![only], &user(name, no_match), &topics);
                }
            }
        }
    }

    #[test]
    fn copied_rules_keep_their_order_their_actions_and_their_conditions() {
        let mut kinds: Vec<Rule> = ["#", "a/#", "+/+/a", "$s/#", "eq a", "eq #"]
            .map(Topics::parse)
            .into_iter()
            .chain([Topics::All])
            .map(|topics| rule(Verdict::Allow, Operations::Subscribe, topics))
            .collect();
        let mut conditions = Conditions::default();
        conditions.add_qos(QoS::ExactlyOnce);
        kinds.extend([0, 6].map(|at| Rule { conditions, ..kinds[at].clone() }));
        kinds.push(rule(Verdict::Allow, Operations::Publish, Topics::All));
        let topics = spell(&["a", "b", "$s"], 3);
        for (first, second) in kinds.iter().flat_map(|first| kinds.iter().map(move |second| (first, second))) {
            for no_match in [Verdict::Allow, Verdict::Deny] {
                let rules = vec![first.clone(), Rule { verdict: Verdict::Deny, ..second.clone() }];
                assert_same_verdicts(rules, &user(None, no_match), &topics);
            }
        }
    }

    #[test]
    fn a_filter_is_of_use_if_one_of_its_topics_is_allowed() {
        for (denied, allowed, filter, is_of_use) in [
            ("x", "job/#", "job/x", true),
            ("x", "job/#", "#", true),
            ("x", "+/a", "job/+", true),
            ("x", "job", "job/#", true),
            ("job/+", "job/+/#", "job/#", true),
            ("x", "$s/#", "$s/+", true),
            ("x", "$s/#", "#", false),
            ("x", "#", "$s/a", false),
            ("x", "pub/#", "job/#", false),
            ("x", "job/+", "job/+/+", false),
            ("job/#", "#", "job/+", false),
            ("job/a", "+/a", "job/#", false),
        ] {
            let all = [(Verdict::Deny, denied), (Verdict::Allow, allowed)];
            let rules = Rules(all.map(|(verdict, it)| rule(verdict, Operations::Both, Topics::parse(it))).into());
            let read = rules.read_rules(&user(None, Verdict::Deny)).unwrap();
            assert_eq!(read.allow_any_of(filter, QoS::AtLeastOnce), is_of_use, "{denied} {allowed} {filter}");
        }
        assert!(
            Rules::default().read_rules(&user(None, Verdict::Allow)).unwrap().allow_any_of("$s/#", QoS::AtMostOnce)
        );
    }

    #[test]
    fn a_filter_needs_no_check_if_all_its_topics_are_allowed() {
        for (denied, allowed, filter, are_all_allowed) in [
            ("x", "job/#", "job/+", true),
            ("x", "job/#", "job/#", true),
            ("x/a", "+/b", "job/b", true),
            ("x", "job/#", "#", false),
            ("x", "job/+", "job/#", false),
            ("x", "job/a", "job/+", false),
            ("x", "#", "$s/#", false),
            ("job/a", "#", "job/+", false),
            ("+/a/b", "#", "job/#", false),
        ] {
            let all = [(Verdict::Deny, denied), (Verdict::Allow, allowed)];
            let rules = Rules(all.map(|(verdict, it)| rule(verdict, Operations::Both, Topics::parse(it))).into());
            let read = rules.read_rules(&user(None, Verdict::Deny)).unwrap();
            assert_eq!(read.allow_all_of(filter), are_all_allowed, "{denied} {allowed} {filter}");
        }
    }

    #[test]
    fn too_many_rules_are_not_copied() {
        for (count, is_copied) in [(RULES_MAX, true), (RULES_MAX + 1, false)] {
            let all = (0..count).map(|n| rule(Verdict::Allow, Operations::Both, Topics::Filter(n.to_string())));
            assert_eq!(Rules(all.collect()).read_rules(&user(None, Verdict::Deny)).is_some(), is_copied);
        }
    }

    #[test]
    fn a_rule_for_deliveries_decides_nothing_else() {
        let rules = Rules([rule(Verdict::Allow, Operations::Receive, Topics::All)].into());
        let verdicts = [Operation::PUBLISH, Operation::SUBSCRIBE, Operation::RECEIVE]
            .map(|operation| rules.check_permission(&user(None, Verdict::Deny), operation, "a"));
        assert_eq!(verdicts, [Verdict::Deny, Verdict::Deny, Verdict::Allow]);
    }
}
