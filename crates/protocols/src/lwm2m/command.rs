//! The JSON commands of applications, and the CoAP requests that they become.
#![deny(clippy::indexing_slicing)]

use std::collections::BTreeMap;
use std::fmt;

use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::content::value::{ResourceType, Value};
use super::content::{Format, link};
use super::path::{Path, segments};
use crate::coap::code::{DELETE, FETCH, GET, IPATCH, POST, PUT};

/// Maximum length of a Uri-Path or Uri-Query option (RFC 7252, 5.10).
const OPTION_BYTES_MAX: usize = 255;
/// The notification attributes, in the alphabetical order in which 4.4 sends them.
const ATTRIBUTES: [&str; 7] = ["epmax", "epmin", "gt", "lt", "pmax", "pmin", "st"];

/// The parts of a command that are needed to report the device's answers to the application.
#[derive(Debug, Clone, PartialEq)]
pub struct Command {
    pub(super) kind: &'static CommandKind,
    path: Box<str>,
    /// The application's own JSON fields, verbatim, each followed by a comma.
    pub(super) own_fields: Box<str>,
    /// The length of `own_fields` without a trailing `seqNum`, for which each notification has its own value.
    pub(super) notified_bytes: usize,
    /// The JSON of `data`.
    pub(super) data: Box<str>,
}

/// A CoAP request without its token and message id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Request {
    /// The code of the method.
    pub method: u8,
    /// The Uri-Path options, without the alternate path of the device.
    pub path: Vec<String>,
    /// The Uri-Query options.
    pub query: Vec<String>,
    /// The Content-Format option.
    pub format: Option<u16>,
    /// The Accept option.
    pub accept: Option<u16>,
    /// The Observe option.
    pub observe: Option<u32>,
    /// The whole payload, which may need several blocks.
    pub payload: Vec<u8>,
}

/// The reason why a command is refused. It quotes no value, because a value may be a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidCommand(String);

/// A `msgType` of commands.
#[derive(Debug, PartialEq)]
pub(super) struct CommandKind {
    name: &'static str,
    pub operation: Operation,
    observe: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Operation {
    Read,
    Discover,
    Write,
    WriteAttributes,
    Execute,
    Create,
    Delete,
    ReadComposite,
    WriteComposite,
}

const KINDS: &[CommandKind] = &[
    CommandKind { name: "read", operation: Operation::Read, observe: None },
    CommandKind { name: "observe", operation: Operation::Read, observe: Some(0) },
    CommandKind { name: "cancel-observe", operation: Operation::Read, observe: Some(1) },
    CommandKind { name: "discover", operation: Operation::Discover, observe: None },
    CommandKind { name: "write", operation: Operation::Write, observe: None },
    CommandKind { name: "write-attr", operation: Operation::WriteAttributes, observe: None },
    CommandKind { name: "execute", operation: Operation::Execute, observe: None },
    CommandKind { name: "create", operation: Operation::Create, observe: None },
    CommandKind { name: "delete", operation: Operation::Delete, observe: None },
    CommandKind { name: "read-composite", operation: Operation::ReadComposite, observe: None },
    CommandKind { name: "observe-composite", operation: Operation::ReadComposite, observe: Some(0) },
    CommandKind { name: "cancel-observe-composite", operation: Operation::ReadComposite, observe: Some(1) },
    CommandKind { name: "write-composite", operation: Operation::WriteComposite, observe: None },
];

impl Command {
    /// Reads the payload of an MQTT message.
    pub fn parse(json: &[u8]) -> Result<(Command, Request), InvalidCommand> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let mut fields = serde_json::from_slice(json).map(RawJsonFields).map_err(|error| {
            InvalidCommand(format!("not a JSON object (line {}, column {})", error.line(), error.column()))
        })?;
        let name = fields.required_text("msgType")?;
        let kind = KINDS.iter().find(|kind| kind.name == name).ok_or("msgType is unknown")?;
        fields.0.remove("msgType");
        let data_json = fields.0.remove("data").ok_or("data is missing")?.get();
        let data = CommandData {
            fields: serde_json::from_str(data_json).map(RawJsonFields).map_err(|_| "data must be an object")?,
            is_hex: kind.operation != Operation::Create
                && fields.required_text("encoding").is_ok_and(|name| name == "hex"),
        };
        let request = Request { observe: kind.observe, ..data.build_request(kind.operation)? };
        let path = data.reported_path(kind.operation)?.into();
        let member = |(key, value): (String, &RawValue)| format!("{}:{value},", Json::String(key));
        let sequence = fields.0.remove_entry("seqNum").map(member).unwrap_or_default();
        let others: String = fields.0.into_iter().map(member).collect();
        let (notified_bytes, own_fields) = (others.len(), (others + &sequence).into());
        Ok((Command { kind, path, own_fields, notified_bytes, data: data_json.into() }, request))
    }

