//! A running rule, and the builder that creates it from its definition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mqtt::Epoch;
use rules::{Dialect, Input, Statement};

use super::action::{CompiledAction, RunningAction, run_actions, run_deferred_fallbacks};
use super::counters::{Counters, RunOutcome};
use super::failed_sql::{RerunSink, SQL_BUFFER, failed_event_record};
use super::host::{EventHost, RuleStores};
use super::naming;
use super::output::ActionOutput;
use super::resource::{RunningResource, UnavailableSink};
use super::rule_set::{events_matching_topics, stamp_timing};
use super::run::ActionInput;
use super::status::{ActionMetrics, RuleMetrics, RuleStatus};
use super::unpublished::RepublishSink;
use crate::component::ResultOrigin;
use crate::definition::{Action, Resource, Rule};
use crate::delivery::{Delivery, MEMORY_BYTES_DEFAULT, OnFailure, Queue, QueueOptions, Storage};
use crate::environment::Environment;
use crate::form::Params;
use crate::{catalog, former};

/// The default time to live for records of an action with fallbacks. Without it, an outage would never trigger the
/// fallbacks.
const FALLBACK_TTL: Duration = Duration::from_secs(45);
/// The disk space for the newest dead letters of a `republish`, on each node.
const REPUBLISH_LETTER_BYTES: u64 = 64 << 20;

pub(super) struct RunningRule {
    pub definition: Rule,
    /// The compiled SQL. `None` if only a node of a newer release can compile it.
    pub statement: Option<Arc<Statement>>,
    pub actions: Arc<[RunningAction]>,
    pub counters: Arc<Counters>,
    /// The queue for events on which the statement fails. New events are added only while an action has `at_least_once`.
    pub failed_sql: Option<Arc<Queue>>,
}

pub(super) struct RuleBuilder<'a> {
    pub resources: &'a BTreeMap<String, RunningResource>,
    pub environment: &'a Environment,
    pub delivery: &'a Delivery,
    /// For fallbacks, which run outside the shards.
    pub publisher: &'a node::Publisher,
    pub memories: &'a RuleStores,
}

/// The place of an action in its rule.
#[derive(Clone, Copy)]
struct ActionPosition<'a> {
    rule: &'a Rule,
    /// The fallback nesting level: 0 for an action of the rule, 1 for its fallbacks, and so on.
    level: usize,
    /// Whether the action's records get timestamps, which keep a client's events in order across actions.
    has_stamps: bool,
}

/// An event, as all its rules get it.
pub(super) struct Trigger<'a, 'i> {
    pub input: &'a Input<'i>,
    pub origin: ResultOrigin<'a>,
    pub now: Epoch,
    /// See [`ActionInput::is_indirect`].
    pub is_indirect: bool,
}

impl RunningRule {
    /// Runs the statement and the actions, and counts the outcome. Returns the number of results, or the first error.
    #[inline]
    pub fn run(
        &self,
        trigger: &Trigger<'_, '_>,
        host: &mut EventHost<'_>,
        output: &mut ActionOutput,
    ) -> Result<usize, String> {
        let Trigger { input, origin, now, is_indirect } = *trigger;
        let statement = self.statement.as_ref().expect("a rule without a statement has no topics");
        match statement.run(input, &self.definition.id, host) {
            Ok(results) if results.is_empty() => {
                self.counters.count(RunOutcome::NoResult);
                Ok(0)
            }
            Ok(results) => {
                self.counters.count(RunOutcome::Success);
                let runs = results.iter().zip(0..).map(|(result, number)| ActionInput {
                    result,
                    origin: origin.of_result(&self.definition.id, number),
                    now,
                    is_indirect,
                });
                run_actions(&self.actions, self.definition.on_action_failed, runs, output).map(|()| results.len())
            }
            Err(fault) => {
                let fault = fault.to_string();
                self.counters.record_error(&self.definition.id, &fault);
                if let Some(queue) = self.durable_failed_sql_queue() {
                    let result = &input.all_columns(self.definition.dialect);
                    output.send(
                        queue,
                        failed_event_record(&ActionInput { result, origin, now, is_indirect: false }, &fault),
                    );
                }
                Err(fault)
            }
        }
    }

