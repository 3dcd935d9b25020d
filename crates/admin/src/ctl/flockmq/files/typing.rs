//! Gives the texts of a YAML tree the types that the schema of the manifest names, and reads the secrets that it refers to.
//!
//! No message quotes a value, as it may be a secret.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::LazyLock;

use config::cluster_values::{self, exists, normalize_boolean_word};
use config::secrets::{HIDDEN, is_secret, is_secret_name};
use config::text_file::{self, Comments};
use integration::defaults::{action_fields, resource_fields};
use integration::form::{Field, FieldKind};
use management::manifest::entries::Manifest;
use management::manifest::owners::Section;
use management::manifest::secrets::{self, LITERAL, Verdict};
use serde_json::{Map, Value, json};

use super::yaml::{Content, LineFault, NO_TEMPLATES, Node};
use crate::ctl::proto_files;

/// The endings of a field that names the place of a secret.
const SOURCES: [&str; 2] = ["_env", "_file"];
/// `NAME_env: {value: TEXT}` is a parameter or header whose own name has such an ending.
pub const PLAIN: &str = "value";
/// The field of a schema that names a `.proto` file, in place of the texts of its files.
const PROTOBUF: &str = "protobuf";
const SECRET_BYTES_MAX: usize = 512 << 10;
/// Maximum size of all secrets from variables and files.
const SECRETS_BYTES_MAX: usize = 32 << 20;
/// Takes the place of a password that is not read.
const STAND_IN: &str = "Stand-in-0123456789";
pub(super) const TIMES: [&str; 2] = ["until", "expired"];

static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let mut schema = json!(schemars::schema_for!(Manifest));
    let name = "The name of the set. The default is that of its file or directory.";
    schema["properties"]["name"] = json!({"type": "string", "description": name});
    schema["properties"]["$schema"] = json!({"type": "string"});
    schema["$defs"]["TenantLimits"]["additionalProperties"] = false.into();
    schema
});

/// Returns the schema for editors. It also has the forms that only files may use.
pub fn published_schema() -> Value {
    let mut schema = SCHEMA.clone();
    schema["properties"]["settings"]["additionalProperties"] =
        json!({"type": ["string", "number", "boolean", "array", "object"]});
    schema["patternProperties"] = json!({"^x-": {"description": "It is ignored, and can hold anchors."}});
    schema["$defs"]["SchemaEntry"]["properties"][PROTOBUF] =
        json!({"type": "string", "description": "A .proto file, from this file's directory. It gives `files`."});
    let definitions = schema["$defs"].as_object_mut().into_iter().flat_map(Map::values_mut);
    for fields in definitions.filter_map(|it| it.get_mut("properties")?.as_object_mut()) {
        for (name, mut field) in fields.clone() {
            if field["writeOnly"] == true {
                fields.insert(
                    format!("{name}_env"),
                    json!({"type": "string", "description": format!("The variable with the {name}.")}),
                );
                fields.insert(format!("{name}_file"), json!({"type": "string", "description": format!("The file with the {name}, from this file's directory.")}));
                field["type"] = json!(["string", "number", "boolean", "object"]);
                field["propertyNames"] = json!({"enum": [LITERAL, "literal_env", "literal_file"]});
            } else if TIMES.contains(&&*name) || name.contains("byte") {
                field["type"] = json!(["integer", "string", "null"]);
            } else if name == "qos" {
                field["type"] = json!(["array", "integer"]);
            }
            fields.insert(name, field);
        }
    }
    schema
}

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Secrets {
    #[default]
    Read,
    /// Each secret from a variable or file is a mask.
    Skip,
}

/// The check of a text from a variable or file.
type Check<'a> = &'a dyn Fn(&str) -> Verdict;

/// The way in which a variable or file is read.
#[derive(Clone, Copy)]
enum Shape<'a> {
    /// One line or a key in PEM, without the line ends behind it.
    Secret(Check<'a>),
    /// Any text, without its last line end.
    Literal,
    /// A certificate or key that the node stores as a file.
    Upload,
}

#[derive(Default)]
pub struct Reader {
    mode: Secrets,
    /// The directory of the present file.
    pub directory: PathBuf,
    pub faults: Vec<LineFault>,
    /// See [`super::Files::conceal`].
    pub secrets: BTreeSet<String>,
    secret_bytes: usize,
    /// The parameters and headers of the present resource or rule that have come from a variable or file.
    concealed: Vec<Value>,
}

