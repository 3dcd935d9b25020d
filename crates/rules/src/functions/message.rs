//! Functions that read columns of the event.

use super::call::{Call, CallResult, Preparation, rows};
use super::collection::parse_dotted_path;
use crate::event::Column;
use crate::fault::Fault;
use crate::operator::Comparison;
use crate::path::{self, PathSegment};
use crate::value::{Object, Value};

rows! {
    "msgid()" [Preparation::Column(Column::Id)]: "The column `id`.", "strlen(msgid())" => "32", return_column_argument;
    "qos()" [Preparation::Column(Column::Qos)]: "The column `qos`.", "qos() + 1" => "2", return_column_argument;
    "topic()" [Preparation::Column(Column::Topic)]: "The column `topic`.", "topic()" => r#""t/a""#, return_column_argument;
    "topic(n)" [Preparation::Column(Column::Topic)]: "Level n of the topic, from 1.", "topic(2)" => r#""a""#, topic_level;
    "username()" [Preparation::Column(Column::Username)]: "The column `username`.", "username()" => r#""u_emqx""#, return_column_argument;
    "peerhost()" [Preparation::Column(Column::PeerHost)]: "The column `peerhost`.", "peerhost()" => r#""192.168.0.10""#, return_column_argument;
    "clientip()" [Preparation::Column(Column::PeerHost)]: "The column `peerhost`.", "clientip() = peerhost" => "true", return_column_argument;
    "clientid()": "Always missing. Use the column `clientid`.", "is_null(clientid())" => "true", |_| Ok(Value::Missing);
    "payload()" [Preparation::Column(Column::Payload)]: "The column `payload`.", "payload() = payload" => "true", return_column_argument;
    "payload(path)" [Preparation::Column(Column::Payload)]: "Missing, unless a field has made the payload an object. Use `payload.a.b`.",
        "is_null(payload('msg'))" => "true", payload;
    "flags()" [Preparation::Column(Column::Flags)]: "The column `flags`, or an empty object.", "is_map(flags())" => "true",
        |call| if *call.value(0) == Value::Missing { Ok(Value::Object(Object::default())) } else { return_column_argument(call) };
    "flag(name)" [Preparation::Column(Column::Flags)]: "One flag, such as `'retain'`.", "flag('dup') = flags.dup" => "true",
        |call| path::get(call.value(0), &[PathSegment::Key(call.value(1).to_text())], call.budget);
    "contains_topic(array, topic[, qos])": "Whether an array of objects with `topic` and `qos` has the topic.",
        r#"contains_topic(json_decode('[{"topic":"a/b"}]'), 'a/b')"# => "true", |call| contains_topic(call, Comparison::Equal);
    "contains_topic_match(array, filter[, qos])": "Whether such an array has a topic that matches the filter.",
        r#"contains_topic_match(json_decode('[{"topic":"a/b","qos":1}]'), 'a/+', 2)"# => "false",
        |call| contains_topic(call, Comparison::Matches);
    "getenv(name)": "The environment variable `EMQXVAR_` and the name, or an empty text.", "getenv('SITE')" => r#""""#,
        |call| Ok(call.host.variable(&format!("EMQXVAR_{}", call.str(0)?)).unwrap_or_default().into());
    "null()": "A missing value.", "null() = payload.other" => "true", |_| Ok(Value::Missing);
}

fn return_column_argument<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    Ok(call.value(0).clone())
}

fn topic_level<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let wanted = call.int(1)?;
    if *call.value(0) == Value::Missing {
        return Ok(Value::Missing);
    }
    let mut start = 0;
    for (number, level) in (1..).zip(call.bytes(0)?.split(|byte| *byte == b'/')) {
        if number == wanted {
            return Ok(call.substring(start..start + level.len()));
        }
        start += level.len() + 1;
    }
    Err(Fault::new("the topic has no such level"))
}

fn payload<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        payload @ Value::Object(_) => path::get(payload, &parse_dotted_path(call.bytes(1)?)?, call.budget),
        _ => Ok(Value::Missing),
    }
}

fn contains_topic<'r>(call: &mut Call<'r, '_>, comparison: Comparison) -> CallResult<'r> {
    for item in call.array(0)? {
        call.value(1).charge(call.budget)?;
        if let Some(topic) = item.get("topic")
            && comparison.apply(topic, call.value(1))?
        {
            return Ok((!call.has_argument(2) || item.get("qos") == Some(call.value(2))).into());
        }
    }
    Ok(false.into())
}