    /// All actions, each followed by its fallbacks.
    pub fn all_actions(&self) -> impl Iterator<Item = &RunningAction> {
        let mut stack: Vec<_> = self.actions.iter().rev().collect();
        std::iter::from_fn(move || stack.pop().inspect(|action| stack.extend(action.fallbacks.iter().rev())))
    }

    pub fn all_counters(&self) -> impl Iterator<Item = &Arc<Counters>> {
        self.all_actions().map(|action| &action.counters).chain([&self.counters])
    }

    /// The queue for the events on which the statement fails, if the rule must keep them because of `at_least_once`.
    pub fn durable_failed_sql_queue(&self) -> Option<&Arc<Queue>> {
        self.failed_sql.as_ref().filter(|queue| queue.is_durable())
    }

    pub fn action(&self, id: &str) -> Option<&RunningAction> {
        self.all_actions().find(|action| action.id == id)
    }

    /// Marks old errors as resolved where the cause may be fixed: for the SQL or an action that differs in `new`, and for an
    /// action whose resource is in `changed`.
    pub fn resolve_errors_after_change(&self, new: &Rule, changed: &BTreeSet<String>) {
        let has_new_sql = self.definition.rawsql != new.rawsql;
        if has_new_sql {
            self.counters.mark_errors_resolved();
        }
        for (old, running) in self.definition.all_actions().zip(self.all_actions()) {
            let is_same = new.all_actions().any(|action| action == old);
            if has_new_sql || !is_same || old.resource().is_some_and(|id| changed.contains(id)) {
                running.counters.mark_errors_resolved();
            }
        }
    }

    pub fn status(&self) -> RuleStatus {
        let metrics = |RunningAction { id, counters, queue, .. }: &RunningAction| {
            (id.clone(), ActionMetrics::new(counters, queue.as_ref().map(|queue| queue.metrics()).unwrap_or_default()))
        };
        let failed_sql = self.failed_sql.as_ref().map(|queue| queue.metrics()).unwrap_or_default();
        RuleStatus {
            metrics: RuleMetrics::new(&self.counters, &failed_sql),
            actions: self.all_actions().map(metrics).collect(),
        }
    }
}

