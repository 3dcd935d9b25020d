//! A running action with its fallbacks.

use std::sync::Arc;

use broker::DropReason;
use node::BlockageOf;
use platform::log::NOTICE;
use rules::Value;

use super::counters::{Count, Counters};
use super::output::Output;
use super::republish::Republish;
use super::run::Run;
use super::sender::{self, Sender};
use crate::catalog;
use crate::component::Behaviour;
use crate::definition::{Action, OnActionFailed, Resource};
use crate::delivery::{Queue, Record, order_key};
use crate::environment::Environment;
use crate::form::Params;
use crate::former;
use crate::not_utf8;
use crate::record_id::RecordId;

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
    Send(Arc<Sender>),
}

impl Effect {
    /// Also returns the complete parameters. `resource` is the one that the action names, if it exists.
    pub fn compile(
        action: &Action,
        resource: Option<&Resource>,
        environment: &Environment,
    ) -> Result<(Effect, Params), String> {
        let kind = catalog::action_type(&action.name)?;
        let config = resource.map(|resource| resource.config.clone()).unwrap_or_default();
        let params = former::apply(kind, &action.params, &config).0.complete(catalog::fields_of(kind))?;
        let effect = match kind.behaviour {
            Behaviour::Republish => Effect::Republish(Box::new(Republish::compile(&params)?)),
            Behaviour::Inspect => Effect::Inspect,
            Behaviour::DoNothing => Effect::DoNothing,
            Behaviour::Send(compile) => {
                let resource = resource
                    .ok_or_else(|| format!("Resource {} Not Found", action.resource().unwrap_or_default()))?;
                let config = config.complete(catalog::resource_type(&resource.type_name)?.fields)?;
                if !kind.resource_types.contains(&&*resource.type_name) {
                    return Err(format!(
                        "{} is a {}, not a {}",
                        resource.id,
                        resource.type_name,
                        kind.resource_types.join(" or ")
                    ));
                }
                Effect::Send(Arc::new(Sender::new(
                    compile(&params, &config, environment)?,
                    &params,
                    &config,
                )?))
            }
        };
        Ok((effect, params))
    }
}

impl RunningAction {
    /// Runs the action, and its fallbacks if it fails at once. Returns the error of the action.
    pub fn run(&self, run: &Run<'_>, output: &mut Output) -> Result<(), String> {
        self.attempt(run, output).map(|count| self.counters.count(count)).inspect_err(|error| {
            // The queue makes a dead letter of the result, or keeps it until the action works.
            let keeps = |queue: &&Arc<Queue>| {
                queue.buffer().is_some() || (self.fallbacks.is_empty() && self.effect.is_ok())
            };
            if let Some(queue) = self.queue.as_ref().filter(keeps) {
                self.counters.count(Count::Queued);
                return output
                    .send(queue, Record { fallback: self.fallback(run), ..sender::unrendered(run) });
            }
            self.counters.fail(&self.id, error);
            run_fallbacks(&self.fallbacks, run, output);
        })
    }

    /// The reason why the message of a result has to wait for the buffer of this action.
    pub fn blockage(&self, run: &Run<'_>, of: BlockageOf<'_>) -> Option<DropReason> {
        let queue = self.queue.as_ref().filter(|queue| queue.may_block(of))?;
        let key = match &self.effect {
            Ok(Effect::Send(sender)) => sender.render(run, RecordId::default(), &mut Vec::new()).ok(),
            _ => None,
        };
        // A result that cannot be written has the key of its client.
        queue.blockage(key.unwrap_or_else(|| order_key(run.origin.client_id.as_bytes())), of)
    }

    /// See [`Record::fallback`].
    fn fallback(&self, run: &Run<'_>) -> Box<[u8]> {
        if self.fallbacks.is_empty() { Box::default() } else { run.encode() }
    }

    /// Runs the action alone, and counts nothing.
    pub fn attempt(&self, run: &Run<'_>, output: &mut Output) -> Result<Count, String> {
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
                let key = sender.render(run, RecordId::next(*now), scratch)?;
                if not_utf8::was_replaced(result, scratch) {
                    queue.count_not_utf8();
                }
                output.send_rendered(queue, key, *now, self.fallback(run));
                if sender.sync_timeout.is_some() {
                    output.await_answer(queue, *now);
                }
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

/// Runs the actions of a rule for each result, and returns the first error.
pub(super) fn run_actions<'a>(
    actions: &[RunningAction],
    on_failure: OnActionFailed,
    runs: impl Iterator<Item = Run<'a>>,
    output: &mut Output,
) -> Result<(), String> {
    let mut outcome = Ok(());
    for run in runs {
        for action in actions {
            outcome = outcome.and(action.run(&run, output));
            if outcome.is_err() && on_failure == OnActionFailed::Stop {
                return outcome;
            }
        }
    }
    outcome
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
