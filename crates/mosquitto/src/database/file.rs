//! Reads the chunks of a database, in the versions 2 to 6 that Mosquitto 1.6 to 2.1 read. Nothing is copied.
//!
//! The file is a header and a list of chunks, each with a kind and a length. Since version 5 a chunk begins with a C struct. Its
//! padding depends on the processor, and so does the byte order of its numbers with 64 bits. All other numbers are big-endian.

pub(super) mod survey;

use mqtt::codec::property::on;
use mqtt::codec::{Reader, utf8};
use mqtt::{Properties, Property, QoS, Reason};

const MAGIC: &[u8] = b"\0\xB5\0mosquitto db";
const SETTINGS: u32 = 1;
const MESSAGE: u32 = 2;
const DELIVERY: u32 = 3;
const RETAINED: u32 = 4;
const SUBSCRIPTION: u32 = 5;
const CLIENT: u32 = 6;
/// The first version with structs and with the data of MQTT 5.0.
const STRUCTS_SINCE: u32 = 5;
const SUBSCRIPTION_ID_MAX: u32 = 268_435_455;

/// The name of a message within the file.
pub(super) type MessageKey<'a> = &'a [u8];

/// The chunks of a database, in their order.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Contents<'a> {
    /// False if Mosquitto went on after it had written the file.
    pub is_from_stop: bool,
    pub messages: Vec<StoredMessage<'a>>,
    pub clients: Vec<Client<'a>>,
    /// The user name of the last client that has one.
    last_name: Option<&'a str>,
    pub deliveries: Vec<Delivery<'a>>,
    pub subscriptions: Vec<Subscription<'a>>,
    pub retained: Vec<MessageKey<'a>>,
}

#[derive(Debug, PartialEq)]
pub(super) struct StoredMessage<'a> {
    pub key: MessageKey<'a>,
    /// Seconds since 1970.
    pub expires_at: Option<u64>,
    pub publisher: &'a [u8],
    /// The user name of the publisher, and the port of its listener. They are empty and 0 if unknown.
    pub username: &'a [u8],
    pub port: u16,
    pub topic: &'a str,
    pub qos: QoS,
    pub retain: bool,
    pub payload: &'a [u8],
    /// An unchecked list in the encoding of MQTT 5.0.
    pub properties: &'a [u8],
}

#[derive(Debug, PartialEq)]
pub(super) struct Client<'a> {
    pub id: &'a str,
    pub username: Option<&'a str>,
    pub name_state: NameState,
    /// The port of its listener; 0 if unknown.
    pub port: u16,
    /// `u32::MAX` stands for no expiry.
    pub expiry_secs: u32,
    /// Seconds since 1970.
    pub expires_at: Option<u64>,
}

/// The reliability of the stored user name of a client, or of its absence.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum NameState {
    NotStored,
    /// The client may also be an anonymous one.
    Doubtful,
    Certain,
}

/// A message that is on its way to a client, or from a client.
#[derive(Debug, PartialEq)]
pub(super) struct Delivery<'a> {
    pub client: &'a str,
    pub message: MessageKey<'a>,
    pub packet_id: u16,
    pub qos: QoS,
    pub retain: bool,
    pub step: Step,
    /// 0 stands for none.
    pub subscription_id: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The client has published the message. Mosquitto routes it at the PUBREL.
    Incoming,
    Queued,
    /// The client may have got the PUBLISH.
    Sent,
    /// The client has answered with a PUBREC.
    Received,
}

#[derive(Debug, PartialEq)]
pub(super) struct Subscription<'a> {
    pub client: &'a str,
    pub filter: &'a str,
    pub options: broker::Options,
}

/// An error: a chunk is too short, or has an impossible value.
struct Damaged;

impl From<Reason> for Damaged {
    fn from(_: Reason) -> Damaged {
        Damaged
    }
}

