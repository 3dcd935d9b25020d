//! A running action with its fallbacks.

use std::sync::Arc;

use broker::{BackpressureLookup, DropReason};
use platform::log::NOTICE;
use rules::Value;

use super::counters::{Counters, RunOutcome};
use super::output::ActionOutput;
use super::republish::Republish;
use super::run::ActionInput;
use super::sender::{self, RecordRenderer};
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
    /// Its type and its number among those of the rule. Unlike a generated id, that is the same in a rule that is created again.
    pub place: String,
    /// False if the action is disabled. The records for a disabled resource wait.
    pub is_enabled: bool,
    /// The compiled action, or the error if this node cannot compile it. In that case every run fails with this error.
    pub effect: Result<CompiledAction, String>,
    pub queue: Option<Arc<Queue>>,
    pub fallbacks: Arc<[RunningAction]>,
    pub counters: Arc<Counters>,
}

/// The executable form of an action, with its templates compiled.
pub(super) enum CompiledAction {
    Republish(Arc<Republish>),
    Inspect,
    DoNothing,
    Send(Arc<RecordRenderer>),
}

impl CompiledAction {
    /// Compiles an action, and also returns its parameters with defaults. `resource` is the action's resource, if it exists.
    pub fn compile(
        action: &Action,
        resource: Option<&Resource>,
        environment: &Environment,
    ) -> Result<(CompiledAction, Params), String> {
        let kind = catalog::action_type(&action.name)?;
        let config = resource.map(|resource| resource.config.clone()).unwrap_or_default();
        let params =
            former::apply_legacy_params(kind, &action.params, &config).0.complete(catalog::all_action_fields(kind))?;
        let effect = match kind.behaviour {
            Behaviour::Republish => CompiledAction::Republish(Arc::new(Republish::compile(&params)?)),
            Behaviour::Inspect => CompiledAction::Inspect,
            Behaviour::DoNothing => CompiledAction::DoNothing,
            Behaviour::Shared => return Err(format!("there is no shared action {}", params.text(catalog::SHARED_ID))),
            Behaviour::Send(compile) => {
                let resource =
                    resource.ok_or_else(|| format!("Resource {} Not Found", action.resource().unwrap_or_default()))?;
                let config = config.complete(catalog::resource_type(&resource.type_name)?.fields)?;
                if !kind.resource_types.contains(&&*resource.type_name) {
                    return Err(format!(
                        "{} is a {}, not a {}",
                        resource.id,
                        resource.type_name,
                        kind.resource_types.join(" or ")
                    ));
                }
                CompiledAction::Send(Arc::new(RecordRenderer::new(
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
    pub fn run(&self, run: &ActionInput<'_>, output: &mut ActionOutput) -> Result<(), String> {
        if !self.is_enabled {
            self.counters.count(RunOutcome::NoResult);
            return Ok(());
        }
        self.execute(run, output).map(|count| self.counters.count(count)).inspect_err(|error| {
            // The result could not be rendered. It is queued anyway, and becomes a dead letter or waits for a fixed action.
            let keeps = |queue: &&Arc<Queue>| match &self.effect {
                Ok(CompiledAction::Republish(republish)) => republish.cannot_render(&self.id, run),
                _ => queue.is_durable() || (self.fallbacks.is_empty() && self.effect.is_ok()),
            };
            if let Some(queue) = self.queue.as_ref().filter(keeps) {
                self.counters.count(RunOutcome::Queued);
                return output.send(
                    queue,
                    Record { fallback: self.fallback_data(run), ..sender::unrendered_record(run, &self.place) },
                );
            }
            self.counters.record_error(&self.id, error);
            run_fallbacks(&self.fallbacks, run, output);
        })
    }

    /// The buffer in front of the action's resource. The queue of `republish` has only dead letters.
    pub fn sink_queue(&self) -> Option<&Arc<Queue>> {
        self.queue.as_ref().filter(|_| !matches!(self.effect, Ok(CompiledAction::Republish(_))))
    }

    /// The reason for back-pressure, if the message that caused this result must wait for the buffer of the action.
    pub fn backpressure(&self, run: &ActionInput<'_>, of: BackpressureLookup<'_>) -> Option<DropReason> {
        let queue = self.queue.as_ref().filter(|queue| self.is_enabled && queue.may_apply_backpressure(of))?;
        let key = match &self.effect {
            Ok(CompiledAction::Send(sender)) => sender.render(run, RecordId::default(), &mut Vec::new()).ok(),
            _ => None,
        };
        // A result that cannot be rendered uses its client id as the order key.
        queue.backpressure(key.unwrap_or_else(|| order_key(run.origin.client_id.as_bytes())), of)
    }

    /// The data that a record keeps for running the fallbacks later. See [`Record::fallback`].
    fn fallback_data(&self, run: &ActionInput<'_>) -> Box<[u8]> {
        if self.fallbacks.is_empty() { Box::default() } else { run.encode() }
    }

    /// Runs the action without its fallbacks, and without updating counters.
    pub fn execute(&self, run: &ActionInput<'_>, output: &mut ActionOutput) -> Result<RunOutcome, String> {
        let (ActionInput { result, origin, now, .. }, scratch) = (run, &mut output.scratch);
        scratch.clear();
        match self.effect.as_ref()? {
            CompiledAction::DoNothing => {}
            CompiledAction::Inspect => {
                let (client, topic) = (origin.client_id, origin.message.map(|message| message.topic));
                tracing::warn!(target: NOTICE, action = self.id, client, topic, result = %result.to_json(), "inspect");
            }
            CompiledAction::Republish(republish) => {
                let message = republish.build_message(&self.id, run, scratch)?;
                output.publish(message)?;
            }
            CompiledAction::Send(sender) => {
                let queue = self.queue.as_ref().ok_or("the action has no buffer")?;
                let key = sender.render(run, origin.new_record_id(&self.place, *now), scratch)?;
                if not_utf8::was_replaced(result, scratch) {
                    queue.count_not_utf8();
                }
                output.send_rendered(queue, key, *now, self.fallback_data(run));
                if sender.sync_timeout.is_some() {
                    output.request_delayed_ack(queue, *now);
                }
                return Ok(RunOutcome::Queued);
            }
        }
        Ok(RunOutcome::Success)
    }
}

/// Runs the actions of a rule for each result, and returns the first error.
pub(super) fn run_actions<'a>(
    actions: &[RunningAction],
    on_failure: OnActionFailed,
    runs: impl Iterator<Item = ActionInput<'a>>,
    output: &mut ActionOutput,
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

fn run_fallbacks(fallbacks: &[RunningAction], run: &ActionInput<'_>, output: &mut ActionOutput) {
    // Errors are ignored here, because each fallback counts its own error.
    fallbacks.iter().for_each(|fallback| drop(fallback.run(run, output)));
}

/// Runs the fallbacks for a record that has failed in its queue.
pub(super) fn run_deferred_fallbacks(fallbacks: &[RunningAction], record: &Record, output: &mut ActionOutput) {
    let kept = Value::decode(&record.fallback).unwrap_or_default();
    let Some(run) = ActionInput::decode(&kept, platform::Clock::epoch()) else {
        let error = "the record was queued before the action had fallbacks";
        return fallbacks.iter().for_each(|fallback| fallback.counters.record_error(&fallback.id, error));
    };
    run_fallbacks(fallbacks, &run, output);
}
