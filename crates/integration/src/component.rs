//! The interface between the rule engine and a sink: resource types and action types. `catalog.rs` lists all of them.

use std::sync::Arc;

use mqtt::MessageRef;
use rules::Value;

use crate::delivery::Sink;
use crate::environment::Environment;
use crate::form::{Field, Label, Params};
use crate::record_id::RecordId;

pub struct ResourceType {
    pub name: &'static str,
    /// The plugin that provides this resource type in EMQ X 4.4. The plugin need not be loaded.
    pub provider: &'static str,
    pub title: Label,
    pub description: Label,
    pub fields: &'static [Field],
    pub open: OpenResourceFn,
}

/// Prepares the connections of a resource, without opening any. The defaults are already filled into the parameters.
pub type OpenResourceFn = fn(config: &Params, &Environment) -> Result<Arc<dyn Sink>, String>;

pub struct ActionType {
    pub name: &'static str,
    /// The plugin that provides this action type in EMQ X 4.4. The plugin need not be loaded.
    pub app: &'static str,
    /// `data_forward` or `debug`.
    pub category: &'static str,
    /// `$any` or `message.publish`.
    pub for_events: &'static str,
    pub title: Label,
    pub description: Label,
    pub resource_types: &'static [&'static str],
    /// The action's own fields, without `$resource` and the buffer fields. See [`crate::catalog::all_action_fields`].
    pub fields: &'static [Field],
    pub behaviour: Behaviour,
}

#[derive(Clone, Copy)]
pub enum Behaviour {
    Republish,
    Inspect,
    DoNothing,
    /// The action is a reference to a shared action, which takes its place before the rule runs.
    Shared,
    /// The action sends records to its resource.
    Send(CompileActionFn),
}

/// Compiles the templates of an action. The defaults are already filled into the parameters.
pub type CompileActionFn = fn(params: &Params, resource: &Params, &Environment) -> Result<Box<dyn Encoder>, String>;

/// Turns a result of a rule into the data of a record. It runs on the shard threads.
pub trait Encoder: Send + Sync {
    /// Appends the data to `out`, which is empty.
    ///
    /// # Errors
    /// A value cannot be written safely. The action then counts as failed.
    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String>;

    /// Returns the sink for the action's records. An implementation may wrap the resource's sink, to add data from the
    /// current version of the action to records that were queued earlier.
    fn sink(&self, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        resource
    }

    /// Returns the parts of a record that [`Sink::describe`] leaves out, as a JSON object that is shown when a user tests a
    /// rule. The caller masks the secrets in the members `headers` and `query`.
    fn record_details(&self, _data: &[u8]) -> serde_json::Value {
        serde_json::Value::Null
    }
}

/// The client and the message that caused a result of a rule.
#[derive(Clone, Copy, Default)]
pub struct ResultOrigin<'a> {
    pub client_id: &'a str,
    /// The message that triggered the rule. Its payload is empty for a deferred fallback, which uses only the result.
    pub message: Option<MessageRef<'a>>,
    /// The id of the record that is being encoded.
    pub record_id: RecordId,
    /// For a message that may come again: the id from which those of its records are derived (decisions/rules.md#last-seen-devices-and-replays).
    pub seed: Option<RecordId>,
}

impl ResultOrigin<'_> {
    /// The origin of one of the results of a rule.
    #[inline]
    pub(crate) fn of_result(mut self, rule_id: &str, number: u32) -> Self {
        if let Some(seed) = &mut self.seed {
            *seed = seed.derive(rule_id.as_bytes()).derive(&number.to_be_bytes());
        }
        self
    }

    #[inline]
    pub(crate) fn new_record_id(&self, place: &str, now: mqtt::Epoch) -> RecordId {
        self.seed.map_or_else(|| RecordId::next(now), |seed| seed.derive(place.as_bytes()))
    }

    /// The tenant of the message, or else of the client.
    pub fn tenant(&self) -> Option<&str> {
        self.message.as_ref().and_then(|it| mqtt::tenant::of(it.topic)).or_else(|| mqtt::tenant::of(self.client_id))
    }
}
