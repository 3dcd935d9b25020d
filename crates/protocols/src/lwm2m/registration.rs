//! The parameters and the object list that a device registers and updates.
#![deny(clippy::indexing_slicing)]

use std::sync::Arc;

use config::gateways::Lwm2m;
use hashbrown::HashSet;
use serde_json::{Map, Value, json};

use super::content::link;
use crate::coap::code;
use crate::coap::message::{CoapOption, Message};
use crate::coap::retransmission::TRANSMIT_WAIT_MS;
use crate::seed::Seed;

/// Maximum size of the links in the body of a registration.
pub const LINKS_BYTES_MAX: usize = 64 << 10;
/// Maximum size of all parameters as JSON. Updates add their parameters to those of the registration.
const PARAMETERS_BYTES_MAX: usize = 4 << 10;
/// The standard's value for a missing `lt`, in seconds.
const LIFETIME_DEFAULT: u64 = 86_400;
/// The size limit of the pool of interned registration texts. A full pool still accepts short texts, so that devices with
/// long texts cannot lock out other devices.
const POOL_BYTES_MAX: usize = 64 << 20;
const SHORT_TEXT_BYTES: usize = 1 << 10;

/// The response code that refuses a request, and the cause for the log.
pub type RequestRefusal = (u8, &'static str);

/// The current registration of a device, without its name.
#[derive(Clone, Default)]
pub struct Registration {
    /// The query parameters of the registration, as a JSON object.
    pub parameters: Arc<str>,
    /// The alternate path and then the objects, one on each line. Empty if the device has sent no links.
    pub links: Arc<str>,
    /// The lifetime of the registration in seconds.
    pub lifetime: u32,
    pub is_queue_mode: bool,
}

impl Registration {
    /// Returns a copy of this registration, updated with the query and the body of a request.
    pub fn updated(&self, request: &Message, body: &[u8], settings: &Lwm2m) -> Result<Registration, RequestRefusal> {
        let bad = |cause| (code::BAD_REQUEST, cause);
        let mut parameters = self.parameters();
        for word in request.option_texts(CoapOption::UriQuery).ok_or(bad("the query is not UTF-8"))? {
            match word.split_once('=').or((word == "Q").then_some((word, ""))) {
                None | Some(("", _)) => return Err(bad("a part of the query is not key=value")),
                Some(("ep" | "alternatePath" | "objectList", _)) => None,
                Some(("lt", text)) => {
                    let seconds: u32 = text.parse().map_err(|_| bad("lt is not a number of seconds"))?;
                    parameters.insert("lt".into(), seconds.into())
                }
                Some((key, text)) => parameters.insert(key.into(), text.into()),
            };
        }
        let text = |key| parameters.get(key).and_then(Value::as_str).unwrap_or_default();
        if text("lwm2m").split('.').next() != Some("1") {
            return Err((code::PRECONDITION_FAILED, "lwm2m is missing, or is not version 1"));
        }
        let is_queue_mode = text("b").contains('Q') || parameters.contains_key("Q");
        let (min, max) = (settings.lifetime_min.as_secs(), settings.lifetime_max.as_secs());
        let seconds = parameters.entry("lt").or_insert(LIFETIME_DEFAULT.max(min).min(max).into()).as_u64();
        // As in EMQ X 4.4, an update is not refused for its lifetime. The device would register again with that `lt`, and be
        // locked out.
        let is_update = !self.parameters.is_empty();
        let lifetime = match seconds.filter(|seconds| is_update || (min..=max).contains(seconds)) {
            None => return Err(bad("lt is outside lwm2m.lifetime_min and lwm2m.lifetime_max")),
            Some(0) => max,
            Some(seconds) => seconds.max(min).min(max),
        };
        let parameters: Arc<str> = Value::Object(parameters).to_string().into();
        if parameters.len() > PARAMETERS_BYTES_MAX || body.len() > LINKS_BYTES_MAX {
            return Err((code::TOO_LARGE, "the query or the object list is too long"));
        }
        let links = match body {
            [] => self.links.clone(),
            _ => read_links(body).ok_or(bad("the object list is not in link format"))?,
        };
        Ok(Registration { parameters, links, lifetime: lifetime.try_into().unwrap_or(u32::MAX), is_queue_mode })
    }

    /// The time until the registration ends without an update. A device may begin its update at the very end of the lifetime, and
    /// may have to repeat it.
    pub fn lifetime_with_grace_ms(&self) -> u64 {
        let lifetime_ms = u64::from(self.lifetime) * 1000;
        lifetime_ms + (lifetime_ms / 2).min(TRANSMIT_WAIT_MS)
    }

    /// The prefix of the path of each command.
    pub fn alternate_path(&self) -> &str {
        self.links.lines().next().unwrap_or_default()
    }

    pub fn objects(&self) -> impl Iterator<Item = &str> {
        self.links.lines().skip(1)
    }

    pub fn version(&self) -> String {
        self.parameters().get("lwm2m").and_then(Value::as_str).unwrap_or_default().into()
    }

    /// Returns the `register` or `update` message.
    pub fn encode_uplink(&self, msg_type: &str, name: &str) -> Vec<u8> {
        let mut data = Map::from_iter([("ep".into(), name.into())]);
        data.extend(self.parameters());
        if !self.links.is_empty() {
            data.insert("alternatePath".into(), self.alternate_path().into());
            data.insert("objectList".into(), self.objects().collect());
        }
        json!({"msgType": msg_type, "data": data}).to_string().into()
    }

    fn parameters(&self) -> Map<String, Value> {
        serde_json::from_str(&self.parameters).unwrap_or_default()
    }
}

/// Returns the `ep` of a request; empty if it has none.
pub fn endpoint_name(request: &Message) -> &str {
    let name = request.option_values(CoapOption::UriQuery).filter_map(|word| word.strip_prefix(b"ep=")).last();
    name.and_then(|name| str::from_utf8(name).ok()).unwrap_or_default()
}

fn read_links(body: &[u8]) -> Option<Arc<str>> {
    let (root, objects) = link::parse_object_list(str::from_utf8(body).ok()?)?;
    // The length of the alternate path is limited, because each request to the device repeats it.
    (root.len() <= usize::from(u8::MAX)).then(|| format!("{root}\n{}", objects.join("\n")).into())
}

/// Interns the parameter and link texts of all registrations, so that devices of the same model share them.
pub struct RegistrationTextPool {
    texts: HashSet<Arc<str>, Seed>,
    bytes: usize,
}

impl RegistrationTextPool {
    pub fn new(seed: Seed) -> RegistrationTextPool {
        RegistrationTextPool { texts: HashSet::with_hasher(seed), bytes: 0 }
    }

    pub fn has_capacity(&self, new: &Registration) -> bool {
        let is_cheap = |text: &Arc<str>| text.len() <= SHORT_TEXT_BYTES || self.texts.contains(text);
        self.bytes < POOL_BYTES_MAX || (is_cheap(&new.parameters) && is_cheap(&new.links))
    }

    /// Replaces a registration, and frees the texts that no other registration uses.
    pub fn replace(&mut self, current: &mut Registration, mut new: Registration) {
        for text in [&mut new.parameters, &mut new.links].into_iter().filter(|text| !text.is_empty()) {
            *text = self.texts.get_or_insert(text.clone()).clone();
            if Arc::strong_count(text) == 2 {
                self.bytes += text.len();
            }
        }
        let old = std::mem::replace(current, new);
        for text in [old.parameters, old.links] {
            if Arc::strong_count(&text) == 2 && self.texts.remove(&text) {
                self.bytes -= text.len();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_texts_are_stored_once_until_their_last_device_leaves() {
        let mut pool = RegistrationTextPool::new(Seed([1; 16]));
        let with = |links: &str| Registration { links: links.into(), ..Registration::default() };
        let mut devices = [with(""), with("")];
        for (device, links, bytes) in
            [(0, "/\n/3", 4), (0, "/\n/3", 4), (1, "/\n/3", 4), (0, "/\n/19", 9), (1, "", 5), (0, "", 0)]
        {
            pool.replace(devices.get_mut::<usize>(device).unwrap(), with(links));
            assert_eq!(pool.bytes, bytes);
        }
        assert!(pool.texts.is_empty());
    }
}
