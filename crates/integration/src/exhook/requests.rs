//! Encodes events, authentication requests and ACL checks as requests of the gRPC service.

use std::time::Duration;

use auth::{HookRequest, Permission};
use broker::{ConnectRequest, Event, Profile, Protocol, SessionChange};
use mqtt::{Epoch, Properties};
use platform::product::{PRODUCT, VERSION};
use platform::{Clock, format};
use prost::encoding;

use super::messages::{BrokerInfo, ClientInfo, ConnInfo, Message, Property, RequestMeta, SubOpts, TopicFilter};
use crate::events::{EventState, format_ip, message_drop_reason, properties, publisher_id, strip_share_prefix};

/// Encodes the gRPC requests of this node to hook servers. It holds the metadata that each request carries.
pub(super) struct RequestEncoder(RequestMeta);

impl RequestEncoder {
    pub fn new(node: &str, cluster: &str) -> RequestEncoder {
        RequestEncoder(RequestMeta {
            node: node.into(),
            version: VERSION.into(),
            sysdescr: PRODUCT.into(),
            cluster_name: cluster.into(),
        })
    }

    pub fn encode_provider_loaded(&self, uptime: Duration) -> Vec<u8> {
        let (uptime, datetime) = (format::uptime(uptime), format::local_time(Clock::epoch().0));
        self.finish(RequestBuilder::starting_with(&BrokerInfo {
            version: VERSION.into(),
            sysdescr: PRODUCT.into(),
            uptime,
            datetime,
        }))
    }

    pub fn encode_provider_unloaded(&self) -> Vec<u8> {
        self.finish(RequestBuilder::default())
    }

    pub fn encode_access_request(&self, HookRequest { client, permission, is_allowed }: &HookRequest) -> Vec<u8> {
        let info = ClientInfo {
            node: self.0.node.clone(),
            clientid: client.client_id.clone(),
            username: client.username.clone().unwrap_or_default(),
            peerhost: format_ip(client.peer.ip()),
            sockport: client.listener_port.into(),
            protocol: Protocol::lowercase_name(client.gateway).into(),
            mountpoint: client.mountpoint.clone().unwrap_or_default(),
            anonymous: !client.is_verified,
            cn: client.common_name.clone().unwrap_or_default(),
            dn: client.subject.clone().unwrap_or_default(),
            ..ClientInfo::default()
        };
        let fields = match permission {
            // A server cannot decode a password that is not UTF-8. If failures are ignored, that failure would let the
            // client in.
            Permission::Login { password } => RequestBuilder::starting_with(&ClientInfo {
                password: String::from_utf8_lossy(password).into(),
                ..info
            }),
            Permission::Topic(operation, topic) => {
                RequestBuilder::starting_with(&info).flag(!operation.is_publish()).text(topic)
            }
        };
        self.finish(fields.flag(*is_allowed))
    }

    pub fn encode_publish_request(&self, message: &Message) -> Vec<u8> {
        self.finish(RequestBuilder::starting_with(message))
    }

    /// Encodes the notification for an event. Returns `None` if the service has no call for the event.
    pub fn encode_notification(&self, event: &Event<'_>, state: &EventState, now: Epoch) -> Option<Vec<u8>> {
        let about = |client| RequestBuilder::starting_with(&self.client_info(client));
        let filter = |name, qos| TopicFilter { name: strip_share_prefix(name).into(), qos };
        let fields = match *event {
            Event::Connecting { request } => {
                RequestBuilder::starting_with(&self.conn_info(request)).list(properties_proto(request.properties))
            }
            Event::Connack { request, reason } => RequestBuilder::starting_with(&self.conn_info(request))
                .text(reason.name())
                .list(properties_proto(Properties::NONE)),
            Event::Session { client, change: SessionChange::Terminated(reason) } => about(client).text(reason),
            Event::Connected { client, .. } | Event::Session { client, .. } => about(client),
            Event::Disconnected { client, cause, packet } => about(client).text(cause.name_with_reason_code(packet)),
            Event::Subscribing { client, filters, properties } => about(client)
                .list(properties_proto(properties))
                .list(filters.iter().map(|it| filter(it.filter, it.options.qos as u32))),
            Event::Unsubscribing { client, filters, properties } => {
                about(client).list(properties_proto(properties)).list(filters.iter().map(|it| filter(it, 0)))
            }
            Event::Subscribed { client, filter, options, request } => {
                about(client).text(strip_share_prefix(filter)).message(&SubOpts {
                    qos: options.qos.into(),
                    share: broker::routing::routes::split_shared_filter(filter)
                        .map(|(group, _)| group.into())
                        .unwrap_or_default(),
                    rh: request.retain_handling as u32,
                    rap: options.retain_as_published.into(),
                    nl: options.no_local.into(),
                })
            }
            Event::Unsubscribed { client, filter, .. } => about(client).text(strip_share_prefix(filter)),
            Event::Published { .. } => RequestBuilder::starting_with(&event_message_proto(event, state, now)?),
            Event::Delivered { client, sent, .. } | Event::Acknowledged { client, sent, .. } => {
                about(client).message(&Message { qos: sent.qos.into(), ..event_message_proto(event, state, now)? })
            }
            Event::Dropped { reason, .. } => RequestBuilder::starting_with(&event_message_proto(event, state, now)?)
                .text(message_drop_reason(reason)?),
            _ => return None,
        };
        Some(self.finish(fields))
    }

