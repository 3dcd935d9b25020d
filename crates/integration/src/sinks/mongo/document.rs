//! The template of a document. It is parsed before it is filled in, so a value cannot change the structure around it.

use rules::{Escape, Object, Template, Value};
use serde_json::Value as Json;

use super::bson::{self, DEPTH_MAX, OBJECT_ID, Written};
use crate::record_id::RecordId;

/// Begins a string that stands for placeholders without quotes.
const UNQUOTED: char = '\0';

pub(super) enum DocumentTemplate {
    WholeResult,
    /// The same, with `null` for each missing value.
    WholeResultWithNull,
    /// A placeholder for an object, whose keys the device may choose.
    Placeholder(Template),
    Members(Vec<(String, Part)>, Id),
}

/// The origin of `_id`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Id {
    Added,
    OfRecord,
    Other,
}

pub(super) enum Part {
    Constant(Value<'static>),
    Quoted(Template),
    Unquoted(Template),
    /// A part that is `null` if this template is one placeholder without a value.
    OrNull(Template, Box<Part>),
    Array(Vec<Part>),
    Object(Vec<(String, Part)>),
}

impl DocumentTemplate {
    pub fn new(text: &str) -> Result<DocumentTemplate, String> {
        if text.trim().is_empty() {
            return Ok(DocumentTemplate::WholeResult);
        }
        let json: Json = quote_placeholders(text).parse().map_err(|why| format!("it is not JSON: {why}"))?;
        let id = json.get("_id").map_or(Id::Added, |id| {
            if id.to_string().contains("${record_id}") { Id::OfRecord } else { Id::Other }
        });
        match Part::new(&json)? {
            Part::Object(members) => Ok(DocumentTemplate::Members(members, id)),
            Part::Unquoted(template) if text.trim().rfind("${") == Some(0) && text.trim().ends_with('}') => {
                Ok(DocumentTemplate::Placeholder(template))
            }
            _ => Err("it must be a JSON object, or one placeholder".into()),
        }
    }

    /// Writes a missing value as `null` instead of the text `undefined`. Within a longer text it stays `undefined`.
    pub fn with_null_for_missing(mut self) -> DocumentTemplate {
        match &mut self {
            DocumentTemplate::WholeResult => return DocumentTemplate::WholeResultWithNull,
            DocumentTemplate::Members(members, _) => {
                members.iter_mut().for_each(|(_, part)| part.allow_null())
            }
            DocumentTemplate::WholeResultWithNull | DocumentTemplate::Placeholder(_) => {}
        }
        self
    }

    /// Appends the document. Returns whether no other record can have its `_id`.
    pub fn write(&self, result: &Value<'_>, record_id: RecordId, out: &mut Vec<u8>) -> Result<bool, String> {
        let id = match self {
            DocumentTemplate::Members(_, id) => *id,
            DocumentTemplate::WholeResult | DocumentTemplate::WholeResultWithNull
                if result.get("_id").is_some() =>
            {
                Id::Other
            }
            _ => Id::Added,
        };
        bson::document(DEPTH_MAX, out, |depth, out| {
            if id == Id::Added {
                bson::element("_id", out, |out| bson::fixed(OBJECT_ID, &record_id.0, out))?;
            }
            match self {
                DocumentTemplate::WholeResult => bson::members(as_object(result)?, depth, out),
                DocumentTemplate::WholeResultWithNull => {
                    bson::members(as_object(&missing_as_null(result))?, depth, out)
                }
                DocumentTemplate::Members(members, _) => write_members(members, result, depth, out),
                DocumentTemplate::Placeholder(template) => {
                    with_value(template, result, |value| match value.get("_id") {
                        Some(_) => Err("a value would set _id".into()),
                        None => bson::members(as_object(value)?, depth, out),
                    })
                }
            }
        })?;
        Ok(id != Id::Other)
    }
}

impl Part {
    fn new(json: &Json) -> Result<Part, String> {
        let member = |(name, value): (&String, &Json)| {
            if name.contains("${") {
                return Err("a key cannot have a placeholder".to_owned());
            }
            Ok((bson::key(name.as_bytes())?.to_owned(), Part::new(value)?))
        };
        Ok(match json {
            Json::Null => Part::Constant(Value::Null),
            Json::Bool(it) => Part::Constant(Value::Bool(*it)),
            Json::Number(it) => {
                Part::Constant(it.as_i64().map(Value::Int).or(it.as_f64().map(Value::Float)).into())
            }
            Json::String(text) => match text.strip_prefix(UNQUOTED) {
                // An id of digits only must not become a number.
                Some(text @ "${record_id}") => Part::Quoted(Template::new(text, Escape::Plain)?),
                Some(text) => Part::Unquoted(Template::new(text, Escape::Plain)?),
                None => Part::Quoted(Template::new(text, Escape::Plain)?),
            },
            Json::Array(items) => Part::Array(items.iter().map(Part::new).collect::<Result<_, _>>()?),
            Json::Object(members) => Part::Object(members.iter().map(member).collect::<Result<_, _>>()?),
        })
    }

