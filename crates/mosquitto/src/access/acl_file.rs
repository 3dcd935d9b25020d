//! ACL files: `user`, `topic` and `pattern` lines.

use auth::Action;

use super::password_file::{is_blank, trim_blanks};
use super::rule::{Acl, Placeholders, Rule, is_valid_filter};
use crate::conversion::{Conversion, Place};
use crate::version::Version;

enum Statement<'a> {
    User(&'a str),
    Topic(Rule),
    Pattern(Rule),
}

pub(super) fn read(file: &Place, text: &str, version: Version, out: &mut Conversion) -> Acl {
    let mut acl = Acl { checks_subscriptions: false, has_shared_subscriptions: true, ..Acl::default() };
    let mut user = None;
    for (number, line) in (1..).zip(text.split('\n')) {
        if matches!(line.trim_ascii().as_bytes(), [] | [b'#', ..]) {
            continue;
        }
        let place = || Place { line: Some(number), ..file.clone() };
        match parse_line(line) {
            Err(cause) => out.refuse(&place(), cause),
            Ok(Statement::User(name)) => user = Some(name),
            Ok(Statement::Topic(rule)) => {
                let rules = user.map_or(&mut acl.anonymous, |name| acl.users.entry(name.to_owned()).or_default());
                rules.extend(rule.without_reserved_topics());
            }
            Ok(Statement::Pattern(rule)) => {
                let [old, new] = [Placeholders::Anywhere, Placeholders::WholeLevels].map(|it| it.mark(&rule.filter));
                let filters = match version {
                    Version::Before2_1 => vec![old],
                    _ if version == Version::Since2_1 || old == new => vec![new],
                    _ if !rule.allow => vec![old, new],
                    _ => {
                        // The versions grant different topics, so neither is the stricter one.
                        let text = "%c or %u within a level is a name in Mosquitto 1.6 and 2.0, and only text in 2.1. \
                                    Name the version that ran last, such as --from-version 2.0";
                        out.refuse(&place(), text);
                        continue;
                    }
                };
                let rules = filters.into_iter().map(|filter| Rule { filter, ..rule.clone() });
                acl.patterns.extend(rules.flat_map(Rule::without_reserved_topics));
            }
        }
    }
    // Denials come first, but only within their list: a user's `topic` line overrides a `pattern deny`.
    for rules in acl.users.values_mut().chain([&mut acl.anonymous, &mut acl.patterns]) {
        rules.sort_by_key(|rule| rule.allow);
    }
    if version != Version::Since2_1 && acl.patterns.iter().any(|rule| rule.allow && rule.has_placeholder()) {
        let text = "a client id or user name with / gets no topics by %c or %u, as in Mosquitto 2.1; \
                    acl_placeholder_slashes = on grants them, as 1.6 and 2.0 did";
        out.note(file, text);
    }
    acl
}

/// Parses a line that is no comment. Only spaces separate its words. An error does not repeat the line, as the file may be a
/// password file by mistake.
fn parse_line(line: &str) -> Result<Statement<'_>, &'static str> {
    match split_word(line.trim_end_matches(is_blank)) {
        ("user", Some(name)) if auth::is_valid_name(trim_blanks(name)) => Ok(Statement::User(trim_blanks(name))),
        ("topic", Some(rest)) => parse_rule(rest).map(Statement::Topic),
        ("pattern", Some(rest)) => parse_rule(rest).map(Statement::Pattern),
        _ => Err("the line is none of `user NAME`, `topic [ACCESS] TOPIC` and `pattern [ACCESS] TOPIC`, with spaces"),
    }
}

fn parse_rule(text: &str) -> Result<Rule, &'static str> {
    let (filter, action, allow) = match split_word(text) {
        (filter, None) | ("readwrite", Some(filter)) => (filter, Action::PubSub, true),
        ("read", Some(filter)) => (filter, Action::Sub, true),
        ("write", Some(filter)) => (filter, Action::Pub, true),
        ("deny", Some(filter)) => (filter, Action::PubSub, false),
        _ => return Err("the access is none of read, write, readwrite and deny"),
    };
    let filter = if text.trim_start_matches(' ') == filter { filter } else { trim_blanks(filter) };
    is_valid_filter(filter).then(|| Rule::new(filter, action, allow)).ok_or("the topic is no valid filter")
}

/// Returns the first word, and the text behind its space.
fn split_word(text: &str) -> (&str, Option<&str>) {
    let text = text.trim_start_matches(' ');
    text.split_once(' ').map_or((text, None), |(word, rest)| (word, Some(rest)))
}
