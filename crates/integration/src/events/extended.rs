//! The columns that the extended dialect has added, or shows in another form.

use broker::access::{AclDecider, Attributes};
use broker::{ConnectionEndCause, Event};
use rules::{Column, Object, Value};

use super::properties::{USER, USER_PAIRS};

/// Returns the attributes of the event's client. A message of the node itself has none.
pub(super) fn client_attributes<'a>(event: &Event<'a>) -> Value<'a> {
    let attributes = match *event {
        Event::Authenticated { attributes, .. } => attributes,
        Event::Published { client: Some(client), .. }
        | Event::Dropped { client: Some(client), .. }
        | Event::Connected { client, .. }
        | Event::Disconnected { client, .. }
        | Event::Subscribed { client, .. }
        | Event::Unsubscribed { client, .. }
        | Event::AclChecked { client, .. }
        | Event::Delivered { client, .. }
        | Event::Acknowledged { client, .. } => client.attributes(),
        _ => Attributes::NONE,
    };
    Value::object(attributes.iter().map(|(name, value)| (name, value.into())))
}

/// Returns the column `authz_source`.
pub(super) fn decider_name(decider: AclDecider<'_>) -> &str {
    match decider {
        AclDecider::Superuser => "superuser",
        AclDecider::Cache => "cache",
        AclDecider::Login => "client_info",
        AclDecider::NoMatch => "default",
        AclDecider::Source(name) => match name.strip_prefix("acl.source.").unwrap_or(name) {
            "mnesia" | "built_in" => "built_in_database",
            "pgsql" => "postgresql",
            "mongo" => "mongodb",
            other => other,
        },
    }
}

/// Converts the classic value of a column.
pub(super) fn convert<'a>(event: &Event<'a>, column: Column, classic: Value<'a>) -> Value<'a> {
    use Column::{ConnProps, DisconnProps, PubProps, PubackProps, SubProps, UnsubProps};
    match (column, *event, classic) {
        (Column::Flags, _, Value::Object(flags)) => with_default(flags, "dup", false.into()),
        (ConnProps | DisconnProps | PubProps | PubackProps | SubProps | UnsubProps, _, Value::Object(mut all)) => {
            if all.get(USER_PAIRS.as_bytes()) == Some(&Value::array([])) {
                let others = all.iter().filter(|(name, _)| *name != USER_PAIRS.as_bytes());
                all = others.map(|(name, value)| (name.to_vec().into(), value.clone())).collect();
            }
            with_default(all, USER, Value::Object(Object::default()))
        }
        (Column::Topic, Event::Subscribed { filter, .. } | Event::Unsubscribed { filter, .. }, _) => filter.into(),
        (Column::Reason, Event::Disconnected { cause: ConnectionEndCause::TakenOver, .. }, _) => "takenover".into(),
        (Column::ExpiryInterval, Event::Connack { request, .. }, _) => (u64::from(request.expiry) * 1_000).into(),
        (_, _, classic) => classic,
    }
}

fn with_default<'a>(mut object: Object<'a>, name: &'static str, default: Value<'a>) -> Value<'a> {
    if let missing @ Value::Missing = object.entry(name.as_bytes().into()) {
        *missing = default;
    }
    Value::Object(object)
}
