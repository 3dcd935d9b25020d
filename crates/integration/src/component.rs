//! The interface between the rule engine and a sink: a type of resource, and a type of action. `catalog.rs` lists them.

use std::sync::Arc;

use mqtt::MessageRef;
use rules::Value;

use crate::delivery::Sink;
use crate::environment::Environment;
use crate::form::{Field, Label, Params};
use crate::record_id::RecordId;

pub struct ResourceType {
    pub name: &'static str,
    /// The plugin that has it in EMQ X 4.4. It need not be loaded.
    pub provider: &'static str,
    pub title: Label,
    pub description: Label,
    pub fields: &'static [Field],
    pub open: Open,
}

/// Prepares the connections of a resource, without opening one. The parameters are complete.
pub type Open = fn(config: &Params, &Environment) -> Result<Arc<dyn Sink>, String>;

pub struct ActionType {
    pub name: &'static str,
    /// The plugin that has it in EMQ X 4.4. It need not be loaded.
    pub app: &'static str,
    /// `data_forward` or `debug`.
    pub category: &'static str,
    /// `$any` or `message.publish`.
    pub for_events: &'static str,
    pub title: Label,
    pub description: Label,
    pub resource_types: &'static [&'static str],
    /// Without `$resource` and the fields of the buffer, see [`crate::catalog::fields_of`].
    pub fields: &'static [Field],
    pub behaviour: Behaviour,
}

#[derive(Clone, Copy)]
pub enum Behaviour {
    Republish,
    Inspect,
    DoNothing,
    /// Sends records to its resource.
    Send(Compile),
}

/// Compiles the templates of an action. The parameters are complete.
pub type Compile = fn(params: &Params, resource: &Params, &Environment) -> Result<Box<dyn Encoder>, String>;

/// Turns a result of a rule into the data of a record. It runs on the shard threads.
pub trait Encoder: Send + Sync {
    /// Appends the data to `out`, which is empty.
    ///
    /// # Errors
    /// The value that cannot be written safely. The action has failed then.
    fn encode(&self, result: &Value<'_>, origin: &Origin<'_>, out: &mut Vec<u8>) -> Result<(), String>;

    /// The sink for its records. It may add the parts that waiting records take from the latest version of the action.
    fn sink(&self, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        resource
    }

    /// The parts of a record that [`Sink::describe`] leaves out, as an object for the test of a rule. The caller hides the secrets in
    /// its members `headers` and `query`.
    fn details(&self, _data: &[u8]) -> serde_json::Value {
        serde_json::Value::Null
    }
}

/// The event behind a result.
#[derive(Clone, Copy, Default)]
pub struct Origin<'a> {
    pub client_id: &'a str,
    /// Its payload is empty for a fallback that runs later: the result has all that the rule selected.
    pub message: Option<MessageRef<'a>>,
    /// Of the record that is being encoded.
    pub record_id: RecordId,
}