impl RuleBuilder<'_> {
    /// Builds a running rule. It inherits the counters and the buffered records of its `earlier` version.
    pub fn build_rule(&self, definition: Rule, earlier: Option<&RunningRule>) -> RunningRule {
        let counters = earlier.map(|rule| rule.counters.clone()).unwrap_or_default();
        let statement =
            definition.compile_statement().map_err(|why| counters.record_error(&definition.id, &why.to_string()));
        let has_stamps = statement
            .as_ref()
            .is_ok_and(|it| events_matching_topics(it.topics()).any(|event| stamp_timing(event).is_some()));
        let place = ActionPosition { rule: &definition, level: 0, has_stamps };
        let actions = definition.actions.iter().map(|action| self.build_action(place, action, earlier)).collect();
        let rule =
            RunningRule { statement: statement.ok().map(Arc::new), actions, counters, definition, failed_sql: None };
        RunningRule { failed_sql: self.open_failed_sql_queue(&rule), ..rule }
    }

    /// Opens the queue for SQL failures. It is opened for `best_effort` too, so dead letters survive a change of mode.
    fn open_failed_sql_queue(&self, rule: &RunningRule) -> Option<Arc<Queue>> {
        let queues = || rule.all_actions().filter_map(RunningAction::sink_queue);
        let limits = queues().map(|queue| queue.options()).map(|it| it.letter_bytes_max.or(it.bytes_max));
        let letter_bytes_max = limits.max_by_key(|bytes| bytes.unwrap_or(u64::MAX))?;
        let is_promised = queues().any(|queue| queue.is_durable());
        let options = QueueOptions {
            storage: if is_promised { Storage::Replicated } else { Storage::Memory },
            letter_bytes_max,
            keeps_newest_letters: true,
            subject: Some(naming::sql_failure_alarm_subject(&rule.definition)),
            ..QueueOptions::default()
        };
        let sink = RerunSink {
            rule_id: rule.definition.id.clone(),
            statement: rule.statement.clone(),
            actions: rule.actions.clone(),
            on_action_failed: rule.definition.on_action_failed,
            node: self.environment.node.clone(),
            memories: self.memories.clone_for_shard(),
            publisher: self.publisher.clone(),
        };
        self.delivery.open(&format!("{SQL_BUFFER}{}", rule.definition.id), options, Arc::new(sink)).ok().map(Arc::new)
    }

    fn build_action(&self, place: ActionPosition<'_>, action: &Action, earlier: Option<&RunningRule>) -> RunningAction {
        let ActionPosition { rule, level, has_stamps } = place;
        let fallbacks: Arc<[_]> = action
            .fallbacks
            .iter()
            .map(|fallback| {
                self.build_action(ActionPosition { rule, level: level + 1, has_stamps: false }, fallback, earlier)
            })
            .collect();
        let resource = action.resource().and_then(|id| self.resources.get(id));
        let compiled = CompiledAction::compile(action, resource.map(|resource| &resource.definition), self.environment);
        let (name, mut queue) = (format!("{}/{}", rule.id, action.id), None);
        let titled = |options| QueueOptions { subject: Some(naming::action_alarm_subject(rule, action)), ..options };
        let effect = compiled.and_then(|(mut effect, params)| {
            if let CompiledAction::Republish(republish) = &mut effect {
                if let (Some(republish), Dialect::Extended) = (Arc::get_mut(republish), params.dialect()) {
                    republish.publisher = Some(rule.id.clone());
                }
                let had_queue = earlier.and_then(|rule| rule.action(&action.id)).is_some_and(|it| it.queue.is_some());
                if fallbacks.is_empty() && (params.is_strict() || had_queue || self.delivery.has_stored_letters(&name))
                {
                    let (id, publisher) = (action.id.clone(), self.publisher.clone());
                    let sink = Arc::new(RepublishSink { id, action: republish.clone(), publisher });
                    let options = QueueOptions {
                        keeps_newest_letters: true,
                        letter_bytes_max: Some(REPUBLISH_LETTER_BYTES),
                        ..QueueOptions::default()
                    };
                    queue = Some(Arc::new(self.delivery.open(&name, titled(options), sink)?));
                }
            }
            if let (CompiledAction::Send(sender), Some(resource)) = (&effect, resource) {
                let options =
                    titled(queue_options(&params, &resource.definition.config, self.fallback_callback(&fallbacks)));
                // A publisher that waits for the sink must not also wait for a batch to fill.
                let batch_time = sender.sync_timeout.map_or(options.batch_time, |_| Duration::ZERO);
                let gate = has_stamps.then(|| self.delivery.ordering_gate(&resource.definition.id));
                queue = Some(Arc::new(self.delivery.open(
                    &name,
                    QueueOptions { level, batch_time, gate, sync_timeout: sender.sync_timeout, ..options },
                    sender.sink(resource.health.sink.clone()),
                )?));
            }
            Ok(effect)
        });
        let earlier = earlier.and_then(|rule| rule.action(&action.id));
        // If the action is invalid, its earlier queue is kept. So the records are sent once the action works again, for
        // example after its deleted resource is created again.
        let kept = earlier.and_then(|action| action.queue.as_ref()).map(|queue| queue.options());
        let promised = || {
            action
                .params
                .is_at_least_once()
                .then(|| QueueOptions { storage: Storage::Replicated, ..QueueOptions::default() })
        };
        if let (Err(why), Some(options)) = (&effect, kept.or_else(promised).map(titled)) {
            queue = self.delivery.open(&name, options, Arc::new(UnavailableSink(why.clone()))).ok().map(Arc::new);
        }
        let counters = earlier.map(|action| action.counters.clone());
        let before = rule.all_actions().take_while(|it| it.id != action.id).filter(|it| it.name == action.name);
        RunningAction {
            id: action.id.clone(),
            place: format!("{} {}", action.name, before.count()),
            is_enabled: action.is_enabled(),
            effect,
            queue,
            fallbacks,
            counters: counters.unwrap_or_default(),
        }
    }

    fn fallback_callback(&self, fallbacks: &Arc<[RunningAction]>) -> Option<OnFailure> {
        if fallbacks.is_empty() {
            return None;
        }
        let (fallbacks, publisher) = (fallbacks.clone(), self.publisher.clone());
        Some(Arc::new(move |record, _| {
            let mut output = ActionOutput::default();
            run_deferred_fallbacks(&fallbacks, record, &mut output);
            output.submit_unconfirmed(&publisher);
        }))
    }
}

