//! Matches the topic filter of an ACL rule, with its placeholders. A match allocates no memory.

use config::template::{self, Part, Placeholder};

use super::{AclSubject, Verdict};

/// The meaning of a `$` or `%` in a filter.
enum Substitution<'a> {
    /// The character itself.
    Character,
    /// A text, and the length of the placeholder that it replaces.
    Text(&'a str, usize),
    /// A placeholder without a usable value, so the filter matches nothing.
    NoValue,
}

/// Whether the filter of an ACL rule covers a topic or a subscribed filter. To allow a subscription, the rule must cover
/// every topic that the subscription matches: `a/+` does not allow `a/#`.
///
/// The value of a placeholder is compared as text, and is never a wildcard. A rule that allows also ignores values that
/// could reach the topics of others, see [`AclSubject::is_safe_in_topic`]. A rule that denies applies to every value.
pub fn filter_covers(filter: &str, topic: &str, client: &AclSubject<'_>, verdict: Verdict) -> bool {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let (mut wanted, mut rest, mut begins_level) = (filter.as_bytes(), topic.as_bytes(), true);
    loop {
        let [first, after @ ..] = wanted else { return rest.is_empty() };
        match first {
            b'#' if begins_level && ends_level(after) => return true,
            b'+' if begins_level && ends_level(after) => {
                let (level, later) = rest.split_at(rest.iter().position(|byte| *byte == b'/').unwrap_or(rest.len()));
                if verdict == Verdict::Allow && level == b"#" {
                    return false;
                }
                (wanted, rest) = (after, later);
                continue;
            }
            b'$' | b'%' if *first == b'%' || after.first() == Some(&b'{') => {
                match substitute(filter, filter.len() - wanted.len(), client, verdict) {
                    Substitution::Character => {}
                    Substitution::NoValue => return false,
                    Substitution::Text(text, length) => {
                        let Some(later) = rest.strip_prefix(text.as_bytes()) else { return false };
                        (wanted, rest, begins_level) = (&wanted[length..], later, false);
                        continue;
                    }
                }
            }
            _ => {}
        }
        match rest {
            [byte, later @ ..] if byte == first => (wanted, rest, begins_level) = (after, later, *first == b'/'),
            // `a/#` also covers `a`.
            [] => return wanted.strip_prefix(b"/#").is_some_and(ends_level),
            _ => return false,
        }
    }
}

/// Returns a filter without placeholders that matches the same topic names as the filter of an ACL rule does for this client.
/// Each `+` and `#` in it is a wildcard. `None`: the rule matches no topic name.
pub(super) fn resolve_filter(filter: &str, client: &AclSubject<'_>, verdict: Verdict) -> Option<Vec<u8>> {
    let (mut resolved, mut wanted, mut begins_level) = (Vec::with_capacity(filter.len()), filter.as_bytes(), true);
    while let [first, after @ ..] = wanted {
        match first {
            // No topic name contains these characters, so they cannot match as text.
            b'#' | b'+' if !begins_level || !ends_level(after) => return None,
            b'#' => return Some([&resolved[..], b"#"].concat()),
            b'$' | b'%' if *first == b'%' || after.first() == Some(&b'{') => {
                match substitute(filter, filter.len() - wanted.len(), client, verdict) {
                    Substitution::Character => {}
                    Substitution::Text(text, length) if !text.contains(['+', '#']) => {
                        resolved.extend_from_slice(text.as_bytes());
                        (wanted, begins_level) = (&wanted[length..], false);
                        continue;
                    }
                    Substitution::Text(..) | Substitution::NoValue => return None,
                }
            }
            _ => {}
        }
        resolved.push(*first);
        (wanted, begins_level) = (after, *first == b'/');
    }
    Some(resolved)
}

/// Returns the placeholders in the topic of an ACL rule or in a mountpoint that are only text there.
pub fn unknown_placeholders(topic: &str) -> Vec<&str> {
    template::unusable(topic, Placeholder::is_for_topics)
}

fn ends_level(rest: &[u8]) -> bool {
    matches!(rest, [] | [b'/', ..])
}

/// Resolves the placeholder that may begin at the position `at` of a filter.
#[inline(never)]
fn substitute<'a>(filter: &'a str, at: usize, client: &AclSubject<'a>, verdict: Verdict) -> Substitution<'a> {
    let (before, text) = filter.split_at(at);
    let (name, length) = match template::leading_placeholder(text) {
        Some((Part::Text(dollar), length)) => return Substitution::Text(dollar, length),
        Some((Part::Value(name, _), length)) if name.is_for_topics() => (name, length),
        None if client.placeholders.has_percent_forms && (before.is_empty() || before.ends_with('/')) => {
            match text.split('/').next() {
                Some("%c") => (Placeholder::ClientId, 2),
                Some("%u") => (Placeholder::Username, 2),
                // In EMQ X 4.4 these are aliases of the client id and of the certificate name. FlockMQ has no aliases.
                Some("%cida" | "%cna") => return Substitution::NoValue,
                _ => return Substitution::Character,
            }
        }
        _ => return Substitution::Character,
    };
    let is_proved = name != Placeholder::Username || !client.has_unproved_username;
    let is_usable =
        |value: &&str| verdict == Verdict::Deny || (is_proved && client.is_safe_in_topic(name, value, before));
    client.value_of(name).filter(is_usable).map_or(Substitution::NoValue, |value| Substitution::Text(value, length))
}

