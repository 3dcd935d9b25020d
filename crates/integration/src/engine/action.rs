//! A running action with its fallbacks.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use platform::log::NOTICE;
use rules::{Escape, Template, Value};

use super::counters::{Count, Counters};
use super::output::Output;
use super::republish::Republish;
use super::run::Run;
use crate::catalog;
use crate::component::{Behaviour, Encoder, Origin};
use crate::definition::{Action, Resource};
use crate::delivery::{Queue, Record, order_key, unrendered};
use crate::environment::Environment;
use crate::form::Params;
use crate::record_id::RecordId;

const RECORD_ID: &str = "record_id";

pub(super) struct RunningAction {
    pub id: String,
    /// The error of an action that this node cannot compile. Each run fails with it.
    pub effect: Result<Effect, String>,
    pub queue: Option<Arc<Queue>>,
    pub fallbacks: Arc<[RunningAction]>,
    pub counters: Arc<Counters>,
}

/// A compiled action.
pub(super) enum Effect {
    Republish(Box<Republish>),
    Inspect,
    DoNothing,
    Send(Sender),
}

pub(super) struct Sender {
    pub encoder: Box<dyn Encoder>,
    order_key: Option<Template>,
    /// A template has `${record_id}`.
    names_record_id: bool,
    pub sync_timeout: Option<Duration>,
}

impl Sender {
    /// Writes the data of a record, and returns its key.
    fn render(&self, run: &Run<'_>, out: &mut Vec<u8>) -> Result<u64, String> {
        let (origin, mut result) = (Origin { record_id: RecordId::next(run.now), ..run.origin }, Cow::Borrowed(run.result));
        if self.names_record_id && result.get(RECORD_ID).is_none() && let Value::Object(columns) = result.to_mut() {
            *columns.entry(RECORD_ID.as_bytes().into()) = origin.record_id.to_string().into();
        }
        let key = match &self.order_key {
            Some(template) => template.render(&result, out).map(|()| order_key(out.drain(..).as_slice()))?,
            None => order_key(origin.client_id.as_bytes()),
        };
        self.encoder.encode(&result, &origin, out).map(|()| key)
    }
}

/// The longest wait of an acknowledgement for the sink, if the action has the mode `sync`. With `at_least_once` it needs none.
fn sync_timeout(params: &Params, resource: &Params) -> Option<Duration> {
    match (params.text("insert_mode"), params.text("type")) {
        _ if params.is_at_least_once() => None,
        ("sync", _) => Some(Duration::from_millis(params.number("sync_timeout"))),
        (_, "sync") => Some(resource.duration("sync_timeout")),
        _ => None,
    }
}

impl Effect {
    /// Also returns the complete parameters. `resource` is the one that the action names, if it exists.
    pub fn compile(
        action: &Action,
        resource: Option<&Resource>,
        environment: &Environment,
    ) -> Result<(Effect, Params), String> {
        let kind = catalog::action_type(&action.name)?;
        let params = action.params.complete(catalog::fields_of(kind))?;
        let effect = match kind.behaviour {
            Behaviour::Republish => Effect::Republish(Box::new(Republish::compile(&params)?)),
            Behaviour::Inspect => Effect::Inspect,
            Behaviour::DoNothing => Effect::DoNothing,
            Behaviour::Send(compile) => {
                let resource = resource
                    .ok_or_else(|| format!("Resource {} Not Found", action.resource().unwrap_or_default()))?;
                let config = resource.config.complete(catalog::resource_type(&resource.type_name)?.fields)?;
                if !kind.resource_types.contains(&&*resource.type_name) {
                    return Err(format!(
                        "{} is a {}, not a {}",
                        resource.id,
                        resource.type_name,
                        kind.resource_types.join(" or ")
                    ));
                }
                let order_key = Some(params.text("order_key")).filter(|text| !text.is_empty());
                let order_key = order_key.map(|text| Template::new(text, Escape::Plain)).transpose()?;
                Effect::Send(Sender { encoder: compile(&params, &config, environment)?, order_key, names_record_id: params.0.values().any(|value| value.to_string().contains(RECORD_ID)), sync_timeout: sync_timeout(&params, &config) })
            }
        };
        Ok((effect, params))
    }
}

impl RunningAction {
    /// Runs the action, and its fallbacks if it fails at once. Returns the error of the action.
    pub fn run(&self, run: &Run<'_>, output: &mut Output) -> Result<(), String> {
        self.attempt(run, output).map(|count| self.counters.count(count)).inspect_err(|error| {
            self.counters.fail(&self.id, error);
            // Its message is acknowledged all the same, so the result has to be kept.
            if let Some(queue) = self.queue.as_ref().filter(|queue| queue.buffer().is_some()) {
                let mut data = Vec::new();
                unrendered::encode(error, run.result, &mut data);
                output.send(queue, Record::new(0, run.now, &data));
            }
            run_fallbacks(&self.fallbacks, run, output);
        })
    }

    fn attempt(&self, run: &Run<'_>, output: &mut Output) -> Result<Count, String> {
        let (Run { result, origin, now, .. }, scratch) = (run, &mut output.scratch);
        scratch.clear();
        match self.effect.as_ref()? {
            Effect::DoNothing => {}
            Effect::Inspect => {
                let (client, topic) = (origin.client_id, origin.message.map(|message| message.topic));
                tracing::warn!(target: NOTICE, action = self.id, client, topic, result = %result.to_json(), "inspect");
            }
            Effect::Republish(republish) => {
                let message = republish.message(&self.id, run, scratch)?;
                output.publish(message)?;
            }
            Effect::Send(sender) => {
                let queue = self.queue.as_ref().ok_or("the action has no buffer")?;
                let key = sender.render(run, scratch)?;
                let fallback = if self.fallbacks.is_empty() { Box::default() } else { run.encode() };
                let record = Record { fallback, ..Record::new(key, *now, scratch) };
                output.send(queue, record);
if sender.sync_timeout.is_some() { output.await_answer(queue, *now); }
                return Ok(Count::Queued);
            }
        }
        Ok(Count::Success)
    }
}

/// All actions, each followed by its fallbacks.
pub(super) fn with_fallbacks(actions: &[RunningAction]) -> impl Iterator<Item = &RunningAction> {
    let mut stack: Vec<_> = actions.iter().rev().collect();
    std::iter::from_fn(move || stack.pop().inspect(|action| stack.extend(action.fallbacks.iter().rev())))
}

fn run_fallbacks(fallbacks: &[RunningAction], run: &Run<'_>, output: &mut Output) {
    // Each one counts its own error.
    fallbacks.iter().for_each(|fallback| drop(fallback.run(run, output)));
}

/// Runs the fallbacks for a record that has failed in its queue.
pub(super) fn run_late(fallbacks: &[RunningAction], record: &Record, output: &mut Output) {
    let kept = Value::decode(&record.fallback).unwrap_or_default();
    let Some(run) = Run::decode(&kept, platform::Clock::epoch()) else {
        let error = "the record was queued before the action had fallbacks";
        return fallbacks.iter().for_each(|fallback| fallback.counters.fail(&fallback.id, error));
    };
    run_fallbacks(fallbacks, &run, output);
}