impl<'a> Contents<'a> {
    /// # Errors
    /// The cause, as a sentence for the operator.
    pub fn read(bytes: &'a [u8]) -> Result<Contents<'a>, String> {
        let mut file = Reader::new(bytes.strip_prefix(MAGIC).ok_or("the file is not a database of Mosquitto")?);
        let cut = |_| truncated(bytes.len());
        // The checksum before the version is always 0.
        let version = file.u32().and_then(|_| file.u32()).map_err(cut)?;
        if !(2..=6).contains(&version) {
            return Err(format!("the database has version {version}, and only 2 to 6 are known (Mosquitto up to 2.1)"));
        }
        let (mut contents, mut is_first) = (Contents::default(), true);
        while is_first || !file.is_empty() {
            let at = bytes.len() - file.rest().len();
            let kind = if version < STRUCTS_SINCE { file.u16().map(u32::from) } else { file.u32() }.map_err(cut)?;
            let length = file.u32().map_err(cut)? as usize;
            let added = if std::mem::take(&mut is_first) != (kind == SETTINGS) {
                Err(Damaged)
            } else if version < STRUCTS_SINCE {
                contents.add_old_chunk(version, kind, length, &mut file)
            } else {
                contents.add_chunk(version, kind, Reader::new(file.take(length).map_err(cut)?))
            };
            added.map_err(|Damaged| damaged(at))?;
        }
        contents.forget_inherited_ports();
        Ok(contents)
    }

    fn add_chunk(&mut self, version: u32, kind: u32, mut chunk: Reader<'a>) -> Result<(), Damaged> {
        let chunk = &mut chunk;
        match kind {
            SETTINGS => {
                chunk.take(8)?;
                self.read_settings(chunk)?;
                skip_padding(chunk, 0, 6)?;
            }
            MESSAGE => self.messages.push(read_message(chunk)?),
            DELIVERY => self.deliveries.push(read_delivery(chunk)?),
            RETAINED => self.retained.push(chunk.take(8)?),
            SUBSCRIPTION => {
                let (identifier, id_length, filter_length) = (chunk.u32()?, chunk.u16()?, chunk.u16()?);
                let (qos, flags, _padding) = (read_qos(chunk)? as u8, chunk.u8()?, chunk.take(2)?);
                if identifier > SUBSCRIPTION_ID_MAX {
                    return Err(Damaged);
                }
                let (no_local, retain_as_published) = (flags & 4 != 0, flags & 8 != 0);
                let options = broker::Options { qos, no_local, retain_as_published, identifier };
                let (client, filter) = (read_text(chunk, id_length)?, read_text(chunk, filter_length)?);
                self.subscriptions.push(Subscription { client, filter, options });
            }
            CLIENT => {
                let client = read_client(version, self.last_name, chunk)?;
                self.last_name = client.username.or(self.last_name);
                self.clients.push(client);
            }
            _ => return Err(Damaged),
        }
        if chunk.is_empty() { Ok(()) } else { Err(Damaged) }
    }

    /// Reads a chunk of Mosquitto 1.5 or earlier. Mosquitto reads these field by field, and does not rely on their lengths.
    fn add_old_chunk(&mut self, version: u32, kind: u32, length: usize, file: &mut Reader<'a>) -> Result<(), Damaged> {
        match kind {
            SETTINGS => {
                self.read_settings(file)?;
                file.take(8)?;
            }
            MESSAGE => {
                let (key, publisher) = (file.take(8)?, file.binary()?);
                let (username, port) = if version == 4 { (file.binary()?, file.u16()?) } else { (&[][..], 0) };
                let (_packet_ids, topic, qos, retain) =
                    (file.take(4)?, file.string()?, read_qos(file)?, file.u8()? != 0);
                let payload_length = file.u32()? as usize;
                let (payload, expires_at, properties) = (file.take(payload_length)?, None, &[][..]);
                self.messages.push(StoredMessage {
                    key,
                    expires_at,
                    publisher,
                    username,
                    port,
                    topic,
                    qos,
                    retain,
                    payload,
                    properties,
                });
            }
            DELIVERY => {
                let (client, message, packet_id, qos) = (file.string()?, file.take(8)?, file.u16()?, read_qos(file)?);
                let (retain, direction, state, dup) = (file.u8()? != 0, file.u8()?, file.u8()?, file.u8()?);
                let step = Step::new(direction, state, dup != 0)?;
                self.deliveries.push(Delivery { client, message, packet_id, qos, retain, step, subscription_id: 0 });
            }
            RETAINED => self.retained.push(file.take(8)?),
            SUBSCRIPTION => {
                let (client, filter, qos) = (file.string()?, file.string()?, read_qos(file)? as u8);
                self.subscriptions.push(Subscription {
                    client,
                    filter,
                    options: broker::Options { qos, ..Default::default() },
                });
            }
            CLIENT => {
                let (id, _last_packet_id) = (file.string()?, file.u16()?);
                // The time of the disconnect has the size of the host's `time_t`.
                if version > 2 {
                    file.take(if length == id.len() + 8 { 4 } else { 8 })?;
                }
                self.clients.push(Client::without_details(id));
            }
            _ => return Err(Damaged),
        }
        Ok(())
    }

    fn read_settings(&mut self, chunk: &mut Reader<'a>) -> Result<(), Damaged> {
        self.is_from_stop = chunk.u8()? != 0;
        let key_length = chunk.u8()?;
        if key_length == 8 { Ok(()) } else { Err(Damaged) }
    }

    /// Mosquitto 1.6 and 2.0.11 give a client without a listener the port of the previous client, with its bytes swapped.
    fn forget_inherited_ports(&mut self) {
        let mut previous = 0u16;
        for client in &mut self.clients {
            if std::mem::replace(&mut previous, client.port) == client.port.swap_bytes() {
                client.port = 0;
            }
        }
    }
}

impl<'a> Client<'a> {
    pub fn without_details(id: &'a str) -> Client<'a> {
        Client {
            id,
            username: None,
            name_state: NameState::NotStored,
            port: 0,
            expiry_secs: u32::MAX,
            expires_at: None,
        }
    }
}

impl Step {
    fn new(direction: u8, state: u8, is_dup: bool) -> Result<Step, Damaged> {
        match (direction, state) {
            (0, 0..=11) => Ok(Step::Incoming),
            (1, 6 | 9) => Ok(Step::Received),
            (1, 0 | 11) if !is_dup => Ok(Step::Queued),
            (1, 0..=11) => Ok(Step::Sent),
            _ => Err(Damaged),
        }
    }
}

fn truncated(size: usize) -> String {
    format!("the database is truncated: it ends within a record, after {size} bytes")
}

fn damaged(at: usize) -> String {
    format!("the database is damaged: the record at byte {at} is not valid")
}

fn read_message<'a>(chunk: &mut Reader<'a>) -> Result<StoredMessage<'a>, Damaged> {
    let (key, expires_at, payload_length, _packet_id) = (chunk.take(8)?, read_time(chunk)?, chunk.u32()?, chunk.u16()?);
    let (id_length, username_length, topic_length, port) = (chunk.u16()?, chunk.u16()?, chunk.u16()?, chunk.u16()?);
    let (qos, retain) = (read_qos(chunk)?, chunk.u8()? != 0);
    let (publisher, username) = (chunk.take(id_length.into())?, chunk.take(username_length.into())?);
    let (topic, payload) = (read_text(chunk, topic_length)?, chunk.take(payload_length as usize)?);
    Ok(StoredMessage {
        key,
        expires_at,
        publisher,
        username,
        port,
        topic,
        qos,
        retain,
        payload,
        properties: read_properties(chunk)?,
    })
}

