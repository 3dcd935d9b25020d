//! The columns of an event. Each column is computed only when a rule reads it.

use std::cell::OnceCell;
use std::net::{IpAddr, SocketAddr};

use broker::access::Verdict;
use broker::{ConnectRequest, DropReason, Event, Profile, Protocol, ProtocolVersion, SentPublishFields};
use mqtt::{Epoch, MessageRef, Properties, Property};
use rules::{Column, Columns, Dialect, EventType, Value};

use super::extended;
use super::properties::{USER, USER_PAIRS, properties_to_fields};
use super::state::{EventState, message_drop_reason};
use crate::origin::Origin;

/// The columns of one event. All rules share one instance, so that they see the same `id`.
pub struct EventColumns<'a> {
    event: &'a Event<'a>,
    event_type: EventType,
    now: Epoch,
    state: &'a EventState,
    id: OnceCell<String>,
    /// It replaces the publisher and the time of a message from a site.
    origin: Option<&'a Origin<'a>>,
}

impl<'a> Columns<'a> for EventColumns<'a> {
    fn event(&self) -> EventType {
        self.event_type
    }

    fn column(&self, column: Column) -> Value<'a> {
        let (client, message) = self.event.client_and_message();
        match (column, message) {
            (Column::Payload, Some(message)) => message.payload.into(),
            (Column::Topic, Some(message)) => message.topic.into(),
            (Column::Event, _) => self.event_type.name().into(),
            (Column::Timestamp, _) => self.origin.map_or(self.now, |it| it.time).0.into(),
            (Column::Node, _) => self.state.node().into(),
            (Column::ClientId, _) if let Some(origin) = self.origin => (&*origin.publisher).into(),
            (Column::ClientId, _) => client.map(|client| client.client_id).or_else(|| publisher_id(message?)).into(),
            (Column::Username, _) => client.and_then(|client| client.username).into(),
            (Column::Tenant, _) => tenant_of(self.event).into(),
            (Column::ClientAttrs, _) => extended::client_attributes(self.event),
            _ if !self.event_type.has_column(column) => Value::Missing,
            (Column::PeerHost, _) => client.map(|client| format_ip(client.peer.ip())).into(),
            (Column::PeerName, _) => client.map(|client| format_address(client.peer)).into(),
            (_, Some(message)) => self.message_column(message, column),
            (_, None) => client_event_column(self.event, column),
        }
    }

    fn extended_column(&self, column: Column) -> Value<'a> {
        let (client, _) = self.event.client_and_message();
        match (column, *self.event) {
            (Column::ClientId | Column::Username | Column::ClientAttrs | Column::Tenant, _) => self.column(column),
            _ if !self.event_type.has_column_in(Dialect::Extended, column) => Value::Missing,
            (Column::PeerName, _) => client.map(|client| format_address(client.peer)).into(),
            (Column::ConnectedAt, Event::Disconnected { client, .. }) => connection_column(client, column),
            _ => extended::convert(self.event, column, self.column(column)),
        }
    }
}

impl<'a> EventColumns<'a> {
    /// `event_type` must be the result of [`super::event_type`] for this event.
    pub fn new(event: &'a Event<'a>, event_type: EventType, now: Epoch, state: &'a EventState) -> EventColumns<'a> {
        EventColumns { event, event_type, now, state, id: OnceCell::new(), origin: None }
    }

    #[inline]
    pub fn with_origin(self, origin: Option<&'a Origin<'a>>) -> EventColumns<'a> {
        EventColumns { origin, ..self }
    }