/// The limits at which the buffer of an action drops data. The largest value of a type means that there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DropLimits {
    pub bytes: u64,
    pub age: Duration,
    /// The bytes of dead letters that the action allows the buffer `sql:RULE`.
    pub letter_bytes: u64,
}

impl DropLimits {
    pub fn of(action: &Action, resource: Option<&Resource>) -> DropLimits {
        let config = resource.map(|resource| resource.config.clone()).unwrap_or_default();
        let params = catalog::action_type(&action.name).and_then(|kind| {
            former::apply_legacy_params(kind, &action.params, &config).0.complete(catalog::all_action_fields(kind))
        });
        let on_failure = (!action.fallbacks.is_empty()).then(|| -> OnFailure { Arc::new(|_, _| ()) });
        let options = queue_options(params.as_ref().unwrap_or(&action.params), &config, on_failure);
        let default = if options.storage == Storage::Memory { MEMORY_BYTES_DEFAULT } else { u64::MAX };
        DropLimits {
            bytes: options.bytes_max.filter(|_| !options.storage.is_durable()).unwrap_or(default),
            age: options.ttl.unwrap_or(Duration::MAX),
            letter_bytes: options.letter_bytes_max.or(options.bytes_max).unwrap_or(u64::MAX),
        }
    }
}

/// Builds the queue options from the fields of [`crate::catalog::BUFFER`] and their equivalents in EMQ X 4.4.
fn queue_options(params: &Params, resource: &Params, on_failure: Option<OnFailure>) -> QueueOptions {
    let is_on_disk = match params.text("buffer_mode") {
        "" => {
            params.text("delivery").is_empty()
                || resource.flag("disk_cache")
                || params.text("cache_mode").ends_with("Disk")
        }
        mode => mode == "disk",
    };
    let limit = ["max_buffer_bytes", "max_total_bytes"].into_iter().find(|name| params.0.contains_key(*name));
    let ttl = params.0.contains_key("request_ttl").then(|| params.duration("request_ttl"));
    QueueOptions {
        batch_size: if params.flag("enable_batch") { params.number("batch_size") as usize } else { 1 },
        batch_time: Duration::from_millis(params.number("batch_time")),
        lanes_max: params.number("batch_pool_size") as usize,
        storage: if params.is_at_least_once() {
            Storage::Replicated
        } else if is_on_disk {
            Storage::Disk
        } else {
            Storage::Memory
        },
        bytes_max: limit.map(|name| params.bytes(name)),
        letter_bytes_max: Some(params.bytes("max_dead_letter_bytes")).filter(|bytes| *bytes > 0),
        ttl: ttl
            .or((on_failure.is_some() && !params.is_at_least_once()).then_some(FALLBACK_TTL))
            .filter(|ttl| !ttl.is_zero()),
        on_failure,
        ..QueueOptions::default()
    }
}