impl Reader {
    pub fn new(mode: Secrets) -> Reader {
        Reader { mode, ..Reader::default() }
    }

    pub fn refuse(&mut self, line: u32, message: impl Into<String>) -> Value {
        self.faults.extend((self.faults.len() < super::FAULTS_MAX).then(|| (line, message.into())));
        Value::Null
    }

    /// Reads all of a document but its settings and entries.
    pub fn read_document(&mut self, document: &Node) -> Value {
        self.read("the file", document.line, document, &SCHEMA)
    }

    pub fn read_entry(&mut self, section: Section, node: &Node) -> Value {
        let schema = &SCHEMA["properties"][json!(section).as_str().unwrap_or_default()];
        self.read("an entry", node.line, node, &schema["items"])
    }

    /// Returns `null` after a mistake, and for a list or map that is left empty.
    fn read(&mut self, name: &str, line: u32, node: &Node, schema: &Value) -> Value {
        let schema = resolve(schema);
        let kind = schema["type"].as_str().or(schema["type"][0].as_str()).unwrap_or("string");
        match (kind, &node.content) {
            ("array" | "object", _) if node.is_null() && name != "an entry" && name != "qos" => Value::Null,
            (_, Content::Plain(text)) if &**text == "null" && may_be_null(name, kind, schema) => Value::Null,
            ("object", Content::Map(_)) if schema["properties"].is_object() => self.read_fields(node, schema),
            ("object", Content::Map(_)) if name == "settings" => Value::Null,
            ("array", Content::List(_)) if Section::parse(name).is_some() => Value::Null,
            ("object", Content::Map(_)) => self.read_parameters(node, true),
            ("object", _) => self.refuse(line, format!("{name} must have fields, as in `name: value`")),
            ("array", Content::List(items)) => {
                let name = if name == "qos" { name } else { "an entry" };
                items.iter().map(|item| self.read(name, item.line, item, &schema["items"])).collect()
            }
            ("array", _) if name == "qos" => json!([self.read(name, line, node, &schema["items"])]),
            ("array", _) => self.refuse(line, format!("{name} must be a list, whose entries begin with `- `")),
            // A variable of a template may have been empty. Without its tenant or name, an entry would have more rights.
            _ if node.is_null() => {
                self.refuse(line, format!("{name} has no value; write one. An empty text, ~ and null need quotes"))
            }
            (_, Content::Plain(text) | Content::Quoted(text)) => {
                read_scalar(name, kind, text, schema).unwrap_or_else(|why| self.refuse(line, format!("{name}{why}")))
            }
            _ => self
                .refuse(line, format!("{name} must be a single value; a text that begins with {{ or [ needs quotes")),
        }
    }

    fn read_fields(&mut self, node: &Node, schema: &Value) -> Value {
        let (known, mut fields, faults) = (&schema["properties"], Map::new(), self.faults.len());
        let is_document = known["settings"].is_object();
        for (key, line, value) in node.fields().filter(|(key, ..)| !is_document || !key.starts_with("x-")) {
            let (name, value) = match split_source(key).filter(|(name, _)| known[name]["writeOnly"] == true) {
                Some((name, source)) => match self.read_secret(source, line, value, Shape::Secret(&secrets::check)) {
                    // A mask would make the entry count as a stored one, whose name is not checked.
                    _ if self.mode == Secrets::Skip && name != "password_hash" => (name, STAND_IN.into()),
                    secret => (name, secret),
                },
                None if known[key]["writeOnly"] == true && matches!(value.content, Content::Map(_)) => {
                    (key, self.read_literal(line, value).unwrap_or_else(|| self.refuse(line, NO_TEMPLATES)))
                }
                None if known[key].is_object() => (key, self.read(key, line, value, &known[key])),
                None if key == PROTOBUF && known["files"].is_object() => ("files", self.read_proto_files(line, value)),
                None => (key, self.refuse(line, unknown_field(key, value, known))),
            };
            if !value.is_null() && fields.insert(name.to_owned(), value).is_some() {
                self.refuse(line, format!("{name} is given twice"));
            }
        }
        // Without its name, an ACL rule would be one for everybody.
        let names = ["username", "clientid"].map(|name| (node.field(name).is_some(), fields.contains_key(name)));
        if matches!(names, [(true, false), (_, false)] | [(_, false), (true, false)]) && self.faults.len() == faults {
            self.refuse(node.line, "username and clientid have no value; give one, or leave both out");
        }
        let kind = |name: &str| node.field(name).and_then(Node::text).unwrap_or_default();
        fields.get_mut("config").into_iter().for_each(|it| retype(it, resource_fields(kind("type"))));
        fields.get_mut("params").into_iter().for_each(|it| retype(it, &action_fields(kind("name"))));
        if known["concealed"].is_object() && !self.concealed.is_empty() {
            let named = fields.entry("concealed").or_insert(json!([])).as_array_mut();
            named.into_iter().for_each(|all| all.append(&mut self.concealed));
        }
        let mut required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
        if let Some(name) = required.find(|name| !fields.contains_key(*name)).filter(|_| self.faults.len() == faults) {
            let choices = choices(resolve(&known[name])).join(", ");
            self.refuse(
                node.line,
                format!("{name} is missing{}{choices}", if choices.is_empty() { "" } else { "; it is one of " }),
            );
        }
        fields.into()
    }

