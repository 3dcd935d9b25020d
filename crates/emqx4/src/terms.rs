//! Reads the values that the rows of many Mnesia tables have: texts, times, addresses and messages.

use config::erlang_term::Term;
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, Property, QoS, topic};

/// Returns the key of a record as text.
pub fn record_key(record: &Term) -> String {
    let key = tuple_elements(record).and_then(|parts| parts.get(1));
    key.map_or_else(String::new, |key| term_as_text(key).unwrap_or_else(|| key.to_string()))
}

pub fn tuple_elements(term: &Term) -> Option<&[Term]> {
    if let Term::Tuple(parts) = term { Some(parts) } else { None }
}

pub fn term_as_text(term: &Term) -> Option<String> {
    match term {
        Term::Binary(bytes) => String::from_utf8(bytes.clone()).ok(),
        Term::Text(text) | Term::Atom(text) => Some(text.clone()),
        _ => None,
    }
}

pub fn term_as_time(term: &Term) -> Option<u64> {
    match term {
        Term::Integer(time) => u64::try_from(*time).ok(),
        // The REST API of 4.4 stores a time with whatever JSON type it receives, so accept strings and floats too.
        other => crate::lenient::time(&term_as_text(other).unwrap_or_else(|| other.to_string()).into()),
    }
}

/// Converts the numbers of an IPv4 or IPv6 address to its text.
pub fn ip_address(numbers: &[Term]) -> Option<String> {
    let numbers = numbers.iter().map(|number| term_as_time(number).and_then(|number| u16::try_from(number).ok()));
    let numbers = numbers.collect::<Option<Vec<u16>>>()?;
    match numbers.as_slice() {
        &[a, b, c, d] => {
            let byte = |number| u8::try_from(number).ok();
            Some(std::net::Ipv4Addr::new(byte(a)?, byte(b)?, byte(c)?, byte(d)?).to_string())
        }
        numbers => Some(std::net::Ipv6Addr::from(<[u16; 8]>::try_from(numbers).ok()?).to_string()),
    }
}

/// Parses `{message, Id, QoS, From, Flags, Headers, Topic, Payload, Timestamp}`.
pub fn parse_message_record(term: &Term) -> Option<Message> {
    let [_, _, Term::Integer(qos), from, flags, headers, name, Term::Binary(payload), created, ..] =
        tuple_elements(term)?
    else {
        return None;
    };
    let name = term_as_text(name).filter(|name| topic::valid_name(name, None))?;
    let (publisher, given) = (term_as_text(from)?, map_value(headers, "properties"));
    let mut properties = Vec::new();
    map_pairs(given).iter().for_each(|(key, value)| write_property(key, value, &mut properties));
    let expiry = given.and_then(|given| term_as_time(map_value(given, "Message-Expiry-Interval")?));
    let message = MessageRef {
        topic: &name,
        payload,
        properties: Properties::check(&properties, on::PUBLISH).ok()?,
        qos: u8::try_from(*qos).ok().and_then(QoS::from_bits)?,
        retain: map_value(flags, "retain") == Some(&Term::Atom("true".to_owned())),
        created: Epoch(term_as_time(created)?),
        expiry: expiry.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX)),
        publisher: publisher.as_bytes(),
    };
    Some(message.to_message())
}

/// Returns a number for the id of a message, which is unique among the messages of one node.
pub fn message_number(id: &[u8]) -> Option<u64> {
    // The id starts with a time in microseconds, and ends with a sequence number within that microsecond.
    let (time, end) = (id.first_chunk::<8>()?, id.last_chunk::<2>()?);
    Some(u64::from_be_bytes(*time) << 12 ^ u64::from(u16::from_be_bytes(*end)))
}

/// Encodes an MQTT property if it is forwarded to subscribers. Other properties are no longer needed and are skipped.
fn write_property(key: &Term, value: &Term, out: &mut Vec<u8>) {
    let Term::Atom(key) = key else { return };
    let words = term_as_text(value).unwrap_or_default();
    match (key.as_str(), value) {
        ("Payload-Format-Indicator", Term::Integer(format)) => Property::PayloadFormat(*format as u8).write(out),
        ("Content-Type", _) => Property::ContentType(&words).write(out),
        ("Response-Topic", _) => Property::ResponseTopic(&words).write(out),
        ("Correlation-Data", Term::Binary(data)) => Property::CorrelationData(data).write(out),
        ("User-Property", Term::List(users)) => {
            for user in users {
                let [name, value] = tuple_elements(user).unwrap_or_default() else { continue };
                let (name, value) = (term_as_text(name).unwrap_or_default(), term_as_text(value).unwrap_or_default());
                Property::User((&name, &value)).write(out);
            }
        }
        _ => {}
    }
}

fn map_pairs(map: Option<&Term>) -> &[(Term, Term)] {
    if let Some(Term::Map(pairs)) = map { pairs } else { &[] }
}

/// Returns the value for an atom key in an Erlang map.
pub fn map_value<'a>(map: &'a Term, key: &str) -> Option<&'a Term> {
    let found = map_pairs(Some(map)).iter().find(|(name, _)| matches!(name, Term::Atom(name) if name == key));
    found.map(|(_, value)| value)
}