    fn message_column(&self, message: &MessageRef<'a>, column: Column) -> Value<'a> {
        match (column, *self.event) {
            (Column::Id, _) => self.id.get_or_init(|| self.state.message_id(self.event, self.now)).clone().into(),
            (Column::Qos, _) => number_value(self.publish_fields(message).qos),
            (Column::Flags, _) => self.flags(message),
            (Column::Headers, _) => self.headers(message),
            (Column::PubProps, _) => Value::object(self.properties(message)),
            (Column::PublishReceivedAt, _) => self.origin.map_or(message.created, |it| it.time).0.into(),
            (Column::FromClientId, _) => publisher_id(message).into(),
            (Column::FromUsername, _) => {
                self.state.publisher(self.event).and_then(|it| it.username.as_deref().map(str::to_owned)).into()
            }
            (Column::PubackProps, Event::Acknowledged { ack, .. }) => properties_object(ack.properties),
            (Column::Reason, Event::Dropped { reason, .. } | Event::DroppedOnDisk { reason, .. }) => {
                message_drop_reason(reason).or(delivery_drop_reason(reason)).into()
            }
            _ => Value::Missing,
        }
    }

    /// The QoS and flags of the PUBLISH sent to the subscriber, for a delivery, or else of the PUBLISH from the publisher.
    fn publish_fields(&self, message: &MessageRef<'_>) -> SentPublishFields {
        let is_dup = match *self.event {
            Event::Delivered { sent, .. } | Event::Acknowledged { sent, .. } => return sent,
            Event::Published { is_dup, .. } => is_dup,
            _ => false,
        };
        SentPublishFields { qos: message.qos as u8, retain: message.retain, is_dup, subscription_id: None }
    }

    /// True for a message of the REST API, a rule, a bridge or `$SYS`.
    fn is_published_by_node(&self) -> bool {
        self.event.client_and_message().0.is_none()
    }

    fn flags(&self, message: &MessageRef<'_>) -> Value<'a> {
        let sent = self.publish_fields(message);
        let mut flags = vec![("retain", sent.retain.into())];
        flags.extend((!self.is_published_by_node()).then(|| ("dup", sent.is_dup.into())));
        flags.extend(is_sys(message).then(|| ("sys", true.into())));
        Value::object(flags)
    }

    fn properties(&self, message: &MessageRef<'a>) -> Vec<(&'a str, Value<'a>)> {
        let is_delivery = self.event_type == EventType::MessageDelivered;
        let expiry = if is_delivery { message.seconds_left(self.now) } else { message.expiry };
        let added = [
            expiry.map(Property::MessageExpiry),
            self.publish_fields(message).subscription_id.map(Property::SubscriptionId),
        ];
        let mut all = properties_to_fields(message.properties.iter().chain(added.into_iter().flatten()));
        // In EMQ X 4.4, a message of the REST API always has user properties, even if the list is empty.
        if self.is_published_by_node() && !is_sys(message) && all.iter().all(|(name, _)| *name != USER) {
            all.extend([(USER, properties_object(Properties::NONE)), (USER_PAIRS, Value::array([]))]);
        }
        all
    }

    fn headers(&self, message: &MessageRef<'a>) -> Value<'a> {
        // In the `headers` column, EMQ X 4.4 shows user properties only as a list of pairs.
        let properties = self
            .properties(message)
            .into_iter()
            .map(|(name, value)| (name, if name == USER { Value::array([]) } else { value }));
        let mut headers = vec![("properties", Value::object(properties))];
        if let Some(publisher) = self.state.publisher(self.event) {
            headers.extend([
                ("username", publisher.username.as_deref().map(str::to_owned).into()),
                ("peerhost", format_ip(publisher.peer).into()),
                ("protocol", Protocol::lowercase_name(publisher.protocol.gateway).into()),
                ("proto_ver", proto_ver(publisher.protocol)),
            ]);
        }
        if let Event::Delivered { sent, .. } | Event::Acknowledged { sent, .. } = self.event
            && sent.retain
        {
            headers.push(("retained", true.into()));
        }
        if let Event::Acknowledged { ack, .. } = self.event {
            // The inflight window does not store the time of delivery, so the creation time is used.
            headers.extend([
                ("puback_props", properties_object(ack.properties)),
                ("deliver_begin_at", message.created.0.into()),
            ]);
        }
        Value::object(headers)
    }
}

fn client_event_column<'a>(event: &Event<'a>, column: Column) -> Value<'a> {
    match (*event, column) {
        (Event::Connack { reason, .. } | Event::Authenticated { reason, .. }, Column::ReasonCode) => {
            reason.name().into()
        }
        (Event::Authenticated { is_superuser, .. }, Column::IsSuperuser) => is_superuser.into(),
        (Event::Authenticated { is_anonymous, .. }, Column::IsAnonymous) => is_anonymous.into(),
        (Event::AclChecked { source, .. }, Column::AuthzSource) => extended::decider_name(source).into(),
        (Event::Connack { request, .. }, _) => connect_request_column(request, column),
        (Event::Connected { properties, .. }, Column::ConnProps) => properties_object(properties),
        (Event::Disconnected { cause, packet, .. }, Column::Reason) => cause.name_with_reason_code(packet).into(),
        (Event::Disconnected { packet, .. }, Column::DisconnProps) => {
            properties_object(packet.map(|it| it.properties).unwrap_or_default())
        }
        (Event::Connected { client, .. } | Event::Disconnected { client, .. }, _) => connection_column(client, column),
        (Event::Subscribed { filter, .. } | Event::Unsubscribed { filter, .. }, Column::Topic) => {
            strip_share_prefix(filter).into()
        }
        (Event::Subscribed { options, .. } | Event::Unsubscribed { options, .. }, Column::Qos) => {
            number_value(options.qos)
        }
        (Event::Subscribed { request, .. }, Column::SubProps) => properties_object(request.properties),
        (Event::Unsubscribed { properties, .. }, Column::UnsubProps) => properties_object(properties),
        (Event::AclChecked { topic, .. }, Column::Topic) => topic.into(),
        (Event::AclChecked { operation, .. }, Column::Action) => {
            if operation.is_publish() { "publish" } else { "subscribe" }.into()
        }
        (Event::AclChecked { verdict, .. }, Column::Result) => {
            if verdict == Verdict::Allow { "allow" } else { "deny" }.into()
        }
        (Event::AclChecked { is_cached, .. }, Column::IsCache) => is_cached.into(),
        _ => Value::Missing,
    }
}

fn connect_request_column<'a>(request: &ConnectRequest<'a>, column: Column) -> Value<'a> {
    match column {
        Column::SockName => format_address(request.local).into(),
        Column::ProtoName => request.protocol.name().into(),
        Column::ProtoVer => proto_ver(request.protocol),
        Column::Keepalive => number_value(request.keepalive),
        Column::CleanStart => request.clean_start.into(),
        Column::ExpiryInterval => number_value(request.expiry),
        Column::ConnProps => properties_object(request.properties),
        _ => Value::Missing,
    }
}

