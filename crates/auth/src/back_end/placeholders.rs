//! Placeholders such as `%u` and `%c`, which stand for a client's user name, client id or certificate names.

use model::access::Verdict;
use model::access::rules::filter_covers;

use super::ClientProfile;

/// Replaces `%u`, `%c`, `%C` and `%d` with the client's values. A placeholder without a value stays unchanged.
pub(crate) fn fill(text: &str, client: &ClientProfile) -> String {
    fill_with(text, |placeholder| placeholder_value(placeholder, client))
}

/// Returns the client's value for the letter of a placeholder.
pub(crate) fn placeholder_value(placeholder: char, client: &ClientProfile) -> Option<&str> {
    match placeholder {
        'u' => client.username.as_deref(),
        'c' => Some(&client.client_id),
        'C' => client.common_name.as_deref(),
        'd' => client.subject.as_deref(),
        _ => None,
    }
}

fn fill_with<'a>(text: &str, name: impl Fn(char) -> Option<&'a str>) -> String {
    let mut parts = text.split('%');
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut rest = part.chars();
        match rest.next().and_then(&name) {
            Some(name) => filled.extend([name, rest.as_str()]),
            None => filled.extend(["%", part]),
        }
    }
    filled
}

/// Returns whether the permitted `filter` covers a topic or a filter. Unlike in other rules, a placeholder may be part of a
/// level, as in `dev-%c/#`. Such a filter allows nothing to a client whose name contains a wildcard or a `/`.
pub(crate) fn filter_allows(filter: &str, topic: &str, client: &ClientProfile) -> bool {
    let client = client.as_subject();
    let is_subgroup =
        |level: &str| (level.contains("%u") || level.contains("%c")) && !["%u", "%c", "%cida", "%cna"].contains(&level);
    if !filter.split('/').any(is_subgroup) {
        return filter_covers(filter, topic, &client, Verdict::Allow);
    }
    let names = |placeholder| match placeholder {
        'u' => client.username,
        'c' => Some(client.client_id),
        _ => None,
    };
    if [names('u'), names('c')].into_iter().flatten().any(|name| name.contains(['/', '+', '#', '%'])) {
        return false;
    }
    let level = |level: &str| if is_subgroup(level) { fill_with(level, names) } else { level.to_owned() };
    let filled = filter.split('/').map(level).collect::<Vec<_>>().join("/");
    filled.starts_with('$') == filter.starts_with('$') && filter_covers(&filled, topic, &client, Verdict::Allow)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(client_id: &str, username: Option<&str>) -> ClientProfile {
        let names = ClientProfile::new(client_id.into(), username.map(str::to_owned), "127.0.0.1:1".parse().unwrap());
        ClientProfile { subject: Some("CN=ü".into()), ..names }
    }

    #[test]
    fn names_are_filled_in_once() {
        let client = client("%u", Some("ä b"));
        assert_eq!(fill("%u:%c:%d:%C:%x:%", &client), "ä b:%u:CN=ü:%C:%x:%");
        assert_eq!(fill("", &client), "");
    }

    #[test]
    fn names_in_a_part_of_a_level_give_no_more_than_that_level() {
        let allows = |filter, id, topic| filter_allows(filter, topic, &client(id, Some("$S")));
        assert!(allows("dev-%c/#", "d1", "dev-d1/x"));
        assert!(!allows("dev-%c/#", "d1", "dev-d2/x"));
        assert!(!allows("dev-%c", "a/b", "dev-a/b"));
        assert!(!allows("%c%u", "+", "x"));
        assert!(!allows("x%c/%c", "+", "x+/1"));
        assert!(!allows("%uYS/#", "d1", "$SYS/x"));
        assert!(allows("a/%uYS/#", "d1", "a/$SYS/x"));
        assert!(allows("home/%c", "d1", "home/d1"));
    }
}
