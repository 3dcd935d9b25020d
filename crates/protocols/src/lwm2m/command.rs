//! The JSON commands of applications, and the CoAP requests that they become.
#![deny(clippy::indexing_slicing)]

use std::collections::BTreeMap;
use std::fmt;

use serde_json::value::RawValue;
use serde_json::{Value as Json, json};

use super::content::value::{Type, Value};
use super::content::{Format, link};
use super::path::{Path, segments};
use crate::coap::code::{DELETE, FETCH, GET, IPATCH, POST, PUT};

/// The limit of Uri-Path and Uri-Query (RFC 7252, 5.10).
const OPTION_BYTES_MAX: usize = 255;
/// The notification attributes, in the alphabetical order in which 4.4 sends them.
const ATTRIBUTES: [&str; 7] = ["epmax", "epmin", "gt", "lt", "pmax", "pmin", "st"];

/// The parts of a command that its uplinks need.
#[derive(Debug, Clone, PartialEq)]
pub struct Command {
    pub(super) kind: &'static Kind,
    path: Box<str>,
    /// The application's own fields as it wrote them, each followed by a comma.
    pub(super) own_fields: Box<str>,
    /// The length of `own_fields` without a final `seqNum`, which a notification replaces.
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
pub struct Invalid(String);

/// A `msgType` of commands.
#[derive(Debug, PartialEq)]
pub(super) struct Kind {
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

const KINDS: &[Kind] = &[
    Kind { name: "read", operation: Operation::Read, observe: None },
    Kind { name: "observe", operation: Operation::Read, observe: Some(0) },
    Kind { name: "cancel-observe", operation: Operation::Read, observe: Some(1) },
    Kind { name: "discover", operation: Operation::Discover, observe: None },
    Kind { name: "write", operation: Operation::Write, observe: None },
    Kind { name: "write-attr", operation: Operation::WriteAttributes, observe: None },
    Kind { name: "execute", operation: Operation::Execute, observe: None },
    Kind { name: "create", operation: Operation::Create, observe: None },
    Kind { name: "delete", operation: Operation::Delete, observe: None },
    Kind { name: "read-composite", operation: Operation::ReadComposite, observe: None },
    Kind { name: "observe-composite", operation: Operation::ReadComposite, observe: Some(0) },
    Kind { name: "cancel-observe-composite", operation: Operation::ReadComposite, observe: Some(1) },
    Kind { name: "write-composite", operation: Operation::WriteComposite, observe: None },
];

impl Command {
    /// Reads the payload of an MQTT message.
    pub fn parse(json: &[u8]) -> Result<(Command, Request), Invalid> {
        let json = json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json);
        let mut fields = serde_json::from_slice(json).map(Fields).map_err(|error| {
            Invalid(format!("not a JSON object (line {}, column {})", error.line(), error.column()))
        })?;
        let name = fields.required("msgType")?;
        let kind = KINDS.iter().find(|kind| kind.name == name).ok_or("msgType is unknown")?;
        fields.0.remove("msgType");
        let data_json = fields.0.remove("data").ok_or("data is missing")?.get();
        let data = Data {
            fields: serde_json::from_str(data_json).map(Fields).map_err(|_| "data must be an object")?,
            is_hex: kind.operation != Operation::Create
                && fields.required("encoding").is_ok_and(|name| name == "hex"),
        };
        let request = Request { observe: kind.observe, ..data.request(kind.operation)? };
        let path = data.reported_path(kind.operation)?.into();
        let member = |(key, value): (String, &RawValue)| format!("{}:{value},", Json::String(key));
        let sequence = fields.0.remove_entry("seqNum").map(member).unwrap_or_default();
        let others: String = fields.0.into_iter().map(member).collect();
        let (notified_bytes, own_fields) = (others.len(), (others + &sequence).into());
        Ok((Command { kind, path, own_fields, notified_bytes, data: data_json.into() }, request))
    }

    /// Returns the command that `lwm2m.auto_observe` stands for.
    pub fn observe(path: &str) -> Result<(Command, Request), Invalid> {
        Command::parse(json!({"msgType": "observe", "data": {"path": path}}).to_string().as_bytes())
    }

    /// The JSON from which [`Command::parse`] makes this command again.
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
    pub fn observes(&self) -> bool {
        self.kind.observe == Some(0)
    }

    /// Whether the command ends an observation.
    pub fn cancels(&self) -> bool {
        self.kind.observe == Some(1)
    }

    /// Whether both commands are about the same observation.
    pub fn same_target(&self, other: &Command) -> bool {
        self.kind.operation == other.kind.operation && segments(&self.path).eq(segments(&other.path))
    }