fn connection_column(client: Profile<'_>, column: Column) -> Value<'_> {
    match column {
        Column::SockName => format_address(client.local_address()).into(),
        Column::ProtoName => client.protocol().name().into(),
        Column::ProtoVer => proto_ver(client.protocol()),
        Column::Mountpoint => Some(client.mountpoint()).filter(|mount| !mount.is_empty()).into(),
        Column::Keepalive => number_value(client.info().keepalive),
        Column::CleanStart => client.info().clean_start.into(),
        Column::ExpiryInterval => number_value(client.info().expiry_interval),
        Column::ReceiveMaximum => number_value(client.info().inflight_max as u64),
        Column::IsBridge => client.info().is_bridge.into(),
        Column::ConnectedAt => client.info().connected_at.into(),
        Column::DisconnectedAt => client.info().disconnected_at.into(),
        _ => Value::Missing,
    }
}

/// The version of a protocol, which is a number or a text.
pub fn proto_ver<'a>(protocol: Protocol) -> Value<'a> {
    match protocol.version {
        ProtocolVersion::Number(level) => number_value(level),
        ProtocolVersion::Text(text) => text.as_str().to_owned().into(),
    }
}

/// The `reason` text of the event `delivery.dropped`. `None` if this drop reason causes no such event.
pub(super) fn delivery_drop_reason(reason: DropReason) -> Option<&'static str> {
    match reason {
        DropReason::NoLocal => Some("no_local"),
        DropReason::Expired => Some("expired"),
        DropReason::Offline | DropReason::SlowReader => Some("qos0_msg"),
        DropReason::QueueFull => Some("queue_full"),
        DropReason::Rejected => Some("rejected"),
        DropReason::DeliveryNotAuthorized => Some("not_authorized"),
        _ => None,
    }
}

/// The client id of the publisher of a message. A message from the REST API may have none.
pub fn publisher_id<'a>(message: &MessageRef<'a>) -> Option<&'a str> {
    if is_sys(message) {
        return Some("emqx_sys");
    }
    str::from_utf8(message.publisher_id()).ok().filter(|id| !id.is_empty())
}

/// A filter without `$share/GROUP/` or `$queue/`.
pub fn strip_share_prefix(filter: &str) -> &str {
    broker::routing::routes::split_shared_filter(filter).map_or(filter, |(_, filter)| filter)
}

pub fn is_sys(message: &MessageRef<'_>) -> bool {
    message.publisher.is_empty() && mqtt::tenant::device_name(message.topic).starts_with("$SYS/")
}

/// Returns the tenant of an event's message, or else of its client.
pub fn tenant_of<'a>(event: &Event<'a>) -> Option<&'a str> {
    let (client, message) = event.client_and_message();
    let of_topic = message.and_then(|message| mqtt::tenant::of(message.topic));
    // A refused client may merely have claimed a qualified id.
    of_topic.or_else(|| mqtt::tenant::of(client.filter(|_| !is_unproved(event))?.client_id))
}

/// The order key of an event: that of its client, or else of the publisher of its message.
pub(crate) fn event_order_key(event: &Event<'_>) -> u64 {
    let (client, message) = event.client_and_message();
    let id = client.map(|client| client.client_id.as_bytes()).or(message.map(|message| message.publisher_id()));
    pipeline::order_key(id.unwrap_or_default())
}

pub(crate) fn published_event<'a>(client: Option<Profile<'a>>, message: &'a MessageRef<'a>) -> Event<'a> {
    Event::Published { client, message, is_retained: false, is_dup: false, is_lowered: false }
}

fn is_unproved(event: &Event<'_>) -> bool {
    matches!(event, Event::Connecting { .. })
        || matches!(event, Event::Authenticated { reason, .. } | Event::Connack { reason, .. } if reason.is_error())
}

fn properties_object(properties: Properties<'_>) -> Value<'_> {
    Value::object(properties_to_fields(properties.iter()))
}

fn number_value<'a>(value: impl Into<u64>) -> Value<'a> {
    value.into().into()
}

pub(crate) fn format_ip(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}

/// Formats an address as `IP:PORT`. As in EMQ X 4.4, an IPv6 address has no brackets.
fn format_address(address: SocketAddr) -> String {
    format!("{}:{}", address.ip().to_canonical(), address.port())
}
