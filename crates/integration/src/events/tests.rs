use broker::{ClientIdentity, DropReason, OwnedProfile, SentPublishFields};
use mqtt::{Epoch, MessageRef, Properties, Property, QoS, Version};
use rules::{Column, Columns};
use serde_json::{Value, json};

use super::*;

pub(crate) fn profile(client_id: &str, username: &str) -> OwnedProfile {
    let peer = "[::ffff:192.0.2.7]:5000".parse().unwrap();
    OwnedProfile::new(ClientIdentity { client_id, username: Some(username), peer }, Version::V5, "")
}

pub(crate) fn message(publisher: &str, created: u64) -> MessageRef<'_> {
    MessageRef {
        topic: "a/b",
        payload: b"x",
        properties: Properties::NONE,
        qos: QoS::ExactlyOnce,
        retain: false,
        created: Epoch(created),
        expiry: None,
        publisher: publisher.as_bytes(),
    }
}

pub(crate) fn published<'a>(client: Option<&'a OwnedProfile>, message: &'a MessageRef<'a>) -> Event<'a> {
    Event::Published {
        client: client.map(OwnedProfile::view),
        message,
        is_retained: false,
        is_dup: false,
        is_lowered: false,
    }
}

fn column(state: &EventState, event: &Event<'_>, column: Column) -> Value {
    let mut json = Vec::new();
    EventColumns::new(event, event_type(event).unwrap(), Epoch(9_000), state).column(column).write_json(&mut json);
    serde_json::from_slice(&json).unwrap()
}

fn of_delivery(state: &EventState, message: &MessageRef<'_>, name: Column) -> Value {
    let (client, sent) = (
        profile("s", "reader"),
        SentPublishFields { qos: 1, subscription_id: Some(3), ..SentPublishFields::default() },
    );
    column(state, &Event::Delivered { client: client.view(), message, sent }, name)
}

#[test]
fn an_id_is_the_same_on_another_node_and_differs_for_a_repetition() {
    let (state, first) = (EventState::new("a"), message("p", 1));
    let ids = [first, MessageRef { payload: b"y", ..first }, first]
        .map(|it| column(&state, &published(None, &it), Column::Id));
    assert!(ids[0] != ids[1] && ids[0] != ids[2] && ids[1] != ids[2]);
    assert_eq!(ids[0].as_str().unwrap().len(), 32);
    assert_eq!(of_delivery(&EventState::new("b"), &first, Column::Id), ids[0]);
}

#[test]
fn a_delivery_has_the_user_name_with_which_its_message_was_published() {
    let state = EventState::new("a");
    for (time, name) in [(10, Some("old")), (12, Some("old")), (20, None), (30, Some("new"))] {
        state.clone().record_publisher(&published(name.map(|name| profile("p", name)).as_ref(), &message("p", time)));
    }
    let names = [5, 10, 12, 20, 30, 31].map(|time| of_delivery(&state, &message("p", time), Column::FromUsername));
    assert_eq!(names, ["undefined", "old", "old", "undefined", "new", "undefined"]);
}

#[test]
fn silent_publishers_are_forgotten_and_active_ones_stay() {
    let (state, long) = (EventState::new("a"), "n".repeat(60_000));
    let note = |id: &str, name: &str| state.record_publisher(&published(Some(&profile(id, name)), &message(id, 1)));
    note("silent", "u");
    for number in 0..2_000 {
        note("active", "u");
        note(&number.to_string(), &long);
    }
    assert_eq!(
        ["silent", "active"].map(|id| of_delivery(&state, &message(id, 1), Column::FromUsername)),
        ["undefined", "u"]
    );
}

#[test]
fn a_delivery_has_the_fields_of_its_own_packet() {
    let (state, mut raw) = (EventState::new("a"), Vec::new());
    [Property::User(("unit", "C")), Property::User(("unit", "K"))].iter().for_each(|it| it.write(&mut raw));
    let message =
        MessageRef { properties: Properties::from_trusted_bytes(&raw), expiry: Some(10), ..message("p", 5_000) };
    let pairs = json!([{"key": "unit", "value": "C"}, {"key": "unit", "value": "K"}]);
    assert_eq!(
        of_delivery(&state, &message, Column::PubProps),
        json!({"Message-Expiry-Interval": 6, "Subscription-Identifier": 3, "User-Property": {"unit": "K"}, "User-Property-Pairs": pairs})
    );
    assert_eq!(of_delivery(&state, &message, Column::Qos), 1);
    assert_eq!(of_delivery(&state, &message, Column::PeerHost), "192.0.2.7");
    assert_eq!(of_delivery(&state, &message, Column::PeerName), "undefined");
}

#[test]
fn only_the_drops_of_4_4_are_events() {
    let (client, message) = (profile("c", "u"), message("p", 1));
    let type_of = |message, reason| {
        event_type(&Event::Dropped { client: Some(client.view()), message, peer: None, reason, count: 1 })
    };
    assert_eq!(type_of(Some(&message), DropReason::Duplicate), Some(EventType::MessageDropped));
    assert_eq!(type_of(Some(&message), DropReason::Offline), Some(EventType::DeliveryDropped));
    assert_eq!(type_of(Some(&message), DropReason::NotAuthorized), None);
    assert_eq!(type_of(None, DropReason::Expired), None);
}
