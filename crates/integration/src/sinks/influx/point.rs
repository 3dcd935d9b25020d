//! Writes the result of a rule in InfluxDB line protocol: `measurement,tag=value field=value time`.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write;

use rules::{Escape, Fault, Template, Value};

use super::time::{TimestampConverter, to_integer};
use crate::component::{Encoder, ResultOrigin};
use crate::form::Params;
use crate::sinks::data::{Format, PartWriter};

/// Reserved tag and field names. InfluxDB drops the field or the whole point, and some versions report no error.
const RESERVED: [&[u8]; 3] = [b"time", b"_field", b"_measurement"];

/// The compiled templates of an InfluxDB action, which turn a result into one point.
pub(super) struct PointTemplate {
    measurement: TemplateSlot,
    tags: Vec<TagOrField>,
    fields: Vec<TagOrField>,
    timestamp: TemplateSlot,
    /// The placeholders of all [`TemplateSlot::Placeholder`] in line order, joined in one template so that the payload is
    /// scanned only once.
    placeholders: Template,
    /// The field type for integer values whose template has no type suffix.
    whole_numbers: ValueType,
    times: TimestampConverter,
}

struct TagOrField {
    /// The name of the tag or field in error messages, such as `fields.celsius`.
    label: String,
    name: TemplateSlot,
    value: TemplateSlot,
    kind: ValueType,
}

enum TemplateSlot {
    Constant(Value<'static>),
    /// A single placeholder, whose value keeps its type.
    Placeholder,
    Text(Template),
}

#[derive(Clone, Copy, PartialEq)]
enum ValueType {
    Tag,
    OfValue,
    Float,
    Integer,
    Unsigned,
    String,
}

/// Supplies the values of a point's templates for one result. Each must be read exactly once, in line order.
struct SlotValues<'a, 'i> {
    /// The result of the rule. With `None`, each template gets a sample value from `placeholders`.
    result: Option<&'a Value<'a>>,
    placeholders: &'i mut dyn Iterator<Item = Result<Cow<'a, Value<'a>>, Fault>>,
}

impl PointTemplate {
    pub fn new(params: &Params, resource: &Params) -> Result<PointTemplate, String> {
        let mut placeholders = String::new();
        let point = PointTemplate {
            measurement: TemplateSlot::new(params, params.text("measurement").trim(), &mut placeholders)?,
            tags: compile_pairs(params, "tags", &mut placeholders)?,
            fields: compile_pairs(params, "fields", &mut placeholders)?,
            timestamp: TemplateSlot::new(params, params.text("timestamp").trim(), &mut placeholders)?,
            placeholders: params.template(&placeholders, Escape::Plain)?,
            whole_numbers: match params.text("int_suffix") {
                "float" => ValueType::OfValue,
                "i" | "int" | "integer" => ValueType::Integer,
                _ => ValueType::Unsigned,
            },
            times: TimestampConverter::new(params, resource)?,
        };
        // Writes a test line with sample values, to detect mistakes in the constant parts of the templates.
        let placeholders = &mut (1_000..).map(|number| Ok(Cow::Owned(Value::Int(number))));
        point.write(&mut SlotValues { result: None, placeholders }, &mut Vec::new())?;
        Ok(point)
    }

    fn write<'a>(&'a self, values: &mut SlotValues<'a, '_>, out: &mut Vec<u8>) -> Result<(), String> {
        write_measurement(&*values.next_value(&self.measurement)?, out).map_err(|why| format!("measurement: {why}"))?;
        self.write_pairs(&self.tags, values, out)?;
        let fields = out.len();
        self.write_pairs(&self.fields, values, out)?;
        *out.get_mut(fields).ok_or("fields: none has a value")? = b' ';
        let time =
            self.times.nanoseconds(&*values.next_value(&self.timestamp)?).map_err(|why| format!("timestamp: {why}"))?;
        append(format_args!(" {time}"), out);
        Ok(())
    }

