//! The events that rules select, and their columns.

use crate::dialect::Dialect;
use crate::value::Value;

/// The columns of one event, computed on demand. A rule asks only for the columns that it names.
pub trait Columns<'a> {
    fn event(&self) -> EventType;
    /// Returns `Missing` for a column that the event lacks. Repeated calls must give the same value.
    fn column(&self, column: Column) -> Value<'a>;

    /// Returns a column as the extended dialect shows it.
    fn extended_column(&self, column: Column) -> Value<'a> {
        self.column(column)
    }
}

macro_rules! events {
    ($($variant:ident = $name:literal, $topic:literal, $title:expr, [$en:literal, $zh:literal], [$($column:ident)*] $(+ [$($added:ident)*])?, $sql:literal;)*) => {
        /// The kinds of events that `FROM` can name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum EventType {
            $(#[doc = $en] $variant,)*
        }

        impl EventType {
            /// All events. The position of each is its discriminant.
            pub const ALL: [EventType; [$($name),*].len()] = [$(EventType::$variant),*];

            /// The value of the column `event`.
            pub fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }

            /// The name in `FROM`.
            pub fn topic(self) -> &'static str {
                [$($topic),*][self as usize]
            }

            /// The title in English and Chinese.
            pub fn title(self) -> [&'static str; 2] {
                [$($title),*][self as usize]
            }

            /// The description in English and Chinese.
            pub fn description(self) -> [&'static str; 2] {
                [$([$en, $zh]),*][self as usize]
            }

            /// An example SQL statement for this event.
            pub fn sql_example(self) -> &'static str {
                [$($sql),*][self as usize]
            }

            /// Returns in constant time whether events of this type have a column. Example events for tests may have more
            /// columns.
            #[inline]
            pub fn has_column(self, column: Column) -> bool {
                const SHARED: u64 = 1 << Column::Event as u32 | 1 << Column::Timestamp as u32 | 1 << Column::Node as u32;
                const BITS: &[u64] = &[$(SHARED $(| 1 << Column::$column as u32)*),*];
                BITS[self as usize] & (1 << column as u32) != 0
            }

            /// The columns that only the extended dialect has.
            pub const fn added_columns(self) -> &'static [Column] {
                match self {
                    $(EventType::$variant => &[$($(Column::$added,)*)?],)*
                }
            }

            /// The columns of a real event in the classic dialect.
            pub const fn columns(self) -> &'static [Column] {
                match self {
                    $(EventType::$variant => &[Column::Event, $(Column::$column,)* Column::Timestamp, Column::Node],)*
                }
            }
        }
    };
}

