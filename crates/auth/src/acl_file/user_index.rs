//! Lets a check skip the rules of other users and other zones in a large ACL file.

use std::collections::HashMap;

use model::access::AclSubject;
use model::access::rules::{ClientMatcher, Rule};

/// A file gets an index if it has this many rules for single users or for zones. A shorter search gains nothing.
const INDEXED_RULES_MIN: usize = 32;

/// The rules of a file by their zones and users.
#[derive(Debug, Default)]
pub struct UserIndex {
    by_zone: HashMap<String, RuleNumbers>,
    any_zone: RuleNumbers,
}

/// The numbers of rules, in ascending order.
#[derive(Debug, Default)]
struct RuleNumbers {
    by_user: HashMap<String, Vec<usize>>,
    general: Vec<usize>,
}

impl UserIndex {
    pub(super) fn new(rules: &[Rule]) -> Option<UserIndex> {
        let mut index = UserIndex::default();
        for (number, rule) in rules.iter().enumerate() {
            let user = only_user(&rule.clients);
            let Some(zones) = only_zones(&rule.clients) else {
                index.any_zone.add(user, number);
                continue;
            };
            for zone in zones {
                index.by_zone.entry(zone.to_owned()).or_default().add(user, number);
            }
        }
        (rules.len() - index.any_zone.general.len() >= INDEXED_RULES_MIN).then_some(index)
    }

    /// Returns the numbers of all rules but those of other users and zones, in ascending order.
    pub(super) fn numbers_for<'a>(&'a self, who: &AclSubject<'_>) -> impl Iterator<Item = usize> + use<'a> {
        let of_zone = self.by_zone.get(who.zone).map(|zone| zone.lists_for(who.username));
        let mut lists = [self.any_zone.lists_for(who.username), of_zone.unwrap_or_default()];
        std::iter::from_fn(move || {
            let next = lists.iter_mut().flatten().filter(|list| !list.is_empty()).min_by_key(|list| list[0])?;
            next.split_off_first().copied()
        })
    }
}

impl RuleNumbers {
    fn add(&mut self, user: Option<&str>, number: usize) {
        match user {
            Some(name) => self.by_user.entry(name.to_owned()).or_default().push(number),
            None => self.general.push(number),
        }
    }

    fn lists_for(&self, user: Option<&str>) -> [&[usize]; 2] {
        let own = user.and_then(|name| self.by_user.get(name));
        [own.map(Vec::as_slice).unwrap_or_default(), self.general.as_slice()]
    }
}

/// Returns `None` if a client of any zone may match.
fn only_zones(clients: &ClientMatcher) -> Option<Vec<&str>> {
    match clients {
        ClientMatcher::Zone(name) => Some(vec![name.as_str()]),
        ClientMatcher::And(all) => all.iter().find_map(only_zones),
        ClientMatcher::Or(some) => Some(some.iter().map(only_zones).collect::<Option<Vec<_>>>()?.concat()),
        _ => None,
    }
}

fn only_user(clients: &ClientMatcher) -> Option<&str> {
    match clients {
        ClientMatcher::User(name) => Some(name),
        ClientMatcher::And(all) => all.iter().find_map(only_user),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use model::access::{AclSubject, Operation};

    #[test]
    fn the_rules_of_other_zones_are_skipped_however_many_they_are() {
        let section = |n| {
            let zones = format!("{{'or', [{{zone, \"z{n}\"}}, {{zone, \"tls{n}\"}}]}}");
            format!("{{deny, {{'and', [{zones}, {{user, \"u\"}}]}}, publish, [\"a\"]}}.\n{{allow, {zones}}}.\n")
        };
        let last = "{deny, {'or', [{zone, \"z1\"}, {user, \"u\"}]}}.";
        let file = crate::acl_file::parse(&((0..100).map(section).collect::<Vec<_>>().concat() + last)).unwrap();
        for (zone, name, count) in [("z7", "u", 3), ("tls99", "u", 3), ("z7", "x", 2), ("other", "u", 1)] {
            let who = AclSubject { zone, ..AclSubject::new("c", Some(name), ([127, 0, 0, 1], 1).into()) };
            assert_eq!(file.rules_for(&who).0.len(), count);
            for topic in ["a", "b"] {
                let expected = file.rules.first_match(&who, Operation::PUBLISH, topic);
                assert_eq!(file.first_match(&who, Operation::PUBLISH, topic), expected);
            }
        }
    }

    #[test]
    fn the_index_skips_other_users_and_changes_no_verdict() {
        let users = |topic: &str| {
            let rule = |n| format!("{{allow, {{'and', [all, {{user, \"u{n}\"}}]}}, publish, [\"{topic}\"]}}.\n");
            (0..100).map(rule).collect::<Vec<_>>().concat()
        };
        let others = "{deny, {'not', {user, \"u1\"}}, publish, [\"a/#\"]}.\n";
        let file = crate::acl_file::parse(&format!("{}{others}{}", users("a/b"), users("#"))).unwrap();
        for (name, count) in [(Some("u1"), 3), (Some("u99"), 3), (Some("x"), 1), (None, 1)] {
            let who = AclSubject::new("c", name, ([127, 0, 0, 1], 1).into());
            assert_eq!(file.rules_for(&who).0.len(), count);
            for topic in ["a/b", "a/c", "b"] {
                let expected = file.rules.first_match(&who, Operation::PUBLISH, topic);
                assert_eq!(file.first_match(&who, Operation::PUBLISH, topic), expected);
            }
        }
    }
}