    /// The size on the heap.
    pub fn bytes(&self) -> usize {
        self.path.len() + self.own_fields.len() + self.data.len()
    }
}

/// The `data` of a command.
struct Data<'a> {
    fields: Fields<'a>,
    /// Each value is written in hexadecimal digits.
    is_hex: bool,
}

impl Data<'_> {
    fn request(&self, operation: Operation) -> Result<Request, Invalid> {
        let to_path = |method| Request::new(method, &self.fields.required("path")?);
        Ok(match operation {
            Operation::Read => {
                Request { accept: self.format()?.map(|format| format as u16), ..to_path(GET)? }
            }
            Operation::Discover => Request { accept: Some(link::FORMAT), ..to_path(GET)? },
            Operation::Write => self.write()?,
            Operation::WriteAttributes => Request { query: self.attributes()?, ..to_path(PUT)? },
            Operation::Execute => {
                // 4.4 takes the text `undefined` for no arguments.
                let arguments = self.fields.text("args")?.filter(|text| text != "undefined");
                to_path(POST)?.with(Format::Text, arguments.unwrap_or_default().into())
            }
            Operation::Create => self.create()?,
            Operation::Delete => to_path(DELETE)?,
            Operation::ReadComposite => {
                let names: Vec<_> = self.paths()?.into_iter().map(|path| (path, Value::Absent)).collect();
                let request = self.composite(FETCH, &names)?;
                Request { accept: request.format, ..request }
            }
            Operation::WriteComposite => {
                self.composite(IPATCH, &self.values(self.base()?, &self.content()?)?)?
            }
        })
    }

    fn reported_path(&self, operation: Operation) -> Result<String, Invalid> {
        if operation == Operation::ReadComposite {
            let mut paths = self.paths()?;
            paths.sort();
            return Ok(paths.iter().map(Path::to_string).collect::<Vec<_>>().join(","));
        }
        Ok(self.fields.text("path")?.or(self.fields.text("basePath")?).unwrap_or_else(|| "/".to_owned()))
    }

    fn write(&self) -> Result<Request, Invalid> {
        let base = self.base()?;
        let (target, values) = match base.depth() {
            0 => {
                let (path, value) = self.entry(base, &self.fields)?;
                (path, vec![(path, value)])
            }
            1 => return Err("the basePath of a write must name an object instance or a resource".into()),
            _ => match &*self.content()? {
                // As in 4.4, a lone entry is the value of the resource, whatever its own path is.
                [entry] if base.has_value() => (base, vec![(base, self.value(entry)?)]),
                content => (base, self.values(base, content)?),
            },
        };
        let (method, format) =
            (if target.has_value() { PUT } else { POST }, self.format()?.unwrap_or(Format::Tlv));
        Ok(Request::new(method, &target.to_string())?.with(format, format.write(target, &values)?))
    }

    fn create(&self) -> Result<Request, Invalid> {
        let (target, content, format) =
            (self.base()?, self.content()?, self.format()?.unwrap_or(Format::Tlv));
        let is_resource_id =
            |entry: &Fields| entry.required("path").is_ok_and(|path| segments(&path).count() == 1);
        let base = match target.depth() {
            0 => return Err("the basePath of a create must name an object".into()),
            // The device chooses the id of the instance. TLV leaves out the base, so any id serves here.
            1 if format == Format::Tlv && content.iter().all(is_resource_id) => below(target, "0")?,
            _ => target,
        };
        let payload = format.write(base, &self.values(base, &content)?)?;
        Ok(Request::new(POST, &target.to_string())?.with(format, payload))
    }

    fn composite(&self, method: u8, values: &[(Path, Value)]) -> Result<Request, Invalid> {
        let format = self.format()?.unwrap_or(Format::SenmlJson);
        if !format.is_senml() {
            return Err("the contentFormat of a composite command must be senml+json or senml+cbor".into());
        }
        Ok(Request::new(method, "/")?.with(format, format.write(Path::default(), values)?))
    }

    fn attributes(&self) -> Result<Vec<String>, Invalid> {
        let mut query = Vec::new();
        for name in ATTRIBUTES {
            match self.fields.text(name)? {
                None => {}
                // A name without a value removes the attribute.
                Some(value) if value.is_empty() => query.push(name.to_owned()),
                Some(value) if name.len() + value.len() < OPTION_BYTES_MAX => {
                    query.push(format!("{name}={value}"))
                }
                Some(_) => return Err(Invalid(format!("{name} is too long"))),
            }
        }
        Ok(query)
    }

    fn format(&self) -> Result<Option<Format>, Invalid> {
        let unknown = "contentFormat must be text, opaque, tlv, json, cbor, senml+json or senml+cbor";
        Ok(self.fields.text("contentFormat")?.map(|name| Format::named(&name).ok_or(unknown)).transpose()?)
    }

    fn base(&self) -> Result<Path, Invalid> {
        below(Path::default(), &self.fields.text("basePath")?.unwrap_or_default())
    }

    fn paths(&self) -> Result<Vec<Path>, Invalid> {
        let paths: Vec<String> = serde_json::from_str(self.fields.json("paths")).unwrap_or_default();
        if paths.is_empty() {
            return Err("paths must be a list of one or more paths".into());
        }
        paths.iter().map(|path| below(Path::default(), path)).collect()
    }

    fn content(&self) -> Result<Vec<Fields<'_>>, Invalid> {
        let entries = serde_json::from_str::<Vec<_>>(self.fields.json("content"));
        Ok(entries.map_err(|_| "content must be a list of objects")?.into_iter().map(Fields).collect())
    }

    fn values(&self, base: Path, content: &[Fields]) -> Result<Vec<(Path, Value)>, Invalid> {
        let entry = |(entry, number)| {
            self.entry(base, entry).map_err(|cause| Invalid(format!("entry {number} of content: {cause}")))
        };
        content.iter().zip(1_usize..).map(entry).collect()
    }

    fn entry(&self, base: Path, entry: &Fields) -> Result<(Path, Value), Invalid> {
        let path = below(base, &entry.required("path")?)?;
        if !path.has_value() {
            return Err(Invalid(format!("{path} is not the path of a resource")));
        }
        Ok((path, self.value(entry)?))
    }

    fn value(&self, entry: &Fields) -> Result<Value, Invalid> {
        let data_type = Type::named(&entry.required("type")?).ok_or("type is unknown")?;
        let mut text = entry.required("value")?;
        if self.is_hex {
            let bytes = from_hex(&text).ok_or("value must be hexadecimal digits")?;
            if data_type == Type::String {
                return Ok(Value::string(&bytes));
            }
            text = String::from_utf8(bytes).map_err(|_| "hexadecimal bytes need the type String")?;
        }
        Value::parse(data_type, &text)
            .ok_or_else(|| Invalid(format!("value is not a valid {}", data_type.name())))
    }
}

