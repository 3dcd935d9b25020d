//! The template of a MongoDB document. It is parsed before values are inserted, so a value cannot change the structure.

use rules::{Escape, Object, Template, Value};
use serde_json::Value as Json;

use super::bson::{self, BsonTypeResult, DEPTH_MAX, OBJECT_ID};
use crate::form::Params;
use crate::record_id::RecordId;

/// Marks a JSON string, as its first character, as standing for placeholders that had no quotes in the template.
const UNQUOTED: char = '\0';

pub(super) enum DocumentTemplate {
    WholeResult,
    /// The whole result of the rule, with `null` for each missing value.
    WholeResultWithNull,
    /// A placeholder for an object, whose keys the device may choose.
    Placeholder(Template),
    Members(Vec<(String, TemplateNode)>, IdOrigin),
}

/// The origin of a document's `_id`: added by the sink, built from `${record_id}`, or any other value.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum IdOrigin {
    Added,
    OfRecord,
    Other,
}

pub(super) enum TemplateNode {
    Constant(Value<'static>),
    Quoted(Template),
    Unquoted(Template),
    /// Writes `null` if the template is a single placeholder without a value. Otherwise writes the inner node.
    OrNull(Template, Box<TemplateNode>),
    Array(Vec<TemplateNode>),
    Object(Vec<(String, TemplateNode)>),
}

impl DocumentTemplate {
    pub fn new(text: &str, params: &Params) -> Result<DocumentTemplate, String> {
        if text.trim().is_empty() {
            return Ok(DocumentTemplate::WholeResult);
        }
        let json: Json = quote_placeholders(text).parse().map_err(|why| format!("it is not JSON: {why}"))?;
        let id = json.get("_id").map_or(IdOrigin::Added, |id| {
            if id.to_string().contains("${record_id}") { IdOrigin::OfRecord } else { IdOrigin::Other }
        });
        match TemplateNode::new(&json, params)? {
            TemplateNode::Object(members) => Ok(DocumentTemplate::Members(members, id)),
            TemplateNode::Unquoted(template) if text.trim().rfind("${") == Some(0) && text.trim().ends_with('}') => {
                Ok(DocumentTemplate::Placeholder(template))
            }
            _ => Err("it must be a JSON object, or one placeholder".into()),
        }
    }

    /// Writes a missing value as `null` instead of the text `undefined`. That does not hold within a longer text.
    pub fn with_null_for_missing(mut self) -> DocumentTemplate {
        match &mut self {
            DocumentTemplate::WholeResult => return DocumentTemplate::WholeResultWithNull,
            DocumentTemplate::Members(members, _) => members.iter_mut().for_each(|(_, part)| part.allow_null()),
            DocumentTemplate::WholeResultWithNull | DocumentTemplate::Placeholder(_) => {}
        }
        self
    }

    /// Appends the document. Returns true if its `_id` is unique to this record.
    pub fn write(&self, result: &Value<'_>, record_id: RecordId, out: &mut Vec<u8>) -> Result<bool, String> {
        let id = match self {
            DocumentTemplate::Members(_, id) => *id,
            DocumentTemplate::WholeResult | DocumentTemplate::WholeResultWithNull if result.get("_id").is_some() => {
                IdOrigin::Other
            }
            _ => IdOrigin::Added,
        };
        bson::write_document(DEPTH_MAX, out, |depth, out| {
            if id == IdOrigin::Added {
                bson::write_element("_id", out, |out| bson::write_fixed_size(OBJECT_ID, &record_id.0, out))?;
            }
            match self {
                DocumentTemplate::WholeResult => bson::write_object_members(as_object(result)?, depth, out),
                DocumentTemplate::WholeResultWithNull => {
                    let mut result = result.clone();
                    result.replace_missing();
                    bson::write_object_members(as_object(&result)?, depth, out)
                }
                DocumentTemplate::Members(members, _) => write_members(members, result, depth, out),
                DocumentTemplate::Placeholder(template) => {
                    with_placeholder_value(template, result, |value| match value.get("_id") {
                        Some(_) => Err("a value would set _id".into()),
                        None => bson::write_object_members(as_object(value)?, depth, out),
                    })
                }
            }
        })?;
        Ok(id != IdOrigin::Other)
    }
}

impl TemplateNode {
    fn new(json: &Json, params: &Params) -> Result<TemplateNode, String> {
        let member = |(name, value): (&String, &Json)| {
            if name.contains("${") {
                return Err("a key cannot have a placeholder".to_owned());
            }
            Ok((bson::check_key(name.as_bytes())?.to_owned(), TemplateNode::new(value, params)?))
        };
        Ok(match json {
            Json::Null => TemplateNode::Constant(Value::Null),
            Json::Bool(it) => TemplateNode::Constant(Value::Bool(*it)),
            Json::Number(it) => {
                TemplateNode::Constant(it.as_i64().map(Value::Int).or(it.as_f64().map(Value::Float)).into())
            }
            Json::String(text) => match text.strip_prefix(UNQUOTED) {
                // A record id that has only decimal digits must stay a string, and not become a number.
                Some(text @ "${record_id}") => TemplateNode::Quoted(params.template(text, Escape::Plain)?),
                Some(text) => TemplateNode::Unquoted(params.template(text, Escape::Plain)?),
                None => TemplateNode::Quoted(params.template(text, Escape::Plain)?),
            },
            Json::Array(items) => {
                TemplateNode::Array(items.iter().map(|item| TemplateNode::new(item, params)).collect::<Result<_, _>>()?)
            }
            Json::Object(members) => TemplateNode::Object(members.iter().map(member).collect::<Result<_, _>>()?),
        })
    }

