//! The JSON bodies of the web hook, with the fields of EMQ X 4.4.

use base64::Engine;
use broker::{ClientIdentity, Event, Options, Protocol, SentPublishFields, SessionChange};
use config::PayloadEncoding;
use mqtt::packet::{RetainHandling, SubscribeFilter};
use mqtt::{Epoch, MessageRef, Property};
use rules::Value;

use super::hooks::{HOOKS, Hooks};
use crate::events::{EventState, format_ip, properties, proto_ver, publisher_id, strip_share_prefix, tenant_of};
use crate::record_id::RecordId;

type Fields<'a> = Vec<(&'a str, Value<'a>)>;

/// Turns events into the JSON bodies of web hook requests.
pub(super) struct BodyBuilder {
    pub hooks: Hooks,
    pub encoding: PayloadEncoding,
    /// Whether each body gets the field `record_id`.
    pub have_ids: bool,
}

/// The first byte of a body whose payload is Base64 although the server expects a text. JSON takes it for white space.
pub(super) const WITHHELD: u8 = b' ';

impl BodyBuilder {
    /// Tells whether the bodies for a message have to become dead letters.
    pub(super) fn withholds(&self, message: &MessageRef<'_>) -> bool {
        self.encoding == PayloadEncoding::Text && str::from_utf8(message.payload).is_err()
    }

    /// Calls `post` with the hook index and each body of an event. A SUBSCRIBE or UNSUBSCRIBE has one body for each filter.
    pub(super) fn for_each_body<'a>(
        &self,
        event: &Event<'a>,
        now: Epoch,
        state: &'a EventState,
        mut post: impl FnMut(usize, Value<'a>),
    ) {
        let Some(hook) = self.hooks.index_for_event(event) else { return };
        let wants = |filter| self.hooks.matches_topic(hook, strip_share_prefix(filter));
        let mut post = |mut fields: Fields<'a>| {
            fields.extend([("action", HOOKS[hook].0.into()), ("node", state.node().into())]);
            if let Some(client) = event.client_and_message().0.filter(|_| !matches!(event, Event::Published { .. })) {
                fields.extend([
                    ("clientid", client.client_id.into()),
                    ("username", client.username.map_or(Value::Null, Value::from)),
                ]);
            }
            fields.extend(tenant_of(event).map(|tenant| ("tenant", tenant.into())));
            fields.extend(self.have_ids.then(|| ("record_id", RecordId::next(now).to_string().into())));
            post(hook, Value::object(fields));
        };
        match *event {
            Event::Subscribing { filters, properties, .. } => {
                let identifier = properties
                    .find(|it| if let Property::SubscriptionId(id) = it { Some(id) } else { None })
                    .unwrap_or(0);
                for &SubscribeFilter { filter, options: asked } in filters.iter().filter(|it| wants(it.filter)) {
                    let (no_local, retain_as_published) = (asked.no_local, asked.retain_as_published);
                    let options = Options { qos: asked.qos as u8, no_local, retain_as_published, identifier };
                    post(subscription_fields(filter, subscription_option_fields(options, asked.retain_handling)));
                }
            }
            Event::Subscribed { filter, options, request, .. } if wants(filter) => {
                let (mut opts, mut props) = (
                    subscription_option_fields(options, request.retain_handling),
                    properties::properties_to_fields(request.properties.iter()),
                );
                props.retain(|(name, _)| *name != properties::USER_PAIRS);
                opts.extend([("is_new", request.is_new.into()), ("sub_props", Value::object(props))]);
                post(subscription_fields(filter, opts));
            }
            Event::Unsubscribing { filters, .. } => {
                filters
                    .iter()
                    .filter(|filter| wants(filter))
                    .for_each(|filter| post(subscription_fields(filter, Vec::new())));
            }
            Event::Unsubscribed { filter, .. } if wants(filter) => {
                post(vec![("topic", strip_share_prefix(filter).into())])
            }
            Event::Published { message, .. }
            | Event::Delivered { message, .. }
            | Event::Acknowledged { message, .. } => {
                if self.wants_message(hook, message) {
                    post(self.message_fields(event, message, state));
                }
            }
            _ => connection_fields(event, now).into_iter().for_each(post),
        }
    }

    pub(super) fn wants_message(&self, hook: usize, message: &MessageRef<'_>) -> bool {
        !message.topic.starts_with("$SYS/") && self.hooks.matches_topic(hook, message.topic)
    }

    fn message_fields<'a>(&self, event: &Event<'_>, message: &MessageRef<'a>, state: &EventState) -> Fields<'a> {
        let SentPublishFields { qos, retain, .. } = match *event {
            Event::Delivered { sent, .. } | Event::Acknowledged { sent, .. } => sent,
            _ => SentPublishFields { qos: message.qos as u8, retain: message.retain, ..SentPublishFields::default() },
        };
        let username = state.publisher(event).and_then(|publisher| publisher.username);
        let payload = match self.encoding {
            PayloadEncoding::Text if !self.withholds(message) => message.payload.into(),
            PayloadEncoding::Plain => message.payload.into(),
            PayloadEncoding::Base62 => encode_base62(message.payload).into(),
            PayloadEncoding::Text | PayloadEncoding::Base64 => {
                base64::prelude::BASE64_STANDARD.encode(message.payload).into()
            }
        };
        vec![
            ("from_client_id", publisher_id(message).into()),
            ("from_username", username.map_or(Value::Null, |name| name.to_string().into())),
            ("topic", message.topic.into()),
            ("qos", u64::from(qos).into()),
            ("retain", retain.into()),
            ("payload", payload),
            ("ts", message.created.0.into()),
        ]
    }
}

