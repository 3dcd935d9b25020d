//! The will of a device. Its topic and its payload come and change separately (§6.2, §6.4).

use config::Zone;
use mqtt::Properties;
use mqtt::packet::Will;
use mqtt::session::check_will;

use super::packet::Flags;

/// Maximum number of bytes of a packet with a will, in addition to the topic and the payload.
const HEADER_BYTES: usize = 12;

#[derive(Clone, Default)]
pub struct WillParts {
    pub flags: Flags,
    /// The will topic. If it is empty, there is no will.
    pub topic: Box<[u8]>,
    pub payload: Option<Box<[u8]>>,
}

impl WillParts {
    /// Returns the will if both its topic and its payload have arrived.
    pub fn will_if_complete(&self) -> Option<Will<'_>> {
        self.will_with_payload(self.payload.as_deref()?)
    }

    pub fn is_valid(&self, zone: &Zone) -> bool {
        self.bytes() + HEADER_BYTES <= mqtt::session::packet_bytes_max(zone)
            && (self.topic.is_empty()
                || self.will_with_payload(&[]).is_some_and(|will| check_will(&will, zone).is_ok()))
    }

    pub fn bytes(&self) -> usize {
        self.topic.len() + self.payload.as_ref().map_or(0, |payload| payload.len())
    }

    pub fn boxed_unless_empty(self) -> Option<Box<WillParts>> {
        (!self.topic.is_empty() || self.payload.is_some()).then(|| Box::new(self))
    }

    fn will_with_payload<'a>(&'a self, payload: &'a [u8]) -> Option<Will<'a>> {
        let topic = str::from_utf8(&self.topic).ok().filter(|topic| !topic.is_empty())?;
        let (qos, retain) = (self.flags.qos(), self.flags.has(Flags::RETAIN));
        Some(Will { topic, payload, qos, retain, properties: Properties::NONE })
    }
}
