//! The bytes of one device in each protocol. It subscribes to `down/NAME`, and publishes to `up/NAME`.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::Fallible;
use crate::wire::{self, Connect, PublishTemplate, Version};

pub(super) const PATIENCE: Duration = Duration::from_secs(30);
/// Begins each payload. The number of the message follows in 16 digits.
const MARK: &str = "reading-";
const PAYLOAD_BYTES: usize = 100;

// Types, codes and options of CoAP.
const CON: u8 = 0;
const NON: u8 = 1;
const ACK: u8 = 2;
const GET: u8 = 1;
const POST: u8 = 2;
const PUT: u8 = 3;
const CONTENT: u8 = 0x45;
const OBSERVE: u8 = 6;
const PATH: u8 = 11;
const FORMAT: u8 = 12;
const QUERY: u8 = 15;
const TLV: [u8; 2] = 11_542_u16.to_be_bytes();

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Mqtt,
    Sn,
    Stomp,
    Coap,
    Lwm2m,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// QoS 0, NON, or no receipt.
    Unconfirmed,
    /// QoS 1, CON, or a receipt.
    Confirmed,
}

pub(super) struct Device {
    pub socket: Socket,
    protocol: Protocol,
    /// 15 digits, like an IMEI.
    name: String,
    /// The id of the last message.
    id: u16,
    /// The topic id of MQTT-SN, or the token of LwM2M's observation.
    handle: Vec<u8>,
}

impl Device {
    /// Each device has a loopback address of its own.
    pub fn new(protocol: Protocol, number: usize, node: SocketAddr) -> Fallible<Device> {
        let is_tcp = matches!(protocol, Protocol::Mqtt | Protocol::Stomp);
        let socket = Socket::new(Domain::IPV4, if is_tcp { Type::STREAM } else { Type::DGRAM }, None)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::from_bits(0x7F01_0000 + number as u32), 0)).into())?;
        socket.connect(&node.into())?;
        socket.set_read_timeout(Some(PATIENCE))?;
        if is_tcp {
            socket.set_tcp_nodelay(true)?;
        }
        Ok(Device { socket, protocol, name: format!("86{number:013}"), id: 10, handle: Vec::new() })
    }

    /// Returns the requests up to the subscription. Each has one answer.
    pub fn login(&self) -> Vec<Vec<u8>> {
        let Device { name, .. } = self;
        let down = format!("down/{name}");
        match self.protocol {
            Protocol::Mqtt => mqtt_login(name, &down).into(),
            Protocol::Sn => vec![
                sn(0x04, &[&[0x04, 1, 0x0E, 0x10], name.as_bytes()]),
                sn(0x12, &[&[0, 0, 1], down.as_bytes()]),
                sn(0x0A, &[&[0, 0, 0, 2], b"up/", name.as_bytes()]),
            ],
            Protocol::Stomp => vec![
                b"CONNECT\naccept-version:1.2\n\n\0".into(),
                format!("SUBSCRIBE\nid:1\ndestination:{down}\nreceipt:1\n\n\0").into(),
            ],
            Protocol::Coap => {
                let options =
                    [(OBSERVE, ""), (PATH, "mqtt"), (PATH, "down"), (PATH, name), (QUERY, &format!("c={name}"))];
                vec![coap((CON, GET, 1), b"down", &options, b"")]
            }
            Protocol::Lwm2m => {
                let options = [(PATH, "rd"), (QUERY, &format!("ep={name}")), (QUERY, "lt=3600"), (QUERY, "lwm2m=1.0")];
                vec![coap((CON, POST, 1), b"rd", &options, b"</1/0>,</3/0>")]
            }
        }
    }

    /// Reads the next answer, which loopback does not split.
    pub fn read(&mut self) -> Fallible<Vec<u8>> {
        let mut buffer = [0; 512];
        let length = self.socket.read(&mut buffer).map_err(|e| format!("no answer: {e}"))?;
        if let (Protocol::Sn, [7, 0x0B, high, low, ..]) = (self.protocol, buffer) {
            self.handle = vec![high, low];
        }
        Ok(buffer[..length].into())
    }

    /// Answers the request with which an LwM2M server begins to observe the object Device.
    pub fn accept_observation(&mut self) -> Fallible<()> {
        let request = self.read()?;
        let [first, GET, high, low, ref rest @ ..] = request[..] else {
            return Err("LwM2M: no observation".into());
        };
        self.handle = rest.iter().take(usize::from(first & 15)).copied().collect();
        let head = (ACK, CONTENT, u16::from_be_bytes([high, low]));
        self.socket.send(&coap(head, &self.handle, &[(OBSERVE, &[][..]), (FORMAT, &TLV)], &[0xC0, 0]))?;
        Ok(())
    }

    /// Returns the next message, whose payload has this number.
    pub fn message(&mut self, delivery: Delivery, number: u64) -> Vec<u8> {
        self.id = self.id % u16::MAX + 1;
        let (Device { name, id, handle, .. }, qos) = (&*self, u8::from(delivery == Delivery::Confirmed));
        let text = format!("{:.<PAYLOAD_BYTES$}", format!("{MARK}{number:016}"));
        let (payload, kind) = (text.as_bytes(), if qos == 1 { CON } else { NON });
        match self.protocol {
            Protocol::Mqtt => {
                let mut packet = Vec::new();
                PublishTemplate::new(Version::V4, &format!("up/{name}"), qos, false, payload).write(&mut packet, *id);
                packet
            }
            Protocol::Sn => sn(0x0C, &[&[qos << 5], handle, &(id * u16::from(qos)).to_be_bytes(), payload]),
            Protocol::Stomp if qos == 0 => format!("SEND\ndestination:up/{name}\n\n{text}\0").into(),
            Protocol::Stomp => format!("SEND\ndestination:up/{name}\nreceipt:{id}\n\n{text}\0").into(),
            Protocol::Coap => {
                let options = [(PATH, "mqtt"), (PATH, "up"), (PATH, name), (QUERY, &format!("c={name}"))];
                coap((kind, PUT, *id), &id.to_be_bytes(), &options, payload)
            }
            Protocol::Lwm2m => {
                let resource = [&[0xC8, 0, PAYLOAD_BYTES as u8], payload].concat();
                coap((kind, CONTENT, *id), handle, &[(OBSERVE, id.to_be_bytes()), (FORMAT, TLV)], &resource)
            }
        }
    }

    /// Returns whether a message gets an answer. A request of CoAP always does.
    pub fn is_answered(&self, delivery: Delivery) -> bool {
        delivery == Delivery::Confirmed || self.protocol == Protocol::Coap
    }

    /// Returns whether an answer confirms the last message.
    pub fn is_confirmation(&self, answer: &[u8]) -> bool {
        let id = self.id.to_be_bytes();
        match (self.protocol, answer) {
            (Protocol::Mqtt, [0x40, 2, own @ ..])
            | (Protocol::Sn, [7, 0x0D, _, _, own @ .., 0])
            | (Protocol::Coap, [_, 0x44, _, _, own @ ..])
            | (Protocol::Lwm2m, [0x60, 0, own @ ..]) => own.starts_with(&id),
            _ => answer.starts_with(format!("RECEIPT\nreceipt-id:{}\n", self.id).as_bytes()),
        }
    }
}