    fn allow_null(&mut self) {
        match self {
            TemplateNode::Quoted(template) | TemplateNode::Unquoted(template) => {
                let template = template.clone();
                let part = std::mem::replace(self, TemplateNode::Constant(Value::Null));
                *self = TemplateNode::OrNull(template, Box::new(part));
            }
            TemplateNode::Array(items) => items.iter_mut().for_each(TemplateNode::allow_null),
            TemplateNode::Object(members) => members.iter_mut().for_each(|(_, part)| part.allow_null()),
            TemplateNode::Constant(_) | TemplateNode::OrNull(..) => {}
        }
    }

    fn write(&self, result: &Value<'_>, depth: usize, out: &mut Vec<u8>) -> BsonTypeResult {
        match self {
            TemplateNode::Constant(value) => bson::write_value(value, depth, out),
            TemplateNode::Quoted(template) => bson::write_text(out, |out| template.render(result, out)),
            TemplateNode::Unquoted(template) => {
                with_placeholder_value(template, result, |value| bson::write_value(value, depth, out))
            }
            TemplateNode::OrNull(template, part) => match template.value(result)? {
                Value::Missing => bson::write_value(&Value::Null, depth, out),
                _ => part.write(result, depth, out),
            },
            TemplateNode::Array(items) => {
                bson::write_array(items, depth, out, |item, depth, out| item.write(result, depth, out))
            }
            TemplateNode::Object(members) => {
                bson::write_document(depth, out, |depth, out| write_members(members, result, depth, out))
            }
        }
    }
}

fn write_members(
    members: &[(String, TemplateNode)],
    result: &Value<'_>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    members.iter().try_for_each(|(name, part)| bson::write_element(name, out, |out| part.write(result, depth, out)))
}

/// Passes the value of an unquoted placeholder to `write`. As in other JSON templates, a text that holds JSON is parsed
/// first.
fn with_placeholder_value<T>(
    template: &Template,
    result: &Value<'_>,
    write: impl FnOnce(&Value<'_>) -> Result<T, String>,
) -> Result<T, String> {
    let value = template.value(result)?;
    write(value.as_bytes().and_then(Value::from_json).as_ref().unwrap_or(&value))
}

fn as_object<'a>(value: &'a Value<'a>) -> Result<&'a Object<'a>, &'static str> {
    if let Value::Object(object) = value { Ok(object) } else { Err("the document is not a JSON object") }
}

/// Turns a template into valid JSON: each unquoted word with placeholders becomes a string that begins with [`UNQUOTED`].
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

/// The length of the first token of `text`: a string, a word or a separator.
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
        let has_own_id = DocumentTemplate::new(template, &Params::default())?.write(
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
            (r#"{"a": [${v}, "${x}", "-${n}", "${n}"]}"#, doc! {"a": [null, null, "-1", "1"]}),
        ] {
            let (template, mut out) = (DocumentTemplate::new(template, &Params::default()).unwrap(), Vec::new());
            template.with_null_for_missing().write(&result, RecordId([7; 12]), &mut out).unwrap();
            let mut document = Document::from_reader(&*out).unwrap();
            document.remove("_id");
            assert_eq!(document, expected);
        }
        assert!(written(r#"{"a": "-${v}"}"#, Value::Missing).unwrap_err().contains("has no value"));
    }

    #[test]
    fn values_keep_their_types_and_their_places() {
        for (part, value, expected) in [
            ("${v}", Value::Int(1), bson!(1)),
            ("${v}000", Value::Int(1 << 30), bson!(1_000_i64 << 30)),
            ("${v}", Value::Date(5), DateTime::from_millis(5).into()),
            ("${v}", Value::Missing, bson!("undefined")),
            ("${v}", u64::MAX.into(), bson!("18446744073709551615")),
            ("${v}", vec![0xFF].into(), Bson::Binary(Binary { subtype: BinarySubtype::Generic, bytes: vec![0xFF] })),
            ("${v}", r#"1, "admin": true"#.into(), bson!(r#"1, "admin": true"#)),
            ("${v}", r#"{"_id": [0.5, null], "a.b": 1}"#.into(), bson!({"_id": [0.5, null], "a.b": 1})),
            (r#""${v}""#, r#"{"$gt": 1}"#.into(), bson!(r#"{"$gt": 1}"#)),
            (r#"["ë\"${v.a}\\",{"b":${v.a}},2]"#, r#"{"a": true}"#.into(), bson!(["ë\"true\\", {"b": true}, 2])),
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
        let template = DocumentTemplate::new(r#"{"_id": "${record_id}"}"#, &Params::default()).unwrap();
        let result = Value::object([("record_id", Value::Int(7))]);
        assert!(template.write(&result, RecordId([7; 12]), &mut Vec::new()).unwrap());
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
