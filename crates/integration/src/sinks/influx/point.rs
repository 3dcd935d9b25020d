//! Writes a result as one line: `measurement,tag=value field=value time`.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write;

use rules::{Escape, Fault, Template, Value};

use super::time::{Times, integer};
use crate::component::{Encoder, Origin};
use crate::form::Params;
use crate::sinks::data::{Format, Writer};

/// The server drops a field or a whole point with such a name, and some versions do not report it.
const RESERVED: [&[u8]; 3] = [b"time", b"_field", b"_measurement"];

/// The templates of an action.
pub(super) struct Point {
    measurement: Slot,
    tags: Vec<Pair>,
    fields: Vec<Pair>,
    timestamp: Slot,
    /// The placeholders of all [`Slot::Placeholder`] in the order of the line, so that they share one scan of the payload.
    placeholders: Template,
    /// For whole numbers without a suffix.
    whole_numbers: Type,
    times: Times,
}

struct Pair {
    /// For errors, such as `fields.celsius`.
    label: String,
    name: Slot,
    value: Slot,
    kind: Type,
}

enum Slot {
    Constant(Value<'static>),
    /// Its value keeps its type.
    Placeholder,
    Text(Template),
}

#[derive(Clone, Copy, PartialEq)]
enum Type {
    Tag,
    OfValue,
    Float,
    Integer,
    Unsigned,
    String,
}

/// Fills the slots for one result. They have to be read in order, and each once.
struct Values<'a, 'i> {
    /// `None`: each template gets a sample from `placeholders`.
    result: Option<&'a Value<'a>>,
    placeholders: &'i mut dyn Iterator<Item = Result<Cow<'a, Value<'a>>, Fault>>,
}

impl Point {
    pub fn new(params: &Params, resource: &Params) -> Result<Point, String> {
        let mut placeholders = String::new();
        let point = Point {
            measurement: Slot::new(params.text("measurement").trim(), &mut placeholders)?,
            tags: pairs(params, "tags", &mut placeholders)?,
            fields: pairs(params, "fields", &mut placeholders)?,
            timestamp: Slot::new(params.text("timestamp").trim(), &mut placeholders)?,
            placeholders: Template::new(&placeholders, Escape::Plain)?,
            whole_numbers: match params.text("int_suffix") {
                "float" => Type::OfValue,
                "i" | "int" | "integer" => Type::Integer,
                _ => Type::Unsigned,
            },
            times: Times::new(params, resource)?,
        };
        // A line of samples shows the mistakes in the constant parts.
        let placeholders = &mut (1_000..).map(|number| Ok(Cow::Owned(Value::Int(number))));
        point.write(&mut Values { result: None, placeholders }, &mut Vec::new())?;
        Ok(point)
    }

    fn write<'a>(&'a self, values: &mut Values<'a, '_>, out: &mut Vec<u8>) -> Result<(), String> {
        write_measurement(&*values.of(&self.measurement)?, out)
            .map_err(|why| format!("measurement: {why}"))?;
        self.write_pairs(&self.tags, values, out)?;
        let fields = out.len();
        self.write_pairs(&self.fields, values, out)?;
        *out.get_mut(fields).ok_or("fields: none has a value")? = b' ';
        let time = self
            .times
            .nanoseconds(&*values.of(&self.timestamp)?)
            .map_err(|why| format!("timestamp: {why}"))?;
        append(format_args!(" {time}"), out);
        Ok(())
    }

    /// Writes each pair behind a comma.
    fn write_pairs<'a>(
        &self,
        pairs: &'a [Pair],
        values: &mut Values<'a, '_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (names_vary, mut names) =
            (pairs.iter().any(|pair| !matches!(pair.name, Slot::Constant(_))), Vec::new());
        for pair in pairs {
            let (name, value) = (values.of(&pair.name)?, values.of(&pair.value)?);
            if is_absent(&value) || (pair.kind == Type::Tag && value.as_bytes() == Some(b"")) {
                continue;
            }
            let (labelled, start) = (|why: &str| format!("{}: {why}", pair.label), out.len());
            write_name(&name, out).map_err(labelled)?;
            if names.iter().any(|(from, to)| out[*from..*to] == out[start..]) {
                return Err(labelled("the point has this name twice"));
            }
            names.extend(names_vary.then_some((start, out.len())));
            let is_whole = pair.kind == Type::OfValue && matches!(*value, Value::Int(_) | Value::BigInt(_));
            write_value(&value, if is_whole { self.whole_numbers } else { pair.kind }, out)
                .map_err(labelled)?;
        }
        Ok(())
    }
}

impl Encoder for Point {
    fn encode(&self, result: &Value<'_>, _: &Origin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let placeholders = &mut self.placeholders.values(result);
        Writer::new(Format::Influx, out)
            .part_with(|out| self.write(&mut Values { result: Some(result), placeholders }, out))
    }
}