    fn conn_info(&self, request: &ConnectRequest<'_>) -> ConnInfo {
        ConnInfo {
            node: self.0.node.clone(),
            clientid: request.client.client_id.into(),
            username: request.client.username.unwrap_or_default().into(),
            peerhost: format_ip(request.client.peer.ip()),
            sockport: request.local.port().into(),
            proto_name: request.protocol.name().into(),
            proto_ver: request.protocol.version.to_string(),
            keepalive: request.keepalive.into(),
        }
    }

    fn client_info(&self, client: Profile<'_>) -> ClientInfo {
        let (identity, grant) = (client.identity(), client.grant());
        let [cn, dn] = grant.and_then(|grant| grant.certificate.as_deref()).cloned().unwrap_or_default();
        ClientInfo {
            node: self.0.node.clone(),
            clientid: identity.client_id.into(),
            username: identity.username.unwrap_or_default().into(),
            password: String::new(),
            peerhost: format_ip(identity.peer.ip()),
            sockport: client.local_address().port().into(),
            protocol: Protocol::lowercase_name(client.protocol().gateway).into(),
            mountpoint: client.mountpoint().into(),
            is_superuser: grant.is_some_and(|grant| grant.is_superuser),
            anonymous: !grant.is_some_and(|grant| grant.is_verified),
            cn,
            dn,
        }
    }

    fn finish(&self, fields: RequestBuilder) -> Vec<u8> {
        fields.message(&self.0).bytes
    }
}

/// Converts the message of an event to its protobuf form. Returns `None` if the event has no message.
pub(super) fn event_message_proto(event: &Event<'_>, state: &EventState, now: Epoch) -> Option<Message> {
    let message = event.client_and_message().1?;
    let headers = state.publisher(event).into_iter().flat_map(|publisher| {
        let username = publisher.username.map(|name| ("username", name.to_string()));
        [
            ("protocol", Protocol::lowercase_name(publisher.protocol.gateway).into()),
            ("peerhost", format_ip(publisher.peer)),
        ]
        .into_iter()
        .chain(username)
    });
    Some(Message {
        node: state.node().into(),
        id: state.message_id(event, now),
        qos: message.qos as u32,
        from: publisher_id(message).unwrap_or("undefined").into(),
        topic: message.topic.into(),
        payload: message.payload.into(),
        timestamp: message.created.0,
        headers: headers.map(|(name, value)| (name.into(), value)).collect(),
    })
}

/// Converts MQTT properties to their protobuf form. Values that are not texts are written as JSON.
fn properties_proto(all: Properties<'_>) -> impl Iterator<Item = Property> {
    properties::properties_to_fields(all.iter()).into_iter().map(|(name, value)| {
        let mut text = Vec::new();
        match value.as_bytes() {
            Some(bytes) => text.extend(bytes),
            None => value.write_json(&mut text),
        }
        Property { name: name.into(), value: String::from_utf8_lossy(&text).into() }
    })
}

/// Builds a protobuf request field by field. All 21 requests number their fields from 1 without gaps, so they need no
/// structs.
#[derive(Default)]
struct RequestBuilder {
    bytes: Vec<u8>,
    count: u32,
}

impl RequestBuilder {
    fn starting_with(message: &impl prost::Message) -> RequestBuilder {
        RequestBuilder::default().message(message)
    }

    fn message(self, message: &impl prost::Message) -> RequestBuilder {
        self.append_field(|tag, out| encoding::message::encode(tag, message, out))
    }

    fn list(self, items: impl Iterator<Item = impl prost::Message>) -> RequestBuilder {
        self.append_field(|tag, out| items.for_each(|item| encoding::message::encode(tag, &item, out)))
    }

    fn text(self, text: &str) -> RequestBuilder {
        self.append_field(|tag, out| encoding::string::encode(tag, &text.to_owned(), out))
    }

    /// Appends a boolean field. An enum with two values has the same encoding.
    fn flag(self, value: bool) -> RequestBuilder {
        self.append_field(|tag, out| encoding::bool::encode(tag, &value, out))
    }

    fn append_field(mut self, encode: impl FnOnce(u32, &mut Vec<u8>)) -> RequestBuilder {
        self.count += 1;
        encode(self.count, &mut self.bytes);
        self
    }
}
