//! Placeholders such as `%u` and `%c`, which stand for a client's user name, client id or certificate names.

use model::access::Verdict;
use model::access::rules::filter_covers;

use super::ClientProfile;
use super::question::Question;

/// Replaces the placeholders with these letters by the client's values. A placeholder without a value stays unchanged.
pub(crate) fn fill(text: &str, letters: &str, client: &ClientProfile) -> String {
    let question = Question::of_login(client, None);
    let mut parts = text.split('%');
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut rest = part.chars();
        match rest.next().filter(|letter| letters.contains(*letter)).and_then(|it| question.value_of_letter(it)) {
            Some(value) => filled.extend([&*value, rest.as_str()]),
            None => filled.extend(["%", part]),
        }
    }
    filled
}

/// Returns whether the permitted `filter` covers a topic or a filter. Unlike in other rules, a placeholder may be part of a
/// level, as in `dev-%c/#`. Such a filter allows nothing to a client whose name contains a wildcard or a `/`.
pub(crate) fn filter_allows(filter: &str, topic: &str, client: &ClientProfile) -> bool {
    let who = client.as_subject();
    let is_subgroup =
        |level: &str| (level.contains("%u") || level.contains("%c")) && !["%u", "%c", "%cida", "%cna"].contains(&level);
    if !filter.split('/').any(is_subgroup) {
        return filter_covers(filter, topic, &who, Verdict::Allow);
    }
    if who.username.into_iter().chain([who.client_id]).any(|name| name.contains(['/', '+', '#', '%'])) {
        return false;
    }
    let level = |level: &str| if is_subgroup(level) { fill(level, "uc", client) } else { level.to_owned() };
    let filled = filter.split('/').map(level).collect::<Vec<_>>().join("/");
    filled.starts_with('$') == filter.starts_with('$') && filter_covers(&filled, topic, &who, Verdict::Allow)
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
        assert_eq!(fill("%u:%c:%d:%C:%x:%", "ucCd", &client), "ä b:%u:CN=ü:%C:%x:%");
        assert_eq!(fill("", "ucCd", &client), "");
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
