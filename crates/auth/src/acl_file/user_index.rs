//! Lets a check skip the rules of other users in a large ACL file.

use std::collections::HashMap;

use broker::access::rules::{ClientMatcher, Rule};

/// A file gets an index if it has this many rules for single users, for each of its other rules. A shorter search gains nothing.
const USER_RULES_FACTOR_MIN: usize = 32;

/// The numbers of rules, in ascending order.
#[derive(Debug, Default)]
pub struct UserIndex {
    by_user: HashMap<String, Vec<usize>>,
    general: Vec<usize>,
}

impl UserIndex {
    pub(super) fn new(rules: &[Rule]) -> Option<UserIndex> {
        let mut index = UserIndex::default();
        for (number, rule) in rules.iter().enumerate() {
            match only_user(&rule.clients) {
                Some(name) => index.by_user.entry(name.to_owned()).or_default().push(number),
                None => index.general.push(number),
            }
        }
        let general = index.general.len();
        (rules.len() - general >= USER_RULES_FACTOR_MIN * general.max(1)).then_some(index)
    }

    /// Returns the numbers of all rules but those of other users, in ascending order.
    pub(super) fn numbers_for(&self, username: Option<&str>) -> impl Iterator<Item = usize> {
        let mut own = username.and_then(|name| self.by_user.get(name)).into_iter().flatten().copied().peekable();
        let mut general = self.general.iter().copied().peekable();
        std::iter::from_fn(move || {
            own.next_if(|number| general.peek().is_none_or(|other| number < other)).or_else(|| general.next())
        })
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
    use broker::access::{AclSubject, Operation};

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