fn read_delivery<'a>(chunk: &mut Reader<'a>) -> Result<Delivery<'a>, Damaged> {
    let (message, packet_id, id_length, qos) = (chunk.take(8)?, chunk.u16()?, chunk.u16()?, read_qos(chunk)?);
    let (state, flags, direction) = (chunk.u8()?, chunk.u8()?, chunk.u8()?);
    let (step, client) = (Step::new(direction, state, flags & 0x0F != 0)?, read_text(chunk, id_length)?);
    let id = |property| if let Property::SubscriptionId(id) = property { Some(id) } else { None };
    let subscription_id = Properties::check(read_properties(chunk)?, on::PUBLISH)?.find(id).unwrap_or(0);
    Ok(Delivery { client, message, packet_id, qos, retain: flags & 0xF0 != 0, step, subscription_id })
}

fn read_client<'a>(version: u32, last_name: Option<&str>, chunk: &mut Reader<'a>) -> Result<Client<'a>, Damaged> {
    let (expires_at, expiry_secs, _last_packet_id) = (read_time(chunk)?, chunk.u32()?, chunk.u16()?);
    let id_length = chunk.u16()?;
    let (port, username_length) = if version > STRUCTS_SINCE { (chunk.u16()?, chunk.u16()?) } else { (0, 0) };
    skip_padding(chunk, usize::from(id_length) + usize::from(username_length), 4)?;
    let id = read_text(chunk, id_length)?;
    // Mosquitto 1.6 and 2.0.11 write a piece of their memory as the name of an anonymous client that follows a named one.
    let username = read_text(&mut Reader::new(chunk.take(username_length.into())?), username_length);
    let username = username.ok().filter(|name| !name.is_empty());
    let name_state = match username {
        _ if version <= STRUCTS_SINCE => NameState::NotStored,
        Some(name) if last_name.is_some_and(|last| last.len() == name.len()) => NameState::Doubtful,
        _ => NameState::Certain,
    };
    Ok(Client { id, username, name_state, port, expiry_secs, expires_at })
}

/// Skips at most `most` bytes, so that `following` bytes remain.
fn skip_padding(chunk: &mut Reader<'_>, following: usize, most: usize) -> Result<(), Damaged> {
    let padding = chunk.rest().len().checked_sub(following).filter(|padding| *padding <= most).ok_or(Damaged)?;
    chunk.take(padding)?;
    Ok(())
}

fn read_properties<'a>(chunk: &mut Reader<'a>) -> Result<&'a [u8], Damaged> {
    let length = if chunk.is_empty() { 0 } else { chunk.varint()? };
    Ok(chunk.take(length as usize)?)
}

fn read_text<'a>(chunk: &mut Reader<'a>, length: u16) -> Result<&'a str, Damaged> {
    utf8(chunk.take(length.into())?).filter(|text| !text.contains('\0')).ok_or(Damaged)
}

fn read_qos(chunk: &mut Reader<'_>) -> Result<QoS, Damaged> {
    Some(chunk.u8()?).filter(|bits| *bits <= 2).and_then(QoS::from_bits).ok_or(Damaged)
}

/// Reads a time in the byte order of an unknown host: the wrong order gives the larger number. Returns `None` for 0, and for the
/// negative result of an overflow on a host with 32 bits.
fn read_time(chunk: &mut Reader<'_>) -> Result<Option<u64>, Damaged> {
    let number = u64::from(chunk.u32()?) << 32 | u64::from(chunk.u32()?);
    Ok(Some(number.min(number.swap_bytes())).filter(|seconds| (1..1 << 40).contains(seconds)))
}
