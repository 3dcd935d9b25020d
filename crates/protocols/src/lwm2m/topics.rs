//! The five topics of a device. An endpoint name fills one topic level at most, so it cannot reach the topics of another device.

use std::net::IpAddr;

use config::Zone;
use config::gateways::Lwm2m;
use mqtt::topic::{self, ParsedFilter};

/// Maximum length of an endpoint name. The name is the Location-Path of the registration, which has this limit (RFC 7252
/// §5.10).
const NAME_BYTES_MAX: usize = 255;

/// One of `lwm2m.topics.*`.
#[derive(Clone, Copy, PartialEq)]
pub enum DeviceTopic {
    Command,
    Response,
    Notify,
    Register,
    Update,
}

impl DeviceTopic {
    pub const UPLINKS: [DeviceTopic; 4] =
        [DeviceTopic::Response, DeviceTopic::Notify, DeviceTopic::Register, DeviceTopic::Update];
}

/// The templates of `lwm2m.topics.*`, each prefixed with the mount point.
pub struct TopicTemplates {
    templates: [String; 5],
    buffer: String,
}

impl TopicTemplates {
    pub fn new(settings: &Lwm2m) -> TopicTemplates {
        let Lwm2m { mountpoint, command, response, notify, register, update, .. } = settings;
        let templates = [command, response, notify, register, update].map(|topic| format!("{mountpoint}{topic}"));
        TopicTemplates { templates, buffer: String::new() }
    }

    /// Builds a topic. `%e` and `%a` are replaced in one pass, so that a placeholder within the endpoint name is not
    /// expanded.
    pub fn render(&mut self, topic: DeviceTopic, name: &str, ip: IpAddr) -> &str {
        let name = mqtt::tenant::device_name(name);
        let mut parts = self.templates[topic as usize].split('%');
        self.buffer.clear();
        self.buffer.extend(parts.next());
        for part in parts {
            match part.split_at_checked(1) {
                Some(("e", rest)) => self.buffer.extend([name, rest]),
                Some(("a", rest)) => self.buffer.extend([&ip.to_string(), rest]),
                _ => self.buffer.extend(["%", part]),
            }
        }
        &self.buffer
    }

    /// Returns whether an endpoint name yields valid topics that belong only to this device.
    pub fn is_valid_endpoint_name(&mut self, name: &str, ip: IpAddr, zone: &Zone) -> bool {
        // At the start of a topic, `$` would select `$SYS`, `$share`, `$queue` or `$delayed`.
        let is_reserved = name.starts_with('$') && self.templates.iter().any(|text| text.starts_with("%e"));
        (1..=NAME_BYTES_MAX).contains(&name.len())
            && !is_reserved
            && !name.contains(['+', '#', '/', '\0'])
            && !topic::has_discouraged_characters(name)
            && ParsedFilter::parse(self.render(DeviceTopic::Command, name, ip), zone.max_topic_levels).is_some()
            && DeviceTopic::UPLINKS
                .into_iter()
                .all(|uplink| topic::valid_name(self.render(uplink, name, ip), zone.max_topic_levels))
    }
}