    /// Returns the `observe` command that `lwm2m.auto_observe` sends for a path.
    pub fn observe(path: &str) -> Result<(Command, Request), InvalidCommand> {
        Command::parse(json!({"msgType": "observe", "data": {"path": path}}).to_string().as_bytes())
    }

    /// Returns JSON from which [`Command::parse`] rebuilds this command.
    pub fn json(&self) -> String {
        ["{", &self.own_fields, r#""msgType":""#, self.kind.name, r#"","data":"#, &self.data, "}"].concat()
    }

    /// The `msgType`.
    pub fn msg_type(&self) -> &'static str {
        self.kind.name
    }

    /// The `reqPath` of the answers: `path` or `basePath` as given, or the sorted `paths` with commas.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Whether the command starts an observation.
    pub fn starts_observation(&self) -> bool {
        self.kind.observe == Some(0)
    }

    /// Whether the command ends an observation.
    pub fn cancels_observation(&self) -> bool {
        self.kind.observe == Some(1)
    }

    /// Whether both commands are about the same observation.
    pub fn has_same_target(&self, other: &Command) -> bool {
        self.kind.operation == other.kind.operation && segments(&self.path).eq(segments(&other.path))
    }

    /// The number of bytes that the command uses on the heap.
    pub fn bytes(&self) -> usize {
        self.path.len() + self.own_fields.len() + self.data.len()
    }
}

/// The `data` of a command.
struct CommandData<'a> {
    fields: RawJsonFields<'a>,
    /// True if each value is written in hexadecimal digits.
    is_hex: bool,
}