    /// Writes tags or fields as `name=value`, each preceded by a comma.
    fn write_pairs<'a>(
        &self,
        pairs: &'a [TagOrField],
        values: &mut SlotValues<'a, '_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (names_vary, mut names) =
            (pairs.iter().any(|pair| !matches!(pair.name, TemplateSlot::Constant(_))), Vec::new());
        for pair in pairs {
            let (name, value) = (values.next_value(&pair.name)?, values.next_value(&pair.value)?);
            if is_absent(&value) || (pair.kind == ValueType::Tag && value.as_bytes() == Some(b"")) {
                continue;
            }
            let (labelled, start) = (|why: &str| format!("{}: {why}", pair.label), out.len());
            write_name(&name, out).map_err(labelled)?;
            if names.iter().any(|(from, to)| out[*from..*to] == out[start..]) {
                return Err(labelled("the point has this name twice"));
            }
            names.extend(names_vary.then_some((start, out.len())));
            let is_whole = pair.kind == ValueType::OfValue && matches!(*value, Value::Int(_) | Value::BigInt(_));
            write_value(&value, if is_whole { self.whole_numbers } else { pair.kind }, out).map_err(labelled)?;
        }
        Ok(())
    }
}

impl Encoder for PointTemplate {
    fn encode(&self, result: &Value<'_>, _: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let placeholders = &mut self.placeholders.placeholder_values(result);
        PartWriter::new(Format::Influx, out)
            .write_part_with(|out| self.write(&mut SlotValues { result: Some(result), placeholders }, out))
    }
}

fn compile_pairs(params: &Params, list: &str, placeholders: &mut String) -> Result<Vec<TagOrField>, String> {
    let pair = |(name, text): (&str, &str)| {
        let (label, name) = (format!("{list}.{name}"), TemplateSlot::new(params, name, placeholders)?);
        let (text, kind) = if list == "tags" { (text, ValueType::Tag) } else { split_type_marker(text) };
        let value = match (kind, text.parse::<f64>(), text.parse()) {
            (ValueType::OfValue, Ok(number), _) if number.is_finite() => TemplateSlot::Constant(Value::Float(number)),
            (ValueType::OfValue, _, Ok(flag)) => TemplateSlot::Constant(Value::Bool(flag)),
            _ => TemplateSlot::new(params, text, placeholders)?,
        };
        Ok(TagOrField { label, name, value, kind })
    };
    // The dashboard of EMQ X 4.4 also stores the empty row of its form.
    params.pairs(list).filter(|pair| *pair != ("", "")).map(pair).collect()
}

/// Removes the quotes or the type suffix from the template of a field, and returns the type that they indicate.
fn split_type_marker(text: &str) -> (&str, ValueType) {
    if let Some(rest) = text.strip_suffix('f').filter(|rest| is_placeholder(rest)) {
        return (rest, ValueType::Float);
    }
    let number = |suffix| text.strip_suffix(suffix).filter(|rest| is_placeholder(rest) || rest.parse::<i128>().is_ok());
    match (number('i'), number('u'), text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))) {
        (Some(rest), ..) => (rest, ValueType::Integer),
        (_, Some(rest), _) => (rest, ValueType::Unsigned),
        (.., Some(rest)) => (rest, ValueType::String),
        _ => (text, ValueType::OfValue),
    }
}

fn is_placeholder(text: &str) -> bool {
    text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')).is_some_and(|name| !name.contains(['}', '\n']))
}

impl TemplateSlot {
    fn new(params: &Params, text: &str, placeholders: &mut String) -> Result<TemplateSlot, String> {
        if is_placeholder(text) {
            placeholders.push_str(text);
            Ok(TemplateSlot::Placeholder)
        } else if text.contains("${") {
            params.template(text, Escape::Plain).map(TemplateSlot::Text)
        } else {
            Ok(TemplateSlot::Constant(text.to_owned().into()))
        }
    }
}

