//! The messages of `docs/guide/exhook.proto`, except the requests. prost numbers the fields in their order.

use std::collections::BTreeMap;

/// Values of [`ValuedResponse::kind`]. Any other value leaves the result unchanged.
pub(super) const CONTINUE: i32 = 0;
pub(super) const STOP_AND_RETURN: i32 = 2;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ValuedResponse {
    #[prost(int32)]
    pub kind: i32,
    #[prost(bool, optional, tag = "3")]
    pub bool_result: Option<bool>,
    #[prost(message, optional)]
    pub message: Option<Message>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LoadedResponse {
    #[prost(message, repeated)]
    pub hooks: Vec<HookSpec>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct HookSpec {
    #[prost(string)]
    pub name: String,
    #[prost(string, repeated)]
    pub topics: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct BrokerInfo {
    #[prost(string)]
    pub version: String,
    #[prost(string)]
    pub sysdescr: String,
    #[prost(string)]
    pub uptime: String,
    #[prost(string)]
    pub datetime: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct RequestMeta {
    #[prost(string)]
    pub node: String,
    #[prost(string)]
    pub version: String,
    #[prost(string)]
    pub sysdescr: String,
    #[prost(string)]
    pub cluster_name: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ConnInfo {
    #[prost(string)]
    pub node: String,
    #[prost(string)]
    pub clientid: String,
    #[prost(string)]
    pub username: String,
    #[prost(string)]
    pub peerhost: String,
    #[prost(uint32)]
    pub sockport: u32,
    #[prost(string)]
    pub proto_name: String,
    #[prost(string)]
    pub proto_ver: String,
    #[prost(uint32)]
    pub keepalive: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ClientInfo {
    #[prost(string)]
    pub node: String,
    #[prost(string)]
    pub clientid: String,
    #[prost(string)]
    pub username: String,
    #[prost(string)]
    pub password: String,
    #[prost(string)]
    pub peerhost: String,
    #[prost(uint32)]
    pub sockport: u32,
    #[prost(string)]
    pub protocol: String,
    #[prost(string)]
    pub mountpoint: String,
    #[prost(bool)]
    pub is_superuser: bool,
    #[prost(bool)]
    pub anonymous: bool,
    #[prost(string)]
    pub cn: String,
    #[prost(string)]
    pub dn: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Message {
    #[prost(string)]
    pub node: String,
    #[prost(string)]
    pub id: String,
    #[prost(uint32)]
    pub qos: u32,
    #[prost(string)]
    pub from: String,
    #[prost(string)]
    pub topic: String,
    #[prost(bytes = "vec")]
    pub payload: Vec<u8>,
    #[prost(uint64)]
    pub timestamp: u64,
    #[prost(btree_map = "string, string")]
    pub headers: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Property {
    #[prost(string)]
    pub name: String,
    #[prost(string)]
    pub value: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TopicFilter {
    #[prost(string)]
    pub name: String,
    #[prost(uint32)]
    pub qos: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SubOpts {
    #[prost(uint32)]
    pub qos: u32,
    #[prost(string)]
    pub share: String,
    #[prost(uint32)]
    pub rh: u32,
    #[prost(uint32)]
    pub rap: u32,
    #[prost(uint32)]
    pub nl: u32,
}
