//! The action for all SQL databases. The parts of its record are the statement, a hash of its placeholders, and each
//! parameter, preceded by a byte for its kind. For ClickHouse, the record id follows.

use std::any::Any;
use std::marker::PhantomData;
use std::sync::Arc;

use connectors::sql::ParameterKind;
use rules::{Escape, Template, Value};

use super::sink::{CurrentStatement, ID_HEAD, SqlDatabase, SqlSink};
use super::syntax::{ParameterPosition, ParsedSql, parse};
use crate::component::{Encoder, ResultOrigin};
use crate::delivery::{Sink, order_key};
use crate::environment::Environment;
use crate::form::Params;
use crate::sinks::data::{Format, PartWriter};

struct SqlEncoder<T> {
    latest: CurrentStatement,
    parameters: Vec<ParameterSource>,
    /// The placeholders of all [`ParameterSource::Value`], joined in one template so that they share one scan of the
    /// payload.
    values: Template,
    is_missing_null: bool,
    target: PhantomData<T>,
}

enum ParameterSource {
    /// A parameter that is a single placeholder.
    Value(ParameterPosition),
    /// A string of several parts, such as `'dev-${clientid}'`.
    Text(Template),
}

pub(super) fn compile<T: SqlDatabase>(
    params: &Params,
    _: &Params,
    _: &Environment,
) -> Result<Box<dyn Encoder>, String> {
    let ParsedSql { statement, parameters } =
        parse(params.text("sql"), T::DIALECT).map_err(|why| format!("sql: {why}"))?;
    let templates: Vec<_> = parameters.iter().map(|(template, _)| template.as_str()).collect();
    let placeholders = order_key(templates.join("\0").as_bytes()).to_be_bytes();
    let id_places = (0..templates.len()).filter(|at| templates[*at] == "${record_id}").collect();
    let mut values = String::new();
    let source = |(template, place): (String, ParameterPosition)| {
        let name = template.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        if name.is_none_or(|name| name.contains(['}', '\n'])) {
            return params.template(&template, Escape::Body).map(ParameterSource::Text);
        }
        values += &template;
        Ok(ParameterSource::Value(place))
    };
    Ok(Box::new(SqlEncoder::<T> {
        latest: CurrentStatement { statement, placeholders, id_places },
        parameters: parameters.into_iter().map(source).collect::<Result<_, _>>()?,
        values: params.template(&values, Escape::Plain)?,
        is_missing_null: params.flag("sql_insert_null"),
        target: PhantomData,
    }))
}

impl<T: SqlDatabase> Encoder for SqlEncoder<T> {
    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut record = PartWriter::new(T::FORMAT, out);
        record.write_part(self.latest.statement.as_bytes());
        record.write_part(&self.latest.placeholders);
        let mut values = self.values.placeholder_values(result);
        self.parameters.iter().try_for_each(|source| {
            record.write_part_with(|out| match source {
                ParameterSource::Value(place) => {
                    let value = values.next().transpose().map_err(|fault| fault.to_string())?;
                    self.write_parameter(&value.unwrap_or_default(), *place, out);
                    Ok(())
                }
                ParameterSource::Text(template) => {
                    out.push(ParameterKind::Text as u8);
                    template.render(result, out)
                }
            })
        })?;
        if T::FORMAT == Format::ClickHouse {
            record.write_part_with(|out| out.extend(ID_HEAD.iter().chain(&origin.record_id.0)));
        }
        Ok(())
    }

    fn sink(&self, resource: Arc<dyn Sink>) -> Arc<dyn Sink> {
        match (&*resource as &dyn Any).downcast_ref::<SqlSink<T>>() {
            Some(sink) => Arc::new(sink.for_action(self.latest.clone())),
            // Keeps the placeholder sink of a resource that could not be opened.
            None => resource,
        }
    }
}

impl<T> SqlEncoder<T> {
    fn write_parameter(&self, value: &Value<'_>, place: ParameterPosition, out: &mut Vec<u8>) {
        let kind = match (value, place) {
            (Value::Null, _) => ParameterKind::Null,
            (Value::Missing, _) if self.is_missing_null => ParameterKind::Null,
            (Value::Missing | Value::Text(_) | Value::Bits(..), _) | (_, ParameterPosition::Quoted) => {
                ParameterKind::Text
            }
            (Value::Bool(_), _) => ParameterKind::Boolean,
            (Value::Array(_), _) => ParameterKind::Array,
            (Value::Object(_), _) => ParameterKind::Object,
            (_, ParameterPosition::Operand) => ParameterKind::Operand,
            (_, ParameterPosition::Bare) => ParameterKind::Number,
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