events! {
    MessagePublish = "message.publish", "$events/message_publish", ["Message published", "消息发布"],
        ["A message is published.", "有消息被发布。"],
        [Id ClientId Username Payload PeerHost Topic Qos Flags Headers PublishReceivedAt PubProps] + [PeerName ClientAttrs],
        r#"SELECT clientid, payload.msg AS msg FROM "t/#" WHERE is_str(msg)"#;
    MessageDelivered = "message.delivered", "$events/message_delivered", ["Message delivered", "消息已投递"],
        ["A message is sent to a subscriber.", "消息已发送给订阅者。"],
        [Id FromClientId FromUsername ClientId Username Payload PeerHost Topic Qos Flags Headers PublishReceivedAt PubProps] + [PeerName],
        r#"SELECT from_clientid, clientid, topic FROM "$events/message_delivered""#;
    MessageAcked = "message.acked", "$events/message_acked", ["Message acknowledged", "消息已确认"],
        ["A subscriber acknowledges a message.", "订阅者确认收到消息。"],
        [Id FromClientId FromUsername ClientId Username Payload PeerHost Topic Qos Flags Headers PublishReceivedAt PubProps PubackProps] + [PeerName],
        r#"SELECT id, clientid, topic FROM "$events/message_acked""#;
    MessageDropped = "message.dropped", "$events/message_dropped", ["Message dropped", "消息被丢弃"],
        ["A message reaches no session, for example because its topic has no subscriber.", "消息未到达任何会话，例如主题无人订阅。"],
        [Id Reason ClientId Username Payload PeerHost Topic Qos Flags Headers PublishReceivedAt PubProps] + [PeerName],
        r#"SELECT clientid, topic, reason FROM "$events/message_dropped""#;
    DeliveryDropped = "delivery.dropped", "$events/delivery_dropped", ["Delivery dropped", "投递被丢弃"],
        ["One subscriber misses a message, for example because its queue is full.", "某个订阅者未收到消息，例如其队列已满。"],
        [Id Reason FromClientId FromUsername ClientId Username Payload PeerHost Topic Qos Flags Headers PublishReceivedAt PubProps] + [PeerName],
        r#"SELECT clientid, topic, reason FROM "$events/delivery_dropped""#;
    ClientConnected = "client.connected", "$events/client_connected", ["Client connected", "客户端已连接"],
        ["A client is accepted.", "客户端连接成功。"],
        [ClientId Username Mountpoint PeerName SockName ProtoName ProtoVer Keepalive CleanStart ReceiveMaximum ExpiryInterval IsBridge ConnectedAt ConnProps] + [ClientAttrs],
        r#"SELECT clientid, peername, connected_at FROM "$events/client_connected""#;
    ClientDisconnected = "client.disconnected", "$events/client_disconnected", ["Client disconnected", "客户端已断开"],
        ["The connection of a client ends.", "客户端的连接已结束。"],
        [Reason ClientId Username PeerName SockName ProtoName ProtoVer DisconnectedAt DisconnProps] + [ConnectedAt ClientAttrs],
        r#"SELECT clientid, reason, disconnected_at FROM "$events/client_disconnected""#;
    ClientConnack = "client.connack", "$events/client_connack", ["Connection answered", "连接已应答"],
        ["A client is accepted or refused with CONNACK.", "服务器以 CONNACK 接受或拒绝客户端。"],
        [ReasonCode ClientId Username PeerName SockName ProtoName ProtoVer Keepalive CleanStart ExpiryInterval ConnProps],
        r#"SELECT clientid, peername, reason_code FROM "$events/client_connack""#;
    SessionSubscribed = "session.subscribed", "$events/session_subscribed", ["Subscribed", "已订阅"],
        ["A session subscribes to a filter.", "会话订阅了一个主题。"],
        [ClientId Username PeerHost Topic Qos SubProps] + [PeerName ClientAttrs],
        r#"SELECT clientid, topic, qos FROM "$events/session_subscribed""#;
    SessionUnsubscribed = "session.unsubscribed", "$events/session_unsubscribed", ["Unsubscribed", "已取消订阅"],
        ["A session ends a subscription.", "会话取消了一个订阅。"],
        [ClientId Username PeerHost Topic Qos UnsubProps] + [PeerName ClientAttrs],
        r#"SELECT clientid, topic FROM "$events/session_unsubscribed""#;
    ClientCheckAclComplete = "client.check_acl_complete", "$events/client_check_acl_complete", ["Authorization checked", "授权检查完成"],
        ["A client is allowed or denied to publish or subscribe.", "客户端的发布或订阅被允许或拒绝。"],
        [ClientId Username PeerHost Topic Action IsCache Result],
        r#"SELECT clientid, action, topic, result FROM "$events/client_check_acl_complete""#;
    ClientCheckAuthzComplete = "client.check_authz_complete", "$events/client_check_authz_complete", ["Authorization decided", "授权已判定"],
        ["Like the ACL event, but with the source of the decision, and also for superusers.", "与授权检查完成相同，但包含判定来源，且对超级用户同样触发。"],
        [ClientId Username PeerHost PeerName Topic Action AuthzSource Result ClientAttrs],
        r#"SELECT clientid, topic, result, authz_source FROM "$events/client_check_authz_complete""#;
    ClientCheckAuthnComplete = "client.check_authn_complete", "$events/client_check_authn_complete", ["Authentication checked", "认证检查完成"],
        ["The credentials of a client are accepted or refused.", "客户端的凭据被接受或拒绝。"],
        [ClientId Username PeerName ReasonCode IsAnonymous IsSuperuser ClientAttrs],
        r#"SELECT clientid, peername, reason_code FROM "$events/client_check_authn_complete""#;
    AlarmActivated = "alarm.activated", "$events/sys/alarm_activated", ["Alarm activated", "告警已激活"],
        ["A node raises an alarm.", "节点产生告警。"],
        [Name Details Message ActivatedAt],
        r#"SELECT node, name, message FROM "$events/sys/alarm_activated""#;
    AlarmDeactivated = "alarm.deactivated", "$events/sys/alarm_deactivated", ["Alarm deactivated", "告警已解除"],
        ["An alarm of a node ends.", "节点的告警已解除。"],
        [Name Details Message ActivatedAt DeactivatedAt],
        r#"SELECT node, name FROM "$events/sys/alarm_deactivated""#;
    SourceMessage = "source.message", "$sources/NAME", ["Message of a source", "数据源消息"],
        ["The MQTT source with this `source_name` receives a message.", "具有该 `source_name` 的 MQTT 数据源收到消息。"],
        [Id Server Payload Topic Qos Dup Retain PubProps MessageReceivedAt],
        r#"SELECT topic, payload FROM "$sources/NAME""#;
}

