//! A request under `/mqtt` or `/ps`: its login, its resource, and the operation that it asks for.
#![deny(clippy::indexing_slicing)]

use std::hash::BuildHasher;

use config::Zone;
use mqtt::session::packet_bytes_max;
use mqtt::topic::{self, ParsedFilter};

use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{CoapOption, Header, Message};
use crate::datagram::Peer;
use crate::seed::Seed;
use crate::session::Login;

pub const LINK_FORMAT: u16 = 40;
pub const OCTET_STREAM: u16 = 42;
/// The content formats that a stored value may have: octet stream, EXI and JSON.
const VALUE_FORMATS: [u16; 3] = [OCTET_STREAM, 47, 50];
/// The Request-Tag option, which distinguishes concurrent uploads (RFC 9175).
const REQUEST_TAG: CoapOption = CoapOption::Unknown(292);
/// Maximum number of bytes of a PUBLISH in addition to its topic and its payload.
const PUBLISH_OVERHEAD: usize = 10;

/// A request that has no response yet.
pub struct Exchange {
    pub peer: Peer,
    pub key: Key,
    pub header: Header,
    pub datagram_bytes: usize,
    pub resource: Resource,
    pub observe: Option<u32>,
    pub format: Option<u16>,
    pub accept: Option<u16>,
    pub max_age: u32,
    pub block1: Option<Block>,
    pub block2: Option<Block>,
    pub size1: Option<u32>,
    pub tag: Option<u64>,
    pub payload: Vec<u8>,
    /// Whether If-Match and If-None-Match allow the request when the resource exists, and when it does not.
    accepts_present: bool,
    accepts_absent: bool,
}

/// The meaning of a valid request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Publish,
    Read,
    Observe,
    Cancel,
    /// Publishes a value with this format, and keeps it.
    Store(u16),
    Create,
    Delete,
}

impl Exchange {
    /// Creates an exchange with an empty payload. The caller moves the payload in when it no longer needs the message.
    pub fn new(
        peer: Peer,
        key: Key,
        resource: Resource,
        message: &Message,
        datagram_bytes: usize,
        seed: Seed,
    ) -> Exchange {
        let (header, block1) = (message.header, message.block_option(CoapOption::Block1));
        let first = |option| message.option_values(option).next();
        let accepts_absent = first(CoapOption::IfMatch).is_none();
        let has_match = accepts_absent || message.option_values(CoapOption::IfMatch).any(<[u8]>::is_empty);
        Exchange {
            peer,
            key,
            header,
            datagram_bytes,
            resource,
            observe: message.option_number(CoapOption::Observe),
            format: message.content_format(),
            accept: message.option_number(CoapOption::Accept).and_then(|format| format.try_into().ok()),
            max_age: message.option_number(CoapOption::MaxAge).unwrap_or(60),
            block1,
            block2: message.block_option(CoapOption::Block2),
            size1: message.option_number(CoapOption::Size1),
            tag: first(REQUEST_TAG).map(|tag| seed.hash_one(tag)),
            accepts_present: has_match && first(CoapOption::IfNoneMatch).is_none(),
            accepts_absent,
            payload: Vec::new(),
        }
    }

    /// Returns the requested operation, or the response code that refuses the request.
    pub fn operation(&self, zone: &Zone) -> Result<Operation, u8> {
        let Resource { root, topic } = &self.resource;
        let operation = match (self.header.code, root) {
            (code::GET, _) if self.wants_later_block() => Operation::Read,
            (code::GET, _) => match self.observe {
                None => Operation::Read,
                Some(0) => Operation::Observe,
                Some(1) => Operation::Cancel,
                Some(_) => return Err(code::BAD_OPTION),
            },
            (code::PUT, Root::Mqtt) => Operation::Publish,
            (code::POST, Root::Ps) if self.format == Some(LINK_FORMAT) => Operation::Create,
            (code::PUT | code::POST, Root::Ps) => Operation::Store(self.format.unwrap_or(0)),
            (code::DELETE, Root::Ps) => Operation::Delete,
            _ => return Err(code::METHOD_NOT_ALLOWED),
        };
        let is_valid = match (root, operation) {
            (Root::Ps, _) => is_valid_ps_topic(topic, zone),
            (_, Operation::Publish) => {
                is_acceptable_topic(topic, zone) && topic::valid_name(topic, zone.max_topic_levels)
            }
            (_, Operation::Observe) => {
                is_acceptable_topic(topic, zone) && ParsedFilter::parse(topic, zone.max_topic_levels).is_some()
            }
            _ => true,
        };
        match operation {
            _ if !is_valid => Err(code::BAD_REQUEST),
            _ if *root == Root::Mqtt && !self.accepts_present => Err(code::PRECONDITION_FAILED),
            // EMQ X 4.4 answers 5.00 for an unsupported format, although the standard prescribes 4.15.
            Operation::Store(format) if !VALUE_FORMATS.contains(&format) => Err(code::INTERNAL_ERROR),
            _ if self.payload.len().max(self.size1.unwrap_or(0) as usize) > self.payload_bytes_max(zone) => {
                Err(code::TOO_LARGE)
            }
            _ => Ok(operation),
        }
    }