impl<'a> SlotValues<'a, '_> {
    fn next_value(&mut self, slot: &'a TemplateSlot) -> Result<Cow<'a, Value<'a>>, String> {
        match (slot, self.result) {
            (TemplateSlot::Constant(value), _) => Ok(Cow::Borrowed(value)),
            (TemplateSlot::Text(template), Some(result)) => {
                let mut text = Vec::new();
                template.render(result, &mut text).map(|()| Cow::Owned(text.into()))
            }
            _ => Ok(self.placeholders.next().transpose().map_err(|why| why.to_string())?.unwrap_or_default()),
        }
    }
}

fn write_measurement(name: &Value<'_>, out: &mut Vec<u8>) -> Result<(), &'static str> {
    match &*value_as_text(name)? {
        [b'#', ..] => Err("a name that begins with # would make the line a comment"),
        name => write_unquoted(name, b", ", out),
    }
}

fn write_name(name: &Value<'_>, out: &mut Vec<u8>) -> Result<(), &'static str> {
    let name = value_as_text(name)?;
    if RESERVED.contains(&&*name) {
        return Err("InfluxDB reserves this name");
    }
    out.push(b',');
    write_unquoted(&name, b",= ", out).map(|()| out.push(b'='))
}

fn write_value(value: &Value<'_>, kind: ValueType, out: &mut Vec<u8>) -> Result<(), &'static str> {
    match (kind, value) {
        (ValueType::Tag, _) => write_unquoted(&value_as_text(value)?, b",= ", out)?,
        (ValueType::Float, _) => Value::Float(to_float(value).ok_or("the value is no number")?).write_json(out),
        (ValueType::Integer, _) => {
            let number: i64 = to_integer(value).ok_or("the value is no integer of 64 bits")?;
            append(format_args!("{number}i"), out);
        }
        (ValueType::Unsigned, _) => {
            let number: u64 = to_integer(value).ok_or("the value is no unsigned integer of 64 bits")?;
            append(format_args!("{number}u"), out);
        }
        (ValueType::OfValue, Value::Bool(_) | Value::Int(_) | Value::BigInt(_) | Value::Float(_) | Value::Date(_)) => {
            value.write_json(out)
        }
        _ => {
            out.push(b'"');
            write_escaped(&value_as_text(value)?, b"\"\\", out);
            out.push(b'"');
        }
    }
    Ok(())
}

/// Converts a number or a numeric text to a finite float.
fn to_float(value: &Value<'_>) -> Option<f64> {
    match value {
        Value::Float(it) => Some(*it),
        Value::Int(it) | Value::Date(it) => Some(*it as f64),
        Value::Text(_) | Value::BigInt(_) => {
            str::from_utf8(&value.to_text()).ok()?.trim().parse().ok().filter(|it: &f64| it.is_finite())
        }
        _ => None,
    }
}

/// Refuses control characters, which have no escape outside quotes, and backslashes that InfluxDB versions read differently.
fn write_unquoted(text: &[u8], special: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
    if text.is_empty() || text.iter().any(u8::is_ascii_control) {
        return Err("the text is empty or has a control character");
    }
    if text.ends_with(b"\\") || text.windows(2).any(|pair| matches!(pair, [b'\\', b',' | b'=' | b' ' | b'"'])) {
        return Err("the text has a backslash at its end or before a special character");
    }
    write_escaped(text, special, out);
    Ok(())
}

fn write_escaped(mut text: &[u8], special: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = text.iter().position(|byte| special.contains(byte)) {
        out.extend_from_slice(&text[..at]);
        out.extend([b'\\', text[at]]);
        text = &text[at + 1..];
    }
    out.extend_from_slice(text);
}

fn value_as_text<'a>(value: &'a Value<'_>) -> Result<Cow<'a, [u8]>, &'static str> {
    match value {
        Value::Text(_) => Ok(value.as_str().ok_or("the text is not UTF-8")?.as_bytes().into()),
        _ if is_absent(value) => Err("the name is missing; the rule has to select it"),
        _ => Ok(value.to_json().into_bytes().into()),
    }
}

fn is_absent(value: &Value<'_>) -> bool {
    matches!(value, Value::Missing | Value::Null)
}

fn append(text: impl Display, out: &mut Vec<u8>) {
    write!(out, "{text}").expect("a vector takes all bytes");
}
