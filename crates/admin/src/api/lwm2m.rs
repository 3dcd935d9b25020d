//! The devices of the LwM2M gateway, and their last answers.

use std::collections::BTreeMap;

use management::Admin;
use protocols::lwm2m::content::link;
use protocols::lwm2m::path::Path;
use protocols::lwm2m::report::RegisteredDevice;
use protocols::lwm2m::{Gateway, Objects};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table, query, query_table};

/// Approximate size of one batch of the device list, in bytes. The gateway serves no device while it collects a batch.
const PART_BYTES: usize = 128 << 10;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/lwm2m_channels" channels, "Lists the LwM2M devices of this node." -> Vec<Lwm2mChannel>;
    GET "/api/v4/nodes/{node}/lwm2m_channels" channels, "Lists the LwM2M devices of a node." -> Vec<Lwm2mChannel>;
    GET "/api/v4/lookup_cmd/{ep}" last_answer, "Returns the last answer of an LwM2M device of this node to a command." -> Lwm2mAnswer where ["msgType", "path"];
    GET "/api/v4/nodes/{node}/lookup_cmd/{ep}" last_answer, "Returns the last answer of an LwM2M device of a node to a command." -> Lwm2mAnswer where ["msgType", "path"];
};

// The reply to each of these queries is `None` if the LwM2M plugin is not loaded.
query_table! {
    "Lwm2mChannels" ListChannels(first: usize) -> Option<DeviceBatch> = |admin| query_gateway(admin, move |gateway| collect_device_batch(gateway, first)).await;
    /// The reply has at most one item.
    "Lwm2mAnswer" FindAnswer(endpoint: String, msg_type: String, path: String) -> Option<Vec<Lwm2mAnswer>> = |admin| local_device_answer(admin, endpoint, msg_type, path).await;
}

/// A registered device.
#[derive(Serialize, JsonSchema)]
struct Lwm2mChannel {
    /// The endpoint name.
    imei: String,
    /// In seconds.
    lifetime: u32,
    ip_address: String,
    port: u16,
    /// The version of LwM2M.
    version: String,
    /// The name of each object by its path. An unknown object has its path as its name.
    #[serde(rename = "objectList")]
    objects: BTreeMap<String, String>,
}

/// The answer of a device. An empty list if there is none.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("type" = ["object", "array"], "items" = {}))]
pub struct Lwm2mAnswer {
    /// The endpoint name.
    imei: String,
    /// The endpoint name again, as in 4.4.
    msg_type: String,
    /// Such as `2.05`.
    code: String,
    code_msg: String,
    path: String,
    /// As in the uplink. For `discover` it describes each resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Value>")]
    content: Option<Box<RawValue>>,
}

/// One batch of the list of a node's LwM2M devices.
#[derive(Serialize, Deserialize)]
pub struct DeviceBatch {
    /// Each item is an [`Lwm2mChannel`] as JSON text, which takes far less memory than the struct.
    channels: Vec<Box<RawValue>>,
    /// The position of the next batch. It stays valid while devices register and deregister.
    next: Option<usize>,
}

#[derive(Deserialize)]
struct Uplink {
    data: UplinkData,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UplinkData {
    code: String,
    code_msg: String,
    content: Option<Box<RawValue>>,
}

async fn channels(admin: &Admin, request: Request) -> Result<Answer> {
    let (mut channels, mut next) = (Vec::new(), Some(0));
    while let Some(first) = next {
        let part = query::ask_one(admin, request.single_node_scope(), ListChannels(first))
            .await?
            .ok_or_else(not_loaded_refusal)?;
        channels.extend(part.channels);
        next = part.next.filter(|next| *next > first);
    }
    Answer::data(&channels)
}

async fn last_answer(admin: &Admin, request: Request) -> Result<Answer> {
    let [msg_type, path] = ["msgType", "path"].map(|name| request.query(name).unwrap_or_default().to_owned());
    let find = FindAnswer(request.path_part("ep"), msg_type, path);
    let found = query::ask_one(admin, request.single_node_scope(), find).await?.ok_or_else(not_loaded_refusal)?;
    found.first().map_or_else(|| Answer::data(&found), Answer::data)
}

fn not_loaded_refusal() -> Refusal {
    Refusal::new(Code::Unknown, "plugin_not_loaded", "the plugin emqx_lwm2m is not loaded")
}

async fn query_gateway<T: Send + 'static>(
    admin: &Admin,
    query: impl FnOnce(&mut Gateway) -> T + Send + 'static,
) -> Option<T> {
    admin.gateways.lwm2m().await?.ask(query).await
}

fn collect_device_batch(gateway: &Gateway, first: usize) -> DeviceBatch {
    let (mut channels, mut bytes) = (Vec::new(), 0);
    for (position, channel) in gateway.registered_devices(first) {
        if bytes >= PART_BYTES {
            return DeviceBatch { channels, next: Some(position) };
        }
        let json = to_raw_value(&channel_json(channel, gateway.objects())).expect("all keys are text");
        bytes += json.get().len();
        channels.push(json);
    }
    DeviceBatch { channels, next: None }
}

fn channel_json(channel: RegisteredDevice, objects: &Objects) -> Lwm2mChannel {
    let named = |path: &String| (path.clone(), object_name(path, objects).unwrap_or(path).to_owned());
    Lwm2mChannel {
        imei: channel.endpoint,
        lifetime: channel.lifetime,
        ip_address: channel.address.ip().to_canonical().to_string(),
        port: channel.address.port(),
        version: channel.version,
        objects: channel.objects.iter().map(named).collect(),
    }
}

fn object_name<'a>(path: &str, objects: &'a Objects) -> Option<&'a str> {
    objects.name(*Path::parse(path)?.ids().first()?)
}

async fn local_device_answer(
    admin: &Admin,
    endpoint: String,
    msg_type: String,
    path: String,
) -> Option<Vec<Lwm2mAnswer>> {
    let find = move |gateway: &mut Gateway| {
        let uplink = gateway.last_answer(&endpoint, &msg_type, &path)?;
        let UplinkData { code, code_msg, mut content } = serde_json::from_slice::<Uplink>(&uplink).ok()?.data;
        if msg_type == "discover" {
            content = content.map(|links| describe_discovered_links(&links, gateway.objects()).unwrap_or(links));
        }
        Some(Lwm2mAnswer { imei: endpoint.clone(), msg_type: endpoint, code, code_msg, path, content })
    };
    query_gateway(admin, find).await.map(Vec::from_iter)
}

/// Describes the links in a `discover` answer, except the first, which is the requested path. `None` if they are malformed.
fn describe_discovered_links(content: &RawValue, objects: &Objects) -> Option<Box<RawValue>> {
    let text = serde_json::from_str::<Vec<String>>(content.get()).ok()?.join(",");
    let links = link::parse(&text)?;
    let (first, others) = links.split_first()?;
    let paths = others.iter().map(|link| link.target);
    let described: Value = if object_name(first.target, objects).is_some() || others.is_empty() {
        paths.map(|path| resource_json(path, objects)).collect()
    } else {
        // For an unknown object, EMQ X 4.4 maps each path to itself.
        paths.map(|path| (path, path)).collect()
    };
    to_raw_value(&described).ok()
}

fn resource_json(path: &str, objects: &Objects) -> Value {
    let Some(resource) = Path::parse(path).and_then(|path| objects.resource(path)) else {
        return json!({"path": path});
    };
    let mut json = json!({"path": path, "name": resource.name, "operations": resource.operations});
    if let Some(data_type) = resource.data_type.filter(|_| resource.operations != "E") {
        json["dataType"] = data_type.name().into();
    }
    json
}
