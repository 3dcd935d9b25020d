//! The properties of MQTT 5.0 that clients send, by their names in EMQ X 4.4.

use std::collections::BTreeMap;

use mqtt::Property;
use rules::Value;

pub(crate) const USER: &str = "User-Property";
pub(crate) const USER_PAIRS: &str = "User-Property-Pairs";

/// Converts properties to object fields. User properties appear twice: as a map (the last value wins) and as a list of
/// pairs.
pub(crate) fn properties_to_fields<'a>(properties: impl Iterator<Item = Property<'a>>) -> Vec<(&'a str, Value<'a>)> {
    let (mut fields, mut by_name, mut pairs) = (Vec::new(), BTreeMap::new(), Vec::new());
    for property in properties {
        if let Property::User((key, value)) = property {
            by_name.insert(key, Value::from(value));
            pairs.push(Value::object([("key", key.into()), ("value", value.into())]));
        }
        fields.extend(property_to_field(property));
    }
    if !pairs.is_empty() {
        fields.extend([(USER, Value::object(by_name)), (USER_PAIRS, Value::array(pairs))]);
    }
    fields
}

/// Converts one property to a field. Authentication data is omitted, because it may be a secret.
fn property_to_field(property: Property<'_>) -> Option<(&'static str, Value<'_>)> {
    let number = |value: u32| Value::from(u64::from(value));
    Some(match property {
        Property::PayloadFormat(value) => ("Payload-Format-Indicator", number(value.into())),
        Property::MessageExpiry(value) => ("Message-Expiry-Interval", number(value)),
        Property::ContentType(text) => ("Content-Type", text.into()),
        Property::ResponseTopic(text) => ("Response-Topic", text.into()),
        Property::CorrelationData(bytes) => ("Correlation-Data", bytes.into()),
        Property::SubscriptionId(value) => ("Subscription-Identifier", number(value)),
        Property::SessionExpiry(value) => ("Session-Expiry-Interval", number(value)),
        Property::AuthMethod(text) => ("Authentication-Method", text.into()),
        Property::RequestProblemInfo(value) => ("Request-Problem-Information", number(value.into())),
        Property::RequestResponseInfo(value) => ("Request-Response-Information", number(value.into())),
        Property::ReasonString(text) => ("Reason-String", text.into()),
        Property::ReceiveMax(value) => ("Receive-Maximum", number(value.into())),
        Property::TopicAliasMax(value) => ("Topic-Alias-Maximum", number(value.into())),
        Property::MaxPacketSize(value) => ("Maximum-Packet-Size", number(value)),
        _ => return None,
    })
}