#[cfg(test)]
mod tests {
    use config::PlaceholderRules;

    use super::*;
    use crate::access::Attributes;

    fn user(name: &str) -> AclSubject<'_> {
        AclSubject::new("c1", Some(name), "127.0.0.1:1".parse().unwrap())
    }

    /// Returns whether the filter covers the topic in a rule that allows, and in one that denies.
    fn covers(filter: &str, topic: &str, client: &AclSubject<'_>) -> (bool, bool) {
        (filter_covers(filter, topic, client, Verdict::Allow), filter_covers(filter, topic, client, Verdict::Deny))
    }

    #[test]
    fn a_filter_without_placeholders_covers_the_topics_that_it_matches() {
        let spell = |levels: &[&str]| -> Vec<String> {
            let longer = |all: &[String]| -> Vec<String> {
                all.iter().flat_map(|start| levels.iter().map(move |level| format!("{start}/{level}"))).collect()
            };
            let one: Vec<String> = levels.iter().map(|level| (*level).to_owned()).collect();
            let two = longer(&one);
            [longer(&two), two, one].concat()
        };
        let filters = spell(&["", "a", "ab", "$s", "+"]);
        for filter in filters.iter().flat_map(|start| [start.clone(), format!("{start}/#")]).chain(["#".to_owned()]) {
            for topic in spell(&["", "a", "ab", "$s"]) {
                let is_match = mqtt::topic::matches(&filter, &topic);
                assert_eq!(covers(&filter, &topic, &user("u")), (is_match, is_match), "{filter} {topic}");
            }
        }
    }

    #[test]
    fn placeholders_work_inside_a_level_and_match_nothing_without_a_value() {
        let mut attributes = Attributes::default();
        attributes.insert("site", "eu/1").unwrap();
        let client = AclSubject { zone: "z", common_name: Some("cn"), attributes: &attributes, ..user("ann") };
        for (filter, topic, is_covered) in [
            ("dev-${clientid}.${username}/#", "dev-c1.ann/x", true),
            ("dev-${clientid}", "dev-c12", false),
            ("dev-${clientid}", "dev-${clientid}", false),
            ("${zone}/${cert_common_name}/${client_attrs.site}/+", "z/cn/eu/1/x", true),
            ("${username}+", "annx", false),
            ("a/${client_attrs.other}", "a/", false),
            ("a/${client_attrs.other}", "a/${client_attrs.other}", false),
            ("${$}{username}/${password}", "${username}/${password}", true),
        ] {
            assert_eq!(covers(filter, topic, &client), (is_covered, is_covered), "{filter} {topic}");
        }
    }

    #[test]
    fn a_strange_name_gains_no_permission_and_escapes_no_denial() {
        for name in ["+", "#", "a/b", "a/+", "", "$SYS"] {
            assert_eq!(covers("${username}/in", &format!("{name}/in"), &user(name)), (false, true), "{name}");
            assert_eq!(covers("${username}/in", "bob/in", &user(name)), (false, false), "{name}");
        }
        let mut attributes = Attributes::default();
        attributes.insert_untrusted("t", "a/b").unwrap();
        let client = AclSubject { attributes: &attributes, ..user("u") };
        assert_eq!(covers("${client_attrs.t}/#", "a/b/c", &client), (false, true));
    }

    #[test]
    fn an_empty_attribute_of_a_back_end_is_a_value() {
        let mut attributes = Attributes::default();
        attributes.insert("given", "").unwrap();
        attributes.insert_untrusted("chosen", "").unwrap();
        let client = AclSubject { attributes: &attributes, ..user("$SYS") };
        assert_eq!(covers("${client_attrs.given}in/#", "in/a", &client), (true, true));
        assert_eq!(resolve_filter("${client_attrs.given}in/#", &client, Verdict::Allow), Some(b"in/#".to_vec()));
        assert_eq!(covers("${client_attrs.chosen}in/#", "in/a", &client), (false, false));
        assert_eq!(covers("${client_attrs.given}#", "a", &client), (false, false));
        assert_eq!(covers("${client_attrs.given}${username}/#", "$SYS/a", &client), (false, true));
    }

    #[test]
    fn settings_decide_about_percent_forms_and_slashes() {
        let placeholders = PlaceholderRules { has_percent_forms: false, allows_slashes: true };
        let client = AclSubject { placeholders, ..user("a/b") };
        assert_eq!((covers("x/%c", "x/c1", &client), covers("x/%c", "x/%c", &client)), ((false, false), (true, true)));
        assert_eq!(covers("${username}/#", "a/b/c", &client), (true, true));
    }
}
