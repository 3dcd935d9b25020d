//! Topic rewriting: rules of the form `FILTER REGEX TARGET`.

use broker::{ClientNames, Event, EventKind, InvalidRewrite, Rewritable, Rewritten, Scope, Selector};
use mqtt::{Epoch, topic};
use node::Observer;
use regex::bytes::{Regex, RegexBuilder};

use super::{Configured, widens_filter};

/// The rules for messages and for subscriptions, each in the order in which they are tried.
#[derive(Clone)]
pub struct Rewriter {
    publish: Vec<Rule>,
    subscribe: Vec<Rule>,
}

impl Configured for Rewriter {
    const NAME: &str = "emqx_mod_rewrite";

    fn new(settings: &config::Rewriting) -> Result<Self, String> {
        let compile = |own: &[(String, String)], is_target: fn(&str) -> bool| {
            let lines = settings.common_rules.iter().chain(own);
            lines
                .filter_map(|(key, text)| Rule::new(key, text, is_target).transpose())
                .collect::<Result<_, _>>()
        };
        Ok(Rewriter {
            publish: compile(&settings.publish_rules, |target| topic::valid_name(target, None))?,
            subscribe: compile(&settings.subscribe_rules, |target| topic::valid_filter(target, None))?,
        })
    }
}

impl Observer for Rewriter {
    fn selector(&self) -> Selector {
        let filters = self.publish.iter().map(|rule| rule.filter.clone()).collect();
        let messages = self.publish.first().map(|_| EventKind::Publishing);
        let subscriptions = self.subscribe.first().map(|_| EventKind::Subscribing);
        Selector::new(messages.as_slice(), Scope::Topics(filters)).and(subscriptions.as_slice(), Scope::All)
    }

    fn event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn rewrite(&self, original: Rewritable<'_>, by: ClientNames<'_>) -> Rewritten {
        let (rules, text) = match original {
            Rewritable::Topic(text) => (&self.publish, text),
            Rewritable::Filter(text) => (&self.subscribe, text),
        };
        // As in 4.4, no later rule is tried if the expression of this one does not match.
        let Some(rule) = rules.iter().find(|rule| topic::matches(&rule.filter, text)) else {
            return Ok(None);
        };
        let Some(groups) = rule.expression.captures(text.as_bytes()) else { return Ok(None) };
        let mut new = Vec::new();
        for part in &rule.target {
            let text = part.text(by);
            let is_unsafe = || match original {
                Rewritable::Topic(_) => {
                    (new.is_empty() && text.starts_with('$')) || topic::has_discouraged_characters(text)
                }
                Rewritable::Filter(_) => widens_filter(text, new.len()),
            };
            match part {
                Part::Group(number) => new.extend(groups.get(*number).map_or(&[][..], |it| it.as_bytes())),
                Part::ClientId | Part::Username if is_unsafe() => return Err(InvalidRewrite),
                _ => new.extend(text.as_bytes()),
            }
        }
        String::from_utf8(new).map(Some).map_err(|_| InvalidRewrite)
    }

    fn grants(&self, filter: &str, to: ClientNames<'_>) -> bool {
        self.subscribe.iter().any(|rule| rule.may_give(filter, to))
    }
}

#[derive(Clone)]
struct Rule {
    filter: String,
    expression: Regex,
    target: Vec<Part>,
}

impl Rule {
    /// As in 4.4, a rule with an invalid filter or target is left out, and an invalid expression is an error.
    fn new(key: &str, text: &str, is_target: fn(&str) -> bool) -> Result<Option<Rule>, String> {
        let [filter, expression, target] = text.split_ascii_whitespace().collect::<Vec<_>>()[..] else {
            return Err(format!("{key} must have three parts: FILTER REGEX TARGET"));
        };
        if !topic::valid_filter(filter, None) || !is_target(target) {
            tracing::warn!(
                key,
                filter,
                target,
                "a rewrite rule is left out where its filter or target is invalid"
            );
            return Ok(None);
        }
        let expression = RegexBuilder::new(expression).unicode(false).build().map_err(|error| {
            let text = error.to_string();
            let cause = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("{key} has an invalid regular expression: {cause}")
        })?;
        let target = Part::parse(target, expression.captures_len());
        Ok(Some(Rule { filter: filter.to_owned(), expression, target }))
    }

