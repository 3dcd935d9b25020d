//! The made-up events on which a statement is tested. Their values are those of EMQ X 4.4, because scripts rely on them.

use crate::dialect::Dialect;
use crate::event::{Column, Columns, EventType};
use crate::host::Host;
use crate::value::{Object, Value};

/// An example event, in which the caller has replaced or added columns.
pub(crate) struct Example<'a> {
    event: EventType,
    pub(crate) columns: Object<'a>,
}

impl<'a> Example<'a> {
    pub(crate) fn new(event: EventType, dialect: Dialect, given: &'a Object<'a>, host: &mut dyn Host) -> Example<'a> {
        let now = host.now();
        let columns = match dialect {
            Dialect::Classic => event.example_columns(),
            Dialect::Extended => Column::ALL.into_iter().filter(|it| event.has_column_in(dialect, *it)).collect(),
        };
        let defaults = columns.into_iter().map(|column| {
            let value = match column {
                Column::Id => format!("{:016X}{:016X}", now.as_micros(), host.random()).into(),
                Column::Node => host.node_name().to_owned().into(),
                Column::Timestamp | Column::PublishReceivedAt | Column::ConnectedAt | Column::DisconnectedAt => {
                    (now.as_millis() as u64).into()
                }
                Column::MessageReceivedAt => (now.as_millis() as u64).into(),
                Column::ActivatedAt | Column::DeactivatedAt => (now.as_micros() as u64).into(),
                Column::Event if dialect == Dialect::Extended => event.name().into(),
                _ => example_value(event, column),
            };
            (column.name().as_bytes().into(), value)
        });
        Example {
            event,
            columns: defaults.chain(given.iter().map(|(name, value)| (name.into(), value.as_borrowed()))).collect(),
        }
    }
}

impl<'a> Columns<'a> for Example<'a> {
    fn event(&self) -> EventType {
        self.event
    }

    fn column(&self, column: Column) -> Value<'a> {
        self.columns.get(column.name().as_bytes()).cloned().into()
    }
}

impl EventType {
    /// The columns of the example event: `columns` of `GET /rule_events`.
    pub fn example_columns(self) -> Vec<Column> {
        let mut columns = Vec::new();
        for &column in self.columns() {
            match (self, column) {
                (_, Column::Headers | Column::ReceiveMaximum) | (EventType::DeliveryDropped, Column::PubProps) => {}
                (EventType::ClientConnack, Column::ConnProps) => columns.extend([Column::ConnectedAt, column]),
                _ => columns.push(column),
            }
        }
        columns
    }

    /// An object of the columns that a form offers for a test: `test_columns` of `GET /rule_events`.
    pub fn test_columns(self) -> Value<'static> {
        use Column::{
            Action, ClientId, FromClientId, FromUsername, Payload, PeerName, Qos, Reason, ReasonCode, Result, Topic,
            Username,
        };
        let offered =
            [ClientId, Username, FromClientId, FromUsername, Topic, Qos, Payload, Reason, ReasonCode, Action, Result];
        let columns = offered.into_iter().filter(|column| self.has_column(*column));
        let columns = columns.chain((self == EventType::ClientConnected).then_some(PeerName));
        Value::object(columns.map(|column| match (self, column) {
            (_, PeerName) => (column.name(), "127.0.0.1:52918".into()),
            (EventType::ClientCheckAclComplete, Topic) => (column.name(), "t/1".into()),
            _ => (column.name(), example_value(self, column)),
        }))
    }
}

fn example_value(event: EventType, column: Column) -> Value<'static> {
    let is_delivery = event.has_column(Column::FromClientId);
    let expiry = ("Session-Expiry-Interval", Value::Int(7200));
    match column {
        Column::Event if event == EventType::ClientConnack => EventType::ClientConnected.name().into(),
        Column::Event => event.name().into(),
        Column::ClientId => if is_delivery { "c_emqx_2" } else { "c_emqx" }.into(),
        Column::Username => if is_delivery { "u_emqx_2" } else { "u_emqx" }.into(),
        Column::FromClientId => "c_emqx_1".into(),
        Column::FromUsername => "u_emqx_1".into(),
        Column::Payload => r#"{"msg": "hello"}"#.into(),
        Column::Topic => "t/a".into(),
        Column::Qos => Value::Int(1),
        Column::Flags | Column::ClientAttrs | Column::Details => Value::Object(Object::default()),
        Column::PeerHost => "192.168.0.10".into(),
        Column::PeerName => "192.168.0.10:56431".into(),
        Column::SockName => "0.0.0.0:1883".into(),
        Column::ProtoName => "MQTT".into(),
        Column::ProtoVer => Value::Int(5),
        Column::Keepalive => Value::Int(60),
        Column::ExpiryInterval => Value::Int(3600),
        Column::CleanStart => true.into(),
        Column::IsBridge | Column::IsAnonymous | Column::IsSuperuser | Column::Dup | Column::Retain => false.into(),
        Column::ReceiveMaximum => Value::Int(32),
        Column::AuthzSource => "file".into(),
        Column::Name => "high_memory_usage".into(),
        Column::Message => "900 of 1000 bytes of memory are used".into(),
        Column::Server => "192.168.0.20:1883".into(),
        Column::Reason if event == EventType::ClientDisconnected => "normal".into(),
        Column::Reason => if is_delivery { "queue_full" } else { "no_subscribers" }.into(),
        Column::ReasonCode => "success".into(),
        Column::Action => "publish".into(),
        Column::IsCache => "false".into(),
        Column::Result => "allow".into(),
        Column::PubProps => example_properties([
            ("Payload-Format-Indicator", Value::Int(0)),
            ("Message-Expiry-Interval", Value::Int(30)),
        ]),
        Column::PubackProps => example_properties([("Reason-String", "OK".into())]),
        Column::ConnProps => example_properties([expiry, ("Receive-Maximum", Value::Int(32))]),
        Column::DisconnProps => example_properties([
            expiry,
            ("Reason-String", "Redirect to another server".into()),
            ("Server Reference", "192.168.22.129".into()),
        ]),
        Column::SubProps | Column::UnsubProps => example_properties([]),
        _ => Value::Missing,
    }
}

fn example_properties<const N: usize>(own: [(&'static str, Value<'static>); N]) -> Value<'static> {
    let member = |key: &'static str, value: &'static str| Value::object([(key, value.into())]);
    let pairs = Value::array([member("key", "foo"), member("value", "bar")]);
    Value::object(own.into_iter().chain([("User-Property", member("foo", "bar")), ("User-Property-Pairs", pairs)]))
}
