//! Gives the texts of a YAML tree the types that the schema of the manifest names, and reads the secrets that it refers to.
//!
//! No message quotes a value, as it may be a secret.

use std::path::PathBuf;
use std::sync::LazyLock;

use config::secrets::HIDDEN;
use management::manifest::entries::Manifest;
use serde_json::{Map, Value, json};

use super::yaml::{Content, LineFault, Node};
use crate::ctl::proto_files;

/// The endings of a field that names the place of a secret.
const SOURCES: [&str; 2] = ["_env", "_file"];
/// `NAME_env: {value: TEXT}` is a parameter or header whose own name has such an ending.
const PLAIN: &str = "value";
/// The field of a schema that names a `.proto` file, in place of the texts of its files.
const PROTOBUF: &str = "protobuf";
const SECRET_BYTES_MAX: u64 = 512 << 10;
const TIMES: [&str; 2] = ["until", "expired"];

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
        json!({"type": ["string", "number", "boolean", "array"]});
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
                field["type"] = json!(["string", "number", "boolean"]);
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

#[derive(Clone, Copy, PartialEq)]
pub enum Secrets {
    Read,
    /// Each secret from a variable or file is a mask.
    Skip,
}

pub struct Reader {
    mode: Secrets,
    /// The directory of the present file.
    pub directory: PathBuf,
    pub faults: Vec<LineFault>,
    /// See [`super::Files::conceal`].
    pub secrets: Vec<String>,
    /// The parameters and headers of the present resource or rule that have come from a variable or file.
    concealed: Vec<Value>,
}

impl Reader {
    pub fn new(mode: Secrets) -> Reader {
        Reader { mode, directory: PathBuf::new(), faults: Vec::new(), secrets: Vec::new(), concealed: Vec::new() }
    }

    pub fn refuse(&mut self, line: u32, message: impl Into<String>) -> Value {
        self.faults.extend((self.faults.len() < super::FAULTS_MAX).then(|| (line, message.into())));
        Value::Null
    }

    pub fn read_document(&mut self, document: &Node) -> Value {
        self.read("the file", document.line, document, &SCHEMA)
    }