impl EventType {
    /// Returns the event that a topic of `FROM` names. Any other topic is a filter for published messages.
    pub fn from_topic(topic: &str) -> EventType {
        // Later versions of EMQX 5 write a group as a level of its own.
        let flat = match topic.strip_prefix("$events/").and_then(|name| name.split_once('/')) {
            Some(("message", name @ "delivery_dropped")) => format!("$events/{name}"),
            Some(("auth", name)) => format!("$events/client_{name}"),
            Some((group @ ("client" | "session" | "message"), name)) => format!("$events/{group}_{name}"),
            _ => topic.to_owned(),
        };
        let named = EventType::ALL.into_iter().find(|event| event.topic() == flat);
        named.or(source_name(topic).map(|_| EventType::SourceMessage)).unwrap_or(EventType::MessagePublish)
    }

    /// Tells whether a topic of `FROM` selects this event. Wildcards select only the events that they always have.
    pub fn is_selected_by(self, topic: &str) -> bool {
        let takes_wildcards = self <= EventType::ClientCheckAclComplete && topic.starts_with("$events/");
        EventType::from_topic(topic) == self || (takes_wildcards && mqtt::topic::matches(topic, self.topic()))
    }

    /// Returns whether events of this type have a column in a dialect.
    #[inline]
    pub fn has_column_in(self, dialect: Dialect, column: Column) -> bool {
        match dialect {
            Dialect::Classic => self.has_column(column),
            Dialect::Extended if column == Column::Headers => false,
            Dialect::Extended => self.has_column(column) || self.added_columns().contains(&column),
        }
    }
}

/// Returns the name of the source that a topic of `FROM` reads.
pub fn source_name(topic: &str) -> Option<&str> {
    topic.strip_prefix("$sources/").or_else(|| topic.strip_prefix("$bridges/"))
}

macro_rules! columns {
    ($($variant:ident = $name:literal, $description:literal;)*) => {
        /// A column of at least one event.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Column {
            $(#[doc = $description] $variant,)*
        }

        impl Column {
            /// All columns, sorted by name.
            pub const ALL: [Column; [$($name),*].len()] = [$(Column::$variant),*];

            /// The name in a statement.
            pub fn name(self) -> &'static str {
                match self {
                    $(Column::$variant => $name,)*
                }
            }

            #[cfg(test)]
            pub(crate) fn description(self) -> &'static str {
                [$($description),*][self as usize]
            }
        }
    };
}