/// A JSON object with its values still as text, so that no number loses a digit.
struct Fields<'a>(BTreeMap<String, &'a RawValue>);

impl Fields<'_> {
    fn json(&self, name: &str) -> &str {
        self.0.get(name).map_or("null", |value| value.get())
    }

    /// Returns a string, a number or a Boolean as text.
    fn text(&self, name: &str) -> Result<Option<String>, Invalid> {
        match self.json(name) {
            "null" => Ok(None),
            json if json.starts_with(['"', '[', '{']) => {
                serde_json::from_str(json).map_err(|_| Invalid(format!("{name} must be a text or a number")))
            }
            json => Ok(Some(json.to_owned())),
        }
    }

    fn required(&self, name: &str) -> Result<String, Invalid> {
        self.text(name)?.ok_or_else(|| Invalid(format!("{name} is missing")))
    }
}

impl Request {
    /// As in 4.4, the segments need not be numbers.
    fn new(method: u8, path: &str) -> Result<Request, Invalid> {
        if path.len() > OPTION_BYTES_MAX || segments(path).count() > Path::DEPTH_MAX {
            return Err("a path has at most 4 segments and 255 bytes".into());
        }
        Ok(Request { method, path: segments(path).map(str::to_owned).collect(), ..Request::default() })
    }

    fn with(self, format: Format, payload: Vec<u8>) -> Request {
        Request { format: Some(format as u16), payload, ..self }
    }
}

impl From<&str> for Invalid {
    fn from(cause: &str) -> Invalid {
        Invalid(cause.to_owned())
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn below(base: Path, relative: &str) -> Result<Path, Invalid> {
    Ok(base.join(relative).ok_or("a path, with its basePath, must be at most 4 numbers from 0 to 65535")?)
}

pub(super) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|c| !c.is_ascii_whitespace()).map(|c| Some(c.to_digit(16)? as u8));
    let digits: Vec<u8> = digits.collect::<Option<_>>()?;
    // As in 4.4, the first byte may lack its leading zero.
    let (first, pairs) = digits.as_rchunks();
    Some(first.iter().copied().chain(pairs.iter().map(|[high, low]| high << 4 | low)).collect())
}