    fn allow_null(&mut self) {
        match self {
            Part::Quoted(template) | Part::Unquoted(template) => {
                let template = template.clone();
                let part = std::mem::replace(self, Part::Constant(Value::Null));
                *self = Part::OrNull(template, Box::new(part));
            }
            Part::Array(items) => items.iter_mut().for_each(Part::allow_null),
            Part::Object(members) => members.iter_mut().for_each(|(_, part)| part.allow_null()),
            Part::Constant(_) | Part::OrNull(..) => {}
        }
    }

    fn write(&self, result: &Value<'_>, depth: usize, out: &mut Vec<u8>) -> Written {
        match self {
            Part::Constant(value) => bson::value(value, depth, out),
            Part::Quoted(template) => bson::text(out, |out| template.render(result, out)),
            Part::Unquoted(template) => with_value(template, result, |value| bson::value(value, depth, out)),
            Part::OrNull(template, part) => match template.value(result)? {
                Value::Missing => bson::value(&Value::Null, depth, out),
                _ => part.write(result, depth, out),
            },
            Part::Array(items) => {
                bson::array(items, depth, out, |item, depth, out| item.write(result, depth, out))
            }
            Part::Object(members) => {
                bson::document(depth, out, |depth, out| write_members(members, result, depth, out))
            }
        }
    }
}

fn write_members(
    members: &[(String, Part)],
    result: &Value<'_>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    members.iter().try_for_each(|(name, part)| bson::element(name, out, |out| part.write(result, depth, out)))
}

/// Reads a placeholder without quotes. As in other JSON templates, a text that is JSON stands for its content.
fn with_value<T>(
    template: &Template,
    result: &Value<'_>,
    write: impl FnOnce(&Value<'_>) -> Result<T, String>,
) -> Result<T, String> {
    let value = template.value(result)?;
    write(value.as_bytes().and_then(Value::from_json).as_ref().unwrap_or(&value))
}

/// A rule limits the depth of its values.
fn missing_as_null<'a>(value: &'a Value<'a>) -> Value<'a> {
    match value {
        Value::Missing => Value::Null,
        Value::Array(items) => Value::array(items.iter().map(missing_as_null)),
        Value::Object(object) => Value::Object(
            object.iter().map(|(name, member)| (name.into(), missing_as_null(member))).collect(),
        ),
        other => other.clone(),
    }
}

fn as_object<'a>(value: &'a Value<'a>) -> Result<&'a Object<'a>, &'static str> {
    if let Value::Object(object) = value { Ok(object) } else { Err("the document is not a JSON object") }
}

/// Makes JSON of a template: a word with placeholders outside of strings becomes a string that begins with [`UNQUOTED`].
fn quote_placeholders(mut rest: &str) -> String {
    let mut json = String::new();
    while !rest.is_empty() {
        let token;
        (token, rest) = rest.split_at(token_length(rest));
        if token.contains("${") && !token.starts_with('"') {
            json += &Json::from(format!("{UNQUOTED}{token}")).to_string();
        } else {
            json += token;
        }
    }
    json
}

/// The length of the string, word or separator at the beginning.
fn token_length(text: &str) -> usize {
    let (is_string, mut at) = (text.starts_with('"'), 0);
    loop {
        at += match &text.as_bytes()[at..] {
            [] => return at,
            [b'"', ..] if is_string && at > 0 => return at + 1,
            [b'\\', _, ..] if is_string => 2,
            _ if is_string => 1,
            [b'$', b'{', ..] => text[at..].find('}').map_or(1, |end| end + 1),
            [byte, ..] if byte.is_ascii_whitespace() || b"{}[],:\"".contains(byte) => return at.max(1),
            _ => 1,
        };
    }
}

#[cfg(test)]
mod tests {
    use connectors::mongo::bson::oid::ObjectId;
    use connectors::mongo::bson::spec::BinarySubtype;
    use connectors::mongo::bson::{Binary, Bson, DateTime, Document, bson, doc};

    use super::*;

    fn written(template: &str, value: Value<'_>) -> Result<(Document, bool), String> {
        let mut out = Vec::new();
        let has_own_id = DocumentTemplate::new(template)?.write(
            &Value::object([("v", value)]),
            RecordId([7; 12]),
            &mut out,
        )?;
        Ok((Document::from_reader(&*out).unwrap(), has_own_id))
    }

    #[test]
    fn a_missing_value_can_be_null() {
        let result = Value::object([("v", Value::Missing), ("n", Value::Int(1))]);
        for (template, expected) in [
            ("", doc! {"n": 1, "v": null}),
            (r#"{"a": [${v}, "${x}", "-${v}", "${n}"]}"#, doc! {"a": [null, null, "-undefined", "1"]}),
        ] {
            let (template, mut out) = (DocumentTemplate::new(template).unwrap(), Vec::new());
            template.with_null_for_missing().write(&result, RecordId([7; 12]), &mut out).unwrap();
            let mut document = Document::from_reader(&*out).unwrap();
            document.remove("_id");
            assert_eq!(document, expected);
        }
    }

    #[test]
    fn values_keep_their_types_and_their_places() {
        for (part, value, expected) in [
            ("${v}", Value::Int(1), bson!(1)),
            ("${v}000", Value::Int(1 << 30), bson!(1_000_i64 << 30)),
            ("${v}", Value::Date(5), DateTime::from_millis(5).into()),
            ("${v}", Value::Missing, bson!("undefined")),
            ("${v}", u64::MAX.into(), bson!("18446744073709551615")),
            (
                "${v}",
                vec![0xFF].into(),
                Bson::Binary(Binary { subtype: BinarySubtype::Generic, bytes: vec![0xFF] }),
            ),
            ("${v}", r#"1, "admin": true"#.into(), bson!(r#"1, "admin": true"#)),
            ("${v}", r#"{"_id": [0.5, null], "a.b": 1}"#.into(), bson!({"_id": [0.5, null], "a.b": 1})),
            (r#""${v}""#, r#"{"$gt": 1}"#.into(), bson!(r#"{"$gt": 1}"#)),
            (
                r#"["ë\"${v.a}\\",{"b":${v.a}},2]"#,
                r#"{"a": true}"#.into(),
                bson!(["ë\"true\\", {"b": true}, 2]),
            ),
        ] {
            let expected = doc! { "_id": ObjectId::from_bytes([7; 12]), "x": expected };
            assert_eq!(written(&format!(r#"{{"x":{part}}}"#), value), Ok((expected, true)), "{part}");
        }
    }

    #[test]
    fn the_id_of_the_record_is_added_unless_the_template_has_one() {
        let expected = Ok((doc! { "_id": ObjectId::from_bytes([7; 12]), "v": 1 }, true));
        assert_eq!(written("", Value::Int(1)), expected);
        assert_eq!(written(" ${v}\n", r#"{"v": 1}"#.into()), expected);
        assert_eq!(written(r#"{"_id": ${v}}"#, Value::Int(1)), Ok((doc! { "_id": 1 }, false)));
        assert!(written(r#"{"_id": "${record_id}"}"#, Value::Null).unwrap().1);
    }

    #[test]
    fn a_value_becomes_no_operator_and_no_id() {
        for (template, value, error) in [
            (r#"{"a${v}": 1}"#, "", "a key cannot"),
            ("{${v}: 1}", "", "a key cannot"),
            (r#"{"a": {"$date": ${v}}}"#, "", "a key begins"),
            ("[${v}]", "", "must be a JSON object"),
            ("a=${v}", "", "must be a JSON object"),
            (r#"{"a": ${v"#, "", "not JSON"),
            ("${v}", "[1]", "not a JSON object"),
            ("${v}", r#"{"_id": 1}"#, "would set _id"),
            ("${v}", r#"{"a": [{"\u0024gt": 1}]}"#, "a key begins"),
            ("${v}", r#"{"_id\u0000": 1}"#, "U+0000"),
            (r#"{"a": ${v}}"#, &("[".repeat(100) + &"]".repeat(100)), "100 levels"),
            ("", &"x".repeat(16 << 20), "bytes"),
        ] {
            let found = written(template, value.into()).unwrap_err();
            assert!(found.contains(error), "{template}: {found}");
        }
    }
}