columns! {
    Action = "action", "`publish` or `subscribe`";
    ActivatedAt = "activated_at", "the start of the alarm, in microseconds since 1970";
    AuthzSource = "authz_source", "the type of the ACL source that has decided, or `superuser`, `client_info`, `cache` or `default`";
    CleanStart = "clean_start", "whether the client asked for a new session";
    ClientAttrs = "client_attrs", "an object with the attributes of the client. The classic dialect has it too, but not in `*`";
    ClientId = "clientid", "the client id; for a delivery, that of the receiver";
    ConnProps = "conn_props", "the properties of CONNECT";
    ConnectedAt = "connected_at", "the start of the connection, in milliseconds since 1970";
    DeactivatedAt = "deactivated_at", "the end of the alarm, in microseconds since 1970";
    Details = "details", "an object with the facts of the alarm";
    DisconnProps = "disconn_props", "the properties of DISCONNECT";
    DisconnectedAt = "disconnected_at", "the end of the connection, in milliseconds since 1970";
    Dup = "dup", "always false";
    Event = "event", "the name of the event, such as `message.publish`";
    ExpiryInterval = "expiry_interval", "the session expiry interval, in seconds";
    Flags = "flags", "an object of booleans, such as `retain` and `dup`";
    FromClientId = "from_clientid", "the client id of the publisher";
    FromUsername = "from_username", "the user name of the publisher";
    Headers = "headers", "an object with the publisher's `username`, `peerhost`, `protocol`, `proto_ver` and `properties`";
    Id = "id", "the id of the message: 32 hexadecimal digits";
    IsAnonymous = "is_anonymous", "whether the client was admitted without a check of credentials";
    IsBridge = "is_bridge", "whether the client connected in bridge mode";
    IsCache = "is_cache", "whether the result came from the ACL cache";
    IsSuperuser = "is_superuser", "whether the ACL does not apply to the client";
    Keepalive = "keepalive", "the keep-alive, in seconds";
    Message = "message", "the text of the alarm";
    MessageReceivedAt = "message_received_at", "the arrival of the message at the source, in milliseconds since 1970";
    Mountpoint = "mountpoint", "the prefix of the client's topics; missing if there is none";
    Name = "name", "the name of the alarm";
    Node = "node", "the name of the node";
    Payload = "payload", "the bytes of the message";
    PeerHost = "peerhost", "the IP address of the client";
    PeerName = "peername", "the IP address and port of the client";
    ProtoName = "proto_name", "`MQTT`, `MQIsdp`, `MQTT-SN`, `STOMP`, `CoAP` or `LwM2M`";
    ProtoVer = "proto_ver", "3, 4 or 5; 1 for MQTT-SN and CoAP; a text for STOMP and LwM2M";
    PubProps = "pub_props", "the properties of PUBLISH";
    PubackProps = "puback_props", "the properties of the acknowledgement";
    PublishReceivedAt = "publish_received_at", "the arrival of the message, in milliseconds since 1970";
    Qos = "qos", "0, 1 or 2";
    Reason = "reason", "the cause of a drop or disconnection, such as `queue_full` or `keepalive_timeout`";
    ReasonCode = "reason_code", "the answer to CONNECT, such as `success` or `not_authorized`";
    ReceiveMaximum = "receive_maximum", "the number of messages that may be in flight to the client";
    Result = "result", "`allow` or `deny`";
    Retain = "retain", "whether the other broker has set the retain flag";
    Server = "server", "the address of the other broker";
    SockName = "sockname", "the IP address and port that the client connected to";
    SubProps = "sub_props", "the properties of SUBSCRIBE";
    Tenant = "tenant", "the tenant of the message's topic, or else of the client. Without one it is missing, also in `*`";
    Timestamp = "timestamp", "the time of the event, in milliseconds since 1970";
    Topic = "topic", "the topic or filter, with the mount point and after rewriting";
    UnsubProps = "unsub_props", "the properties of UNSUBSCRIBE";
    Username = "username", "the user name; missing if there is none";
}

impl Column {
    pub(crate) fn from_name(name: &str) -> Option<Column> {
        Column::ALL.into_iter().find(|column| column.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_of_an_event_may_be_a_level() {
        for (grouped, flat) in [
            ("client/connected", "client_connected"),
            ("message/delivery_dropped", "delivery_dropped"),
            ("auth/check_authn_complete", "client_check_authn_complete"),
            ("sys/alarm_activated", "sys/alarm_activated"),
        ] {
            assert_eq!(EventType::from_topic(&format!("$events/{grouped}")).topic(), format!("$events/{flat}"));
        }
    }
}
