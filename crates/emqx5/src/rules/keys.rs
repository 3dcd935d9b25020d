//! One key of EMQX 5 and the parameter that it becomes, in both directions.

use integration::definition::Annotations;
use integration::form::Params;
use serde_json::{Value, json};

use crate::entry::Entry;
use crate::units;

const NO_EFFECT: &str = "the rule engine has its own way to pool, buffer and retry";
/// Our template for an empty text. An empty template stands for the whole result.
const EMPTY_TEXT: &str = "${''}";

pub(super) struct Key {
    /// The path in EMQX 5. A word may have further spellings behind `|`.
    pub path: &'static str,
    /// The name of our parameter. Empty for a key without an effect, whose value is kept as an annotation.
    pub param: &'static str,
    pub kind: Kind,
    /// The default of EMQX 5 as JSON, in the form of our parameter if there is one. Empty if there is none.
    pub default: &'static str,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    RequiredText,
    Secret,
    Flag,
    /// Our flag has the opposite value.
    InvertedFlag,
    /// A number that is raised to 1 and lowered to this limit.
    Count(u64),
    /// The depth of a pipeline. Ours is a flag.
    Pipelining,
    /// A duration, or `infinity`, which is our 0.
    Duration,
    Bytes,
    /// Words of EMQX 5, each with ours.
    Words(&'static [(&'static str, &'static str)]),
    /// An object of texts.
    Texts,
    /// A number, a truth value or a placeholder.
    Scalar,
    /// A template whose absence stands for the whole result.
    Payload,
    /// The path or the content of a PEM file.
    Pem,
    /// A value without an effect, which is listed as such unless it is the default.
    Unused,
    /// A value that is only shown again.
    Label,
}

/// The parameters and annotations of one definition.
#[derive(Default)]
pub(super) struct Values {
    pub params: Params,
    pub annotations: Annotations,
}

impl Values {
    /// Reads keys below `section`. Each parameter gets a value, so that it replaces an earlier one.
    pub fn read(&mut self, keys: &[Key], section: &Entry) {
        keys.iter().for_each(|key| self.read_key(key, &section.get(key.path)));
    }

    pub fn read_key(&mut self, key: &Key, entry: &Entry) {
        let value = key.convert(entry);
        if matches!(key.kind, Kind::Unused | Kind::Label | Kind::Pipelining) {
            self.annotations.extend(entry.json().map(|value| (key.first_path(), value)));
        }
        if !key.param.is_empty() {
            self.set(key.param, value.or_else(|| key.default_value()).unwrap_or_else(|| "".into()));
        }
    }

    pub fn set(&mut self, param: &str, value: impl Into<Value>) {
        self.params.0.insert(param.to_owned(), value.into());
    }
}

/// Writes the keys into the object `document`, with the defaults of those that have no value.
pub(super) fn write(keys: &[Key], params: &Params, annotations: &Annotations, document: &mut Value) {
    for key in keys {
        let (path, own) = (key.first_path(), params.0.get(key.param).filter(|value| *value != ""));
        let value = match key.kind {
            Kind::Unused | Kind::Label => annotations.get(&path).cloned().or_else(|| key.default_value()),
            _ => own.cloned().or_else(|| key.default_value()).map(|own| key.convert_back(own, annotations.get(&path))),
        };
        if let Some(value) = value {
            *path.split('.').fold(&mut *document, |object, word| &mut object[word]) = value;
        }
    }
}

impl Key {
    fn first_path(&self) -> String {
        self.path.split('.').filter_map(|word| word.split('|').next()).collect::<Vec<_>>().join(".")
    }

    fn default_value(&self) -> Option<Value> {
        self.default.parse().ok()
    }

    fn convert(&self, entry: &Entry) -> Option<Value> {
        Some(match self.kind {
            Kind::Text => entry.text()?.into(),
            Kind::RequiredText => entry.required().text()?.into(),
            Kind::Secret => entry.secret_content()?.into(),
            Kind::Flag => entry.flag()?.into(),
            Kind::InvertedFlag => (!entry.flag()?).into(),
            Kind::Count(max) => entry.integer::<u64>()?.clamp(1, max).into(),
            Kind::Pipelining => entry.parse("a number", |text| text.parse::<u64>().ok())?.gt(&1).into(),
            Kind::Duration if entry.is("infinity") => "0".into(),
            Kind::Duration => {
                let duration = entry.duration()?;
                let written = entry.text().filter(|text| config::value::duration(text).is_ok());
                written.unwrap_or_else(|| units::duration_text(duration)).into()
            }
            Kind::Bytes => units::bytes_text(entry.bytes()?).into(),
            Kind::Words(words) => {
                let word = entry.word(&words.iter().map(|(theirs, _)| *theirs).collect::<Vec<_>>())?;
                words.iter().find(|(theirs, _)| *theirs == word)?.1.into()
            }
            Kind::Texts if !entry.is_set() => return None,
            Kind::Texts => entry.members().iter().filter_map(|(name, it)| Some((*name, it.text()?))).collect(),
            Kind::Scalar => {
                let text = entry.text()?;
                text.parse().ok().filter(|it: &Value| it.is_u64() || it.is_boolean()).unwrap_or(text.into())
            }
            Kind::Payload => Some(entry.text()?).filter(|text| !text.is_empty()).unwrap_or(EMPTY_TEXT.into()).into(),
            Kind::Pem => match entry.text()? {
                text if text.contains("-----BEGIN") || text == config::secrets::HIDDEN => {
                    json!({"file": text, "filename": format!("{}.pem", self.param)})
                }
                path => entry.expand_path(&path).into(),
            },
            Kind::Unused if !entry.is(self.default.trim_matches('"')) => {
                entry.ignore(NO_EFFECT);
                return None;
            }
            Kind::Unused | Kind::Label => return None,
        })
    }

    fn convert_back(&self, own: Value, annotation: Option<&Value>) -> Value {
        match self.kind {
            Kind::InvertedFlag => (own != true).into(),
            Kind::Pipelining if own == false => 1.into(),
            Kind::Pipelining => annotation.filter(|depth| **depth != 1).cloned().unwrap_or(100.into()),
            Kind::Duration if own == "0" && self.param == "request_ttl" => "infinity".into(),
            Kind::Words(words) => {
                let text = own.as_str().map_or_else(|| own.to_string(), str::to_owned);
                words.iter().find(|(_, ours)| *ours == text).map_or(own, |(theirs, _)| (*theirs).into())
            }
            Kind::Payload if own == EMPTY_TEXT => "".into(),
            Kind::Pem if own.is_object() => own["file"].clone(),
            _ => own,
        }
    }
}
