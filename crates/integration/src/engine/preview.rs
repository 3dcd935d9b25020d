//! Previews the records that the actions of a rule would send. The real encoders render them, but nothing is queued or sent.

use std::any::Any;
use std::sync::Arc;

use mqtt::{Epoch, MessageRef, QoS};
use platform::Clock;
use rules::{Object, Value};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, json};

use super::action::CompiledAction;
use super::resource::UnavailableSink;
use super::run::ActionInput;
use crate::component::ResultOrigin;
use crate::definition::{Action, OnActionFailed, Resource, Rule};
use crate::delivery::Sink;
use crate::environment::Environment;
use crate::message_fields::plain_message;
use crate::record_id::RecordId;

/// Limits of a preview: the number of `FOREACH` results, the number of actions and fallbacks, and the bytes of each text.
const RESULTS_MAX: usize = 10;
const ACTIONS_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ActionPreview {
    pub name: String,
    /// The reason why the action is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// One for each of the first 10 results. Empty if the action sends nothing, or does not run after a failed one.
    pub sends: Vec<Sent>,
    /// They run only if the action fails.
    pub fallbacks: Vec<ActionPreview>,
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct Sent {
    /// Such as a topic, the method and path of a request, or a statement.
    pub target: String,
    /// Its first 16 KiB. For a statement it has the parameters.
    pub payload: String,
    /// Further parts, such as `headers`, `query`, `key` or `qos`.
    pub details: Map<String, serde_json::Value>,
    /// The reason why the action cannot write this result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A resource with its sink.
type ResourceWithSink = (Resource, Arc<dyn Sink>);

pub(super) struct Previewer<'a> {
    pub environment: Environment,
    pub resource: &'a dyn Fn(&str) -> Option<ResourceWithSink>,
}

impl Previewer<'_> {
    /// Previews all actions of a rule for the given results. `columns` are the columns of the example event.
    pub fn preview_rule(&self, rule: &Rule, columns: &Object<'_>, results: &[Value<'_>]) -> Vec<ActionPreview> {
        let now = Clock::epoch();
        let client_id = columns.get(b"clientid").and_then(Value::as_str).unwrap_or_default();
        let origin = ResultOrigin { client_id, message: example_message(columns, now), ..ResultOrigin::default() };
        let runs: Vec<_> = results
            .iter()
            .take(RESULTS_MAX)
            .map(|result| ActionInput { result, origin, now, is_indirect: false })
            .collect();
        let mut all = self.preview_actions(&rule.actions, &runs, &mut { ACTIONS_MAX });
        if rule.on_action_failed == OnActionFailed::Stop {
            stop_at_first_error(&mut all);
        }
        all
    }

    fn preview_actions(&self, actions: &[Action], runs: &[ActionInput<'_>], left: &mut usize) -> Vec<ActionPreview> {
        let preview = |action: &Action| {
            *left = left.checked_sub(1)?;
            let sends = self.preview_records(action, runs);
            Some(ActionPreview {
                name: action.name.clone(),
                error: sends.as_ref().err().cloned(),
                sends: sends.unwrap_or_default(),
                fallbacks: self.preview_actions(&action.fallbacks, runs, left),
            })
        };
        actions.iter().map_while(preview).collect()
    }

    fn preview_records(&self, action: &Action, runs: &[ActionInput<'_>]) -> Result<Vec<Sent>, String> {
        let (resource, sink) = action.resource().and_then(self.resource).unzip();
        let (effect, _) = CompiledAction::compile(action, resource.as_ref(), &self.environment)?;
        if let Some(UnavailableSink(why)) = sink.as_deref().and_then(|sink| (sink as &dyn Any).downcast_ref()) {
            return Err(why.clone());
        }
        let describe = |run: &ActionInput<'_>| -> Result<Option<Sent>, String> {
            let mut data = Vec::new();
            Ok(match (&effect, &sink) {
                (CompiledAction::Send(sender), Some(sink)) => {
                    sender.render(run, RecordId::next(run.now), &mut data)?;
                    let shown = sender.sink(sink.clone()).describe(&data);
                    let text = |name: &str| shown[name].as_str().unwrap_or_default();
                    Some(Sent::new(text("target"), text("payload"), sender.encoder.record_details(&data)))
                }
                (CompiledAction::Republish(republish), _) => {
                    let message = republish.build_message(&action.name, run, &mut data)?;
                    let MessageRef { topic, payload, qos, retain, .. } = message.view();
                    let details = json!({"qos": qos as u8, "retain": retain});
                    Some(Sent::new(topic, &String::from_utf8_lossy(payload), details))
                }
                (CompiledAction::Inspect, _) => Some(Sent::new("log", &run.result.to_json(), json!({}))),
                _ => None,
            })
        };
        let failed = |error| Some(Sent { error: Some(error), ..Sent::default() });
        Ok(runs.iter().filter_map(|run| describe(run).unwrap_or_else(failed)).collect())
    }
}

impl Sent {
    fn new(target: &str, payload: &str, details: serde_json::Value) -> Sent {
        let shortened = |text: &str| match text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX)) {
            (all, "") => all.to_owned(),
            (first, _) => format!("{first}…"),
        };
        let details = if let serde_json::Value::Object(details) = details { details } else { Map::new() };
        Sent { target: shortened(target), payload: shortened(payload), details, error: None }
    }
}

/// Removes the previews of all actions and results after the first error, because they would not run.
fn stop_at_first_error(actions: &mut [ActionPreview]) {
    let failures = actions
        .iter()
        .enumerate()
        .filter_map(|(at, action)| Some((action.sends.iter().position(|sent| sent.error.is_some())?, at)));
    let Some((result, failed)) = failures.min() else { return };
    for (at, action) in actions.iter_mut().enumerate() {
        action.sends.truncate(result + usize::from(at <= failed));
    }
}

/// Builds the message of an example event. Returns `None` if this kind of event has no message.
fn example_message<'a>(columns: &'a Object<'_>, now: Epoch) -> Option<MessageRef<'a>> {
    let (topic, payload) = (columns.get(b"topic")?.as_str()?, columns.get(b"payload")?.as_bytes());
    let qos = match columns.get(b"qos") {
        Some(Value::Int(1)) => QoS::AtLeastOnce,
        Some(Value::Int(2)) => QoS::ExactlyOnce,
        _ => QoS::AtMostOnce,
    };
    let retain = matches!(columns.get(b"flags").and_then(|flags| flags.get("retain")), Some(Value::Bool(true)));
    // The encoding of a message has 16 bits for the length of its topic.
    u16::try_from(topic.len()).ok()?;
    Some(MessageRef { retain, ..plain_message("", topic, qos, payload.unwrap_or_default(), now) })
}