    fn read_proto_files(&mut self, line: u32, path: &Node) -> Value {
        let files = proto_files::read(&self.directory.join(path.text().unwrap_or_default()));
        files.map_or_else(|why| self.refuse(line, why), |files| json!(files))
    }

    /// Returns the key and the value of a setting.
    pub fn read_setting<'a>(&mut self, key: &'a str, line: u32, node: &Node) -> (&'a str, Value) {
        // Any name is valid for a header, also one with such an ending.
        let has_source = !exists(key) || key.contains(".headers.");
        if let Some((key, source)) = split_source(key).filter(|(name, _)| has_source && exists(name)) {
            let secret = self.read_secret(source, line, node, Shape::Secret(&|text| secrets::check_setting(key, text)));
            return (key, self.conceal(secret));
        }
        let fits = |text: &str| cluster_values::check(key, normalize_boolean_word(key, text)).is_ok();
        let value = match &node.content {
            Content::Map(_) => self.read_literal(line, node).unwrap_or_else(|| {
                let why = "a setting is one line, such as `zone.external.max_inflight: 64`";
                self.refuse(line, if exists(key) && is_secret(key) { NO_TEMPLATES } else { why })
            }),
            Content::List(items) => match items.iter().map(|it| it.text()).collect::<Option<Vec<_>>>() {
                Some(items) => items.join(",").into(),
                None => self.refuse(line, format!("{key} must be a list of texts")),
            },
            _ if node.is_null() && !exists(key) => self.refuse(line, NO_VALUE),
            Content::Plain(text)
                if let Some(plain) = flag_or_number(text).filter(|it| !fits(text) && fits(&it.to_string())) =>
            {
                plain.to_string().into()
            }
            _ => self.read(key, line, node, &json!({})),
        };
        (key, value)
    }

    /// Reads the parameters of a resource or action. The node takes a number or flag also as a text, and the reverse.
    fn read_parameters(&mut self, node: &Node, may_name_secrets: bool) -> Value {
        match &node.content {
            Content::Plain(text) => typed_without_loss(text).unwrap_or_else(|| text.as_ref().into()),
            Content::Quoted(text) => text.as_ref().into(),
            Content::List(items) => items.iter().map(|item| self.read_parameters(item, false)).collect(),
            Content::Map(_) => {
                let mut fields = Map::new();
                for (key, line, value) in node.fields() {
                    let (name, value) = match split_source(key).filter(|_| may_name_secrets) {
                        Some(_) if let Some(text) = value.field(PLAIN) => (key, self.read_parameters(text, false)),
                        Some((name, source)) => {
                            self.concealed.push(name.into());
                            (name, self.read_parameter_from(source, line, value, name))
                        }
                        None if key != "headers"
                            && let Some(literal) = self.read_literal(line, value) =>
                        {
                            self.concealed.extend(value.field(LITERAL).is_none().then(|| key.into()));
                            (key, literal)
                        }
                        None if is_secret_name(key) && value.fields().any(|(.., it)| it.is_null()) => {
                            (key, self.refuse(line, NO_TEMPLATES))
                        }
                        None if value.is_null() && value.text() != Some("null") => (key, self.refuse(line, NO_VALUE)),
                        None => (key, self.read_parameters(value, key == "headers")),
                    };
                    if fields.insert(name.to_owned(), value).is_some() {
                        self.refuse(line, format!("{name} is given twice"));
                    }
                }
                fields.into()
            }
        }
    }

    fn read_parameter_from(&mut self, source: &str, line: u32, node: &Node, name: &str) -> Value {
        if name.ends_with("file") {
            let filename = node.text().and_then(|path| path.rsplit('/').next());
            return json!({"file": self.read_secret(source, line, node, Shape::Upload), "filename": filename});
        }
        let secret = self.read_secret(source, line, node, Shape::Secret(&secrets::check_template));
        self.conceal(secret)
    }

    /// Reads the explicit form of a secret; `None` if the node is something else.
    fn read_literal(&mut self, line: u32, node: &Node) -> Option<Value> {
        let (key, _, value) = node.fields().next().filter(|_| node.fields().count() == 1)?;
        let text = match split_source(key) {
            Some((LITERAL, source)) => {
                let secret = self.read_secret(source, line, value, Shape::Literal);
                self.conceal(secret)
            }
            _ if key == LITERAL => self.read(key, line, value, &json!({})),
            _ => return None,
        };
        Some(json!({LITERAL: text}))
    }

    fn conceal(&mut self, secret: Value) -> Value {
        self.secrets.extend(secret.as_str().filter(|_| self.mode == Secrets::Read).map(str::to_owned));
        secret
    }

    /// Reads the variable or file that `node` names.
    fn read_secret(&mut self, source: &str, line: u32, node: &Node, shape: Shape<'_>) -> Value {
        let is_variable = |name: &&str| name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        let Some(name) = node.text().filter(|name| !name.is_empty() && (source == "_file" || is_variable(name))) else {
            return self.refuse(line, "it needs the name of a file, or that of a variable without $");
        };
        let (place, text) = match source {
            _ if self.mode == Secrets::Skip || self.secret_bytes > SECRETS_BYTES_MAX => return HIDDEN.into(),
            "_env" => (format!("the variable {name}"), std::env::var(name).map_err(|_| "it is not set".to_owned())),
            _ => (
                format!("the file {}", self.directory.join(name).display()),
                read_secret_file(&self.directory.join(name)),
            ),
        };
        let text = match text {
            Ok(text) => text,
            Err(why) => return self.refuse(line, format!("{place}: {why}")),
        };
        self.secret_bytes += text.len();
        let (text, verdict) = match shape {
            Shape::Secret(check) => (text.trim_end_matches(['\r', '\n']), check(text.trim_end_matches(['\r', '\n']))),
            Shape::Literal => (text.strip_suffix('\n').unwrap_or(&text), Ok(())),
            Shape::Upload => (&*text, secrets::check(text.trim())),
        };
        let why = match verdict {
            _ if self.secret_bytes > SECRETS_BYTES_MAX => {
                format!("with {place} the secrets have over {} MB", SECRETS_BYTES_MAX >> 20)
            }
            Err(fault) => format!(
                "the text of {place} {fault}. NAME_env and NAME_file need the plain secret. If it really is this text, write \
                 NAME: {{{LITERAL}{source}: {name}}}"
            ),
            Ok(()) if text.is_empty() => format!("{place} is empty"),
            Ok(()) if matches!(shape, Shape::Secret(_)) && text.contains('\n') && !text.starts_with("-----BEGIN") => {
                format!("{place} has several lines")
            }
            Ok(()) => return text.into(),
        };
        self.refuse(line, why)
    }
}