    /// Returns `null` after a mistake, and for a list or map that is left empty.
    fn read(&mut self, name: &str, line: u32, node: &Node, schema: &Value) -> Value {
        let schema = resolve(schema);
        let kind = schema["type"].as_str().or(schema["type"][0].as_str()).unwrap_or("string");
        match (kind, &node.content) {
            ("array" | "object", _) if node.is_null() && name != "an entry" && name != "qos" => Value::Null,
            ("integer", Content::Plain(text)) if &**text == "null" && name != "qos" => Value::Null,
            ("object", Content::Map(_)) if schema["properties"].is_object() => self.read_fields(node, schema),
            ("object", Content::Map(_)) if name == "settings" => self.read_settings(node),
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
                self.refuse(line, format!("{name} has no value; leave it out, or put its text in quotes"))
            }
            (_, Content::Plain(text) | Content::Quoted(text)) => read_scalar(name, kind, text, schema)
                .unwrap_or_else(|what| self.refuse(line, format!("{name} must be {what}"))),
            _ => self
                .refuse(line, format!("{name} must be a single value; a text that begins with {{ or [ needs quotes")),
        }
    }

    fn read_fields(&mut self, node: &Node, schema: &Value) -> Value {
        let (known, mut fields, faults) = (&schema["properties"], Map::new(), self.faults.len());
        let is_document = known["settings"].is_object();
        for (key, line, value) in node.fields().filter(|(key, ..)| !is_document || !key.starts_with("x-")) {
            let (name, value) = match split_source(key).filter(|(name, _)| known[name]["writeOnly"] == true) {
                Some((name, source)) => (name, self.read_secret(source, line, value, false)),
                None if known[key].is_object() => (key, self.read(key, line, value, &known[key])),
                None if key == PROTOBUF && known["files"].is_object() => ("files", self.read_proto_files(line, value)),
                None => (key, self.refuse(line, unknown_field(key, value, known))),
            };
            if !value.is_null() && fields.insert(name.to_owned(), value).is_some() {
                self.refuse(line, format!("{name} is given twice"));
            }
        }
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

    fn read_settings(&mut self, node: &Node) -> Value {
        let exists = |key: &str| config::cluster_values::exists(key);
        let mut values = Map::new();
        for (key, line, value) in node.fields() {
            let (key, value) =
                match (split_source(key).filter(|(name, _)| !exists(key) && exists(name)), &value.content) {
                    (Some((name, source)), _) => (name, self.read_concealed(source, line, value, false)),
                    (_, Content::Map(_)) => {
                        (key, self.refuse(line, "a setting is one line, such as `zone.external.max_inflight: 64`"))
                    }
                    (_, Content::List(items)) => match items.iter().map(|it| it.text()).collect::<Option<Vec<_>>>() {
                        Some(items) => (key, items.join(",").into()),
                        None => (key, self.refuse(line, format!("{key} must be a list of texts"))),
                    },
                    _ if value.is_null() && !exists(key) => (key, self.refuse(line, NO_VALUE)),
                    _ => (key, self.read(key, line, value, &json!({}))),
                };
            if values.insert(key.to_owned(), value).is_some() {
                self.refuse(line, format!("{key} is given twice"));
            }
        }
        values.into()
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
                            (name, self.read_concealed(source, line, value, name.ends_with("file")))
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

    fn read_concealed(&mut self, source: &str, line: u32, node: &Node, is_upload: bool) -> Value {
        let secret = self.read_secret(source, line, node, is_upload);
        self.secrets.extend(secret.as_str().filter(|_| !is_upload && self.mode == Secrets::Read).map(str::to_owned));
        let filename = node.text().and_then(|path| path.rsplit('/').next());
        if is_upload { json!({"file": secret, "filename": filename}) } else { secret }
    }

    /// Reads the variable or file that `node` names. Line ends at its end are no part of a secret.
    fn read_secret(&mut self, source: &str, line: u32, node: &Node, has_lines: bool) -> Value {
        let is_variable = |name: &&str| name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        let Some(name) = node.text().filter(|name| !name.is_empty() && (source == "_file" || is_variable(name))) else {
            return self.refuse(line, "it needs the name of a file, or that of a variable without $");
        };
        let (place, text) = match source {
            _ if self.mode == Secrets::Skip => return HIDDEN.into(),
            "_env" => (format!("the variable {name}"), std::env::var(name).map_err(|_| "it is not set".to_owned())),
            _ => {
                let (path, mut left) = (self.directory.join(name), SECRET_BYTES_MAX);
                let is_large = path.metadata().is_ok_and(|it| it.len() > left);
                let text =
                    if is_large { Err("it is too large".to_owned()) } else { super::read_text(&path, &mut left) };
                (format!("the file {}", path.display()), text)
            }
        };
        match text.as_deref().map(|text| if has_lines { text } else { text.trim_end_matches(['\r', '\n']) }) {
            Ok("") => self.refuse(line, format!("{place} is empty")),
            Ok(text) if text.contains('\n') && !has_lines && !text.starts_with("-----BEGIN") => {
                self.refuse(line, format!("{place} has several lines"))
            }
            Ok(text) => text.into(),
            Err(why) => self.refuse(line, format!("{place}: {why}")),
        }
    }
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

fn split_source(key: &str) -> Option<(&str, &str)> {
    SOURCES.into_iter().find_map(|source| Some((key.strip_suffix(source)?, source)))
}

/// The error describes the expected value.
fn read_scalar(name: &str, kind: &str, text: &str, schema: &Value) -> Result<Value, String> {
    let (number, choices) = (text.parse::<u64>().ok(), choices(schema));
    let (value, expected) = match kind {
        "boolean" => {
            let find = |words: [&str; 3]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
            (
                find(["true", "yes", "on"])
                    .then_some(true)
                    .or(find(["false", "no", "off"]).then_some(false))
                    .map(Value::from),
                "true or false",
            )
        }
        "integer" if TIMES.contains(&name) => {
            let seconds = number.or_else(|| platform::format::read_seconds(text).ok());
            (seconds.map(Value::from), "seconds since 1970, or a time such as 2030-01-31T12:00:00Z")
        }
        "integer" if name.contains("byte") => {
            (config::value::byte_size(text).ok().map(Value::from), "a size such as 10MB")
        }
        "integer" if name == "qos" => (number.filter(|qos| *qos <= 2).map(Value::from), "0, 1 or 2"),
        "integer" => (number.map(Value::from), "a whole number"),
        _ if choices.is_empty() || choices.contains(&text) => return Ok(text.into()),
        _ => return Err(format!("one of {}", choices.join(", "))),
    };
    value.ok_or_else(|| expected.to_owned())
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

/// Marks the parameters and headers of a dump whose names would read as those of a variable or file.
pub fn with_plain_names(mut manifest: Value) -> Value {
    fn mark(value: &mut Value, has_parameters: bool) {
        value.as_array_mut().into_iter().flatten().for_each(|item| mark(item, false));
        for (name, field) in value.as_object_mut().into_iter().flatten() {
            if has_parameters && split_source(name).is_some() {
                *field = json!({PLAIN: field.take()});
            } else {
                mark(field, if has_parameters { name == "headers" } else { name == "config" || name == "params" });
            }
        }
    }
    mark(&mut manifest, false);
    manifest
}
