//! The action `republish`.

use mqtt::{Message, MessageRef, Property, QoS};
use rules::{Escape, Template, Value};

use super::run::ActionInput;
use crate::form::Params;
use crate::message_fields::{
    ConstantOrTemplate, PROPERTY_NAMES, PropertyList, parse_flag, parse_qos, parse_retain, plain_message,
};

/// Maximum length of a chain of messages in which each message is republished from the previous message.
pub(super) const DEPTH_MAX: u8 = 8;

pub(super) struct Republish {
    topic: Template,
    payload: Template,
    /// The QoS of the new message. `None` keeps the QoS of the original message.
    qos: Option<ConstantOrTemplate<QoS>>,
    retain: ConstantOrTemplate<bool>,
    is_direct: ConstantOrTemplate<bool>,
    user_properties: UserProperties,
    properties: Vec<(&'static str, Template)>,
    /// The client id of the new message. `None` takes the id of the action.
    pub publisher: Option<String>,
}

enum UserProperties {
    None,
    /// The user properties of the original message, in their order and with repeated names.
    Original,
    Object(Template),
}

impl Republish {
    pub fn compile(params: &Params) -> Result<Republish, String> {
        let dialect = params.dialect();
        let template = |name, escape| {
            params.template_in(dialect, params.text(name), escape).map_err(|why| format!("{name}: {why}"))
        };
        let property = |(name, text): (&str, &str)| -> Result<_, String> {
            let known = PROPERTY_NAMES.into_iter().find(|known| *known == name);
            let name = known.ok_or_else(|| format!("mqtt_properties can have {}", PROPERTY_NAMES.join(", ")))?;
            Ok((name, params.template_in(dialect, text, Escape::Plain)?))
        };
        let parse_direct = |text: &[u8]| parse_flag(text).ok_or("direct_dispatch must be true or false");
        let target_qos = params.scalar("target_qos");
        Ok(Republish {
            topic: template("target_topic", Escape::Topic)?,
            payload: template("payload_tmpl", Escape::Body)?,
            qos: (target_qos != "-1")
                .then(|| ConstantOrTemplate::compile(&target_qos, parse_qos, dialect))
                .transpose()?,
            retain: ConstantOrTemplate::compile(&params.scalar("target_retain"), parse_retain, dialect)?,
            is_direct: ConstantOrTemplate::compile(&params.scalar("direct_dispatch"), parse_direct, dialect)?,
            user_properties: match params.text("user_properties") {
                "" => UserProperties::None,
                "${pub_props.'User-Property'}" | "${.pub_props.'User-Property'}" => UserProperties::Original,
                _ => UserProperties::Object(template("user_properties", Escape::Plain)?),
            },
            properties: params
                .pairs("mqtt_properties")
                .filter(|(_, text)| !text.is_empty())
                .map(property)
                .collect::<Result<_, _>>()?,
            publisher: None,
        })
    }

    /// Tells whether the values of a result make no message. A result that would only close a loop is no such case.
    pub fn cannot_render(&self, id: &str, run: &ActionInput<'_>) -> bool {
        loop_detection_suffix(self.publisher.as_deref().unwrap_or(id), run).is_ok()
            && self.build_message(id, run, &mut Vec::new()).is_err()
    }

    /// Builds the message that the action `id` republishes. `scratch` must be empty.
    pub fn build_message(&self, id: &str, run: &ActionInput<'_>, scratch: &mut Vec<u8>) -> Result<Message, String> {
        let id = self.publisher.as_deref().unwrap_or(id);
        let (&ActionInput { result, origin, now, .. }, mut mark) = (run, loop_detection_suffix(id, run)?);
        let qos = match &self.qos {
            Some(qos) => qos.value(result, scratch)?,
            None => origin.message.map_or(QoS::AtMostOnce, |message| message.qos),
        };
        let is_direct = self.is_direct.value(result, scratch)?;
        let retain = self.retain.value(result, scratch)? && !is_direct;
        if is_direct {
            mark[1] = mark[1].to_ascii_uppercase();
        }
        self.topic.render_for(origin.tenant(), result, scratch)?;
        let topic_bytes = scratch.len();
        self.payload.render(result, scratch)?;
        scratch.extend(id.bytes().chain(mark));
        let (parts, publisher) = scratch.split_at(scratch.len() - id.len() - mark.len());
        let (topic, payload) = parts.split_at(topic_bytes);
        let topic = str::from_utf8(topic).map_err(|_| "the topic is not UTF-8")?;
        let list = self.render_properties(result, origin.message)?;
        let (properties, expiry) = (list.properties(), list.expiry);
        Ok(MessageRef { retain, publisher, properties, expiry, ..plain_message(id, topic, qos, payload, now) }
            .to_message())
    }

    #[inline]
    fn render_properties(&self, result: &Value<'_>, original: Option<MessageRef<'_>>) -> Result<PropertyList, String> {
        let mut list = PropertyList::default();
        for (name, template) in &self.properties {
            list.add(name, &template.value(result)?);
        }
        match &self.user_properties {
            UserProperties::None => {}
            UserProperties::Original => {
                let all = original.iter().flat_map(|message| message.properties.iter());
                all.filter(|it| matches!(it, Property::User(_))).for_each(|it| list.push(it));
            }
            UserProperties::Object(template) => list.add_user_properties(&template.value(result)?),
        }
        Ok(list)
    }
}

/// Tells whether an action with `direct_dispatch` has published a message.
pub(super) fn is_direct(message: &MessageRef<'_>) -> bool {
    matches!(message.publisher, [.., 0, b'I' | b'R', b'1'..=b'9'])
}

/// Returns the suffix of the publisher name that detects loops across threads and nodes: U+0000, then `i` if the chain has
/// an indirect step (a delivery or drop event) or else `r`, then the position in the chain as a digit. A second indirect
/// step is refused, because each such step multiplies the messages by the number of subscribers. `direct_dispatch` puts the
/// letter in upper case.
fn loop_detection_suffix(id: &str, run: &ActionInput<'_>) -> Result<[u8; 3], String> {
    let (earlier, was_indirect, depth) = match run.origin.message.map(|message| message.publisher) {
        Some([earlier @ .., 0, kind @ (b'i' | b'r' | b'I' | b'R'), digit @ b'1'..=b'9']) => {
            (earlier, kind.eq_ignore_ascii_case(&b'i'), digit - b'0')
        }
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
