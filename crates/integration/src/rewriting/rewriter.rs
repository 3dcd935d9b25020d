//! Topic rewriting: rules of the form `FILTER REGEX TARGET`.

use broker::{ClientNames, Event, EventKind, InvalidRewrite, Rewritable, Rewritten, Selector, SelectorScope};
use mqtt::{Epoch, topic};
use node::Observer;
use regex::bytes::{Regex, RegexBuilder};

use super::{ModuleObserver, could_widen_filter};

/// The rewrite rules for published topics and for subscription filters, each in the order in which they are tried.
#[derive(Clone)]
pub struct Rewriter {
    publish: Vec<Rule>,
    subscribe: Vec<Rule>,
}

impl ModuleObserver for Rewriter {
    const NAME: &str = "emqx_mod_rewrite";

    fn new(settings: &config::Rewriting) -> Result<Self, String> {
        let compile = |own: &[(String, String)], is_target: fn(&str) -> bool| {
            let lines = settings.common_rules.iter().chain(own);
            lines.filter_map(|(key, text)| Rule::new(key, text, is_target).transpose()).collect::<Result<_, _>>()
        };
        Ok(Rewriter {
            publish: compile(&settings.publish_rules, |target| topic::valid_name(target, None))?,
            subscribe: compile(&settings.subscribe_rules, |target| topic::valid_filter(target, None))?,
        })
    }
}

impl Observer for Rewriter {
    fn selector(&self) -> Selector {
        // The shard applies the rules inside each tenant too.
        let filters =
            self.publish.iter().flat_map(|it| [it.filter.clone(), mqtt::tenant::qualify("+", &it.filter)]).collect();
        let messages = self.publish.first().map(|_| EventKind::Publishing);
        let subscriptions = self.subscribe.first().map(|_| EventKind::Subscribing);
        Selector::new(messages.as_slice(), SelectorScope::Topics(filters))
            .and(subscriptions.as_slice(), SelectorScope::All)
    }

    fn on_event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn rewrite(&self, original: Rewritable<'_>, by: ClientNames<'_>) -> Rewritten {
        let (rules, text) = match original {
            Rewritable::Topic(text) => (&self.publish, text),
            Rewritable::Filter(text) => (&self.subscribe, text),
        };
        // As in EMQ X 4.4, only the first rule with a matching filter is tried, even if its regular expression does not
        // match.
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
                Rewritable::Filter(_) => could_widen_filter(text, new.len()),
            };
            match part {
                TargetSegment::Group(number) => new.extend(groups.get(*number).map_or(&[][..], |it| it.as_bytes())),
                TargetSegment::ClientId | TargetSegment::Username if is_unsafe() => {
                    return Err(InvalidRewrite);
                }
                _ => new.extend(text.as_bytes()),
            }
        }
        String::from_utf8(new).map(Some).map_err(|_| InvalidRewrite)
    }

    fn may_have_subscribed(&self, filter: &str, to: ClientNames<'_>) -> bool {
        self.subscribe.iter().any(|rule| rule.may_produce(filter, to))
    }
}

#[derive(Clone)]
struct Rule {
    filter: String,
    expression: Regex,
    target: Vec<TargetSegment>,
}

impl Rule {
    /// Parses a rule. As in EMQ X 4.4, an invalid filter or target skips the rule, and an invalid regular expression is an
    /// error.
    fn new(key: &str, text: &str, is_target: fn(&str) -> bool) -> Result<Option<Rule>, String> {
        let [filter, expression, target] = text.split_ascii_whitespace().collect::<Vec<_>>()[..] else {
            return Err(format!("{key} must have three parts: FILTER REGEX TARGET"));
        };
        if !topic::valid_filter(filter, None) || !is_target(target) {
            tracing::warn!(key, filter, target, "a rewrite rule is left out where its filter or target is invalid");
            return Ok(None);
        }
        let expression = RegexBuilder::new(expression).unicode(false).build().map_err(|error| {
            let text = error.to_string();
            let cause = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("{key} has an invalid regular expression: {cause}")
        })?;
        let target = TargetSegment::parse(target, expression.captures_len());
        Ok(Some(Rule { filter: filter.to_owned(), expression, target }))
    }

    /// True if this rule could produce `filter`, that is, the filter fits the target with any text for each capture group.
    fn may_produce(&self, filter: &str, to: ClientNames<'_>) -> bool {
        let runs = self.target.split(|part| matches!(part, TargetSegment::Group(_)));
        let mut texts = runs.map(|run| run.iter().map(|part| part.text(to)).collect::<String>());
        let rest = texts.next().and_then(|first| filter.strip_prefix(&first));
        let Some(last) = texts.next_back() else { return rest == Some("") };
        let middle = rest.and_then(|rest| rest.strip_suffix(&last));
        middle.and_then(|middle| texts.try_fold(middle, |rest, text| Some(rest.split_once(&text)?.1))).is_some()
    }
}

/// A segment of the target of a rewrite rule. Inserted texts are not searched for placeholders again.
#[derive(Clone)]
enum TargetSegment {
    Text(String),
    Group(usize),
    ClientId,
    Username,
}

impl TargetSegment {
    /// Parses a target. `groups` is the number of capture groups plus the whole match. A group number has one digit, as in
    /// 4.4.
    fn parse(mut rest: &str, groups: usize) -> Vec<TargetSegment> {
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let (part, length) = match rest.as_bytes() {
                [b'%', b'c', ..] => (TargetSegment::ClientId, 2),
                [b'%', b'u', ..] => (TargetSegment::Username, 2),
                [b'$', digit @ b'1'..=b'9', ..] if usize::from(digit - b'0') < groups => {
                    (TargetSegment::Group(usize::from(digit - b'0')), 2)
                }
                _ => {
                    let next = rest.match_indices(['%', '$']).map(|(at, _)| at).find(|at| *at > 0);
                    let length = next.unwrap_or(rest.len());
                    (TargetSegment::Text(rest[..length].to_owned()), length)
                }
            };
            parts.push(part);
            rest = &rest[length..];
        }
        parts
    }

    /// The text of the segment. `%c` or `%u` stays unchanged if the name is empty. A capture group gives an empty text.
    fn text<'a>(&'a self, names: ClientNames<'a>) -> &'a str {
        match self {
            TargetSegment::Text(text) => text,
            TargetSegment::Group(_) => "",
            TargetSegment::ClientId if names.client_id.is_empty() => "%c",
            TargetSegment::ClientId => names.client_id,
            TargetSegment::Username if names.username.is_empty() => "%u",
            TargetSegment::Username => names.username,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewriter(rule: &str) -> Result<Rewriter, String> {
        Rewriter::new(&config::Rewriting { common_rules: vec![("key".into(), rule.into())], ..Default::default() })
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
        assert!(rules.may_have_subscribed("to/me/a/and/+/end", named("me")));
        for other in ["to/you/a/and/b/end", "to/me/a/b/end", "to/me/a/and/b"] {
            assert!(!rules.may_have_subscribed(other, named("me")), "{other}");
        }
    }

    #[test]
    fn an_error_names_key_and_cause() {
        assert_eq!(rewriter("# (a b").err().unwrap(), "key has an invalid regular expression: unclosed group");
        assert!(rewriter("# b").err().unwrap().contains("three parts"));
    }
}