fn read_secret_file(path: &std::path::Path) -> Result<String, String> {
    let bytes = super::read_bytes(path, SECRET_BYTES_MAX)?.ok_or("it is too large")?;
    text_file::decode(&bytes, Comments::None)
        .map_err(|_| "it is encrypted, or no text in UTF-8. NAME_file and NAME_env need the plain secret".to_owned())
}

const NO_VALUE: &str = "a field has no value. A space must follow its colon, and a text with a comma needs quotes";

/// Follows references, and the choice between a type and `null`.
fn resolve(schema: &Value) -> &Value {
    match (schema["$ref"].as_str().and_then(|path| SCHEMA.pointer(&path[1..])), &schema["anyOf"][0]) {
        (Some(named), _) => resolve(named),
        (None, Value::Null) => schema,
        (None, first) => resolve(first),
    }
}

fn choices(schema: &Value) -> Vec<&str> {
    let own = schema["enum"].as_array().into_iter().flatten().chain([&schema["const"]]).filter_map(Value::as_str);
    own.chain(schema["oneOf"].as_array().into_iter().flatten().flat_map(choices)).collect()
}

/// True if an explicit `null` leaves a field out. For a secret it may be meant as a text.
fn may_be_null(name: &str, kind: &str, schema: &Value) -> bool {
    let is_optional = schema["type"][1] == "null" || name == "dialect";
    (is_optional && schema["writeOnly"] != true) || (kind == "integer" && name != "qos")
}

