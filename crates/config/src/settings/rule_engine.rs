//! `etc/plugins/emqx_rule_engine.conf`. The rules themselves are data that the cluster stores; a setting can declare them.

use crate::reader::{Setting, flag, path, secret};
use crate::table::settings;
use crate::text_file::{self, Comments};
use crate::value::Secret;
use crate::values::Values;

/// The events that can be published.
const EVENTS: [&str; 7] = [
    "client_connected",
    "client_disconnected",
    "session_subscribed",
    "session_unsubscribed",
    "message_delivered",
    "message_acked",
    "message_dropped",
];

settings! {
    /// `rule_engine.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct RuleEngine(reader) @ AtOnce {
        /// Rules skip the messages of the broker under `$SYS`, even if they name these topics.
        ignore_sys_message: bool = flag, ["rule_engine.ignore_sys_message": Flag = "on"];
        /// With `on` or `on, qos0` to `on, qos2`, an event that a rule uses is also published as JSON to `$events/NAME`. The names:
        /// client_connected, client_disconnected, session_subscribed, session_unsubscribed, message_delivered, message_acked,
        /// message_dropped.
        events: Vec<(String, u8)> = read_published_events, ["rule_engine.events.$name": Text = "off, qos1"];
        /// The dialect of a new rule whose request names none.
        is_extended: bool = |it| it.has_value("extended"), ["rule_engine.dialect": OneOf["classic", "extended"] = "classic"];
        /// Rules and resources as JSON in the form of an export, or the path of a file with that text. At each start and reload,
        /// the cluster takes over the definitions that were added, changed or removed here.
        definitions: Secret = read_definitions, ["rule_engine.definitions": Text];
    }
}

/// Returns the JSON text of the definitions. The rule engine checks its content.
fn read_definitions(setting: &Setting) -> Secret {
    let text = secret(setting);
    if text.reveal().is_empty() || text.reveal().starts_with('{') {
        return text;
    }
    // An empty file must differ from no file.
    let content =
        text_file::read(&path(setting), Comments::None).map(|text| if text.is_empty() { "\n".into() } else { text });
    Secret::new(content.map_err(|why| setting.report_invalid(&why.to_string())).unwrap_or_default())
}

/// Returns the name and the QoS of each event whose publishing is enabled.
fn read_published_events(setting: &Setting) -> Vec<(String, u8)> {
    let event = |name: &str| Some((name.to_owned(), parse_event_qos(name, setting.instance(name).text()?).ok()??));
    EVENTS.into_iter().filter_map(event).collect()
}

/// Returns a warning for each invalid event setting. They are not errors, because releases without a rule engine accept
/// them.
pub(crate) fn warnings(values: &Values) -> Vec<String> {
    let warning = |name: &str| {
        let key = format!("rule_engine.events.{name}");
        parse_event_qos(name, values.text(&key)?).err().map(|why| format!("{key} has no effect: {why}"))
    };
    values.names_under_prefix("rule_engine.events").into_iter().filter_map(warning).collect()
}

/// Parses the setting of an event and returns its QoS; `None` if the event is off.
fn parse_event_qos(name: &str, text: &str) -> Result<Option<u8>, String> {
    match text.split(',').map(str::trim).collect::<Vec<_>>()[..] {
        ["off", ..] => Ok(None),
        _ if !EVENTS.contains(&name) => Err(format!("the events are {}", EVENTS.join(", "))),
        ["on", "qos0"] => Ok(Some(0)),
        ["on"] | ["on", "qos1"] => Ok(Some(1)),
        ["on", "qos2"] => Ok(Some(2)),
        _ => Err("write `off`, `on`, or `on, qos0` to `on, qos2`".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_off_or_has_a_qos() {
        for (text, expected) in [("off, qos1", None), ("on", Some(1)), ("on,qos0", Some(0)), ("on , qos2", Some(2))] {
            assert_eq!(parse_event_qos("message_acked", text), Ok(expected));
        }
        assert!(parse_event_qos("message_acked", "on, qos3").is_err() && parse_event_qos("sunrise", "on").is_err());
    }
}