    /// Returns the error code if a request under `/ps` conflicts with the topic's `stored` format (`None`: no such topic).
    pub fn conflict_code(&self, operation: Operation, stored: Option<u16>) -> Option<u8> {
        match (operation, stored) {
            (_, Some(_)) if !self.accepts_present => Some(code::PRECONDITION_FAILED),
            (_, None) if !self.accepts_absent => Some(code::PRECONDITION_FAILED),
            (Operation::Create, _) | (Operation::Store(_), None) => None,
            (_, None) => Some(code::NOT_FOUND),
            (_, Some(stored)) if !self.accepts_format(stored) => Some(code::NOT_ACCEPTABLE),
            (_, Some(stored)) => {
                self.format.is_some_and(|format| format != stored && format != LINK_FORMAT).then_some(code::BAD_REQUEST)
            }
        }
    }

    /// Returns whether the response may have this content format. Only the response to a GET has content.
    pub fn accepts_format(&self, format: u16) -> bool {
        self.header.code != code::GET || self.accept.is_none_or(|wanted| wanted == format)
    }

    pub fn wants_later_block(&self) -> bool {
        self.header.code == code::GET && self.block2.is_some_and(|block| block.number > 0)
    }

    pub fn payload_bytes_max(&self, zone: &Zone) -> usize {
        packet_bytes_max(zone).saturating_sub(PUBLISH_OVERHEAD + self.resource.topic.len())
    }

    /// Reads the payload `<name>;ct=42`, and returns the name and the format of the new topic.
    pub fn parse_link_payload(&self, zone: &Zone) -> Option<(String, u16)> {
        let (name, format) = str::from_utf8(&self.payload).ok()?.trim().strip_prefix('<')?.split_once(">;ct=")?;
        let topic =
            format!("{}/{}", self.resource.topic, String::from_utf8(config::percent::decode_strict(name)?).ok()?);
        let is_valid = !name.is_empty() && !name.contains('/') && is_valid_ps_topic(&topic, zone);
        is_valid.then_some((topic, format.trim_matches('"').parse().ok()?))
    }

    /// Builds a response without content. The response depends only on the code, so a duplicate request gets the same one.
    pub fn response(&self, code: u8, zone: &Zone) -> Message {
        let block1 = self.block1.filter(|_| code::is_success(code));
        let response = self.header.response(code).with_block(CoapOption::Block1, block1);
        match code {
            code::TOO_LARGE => {
                response.with_number(CoapOption::Size1, u32::try_from(self.payload_bytes_max(zone)).ok())
            }
            code::CREATED => {
                let topic = match self.format {
                    Some(LINK_FORMAT) => self.parse_link_payload(zone).map(|(topic, _)| topic),
                    _ => Some(self.resource.topic.to_string()),
                };
                // The whole path is one option, as in 4.4, and an option of this kind has at most 255 bytes.
                match topic.map(|topic| format!("/ps/{topic}")).filter(|path| path.len() <= 255) {
                    Some(path) => response.with_option(CoapOption::LocationPath, path.as_bytes()),
                    None => response,
                }
            }
            _ => response,
        }
    }
}

/// The path of a request.
#[derive(Clone, PartialEq, Eq)]
pub struct Resource {
    pub root: Root,
    pub topic: Box<str>,
}

/// The first segment of a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Root {
    Mqtt,
    Ps,
}

impl Resource {
    /// Parses the path, or returns the error response code. As in EMQ X 4.4, empty segments at the end are ignored.
    pub fn from_message(message: &Message) -> Result<Resource, u8> {
        let mut segments = message.option_values(CoapOption::UriPath);
        let root = match segments.next() {
            Some(b"mqtt") => Root::Mqtt,
            Some(b"ps") => Root::Ps,
            _ => return Err(code::NOT_FOUND),
        };
        let mut levels: Vec<&[u8]> = segments.collect();
        while levels.pop_if(|level| level.is_empty()).is_some() {}
        let topic = String::from_utf8(levels.join(&b'/')).map_err(|_| code::BAD_REQUEST)?;
        Ok(Resource { root, topic: topic.into() })
    }
}

/// Reads the query parameters `c` (client id), `u` (user name) and `p` (password). The last of each counts; others are
/// ignored.
pub fn parse_login(message: &Message) -> Option<Login<'_>> {
    let word =
        |name: &[u8; 2]| message.option_values(CoapOption::UriQuery).filter_map(|word| word.strip_prefix(name)).last();
    let client_id = str::from_utf8(word(b"c=")?).ok()?;
    let username = word(b"u=").map(str::from_utf8).transpose().ok()?;
    Some(Login { client_id, username, password: word(b"p="), version: "1", ..Login::default() })
}

/// Returns whether the broker accepts a packet with this text as its topic.
fn is_acceptable_topic(topic: &str, zone: &Zone) -> bool {
    topic.len() + 2 * PUBLISH_OVERHEAD <= packet_bytes_max(zone) && !topic::has_discouraged_characters(topic)
}

/// Validates a topic under `/ps`. The topic also serves as a subscription filter, so a prefix such as `$share/` is refused:
/// it would make the ACL check a different topic.
fn is_valid_ps_topic(topic: &str, zone: &Zone) -> bool {
    is_acceptable_topic(topic, zone)
        && topic::valid_name(topic, zone.max_topic_levels)
        && ParsedFilter::parse(topic, None).is_some_and(|parsed| parsed.filter() == topic)
}