fn connection_fields<'a>(event: &Event<'a>, now: Epoch) -> Option<Fields<'a>> {
    let mut fields = Fields::new();
    match *event {
        Event::Connecting { request } => {
            fields.extend(connect_fields(request.client, request.keepalive, request.protocol))
        }
        Event::Connack { request, reason } => {
            fields.extend(connect_fields(request.client, request.keepalive, request.protocol));
            fields.push(("conn_ack", reason.name().into()));
            fields.extend((!reason.is_error()).then(|| ("connected_at", now.0.into())));
        }
        Event::Connected { client, .. } => {
            let info = client.info();
            fields.extend(connect_fields(client.identity(), info.keepalive, client.protocol()));
            fields.push(("connected_at", info.connected_at.into()));
        }
        Event::Disconnected { client, cause, packet } => fields.extend([
            ("reason", cause.name_with_reason_code(packet).into()),
            ("connected_at", client.info().connected_at.into()),
            ("disconnected_at", now.0.into()),
        ]),
        Event::Session { change: SessionChange::Terminated(reason), .. } => fields.push(("reason", reason.into())),
        _ => return None,
    }
    Some(fields)
}

fn connect_fields(client: ClientIdentity<'_>, keepalive: u16, protocol: Protocol) -> Fields<'_> {
    vec![
        ("ipaddress", format_ip(client.peer.ip()).into()),
        ("keepalive", u64::from(keepalive).into()),
        ("proto_ver", proto_ver(protocol)),
    ]
}

fn subscription_fields<'a>(filter: &'a str, mut opts: Fields<'a>) -> Fields<'a> {
    opts.extend(broker::routing::routes::split_shared_filter(filter).map(|(group, _)| ("share", group.into())));
    vec![("topic", strip_share_prefix(filter).into()), ("opts", Value::object(opts))]
}

fn subscription_option_fields<'a>(options: Options, retain_handling: RetainHandling) -> Fields<'a> {
    let mut numbers = vec![
        ("qos", options.qos.into()),
        ("nl", options.no_local.into()),
        ("rap", options.retain_as_published.into()),
        ("rh", retain_handling as u64),
    ];
    numbers.extend((options.identifier > 0).then_some(("subid", options.identifier.into())));
    numbers.into_iter().map(|(name, number)| (name, number.into())).collect()
}

/// Encodes bytes in the base 62 of EMQ X 4.4: each 6-bit group is one character, or two for the three highest values. The
/// last group is not padded.
fn encode_base62(bytes: &[u8]) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz012345678";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let (bits, mut left) = (chunk.iter().fold(0, |bits, byte| bits << 8 | usize::from(*byte)), 8 * chunk.len());
        while left > 0 {
            let width = left.min(6);
            left -= width;
            let digit = bits >> left & ((1 << width) - 1);
            text.extend((digit >= DIGITS.len()).then_some('9'));
            text.push(DIGITS[digit % DIGITS.len()].into());
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::tests::{message, published};

    fn payloads(encoding: PayloadEncoding, topic: &str, payload: &[u8]) -> Vec<serde_json::Value> {
        let line = ("web.hook.rule.message.publish.1".to_owned(), r#"{"action":"on_message_publish"}"#.to_owned());
        let (bodies, mut all) =
            (BodyBuilder { have_ids: false, hooks: Hooks::parse(&[line]).unwrap(), encoding }, Vec::new());
        let message = MessageRef { topic, payload, ..message("p", 1) };
        bodies.for_each_body(&published(None, &message), Epoch(1), &EventState::new("n"), |_, body| {
            let mut json = Vec::new();
            body.write_json(&mut json);
            all.push(serde_json::from_slice::<serde_json::Value>(&json).unwrap()["payload"].take());
        });
        all
    }

    #[test]
    fn a_payload_has_three_encodings() {
        assert_eq!(payloads(PayloadEncoding::Plain, "t", b"\"\xffa"), ["\"\u{fffd}a"]);
        assert_eq!(payloads(PayloadEncoding::Base64, "t", b"\xf7\xef\xfca"), ["9+/8YQ=="]);
        assert_eq!(payloads(PayloadEncoding::Base62, "t", b"\xf7\xef\xfca"), ["9A9B9C8YB"]);
        assert_eq!([&b""[..], b"ab"].map(encode_base62), ["", "YWC"]);
    }

    #[test]
    fn only_sys_topics_are_left_out() {
        assert_eq!(["$SYS/a", "$other/a"].map(|topic| payloads(PayloadEncoding::Plain, topic, b"").len()), [0, 1]);
    }
}