fn pairs(params: &Params, list: &str, placeholders: &mut String) -> Result<Vec<Pair>, String> {
    let pair = |(name, text): (&str, &str)| {
        let (label, name) = (format!("{list}.{name}"), Slot::new(name, placeholders)?);
        let (text, kind) = if list == "tags" { (text, Type::Tag) } else { without_type(text) };
        let value = match (kind, text.parse::<f64>(), text.parse()) {
            (Type::OfValue, Ok(number), _) if number.is_finite() => Slot::Constant(Value::Float(number)),
            (Type::OfValue, _, Ok(flag)) => Slot::Constant(Value::Bool(flag)),
            _ => Slot::new(text, placeholders)?,
        };
        Ok(Pair { label, name, value, kind })
    };
    // The dashboard of 4.4 stores an empty row of its form.
    params.pairs(list).filter(|pair| *pair != ("", "")).map(pair).collect()
}

/// Splits the quotes or the suffix from the template of a field.
fn without_type(text: &str) -> (&str, Type) {
    if let Some(rest) = text.strip_suffix('f').filter(|rest| is_placeholder(rest)) {
        return (rest, Type::Float);
    }
    let number = |suffix| {
        text.strip_suffix(suffix).filter(|rest| is_placeholder(rest) || rest.parse::<i128>().is_ok())
    };
    match (number('i'), number('u'), text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))) {
        (Some(rest), ..) => (rest, Type::Integer),
        (_, Some(rest), _) => (rest, Type::Unsigned),
        (.., Some(rest)) => (rest, Type::String),
        _ => (text, Type::OfValue),
    }
}

fn is_placeholder(text: &str) -> bool {
    text.strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'))
        .is_some_and(|name| !name.contains(['}', '\n']))
}

impl Slot {
    fn new(text: &str, placeholders: &mut String) -> Result<Slot, String> {
        if is_placeholder(text) {
            placeholders.push_str(text);
            Ok(Slot::Placeholder)
        } else if text.contains("${") {
            Template::new(text, Escape::Plain).map(Slot::Text)
        } else {
            Ok(Slot::Constant(text.to_owned().into()))
        }
    }
}

impl<'a> Values<'a, '_> {
    fn of(&mut self, slot: &'a Slot) -> Result<Cow<'a, Value<'a>>, String> {
        match (slot, self.result) {
            (Slot::Constant(value), _) => Ok(Cow::Borrowed(value)),
            (Slot::Text(template), Some(result)) => {
                let mut text = Vec::new();
                template.render(result, &mut text).map(|()| Cow::Owned(text.into()))
            }
            _ => Ok(self.placeholders.next().transpose().map_err(|why| why.to_string())?.unwrap_or_default()),
        }
    }
}

fn write_measurement(name: &Value<'_>, out: &mut Vec<u8>) -> Result<(), &'static str> {
    match &*text(name)? {
        [b'#', ..] => Err("a name that begins with # would make the line a comment"),
        name => write_unquoted(name, b", ", out),
    }
}

fn write_name(name: &Value<'_>, out: &mut Vec<u8>) -> Result<(), &'static str> {
    let name = text(name)?;
    if RESERVED.contains(&&*name) {
        return Err("InfluxDB reserves this name");
    }
    out.push(b',');
    write_unquoted(&name, b",= ", out).map(|()| out.push(b'='))
}

fn write_value(value: &Value<'_>, kind: Type, out: &mut Vec<u8>) -> Result<(), &'static str> {
    match (kind, value) {
        (Type::Tag, _) => write_unquoted(&text(value)?, b",= ", out)?,
        (Type::Float, _) => Value::Float(float(value).ok_or("the value is no number")?).write_json(out),
        (Type::Integer, _) => {
            let number: i64 = integer(value).ok_or("the value is no integer of 64 bits")?;
            append(format_args!("{number}i"), out);
        }
        (Type::Unsigned, _) => {
            let number: u64 = integer(value).ok_or("the value is no unsigned integer of 64 bits")?;
            append(format_args!("{number}u"), out);
        }
        (
            Type::OfValue,
            Value::Bool(_) | Value::Int(_) | Value::BigInt(_) | Value::Float(_) | Value::Date(_),
        ) => value.write_json(out),
        _ => {
            out.push(b'"');
            write_escaped(&text(value)?, b"\"\\", out);
            out.push(b'"');
        }
    }
    Ok(())
}

/// Reads a number, also from a text.
fn float(value: &Value<'_>) -> Option<f64> {
    match value {
        Value::Float(it) => Some(*it),
        Value::Int(it) | Value::Date(it) => Some(*it as f64),
        Value::Text(_) | Value::BigInt(_) => {
            str::from_utf8(&value.to_text()).ok()?.trim().parse().ok().filter(|it: &f64| it.is_finite())
        }
        _ => None,
    }
}

/// Outside quotes a line end has no escape, and the versions disagree about a backslash before a special character.
fn write_unquoted(text: &[u8], special: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
    if text.is_empty() || text.iter().any(u8::is_ascii_control) {
        return Err("the text is empty or has a control character");
    }
    if text.ends_with(b"\\") || text.windows(2).any(|pair| matches!(pair, [b'\\', b',' | b'=' | b' ' | b'"']))
    {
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

fn text<'a>(value: &'a Value<'_>) -> Result<Cow<'a, [u8]>, &'static str> {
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
