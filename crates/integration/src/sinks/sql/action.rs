//! The action of all SQL databases. The parts of its record are the statement, a hash of its placeholders, and each parameter behind
//! the number of its kind. For ClickHouse the id of the record follows.

use std::any::Any;
use std::marker::PhantomData;
use std::sync::Arc;

use connectors::sql::ParameterKind;
use rules::{Escape, Template, Value};

use super::sink::{ID_HEAD, Latest, SqlSink, Target};
use super::syntax::{Parsed, Place, parse};
use crate::component::{Encoder, Origin};
use crate::delivery::{Sink, order_key};
use crate::environment::Environment;
use crate::form::Params;
use crate::sinks::data::{Format, Writer};

struct SqlEncoder<T> {
    latest: Latest,
    parameters: Vec<Source>,
    /// The placeholders of all [`Source::Value`]. As one template they share the scan of a payload.
    values: Template,
    is_missing_null: bool,
    target: PhantomData<T>,
}

enum Source {
    /// A placeholder alone.
    Value(Place),
    /// A string of several parts, such as `'dev-${clientid}'`.
    Text(Template),
}

pub(super) fn compile<T: Target>(
    params: &Params,
    _: &Params,
    _: &Environment,
) -> Result<Box<dyn Encoder>, String> {
    let Parsed { statement, parameters } =
        parse(params.text("sql"), T::DIALECT).map_err(|why| format!("sql: {why}"))?;
    let templates: Vec<_> = parameters.iter().map(|(template, _)| template.as_str()).collect();
    let placeholders = order_key(templates.join("\0").as_bytes()).to_be_bytes();
    let id_places = (0..templates.len()).filter(|at| templates[*at] == "${record_id}").collect();
    let mut values = String::new();
    let source = |(template, place): (String, Place)| {
        let name = template.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        if name.is_none_or(|name| name.contains(['}', '\n'])) {
            return Template::new(&template, Escape::Body).map(Source::Text);
        }
        values += &template;
        Ok(Source::Value(place))
    };
    Ok(Box::new(SqlEncoder::<T> {
        latest: Latest { statement, placeholders, id_places },
        parameters: parameters.into_iter().map(source).collect::<Result<_, _>>()?,
        values: Template::new(&values, Escape::Plain)?,
        is_missing_null: params.flag("sql_insert_null"),
        target: PhantomData,
    }))
}

impl<T: Target> Encoder for SqlEncoder<T> {
    fn encode(&self, result: &Value<'_>, origin: &Origin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut record = Writer::new(T::FORMAT, out);
        record.part(self.latest.statement.as_bytes());
        record.part(&self.latest.placeholders);
        let mut values = self.values.values(result);
        self.parameters.iter().try_for_each(|source| {
            record.part_with(|out| match source {
                Source::Value(place) => {
                    let value = values.next().transpose().map_err(|fault| fault.to_string())?;
                    self.write(&value.unwrap_or_default(), *place, out);
                    Ok(())
                }
                Source::Text(template) => {
                    out.push(ParameterKind::Text as u8);
                    template.render(result, out)
                }
            })
        })?;
        if T::FORMAT == Format::ClickHouse {
            record.part_with(|out| out.extend(ID_HEAD.iter().chain(&origin.record_id.0)));
        }
        Ok(())
    }

    fn sink(&self, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        match (&*resource as &dyn Any).downcast_ref::<SqlSink<T>>() {
            Some(sink) => Arc::new(sink.for_action(self.latest.clone())),
            // The resource could not be opened.
            None => resource,
        }
    }
}

impl<T> SqlEncoder<T> {
    fn write(&self, value: &Value<'_>, place: Place, out: &mut Vec<u8>) {
        let kind = match (value, place) {
            (Value::Null, _) => ParameterKind::Null,
            (Value::Missing, _) if self.is_missing_null => ParameterKind::Null,
            (Value::Missing | Value::Text(_) | Value::Bits(..), _) | (_, Place::Quoted) => {
                ParameterKind::Text
            }
            (Value::Bool(_), _) => ParameterKind::Boolean,
            (Value::Array(_), _) => ParameterKind::Array,
            (Value::Object(_), _) => ParameterKind::Object,
            (_, Place::Operand) => ParameterKind::Operand,
            (_, Place::Bare) => ParameterKind::Number,
        };
        out.push(kind as u8);
        match value {
            _ if kind == ParameterKind::Null => out.extend_from_slice(b"null"),
            Value::Missing => out.extend_from_slice(b"undefined"),
            Value::Text(text) => out.extend_from_slice(text),
            Value::Bits(bytes, _) => out.extend_from_slice(bytes),
            _ => value.write_json(out),
        }
    }
}