impl CommandData<'_> {
    fn build_request(&self, operation: Operation) -> Result<Request, InvalidCommand> {
        let to_path = |method| Request::new(method, &self.fields.required_text("path")?);
        Ok(match operation {
            Operation::Read => Request { accept: self.format()?.map(|format| format as u16), ..to_path(GET)? },
            Operation::Discover => Request { accept: Some(link::FORMAT), ..to_path(GET)? },
            Operation::Write => self.build_write_request()?,
            Operation::WriteAttributes => Request { query: self.attribute_query()?, ..to_path(PUT)? },
            Operation::Execute => {
                // EMQ X 4.4 treats the text `undefined` as no arguments.
                let arguments = self.fields.text("args")?.filter(|text| text != "undefined");
                to_path(POST)?.with_payload(Format::Text, arguments.unwrap_or_default().into())
            }
            Operation::Create => self.build_create_request()?,
            Operation::Delete => to_path(DELETE)?,
            Operation::ReadComposite => {
                let names: Vec<_> = self.paths()?.into_iter().map(|path| (path, Value::Absent)).collect();
                let request = self.composite_request(FETCH, &names)?;
                Request { accept: request.format, ..request }
            }
            Operation::WriteComposite => {
                self.composite_request(IPATCH, &self.parse_entries(self.base_path()?, &self.content()?)?)?
            }
        })
    }

    fn reported_path(&self, operation: Operation) -> Result<String, InvalidCommand> {
        if operation == Operation::ReadComposite {
            let mut paths = self.paths()?;
            paths.sort();
            return Ok(paths.iter().map(Path::to_string).collect::<Vec<_>>().join(","));
        }
        Ok(self.fields.text("path")?.or(self.fields.text("basePath")?).unwrap_or_else(|| "/".to_owned()))
    }

    fn build_write_request(&self) -> Result<Request, InvalidCommand> {
        let base = self.base_path()?;
        let (target, values) = match base.depth() {
            0 => {
                let (path, value) = self.parse_entry(base, &self.fields)?;
                (path, vec![(path, value)])
            }
            1 => return Err("the basePath of a write must name an object instance or a resource".into()),
            _ => match &*self.content()? {
                // As in EMQ X 4.4, a single entry is the value of the resource at `basePath`, whatever the entry's own path
                // is.
                [entry] if base.has_value() => (base, vec![(base, self.parse_value(entry)?)]),
                content => (base, self.parse_entries(base, content)?),
            },
        };
        let (method, format) = (if target.has_value() { PUT } else { POST }, self.format()?.unwrap_or(Format::Tlv));
        Ok(Request::new(method, &target.to_string())?.with_payload(format, format.write(target, &values)?))
    }

    fn build_create_request(&self) -> Result<Request, InvalidCommand> {
        let (target, content, format) = (self.base_path()?, self.content()?, self.format()?.unwrap_or(Format::Tlv));
        let is_resource_id =
            |entry: &RawJsonFields| entry.required_text("path").is_ok_and(|path| segments(&path).count() == 1);
        let base = match target.depth() {
            0 => return Err("the basePath of a create must name an object".into()),
            // The device chooses the instance id. TLV does not encode the base path, so any id will do here.
            1 if format == Format::Tlv && content.iter().all(is_resource_id) => join_path(target, "0")?,
            _ => target,
        };
        let payload = format.write(base, &self.parse_entries(base, &content)?)?;
        Ok(Request::new(POST, &target.to_string())?.with_payload(format, payload))
    }

    fn composite_request(&self, method: u8, values: &[(Path, Value)]) -> Result<Request, InvalidCommand> {
        let format = self.format()?.unwrap_or(Format::SenmlJson);
        if !format.is_senml() {
            return Err("the contentFormat of a composite command must be senml+json or senml+cbor".into());
        }
        Ok(Request::new(method, "/")?.with_payload(format, format.write(Path::default(), values)?))
    }

    fn attribute_query(&self) -> Result<Vec<String>, InvalidCommand> {
        let mut query = Vec::new();
        for name in ATTRIBUTES {
            match self.fields.text(name)? {
                None => {}
                // A name without a value removes the attribute.
                Some(value) if value.is_empty() => query.push(name.to_owned()),
                Some(value) if name.len() + value.len() < OPTION_BYTES_MAX => query.push(format!("{name}={value}")),
                Some(_) => return Err(InvalidCommand(format!("{name} is too long"))),
            }
        }
        Ok(query)
    }

    fn format(&self) -> Result<Option<Format>, InvalidCommand> {
        let unknown = "contentFormat must be text, opaque, tlv, json, cbor, senml+json or senml+cbor";
        Ok(self.fields.text("contentFormat")?.map(|name| Format::from_name(&name).ok_or(unknown)).transpose()?)
    }

    fn base_path(&self) -> Result<Path, InvalidCommand> {
        join_path(Path::default(), &self.fields.text("basePath")?.unwrap_or_default())
    }

    fn paths(&self) -> Result<Vec<Path>, InvalidCommand> {
        let paths: Vec<String> = serde_json::from_str(self.fields.json("paths")).unwrap_or_default();
        if paths.is_empty() {
            return Err("paths must be a list of one or more paths".into());
        }
        paths.iter().map(|path| join_path(Path::default(), path)).collect()
    }

    fn content(&self) -> Result<Vec<RawJsonFields<'_>>, InvalidCommand> {
        let entries = serde_json::from_str::<Vec<_>>(self.fields.json("content"));
        Ok(entries.map_err(|_| "content must be a list of objects")?.into_iter().map(RawJsonFields).collect())
    }

    fn parse_entries(&self, base: Path, content: &[RawJsonFields]) -> Result<Vec<(Path, Value)>, InvalidCommand> {
        let entry = |(entry, number)| {
            self.parse_entry(base, entry).map_err(|cause| InvalidCommand(format!("entry {number} of content: {cause}")))
        };
        content.iter().zip(1_usize..).map(entry).collect()
    }

    fn parse_entry(&self, base: Path, entry: &RawJsonFields) -> Result<(Path, Value), InvalidCommand> {
        let path = join_path(base, &entry.required_text("path")?)?;
        if !path.has_value() {
            return Err(InvalidCommand(format!("{path} is not the path of a resource")));
        }
        Ok((path, self.parse_value(entry)?))
    }

    fn parse_value(&self, entry: &RawJsonFields) -> Result<Value, InvalidCommand> {
        let data_type = ResourceType::from_name(&entry.required_text("type")?).ok_or("type is unknown")?;
        let mut text = entry.required_text("value")?;
        if self.is_hex {
            let bytes = from_hex(&text).ok_or("value must be hexadecimal digits")?;
            if data_type == ResourceType::String {
                return Ok(Value::from_string_bytes(&bytes));
            }
            text = String::from_utf8(bytes).map_err(|_| "hexadecimal bytes need the type String")?;
        }
        Value::parse(data_type, &text)
            .ok_or_else(|| InvalidCommand(format!("value is not a valid {}", data_type.name())))
    }
}

