//! The events of the broker as EMQ X 4.4 shows them to rules, web hooks and hook servers.

mod columns;
mod extended;
pub(crate) mod properties;
mod publishers;
mod state;
#[cfg(test)]
pub(crate) mod tests;

use broker::access::AclDecider;
use broker::{Event, EventKind};
use rules::EventType;

pub use columns::{EventColumns, is_sys, proto_ver, publisher_id, strip_share_prefix, tenant_of};
pub(crate) use columns::{event_order_key, format_ip, published_event};
pub use publishers::PublisherInfo;
pub use state::{EventState, message_drop_reason};

/// The broker event kinds that an observer must select to get a rule event type. [`event_type`] then filters the events.
pub fn event_kinds(event: EventType) -> &'static [EventKind] {
    use EventKind::*;
    match event {
        EventType::MessagePublish => &[Published],
        EventType::MessageDelivered => &[Delivered],
        EventType::MessageAcked => &[Acknowledged],
        EventType::MessageDropped => &[Dropped],
        EventType::DeliveryDropped => &[Dropped, DroppedOnDisk],
        // `Connecting` is needed too: the node reads the local address (`sockname`) only while that event is observed.
        EventType::ClientConnected => &[Connecting, Connected],
        EventType::ClientDisconnected => &[Connecting, Disconnected],
        EventType::ClientConnack => &[Connecting, Connack],
        EventType::SessionSubscribed => &[Subscribed],
        EventType::SessionUnsubscribed => &[Unsubscribed],
        EventType::ClientCheckAclComplete | EventType::ClientCheckAuthzComplete => &[AclChecked],
        EventType::ClientCheckAuthnComplete => &[Authenticated],
        EventType::AlarmActivated | EventType::AlarmDeactivated | EventType::SourceMessage => &[],
    }
}

/// True if events of this type need publisher details, so that [`EventState::record_publisher`] must see every PUBLISH.
pub fn needs_publishers(event: EventType) -> bool {
    matches!(event, EventType::MessageDelivered | EventType::MessageAcked | EventType::DeliveryDropped)
}

/// Maps a broker event to its rule event type. Returns `None` if rules have no such event. Each ACL check is
/// also a [`EventType::ClientCheckAuthzComplete`].
pub fn event_type(event: &Event<'_>) -> Option<EventType> {
    Some(match *event {
        Event::Published { .. } => EventType::MessagePublish,
        Event::Delivered { .. } => EventType::MessageDelivered,
        Event::Acknowledged { .. } => EventType::MessageAcked,
        Event::Dropped { message: Some(_), reason, .. } if message_drop_reason(reason).is_some() => {
            EventType::MessageDropped
        }
        Event::Dropped { client: Some(_), message: Some(_), reason, .. } | Event::DroppedOnDisk { reason, .. } => {
            columns::delivery_drop_reason(reason).map(|_| EventType::DeliveryDropped)?
        }
        Event::Connected { .. } => EventType::ClientConnected,
        Event::Disconnected { .. } => EventType::ClientDisconnected,
        Event::Connack { .. } => EventType::ClientConnack,
        Event::Subscribed { .. } => EventType::SessionSubscribed,
        Event::Unsubscribed { .. } => EventType::SessionUnsubscribed,
        Event::AclChecked { source, .. } if source != AclDecider::Superuser => EventType::ClientCheckAclComplete,
        Event::Authenticated { .. } => EventType::ClientCheckAuthnComplete,
        _ => return None,
    })
}