    /// True if a filter has the form of the target, with any text for each group.
    fn may_give(&self, filter: &str, to: ClientNames<'_>) -> bool {
        let runs = self.target.split(|part| matches!(part, Part::Group(_)));
        let mut texts = runs.map(|run| run.iter().map(|part| part.text(to)).collect::<String>());
        let rest = texts.next().and_then(|first| filter.strip_prefix(&first));
        let Some(last) = texts.next_back() else { return rest == Some("") };
        let middle = rest.and_then(|rest| rest.strip_suffix(&last));
        middle
            .and_then(|middle| texts.try_fold(middle, |rest, text| Some(rest.split_once(&text)?.1)))
            .is_some()
    }
}

/// A piece of a target. Inserted texts are not searched for placeholders again.
#[derive(Clone)]
enum Part {
    Text(String),
    Group(usize),
    ClientId,
    Username,
}

impl Part {
    /// `groups` counts the whole match too. The number of a group has one digit, as in 4.4.
    fn parse(mut rest: &str, groups: usize) -> Vec<Part> {
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let (part, length) = match rest.as_bytes() {
                [b'%', b'c', ..] => (Part::ClientId, 2),
                [b'%', b'u', ..] => (Part::Username, 2),
                [b'$', digit @ b'1'..=b'9', ..] if usize::from(digit - b'0') < groups => {
                    (Part::Group(usize::from(digit - b'0')), 2)
                }
                _ => {
                    let next = rest.match_indices(['%', '$']).map(|(at, _)| at).find(|at| *at > 0);
                    let length = next.unwrap_or(rest.len());
                    (Part::Text(rest[..length].to_owned()), length)
                }
            };
            parts.push(part);
            rest = &rest[length..];
        }
        parts
    }

    /// The placeholder of an unknown name stays. A group has no text of its own.
    fn text<'a>(&'a self, names: ClientNames<'a>) -> &'a str {
        match self {
            Part::Text(text) => text,
            Part::Group(_) => "",
            Part::ClientId if names.client_id.is_empty() => "%c",
            Part::ClientId => names.client_id,
            Part::Username if names.username.is_empty() => "%u",
            Part::Username => names.username,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewriter(rule: &str) -> Result<Rewriter, String> {
        Rewriter::new(&config::Rewriting {
            common_rules: vec![("key".into(), rule.into())],
            ..Default::default()
        })
    }

    fn named(client_id: &str) -> ClientNames<'_> {
        ClientNames { client_id, username: "" }
    }

    #[test]
    fn a_target_gets_groups_and_names_once() {
        for (rule, topic, expected) in [
            (r"# ^(\w+)/(\d+)$ $2/é/$1", "hall/7", Some("7/é/hall")),
            (r"# (\d) n/$10/$2", "hall/7/x", Some("n/70/$2")),
            ("# (.+) %u/id-%c/$1", "%c", Some("%u/id-p$1/%c")),
            ("# ^(x)?(.+) $1$2!", "ü", Some("ü!")),
            ("hall/+ .* other", "yard/7", None),
            ("# .* wild/+", "hall", None),
            ("#/x .* other", "hall/x", None),
        ] {
            let new = rewriter(rule).unwrap().rewrite(Rewritable::Topic(topic), named("p$1"));
            assert_eq!(new.unwrap().as_deref(), expected, "{rule}");
        }
    }

    #[test]
    fn a_name_cannot_widen_a_filter() {
        let rules = rewriter("inbox .* %c/#").unwrap();
        for id in ["+", "#", "pump/7", "$SYS"] {
            assert_eq!(rules.rewrite(Rewritable::Filter("inbox"), named(id)), Err(InvalidRewrite), "{id}");
        }
    }

    #[test]
    fn only_filters_of_the_form_of_a_target_are_granted() {
        let rules = rewriter("# (.+)/(.+) to/%c/$1/and/$2/end").unwrap();
        assert!(rules.grants("to/me/a/and/+/end", named("me")));
        for other in ["to/you/a/and/b/end", "to/me/a/b/end", "to/me/a/and/b"] {
            assert!(!rules.grants(other, named("me")), "{other}");
        }
    }

    #[test]
    fn an_error_names_key_and_cause() {
        assert_eq!(
            rewriter("# (a b").err().unwrap(),
            "key has an invalid regular expression: unclosed group"
        );
        assert!(rewriter("# b").err().unwrap().contains("three parts"));
    }
}
