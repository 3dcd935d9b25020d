//! The names, logins and payloads of the fleet.

use std::time::SystemTime;

use crate::dice::Dice;
use crate::wire::{Connect, Version};

/// The first levels of the topics. The second level is the name of the device.
pub(super) const READINGS: &str = "in";
pub(super) const PRESENCE: &str = "state";
pub(super) const COMMANDS: &str = "command";
/// The stream and the declared queue of the readings.
pub(super) const STREAM: &str = "readings";
pub(super) const QUEUE: &str = "jobs";
/// The user of all clients that are no devices.
pub(super) const SERVICE: &str = "service";

pub(super) fn name(device: usize) -> String {
    format!("device-{device}")
}

pub(super) fn topic(level: &str, device: usize) -> String {
    format!("{level}/{}", name(device))
}

/// Returns the device of a name or a topic.
pub(super) fn device_of(name: &[u8]) -> Option<usize> {
    str::from_utf8(name).ok()?.rsplit_once('-')?.1.parse().ok()
}

pub(super) fn password(user: &str) -> String {
    format!("{:016x}", Dice::new(0, user).roll(0..u64::MAX))
}

/// Returns the options of a persistent session.
pub(super) fn login<'a>(version: Version, client_id: &'a str, user: &'a str, password: &'a str) -> Connect<'a> {
    let (username, password) = (Some(user), Some(password));
    Connect { clean: false, session_expiry: 7_200, username, password, ..Connect::new(version, client_id) }
}

/// The clock that all processes share.
pub(super) fn unix_micros() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64)
}

#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub device: usize,
    /// The first reading of a device has the number 1.
    pub number: u64,
    /// The time of the first attempt, by [`unix_micros`].
    pub sent_at: u64,
}

impl Reading {
    /// Returns 100 bytes of JSON.
    pub fn encode(self) -> String {
        let Reading { device, number, sent_at } = self;
        let fields = format!(r#"{{"device":{device},"number":{number},"at":{sent_at},"temp":21.5,"hum":40"#);
        format!("{fields:99}}}")
    }

    pub fn decode(payload: &[u8]) -> Option<Reading> {
        let mut values = str::from_utf8(payload).ok()?.split([':', ',']).skip(1).step_by(2);
        let mut next = || values.next()?.parse::<u64>().ok();
        let reading = Reading { device: next()? as usize, number: next()?, sent_at: next()? };
        (reading.encode().as_bytes() == payload).then_some(reading)
    }
}

/// An announcement or a will, with the number of the device's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Online(u64),
    Offline(u64),
}

impl Presence {
    pub fn encode(self) -> String {
        match self {
            Presence::Online(connection) => format!("online {connection}"),
            Presence::Offline(connection) => format!("offline {connection}"),
        }
    }

    pub fn decode(payload: &[u8]) -> Option<Presence> {
        match str::from_utf8(payload).ok()?.split_once(' ')? {
            ("online", connection) => connection.parse().ok().map(Presence::Online),
            ("offline", connection) => connection.parse().ok().map(Presence::Offline),
            _ => None,
        }
    }
}
