//! The events that a web hook can post, and the lines `web.hook.rule.*` that choose among them.

use broker::{Event, EventKind, SessionChange};
use serde::Deserialize;

/// The `action` field of each posted body, with its event kind. A hook is identified by its index in this array.
pub(super) const HOOKS: [(&str, EventKind); 12] = [
    ("client_connect", EventKind::Connecting),
    ("client_connack", EventKind::Connack),
    ("client_connected", EventKind::Connected),
    ("client_disconnected", EventKind::Disconnected),
    ("client_subscribe", EventKind::Subscribing),
    ("client_unsubscribe", EventKind::Unsubscribing),
    ("session_subscribed", EventKind::Subscribed),
    ("session_unsubscribed", EventKind::Unsubscribed),
    ("session_terminated", EventKind::Session),
    ("message_publish", EventKind::Published),
    ("message_delivered", EventKind::Delivered),
    ("message_acked", EventKind::Acknowledged),
];

/// For each hook, the topic filter of each of its `web.hook.rule.*` lines. `None` stands for all topics.
#[derive(Debug, Default)]
pub(super) struct Hooks([Vec<Option<String>>; HOOKS.len()]);

#[derive(Deserialize)]
struct HookRuleLine {
    action: String,
    topic: Option<String>,
    #[serde(flatten)]
    others: serde_json::Map<String, serde_json::Value>,
}

impl HookRuleLine {
    /// Warns of unknown fields: with a mistyped `topic` the rule posts all topics. EMQ X 4.4 accepts such a rule too.
    fn warnings(&self) -> impl Iterator<Item = String> {
        self.others.keys().map(|name| crate::warnings::unknown_name_warning(name, &["action", "topic"]))
    }
}

impl Hooks {
    /// Parses the `web.hook.rule.*` settings, given as pairs of a key and its JSON text.
    pub(super) fn parse(lines: &[(String, String)]) -> Result<Hooks, String> {
        let mut hooks = Hooks::default();
        for (key, text) in lines {
            let action = key.split('.').skip(3).take(2).collect::<Vec<_>>().join("_");
            let hook = hook_index(&action).ok_or_else(|| format!("{key} names no event"))?;
            let invalid = |why: &str| format!(r#"{key} must be JSON such as {{"action": "on_{action}"}}: {why}"#);
            let line: HookRuleLine = serde_json::from_str(text).map_err(|why| invalid(&why.to_string()))?;
            // The action may belong to another event than the key: EMQ X 4.4 accepts that too.
            if line.action.strip_prefix("on_").and_then(hook_index).is_none() {
                return Err(invalid("its action is unknown"));
            }
            if line.topic.as_deref().is_some_and(|filter| !mqtt::topic::valid_subscription(filter)) {
                return Err(format!("the topic of {key} is no topic filter"));
            }
            line.warnings()
                .for_each(|warning| tracing::warn!(key, warning, "a rule of the web hook has an unknown field"));
            hooks.0[hook].push(line.topic);
        }
        Ok(hooks)
    }

    /// The event kinds that have at least one rule, each with the topic filters of its rules.
    pub(super) fn configured_kinds(&self) -> impl Iterator<Item = (EventKind, &[Option<String>])> {
        HOOKS.iter().zip(&self.0).filter(|(_, lines)| !lines.is_empty()).map(|((_, kind), lines)| (*kind, &lines[..]))
    }

    /// Returns the index of the hook for an event, if a rule is configured for that hook.
    pub(super) fn index_for_event(&self, event: &Event<'_>) -> Option<usize> {
        if matches!(event, Event::Session { change, .. } if !matches!(change, SessionChange::Terminated(_))) {
            return None;
        }
        HOOKS.iter().position(|(_, kind)| *kind == event.kind()).filter(|hook| !self.0[*hook].is_empty())
    }

    /// True if a rule of the hook matches a topic. The filter of a subscription counts as a topic.
    pub(super) fn matches_topic(&self, hook: usize, topic: &str) -> bool {
        self.0[hook].iter().any(|filter| filter.as_deref().is_none_or(|filter| mqtt::topic::matches(filter, topic)))
    }
}

fn hook_index(action: &str) -> Option<usize> {
    HOOKS.iter().position(|(name, _)| *name == action)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &[&str]) -> Result<Hooks, String> {
        let line = |text: &&str| ("web.hook.rule.client.subscribe.x".to_owned(), (*text).to_owned());
        Hooks::parse(&texts.iter().map(line).collect::<Vec<_>>())
    }

    #[test]
    fn the_lines_of_a_hook_add_up() {
        let hooks = parse(&[
            r#"{"action":"on_client_subscribe","topic":"a/+"}"#,
            r#"{"action":"on_client_subscribe","topic":"b/#"}"#,
        ])
        .unwrap();
        let hook = hook_index("client_subscribe").unwrap();
        assert_eq!(
            ["a/1", "a/#", "b", "a/1/2", "#"].map(|topic| hooks.matches_topic(hook, topic)),
            [true, true, true, false, false]
        );
        assert_eq!(hooks.configured_kinds().count(), 1);
    }

    #[test]
    fn an_unknown_field_is_accepted_with_a_warning() {
        let text = r#"{"action":"on_client_subscribe","topci":"a"}"#;
        assert_eq!(parse(&[text]).unwrap().configured_kinds().count(), 1);
        let warnings: Vec<_> = serde_json::from_str::<HookRuleLine>(text).unwrap().warnings().collect();
        assert_eq!(warnings, ["`topci` is unknown, and has no effect; did you mean `topic`?"]);
    }

    #[test]
    fn a_bad_line_is_refused_with_its_key_and_the_cause() {
        for (text, cause) in [
            ("on_client_subscribe", "expected value"),
            ("{}", "missing field `action`"),
            (r#"{"action":"post"}"#, "action is unknown"),
            (r#"{"action":"on_client_subscribe","topic":"a/#/b"}"#, "no topic filter"),
        ] {
            let why = parse(&[text]).unwrap_err();
            assert!(why.contains(cause) && why.contains("web.hook.rule.client.subscribe.x"), "{why}");
        }
    }
}