/// A JSON object with its values still as text, so that no number loses a digit.
struct RawJsonFields<'a>(BTreeMap<String, &'a RawValue>);

impl RawJsonFields<'_> {
    fn json(&self, name: &str) -> &str {
        self.0.get(name).map_or("null", |value| value.get())
    }

    /// Returns a string, a number or a Boolean as text.
    fn text(&self, name: &str) -> Result<Option<String>, InvalidCommand> {
        match self.json(name) {
            "null" => Ok(None),
            json if json.starts_with(['"', '[', '{']) => {
                serde_json::from_str(json).map_err(|_| InvalidCommand(format!("{name} must be a text or a number")))
            }
            json => Ok(Some(json.to_owned())),
        }
    }

    fn required_text(&self, name: &str) -> Result<String, InvalidCommand> {
        self.text(name)?.ok_or_else(|| InvalidCommand(format!("{name} is missing")))
    }
}

impl Request {
    /// Creates a request for a path. As in EMQ X 4.4, the segments of the path need not be numbers.
    fn new(method: u8, path: &str) -> Result<Request, InvalidCommand> {
        if path.len() > OPTION_BYTES_MAX || segments(path).count() > Path::DEPTH_MAX {
            return Err("a path has at most 4 segments and 255 bytes".into());
        }
        Ok(Request { method, path: segments(path).map(str::to_owned).collect(), ..Request::default() })
    }

    fn with_payload(self, format: Format, payload: Vec<u8>) -> Request {
        Request { format: Some(format as u16), payload, ..self }
    }
}

impl From<&str> for InvalidCommand {
    fn from(cause: &str) -> InvalidCommand {
        InvalidCommand(cause.to_owned())
    }
}

impl fmt::Display for InvalidCommand {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn join_path(base: Path, relative: &str) -> Result<Path, InvalidCommand> {
    Ok(base.join(relative).ok_or("a path, with its basePath, must be at most 4 numbers from 0 to 65535")?)
}

pub(super) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits: String = text.split_ascii_whitespace().collect();
    // As in 4.4, the first byte may lack its leading zero.
    hex::decode([&"0"[..digits.len() % 2], &digits].concat()).ok()
}