/// Reads the spellings of YAML and JSON that the node lacks, such as `True` and `5000.0`.
fn flag_or_number(text: &str) -> Option<Value> {
    let is_among = |words: [&str; 3]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    let whole = || text.parse::<f64>().ok().filter(|it| it.fract() == 0.0 && (0.0..9e15).contains(it));
    match text.parse::<u64>().ok().or_else(|| Some(whole()? as u64)) {
        Some(number) => Some(number.into()),
        None if is_among(["true", "yes", "on"]) => Some(true.into()),
        None => is_among(["false", "no", "off"]).then_some(false.into()),
    }
}

/// Converts the flags and numbers among the parameters of a resource or action.
fn retype(parameters: &mut Value, fields: &[Field]) {
    for field in fields.iter().filter(|field| matches!(field.kind, FieldKind::Flag | FieldKind::Number(..))) {
        let Some(value) = parameters.get_mut(field.name) else { continue };
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        *value = flag_or_number(&text).unwrap_or_else(|| value.take());
    }
}

pub fn split_source(key: &str) -> Option<(&str, &str)> {
    SOURCES.into_iter().find_map(|source| Some((key.strip_suffix(source)?, source)))
}

/// The error continues the name of the field.
fn read_scalar(name: &str, kind: &str, text: &str, schema: &Value) -> Result<Value, String> {
    let must_be = |what: &str| format!(" must be {what}");
    let number = || flag_or_number(text).and_then(|it| it.as_u64());
    match kind {
        "boolean" => flag_or_number(text).filter(Value::is_boolean).ok_or_else(|| must_be("true or false")),
        "integer" if TIMES.contains(&name) => {
            let text = number().map_or_else(|| text.to_owned(), |number| number.to_string());
            platform::format::read_seconds(&text).map(Value::from).map_err(|why| format!(": {why}"))
        }
        "integer" if name.contains("byte") => {
            number().map_or_else(|| config::human::size(text), Ok).map(Value::from).map_err(|why| format!(": {why}"))
        }
        "integer" if name == "qos" => {
            number().filter(|qos| *qos <= 2).map(Value::from).ok_or_else(|| must_be("0, 1 or 2"))
        }
        "integer" => number().map(Value::from).ok_or_else(|| must_be("a whole number")),
        _ if let Some(bytes) = number().filter(|_| name.contains("byte")) => Ok(bytes.to_string().into()),
        _ => match choices(schema) {
            choices if choices.is_empty() || choices.contains(&text) => Ok(text.into()),
            choices => Err(must_be(&format!("one of {}", choices.join(", ")))),
        },
    }
}

/// Returns the number, flag or `null` that is written exactly like this text. So `007` and `1.10` stay texts.
pub fn typed_without_loss(text: &str) -> Option<Value> {
    let value = text.parse::<Value>().ok().filter(|it| it.is_number() || it.is_boolean() || it.is_null());
    value.filter(|value| value.to_string().as_str() == text)
}

fn unknown_field(key: &str, value: &Node, known: &Value) -> String {
    let names = || known.as_object().into_iter().flat_map(Map::keys).map(String::as_str).filter(|it| *it != "$schema");
    // Such a key may be a secret, or a part of one.
    if value.is_null() && !known["settings"].is_object() || key.contains(':') {
        return NO_VALUE.to_owned();
    }
    match config::nearest_word(&key.to_lowercase(), names()) {
        Some(meant) => format!("there is no field {key:.60}; did you mean {meant}?"),
        None => format!("there is no field {key:.60}; the fields are {}", Vec::from_iter(names()).join(", ")),
    }
}