/// Returns the number of a message that the subscriber has got. LwM2M wraps the payload in JSON.
pub(super) fn number_of(payload: &[u8]) -> Option<u64> {
    let rest = str::from_utf8(payload).ok()?.split_once(MARK)?.1;
    rest.get(..PAYLOAD_BYTES - MARK.len())?.trim_end_matches('.').parse().ok()
}

fn mqtt_login(client_id: &str, filter: &str) -> [Vec<u8>; 2] {
    let [mut connect, mut subscribe] = [Vec::new(), Vec::new()];
    wire::connect(&mut connect, &Connect { keep_alive: 3600, ..Connect::new(Version::V4, client_id) });
    wire::subscribe(&mut subscribe, Version::V4, 1, &[filter], 0);
    [connect, subscribe]
}

fn sn(kind: u8, fields: &[&[u8]]) -> Vec<u8> {
    let body = fields.concat();
    [&[body.len() as u8 + 2, kind], &body[..]].concat()
}

/// The options are sorted, and their distances are below 13.
fn coap((kind, code, id): (u8, u8, u16), token: &[u8], options: &[(u8, impl AsRef<[u8]>)], payload: &[u8]) -> Vec<u8> {
    let mut bytes = [&[0x40 | kind << 4 | token.len() as u8, code], &id.to_be_bytes(), token].concat();
    let mut last = 0;
    for (number, value) in options {
        let length = value.as_ref().len() as u8;
        bytes.push((number - std::mem::replace(&mut last, *number)) << 4 | length.min(13));
        bytes.extend(length.checked_sub(13));
        bytes.extend(value.as_ref());
    }
    if !payload.is_empty() {
        bytes.push(0xFF);
        bytes.extend(payload);
    }
    bytes
}
