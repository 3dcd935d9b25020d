//! The action `republish`.

use mqtt::{Epoch, Message, MessageRef, Properties, QoS};
use rules::{Escape, Template, Value};

use super::run::ActionInput;
use crate::form::Params;

/// Maximum length of a chain of messages in which each message is republished from the previous message.
pub(super) const DEPTH_MAX: u8 = 8;

pub(super) struct Republish {
    topic: Template,
    payload: Template,
    /// The QoS of the new message. `None` keeps the QoS of the original message.
    qos: Option<ConstantOrTemplate<QoS>>,
    retain: ConstantOrTemplate<bool>,
}

type Parse<T> = fn(&[u8]) -> Result<T, &'static str>;

/// A parameter of `republish` that is either a constant or a placeholder.
enum ConstantOrTemplate<T> {
    Constant(T),
    Template(Template, Parse<T>),
}

impl Republish {
    pub fn compile(params: &Params) -> Result<Republish, String> {
        let template = |name, escape| Template::new(params.text(name), escape).map_err(|why| format!("{name}: {why}"));
        let target_qos = params.scalar("target_qos");
        Ok(Republish {
            topic: template("target_topic", Escape::Topic)?,
            payload: template("payload_tmpl", Escape::Body)?,
            qos: (target_qos != "-1").then(|| ConstantOrTemplate::compile(&target_qos, parse_qos)).transpose()?,
            retain: ConstantOrTemplate::compile(&params.scalar("target_retain"), parse_retain)?,
        })
    }

    /// Builds the message that the action `id` republishes. `scratch` must be empty.
    pub fn build_message(&self, id: &str, run: &ActionInput<'_>, scratch: &mut Vec<u8>) -> Result<Message, String> {
        let (&ActionInput { result, origin, now, .. }, mark) = (run, loop_detection_suffix(id, run)?);
        let qos = match &self.qos {
            Some(qos) => qos.value(result, scratch)?,
            None => origin.message.map_or(QoS::AtMostOnce, |message| message.qos),
        };
        let retain = self.retain.value(result, scratch)?;
        self.topic.render(result, scratch)?;
        let topic_bytes = scratch.len();
        self.payload.render(result, scratch)?;
        scratch.extend(id.bytes().chain(mark));
        let (parts, publisher) = scratch.split_at(scratch.len() - id.len() - mark.len());
        let (topic, payload) = parts.split_at(topic_bytes);
        let topic = str::from_utf8(topic).map_err(|_| "the topic is not UTF-8")?;
        Ok(MessageRef { retain, publisher, ..plain_message(id, topic, qos, payload, now) }.to_message())
    }
}

/// Returns the suffix of the publisher name that detects loops across threads and nodes: U+0000, then `i` if the chain has
/// an indirect step (a delivery or drop event) or else `r`, then the position in the chain as a digit. A second indirect
/// step is refused, because each such step multiplies the messages by the number of subscribers.
fn loop_detection_suffix(id: &str, run: &ActionInput<'_>) -> Result<[u8; 3], String> {
    let (earlier, was_indirect, depth) = match run.origin.message.map(|message| message.publisher) {
        Some([earlier @ .., 0, kind @ (b'i' | b'r'), digit @ b'1'..=b'9']) => (earlier, *kind == b'i', digit - b'0'),
        _ => (&[][..], false, 0),
    };
    if earlier == id.as_bytes() {
        Err("recursively_republish: this action has published the message itself".into())
    } else if was_indirect && run.is_indirect {
        Err("recursively_republish: the message reports a delivery or a failure itself".into())
    } else if depth >= DEPTH_MAX {
        Err(format!("the message was republished {DEPTH_MAX} times in a row: the rules form a loop"))
    } else {
        Ok([0, if was_indirect || run.is_indirect { b'i' } else { b'r' }, b'1' + depth])
    }
}

/// A message without properties.
pub(super) fn plain_message<'a>(
    publisher: &'a str,
    topic: &'a str,
    qos: QoS,
    payload: &'a [u8],
    created: Epoch,
) -> MessageRef<'a> {
    let (publisher, properties) = (publisher.as_bytes(), Properties::default());
    MessageRef { topic, payload, properties, qos, retain: false, created, expiry: None, publisher }
}

impl<T: Copy> ConstantOrTemplate<T> {
    fn compile(text: &str, parse: Parse<T>) -> Result<ConstantOrTemplate<T>, String> {
        if text.starts_with("${") && text.ends_with('}') {
            return Ok(ConstantOrTemplate::Template(Template::new(text, Escape::Plain)?, parse));
        }
        Ok(ConstantOrTemplate::Constant(parse(text.as_bytes())?))
    }

    /// Returns the constant, or renders and parses the placeholder. Leaves `scratch` empty.
    fn value(&self, result: &Value<'_>, scratch: &mut Vec<u8>) -> Result<T, String> {
        match self {
            ConstantOrTemplate::Constant(value) => Ok(*value),
            ConstantOrTemplate::Template(template, parse) => {
                template.render(result, scratch)?;
                parse(scratch.drain(..).as_slice())
                    .map_err(|why| format!("{why}; the rule has to select its placeholder"))
            }
        }
    }
}

fn parse_qos(text: &[u8]) -> Result<QoS, &'static str> {
    match text {
        b"0" => Ok(QoS::AtMostOnce),
        b"1" => Ok(QoS::AtLeastOnce),
        b"2" => Ok(QoS::ExactlyOnce),
        _ => Err("target_qos must be 0, 1 or 2"),
    }
}

fn parse_retain(text: &[u8]) -> Result<bool, &'static str> {
    match text {
        b"true" | b"1" => Ok(true),
        b"false" | b"0" => Ok(false),
        _ => Err("target_retain must be true or false"),
    }
}
