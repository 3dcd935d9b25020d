//! The parameters of actions and resources. One [`Field`] declaration serves validation, dashboard forms and the reference.

use std::time::Duration;

use rules::{Dialect, Escape, Template};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A text in English and in Chinese.
pub type Label = [&'static str; 2];

/// The declaration of one parameter of an action or a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    pub name: &'static str,
    pub kind: FieldKind,
    pub title: Label,
    pub description: Label,
    /// The default as typed into a form: `5s`, `8`, `true`, or JSON for an object. For a required field it is only a
    /// suggestion.
    pub default: Option<&'static str>,
    pub is_required: bool,
    /// Marks a field that EMQ X 4.4 does not have. Answers leave its default out, and forms show it in a collapsed section.
    pub is_advanced: bool,
}

/// The type of the values that a field accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    Text,
    /// A text of several lines.
    LongText,
    Password,
    /// A whole number with its smallest and largest value.
    Number(u64, u64),
    Flag,
    /// A time with its unit. Without a unit, a number below 100 means seconds, as in EMQ X 4.2, and a larger number
    /// milliseconds.
    Duration,
    /// A size with its unit, or a number of bytes.
    Bytes,
    Choice(&'static [&'static str]),
    /// A number, flag or text that the action validates itself. The string is a JSON array of suggested values.
    Suggested(&'static str),
    /// A JSON object whose values are texts.
    Object,
    /// An array of objects with these fields.
    Rows(&'static [Field]),
    /// A path, or `{"file": CONTENT, "filename": NAME}`.
    File,
}

/// The field of an action that selects the dialect of its templates.
#[rustfmt::skip]
pub const DIALECT: Field = Field::new("dialect", FieldKind::Choice(&["classic", "extended"]), ["Dialect", "方言"],
    ["The dialect of the templates. A new action gets that of its rule.", "模板所用的方言。新动作沿用其规则的方言。"]).advanced();

/// The field of an action that keeps made-up texts from its receiver (decisions/rules.md#strict-values-and-parameters).
#[rustfmt::skip]
pub const STRICT: Field = Field::new("strict_values", FieldKind::Flag, ["Only real values", "仅写入真实值"],
    ["A missing value is `null` in JSON, and makes a dead letter in any other text. With false it is the text `undefined`, as in EMQ X.",
     "缺失的值在 JSON 中写为 `null`，在其他文本中则产生死信。设为 false 时与 EMQ X 相同，写为文本 `undefined`。"]).default("true").advanced();

/// The same field of a source. It has no dead letters, unless a rule publishes its messages.
#[rustfmt::skip]
pub const STRICT_SOURCE: Field = Field::new(STRICT.name, FieldKind::Flag, STRICT.title,
    ["A missing value is `null` in JSON. In any other text the message fails, and is not published. With false it is the text `undefined`.",
     "缺失的值在 JSON 中写为 `null`；在其他文本中则该消息失败，不会被发布。设为 false 时写为文本 `undefined`。"]).default("true").advanced();

impl Field {
    pub const fn new(name: &'static str, kind: FieldKind, title: Label, description: Label) -> Field {
        Field { name, kind, title, description, default: None, is_required: false, is_advanced: false }
    }

    pub const fn default(self, default: &'static str) -> Field {
        Field { default: Some(default), ..self }
    }

    pub const fn required(self) -> Field {
        Field { is_required: true, ..self }
    }

    pub const fn advanced(self) -> Field {
        Field { is_advanced: true, ..self }
    }

    /// The default, converted to the JSON type of the field.
    pub fn default_value(&self) -> Option<Value> {
        let text = self.default?;
        match self.kind {
            FieldKind::Number(..)
            | FieldKind::Flag
            | FieldKind::Suggested(_)
            | FieldKind::Object
            | FieldKind::Rows(_) => text.parse().ok(),
            _ => Some(text.into()),
        }
    }

    /// Validates a value and converts it to the JSON type of the field, as forms may send numbers and flags as texts. An
    /// error never quotes the value, which may be a secret.
    fn check(&self, value: &Value) -> Result<Value, String> {
        let (text, same) = (scalar_to_string(value), |is_valid: bool| is_valid.then(|| value.clone()));
        let text = text.as_deref();
        let (checked, expected) = match self.kind {
            FieldKind::Text | FieldKind::LongText | FieldKind::Password => (text.map(Value::from), "a text".to_owned()),
            FieldKind::Number(min, max) => {
                let number = text.and_then(|text| text.trim().parse::<u64>().ok());
                let number = number.filter(|number| (min..=max).contains(number));
                (number.map(Value::from), format!("a whole number from {min} to {max}"))
            }
            FieldKind::Flag => (text.and_then(parse_flag).map(Value::from), "true or false".into()),
            FieldKind::Duration => {
                // Adds the unit, so that EMQ X 4.4 reads the same duration.
                let with_unit = text.and_then(parse_unitless_seconds).map(|seconds| format!("{seconds}s").into());
                let checked = with_unit.or_else(|| same(text.and_then(parse_duration).is_some()));
                let typed = || Some(format!("{}ms", config::human::age(text?).ok()?.as_nanos().div_ceil(1_000_000)));
                let checked = checked.or_else(|| typed().filter(|it| parse_duration(it).is_some()).map(Value::from));
                (checked, "a time such as 5s, up to a year".into())
            }
            FieldKind::Bytes => {
                // Other spellings are stored as bytes, which EMQ X 4.4 and release 0.6 can read.
                let typed = || Some(config::human::size(text?).ok()?.to_string().into());
                (same(text.and_then(parse_byte_size).is_some()).or_else(typed), "a size such as 256MB".into())
            }
            FieldKind::Choice(words) => {
                let word = words.iter().find(|word| text.is_some_and(|text| word.eq_ignore_ascii_case(text.trim())));
                (word.map(|word| Value::from(*word)), format!("one of {}", words.join(", ")))
            }
            FieldKind::Suggested(examples) => (same(text.is_some()), format!("a value as in {examples}")),
            FieldKind::Object => {
                let pair =
                    |(name, value): (&String, &Value)| Some((name.clone(), Value::from(scalar_to_string(value)?)));
                // Erlang writes an empty object as an empty array.
                let empty = value.as_array().filter(|items| items.is_empty()).map(|_| Map::new());
                let pairs = value.as_object().and_then(|pairs| pairs.iter().map(pair).collect());
                (pairs.or(empty).map(Value::Object), "an object of texts".into())
            }
            FieldKind::Rows(fields) => return check_rows(self.name, value, fields),
            FieldKind::File => {
                let is_upload = value.is_object() && value.get("file").is_none_or(Value::is_string);
                (same(value.is_string() || is_upload), "a path, or an object with file and filename".into())
            }
        };
        checked.ok_or_else(|| format!("{} must be {expected}", self.name))
    }
}

/// Validates an array of rows. Forms may send the array as JSON text, and may include blank rows.
fn check_rows(name: &str, value: &Value, fields: &[Field]) -> Result<Value, String> {
    let rows: Result<Vec<Params>, _> =
        value.as_str().map_or_else(|| Deserialize::deserialize(value), serde_json::from_str);
    let rows = rows.map_err(|_| format!("{name} must be an array of objects"))?;
    let complete = |(row, number): (&Params, usize)| match row.complete(fields) {
        Ok(row) => Ok(Value::Object(row.0)),
        Err(why) => Err(format!("{name}, row {number}: {why}")),
    };
    rows.iter().zip(1..).filter(|(row, _)| row.0.values().any(|value| value != "")).map(complete).collect()
}

/// The `params` of an action, or the `config` of a resource. After [`Params::complete`] the readers cannot fail; a missing value is
/// empty, zero or false. Unknown names are kept, as in 4.4.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Params(pub Map<String, Value>);

impl Params {
    /// True is the default of an action with a resource, unless another parameter has a meaning only for `best_effort`.
    pub fn is_at_least_once(&self) -> bool {
        let is_excluded = || {
            let choices = [("insert_mode", "sync"), ("type", "sync"), ("required_acks", "none")];
            !self.text("buffer_mode").is_empty() || choices.iter().any(|(name, word)| self.text(name) == *word)
        };
        match self.text("delivery") {
            "" => !self.text("$resource").is_empty() && !is_excluded(),
            word => word == "at_least_once",
        }
    }

    pub fn dialect(&self) -> Dialect {
        Dialect::from_name(self.text(DIALECT.name)).unwrap_or_default()
    }

    pub fn is_strict(&self) -> bool {
        [STRICT.name, "sql_insert_null"].iter().all(|name| parse_flag(&self.scalar(name)) != Some(false))
    }

    /// Parses a template of this action.
    pub fn template(&self, text: &str, escape: Escape) -> Result<Template, String> {
        self.template_in(Dialect::Classic, text, escape)
    }

    pub fn template_in(&self, dialect: Dialect, text: &str, escape: Escape) -> Result<Template, String> {
        Template::new_in(dialect, text, escape).map(|it| if self.is_strict() { it.strict() } else { it })
    }

    /// Validates the values, and gives them their types. It adds no default, so that a later one reaches stored definitions.
    ///
    /// # Errors
    /// A field is missing or invalid. The error names the first such field.
    pub fn check<'a>(&mut self, fields: impl IntoIterator<Item = &'a Field>) -> Result<(), String> {
        for field in fields {
            let takes_empty =
                matches!(field.kind, FieldKind::Text | FieldKind::LongText | FieldKind::Password | FieldKind::File);
            let given = self.0.get(field.name).filter(|value| !value.is_null() && (takes_empty || *value != ""));
            match given {
                Some(value) => self.0.insert(field.name.into(), field.check(value)?),
                None if field.is_required => return Err(format!("{} is missing", field.name)),
                None => self.0.shift_remove(field.name),
            };
        }
        Ok(())
    }

    /// Returns a validated copy in which all defaults are filled in.
    pub fn complete<'a>(&self, fields: impl IntoIterator<Item = &'a Field>) -> Result<Params, String> {
        let mut all = self.clone();
        fields.into_iter().try_for_each(|field| all.check([field]).map(|()| drop(all.add_defaults([field]))))?;
        Ok(all)
    }

    /// Adds the defaults of those fields that have no value, and returns their names.
    pub fn add_defaults<'a>(&mut self, fields: impl IntoIterator<Item = &'a Field>) -> Vec<&'static str> {
        let add = |field: &Field| {
            let default = (!self.0.contains_key(field.name)).then(|| field.default_value())??;
            self.0.insert(field.name.into(), default);
            Some(field.name)
        };
        fields.into_iter().filter_map(add).collect()
    }

    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns a number, flag or text parameter as a string.
    pub fn scalar(&self, name: &str) -> String {
        self.0.get(name).and_then(scalar_to_string).unwrap_or_default()
    }

    pub fn number(&self, name: &str) -> u64 {
        self.0.get(name).and_then(Value::as_u64).unwrap_or_default()
    }

    pub fn flag(&self, name: &str) -> bool {
        parse_flag(&self.scalar(name)).unwrap_or_default()
    }

    pub fn duration(&self, name: &str) -> Duration {
        parse_duration(&self.scalar(name)).unwrap_or_default()
    }

    pub fn bytes(&self, name: &str) -> u64 {
        parse_byte_size(&self.scalar(name)).unwrap_or_default()
    }

    pub fn rows(&self, name: &str) -> impl Iterator<Item = Params> {
        let rows = self.0.get(name).and_then(Value::as_array).into_iter().flatten();
        rows.filter_map(|row| row.as_object().cloned().map(Params))
    }

    pub fn pairs(&self, name: &str) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.0.get(name).and_then(Value::as_object).into_iter().flatten();
        pairs.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
    }
}

/// Shows only the names, as values may be secrets.
impl std::fmt::Debug for Params {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

fn scalar_to_string(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn parse_flag(text: &str) -> Option<bool> {
    match text.trim() {
        "true" | "on" => Some(true),
        "false" | "off" => Some(false),
        _ => None,
    }
}

fn parse_unitless_seconds(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|seconds| (0.001..100.0).contains(seconds))
}

fn parse_duration(text: &str) -> Option<Duration> {
    if let Some(seconds) = parse_unitless_seconds(text) {
        return Some(Duration::from_secs_f64(seconds));
    }
    // The parser for configuration files refuses zero with a unit, but exports of EMQX Enterprise contain such values.
    if matches!(text.trim(), "0ms" | "0s" | "0m" | "0h") {
        return Some(Duration::ZERO);
    }
    let time = text.trim().parse().map(Duration::from_millis).or_else(|_| config::value::duration(text.trim()));
    time.ok().filter(|time| time.as_secs() <= 366 * 86_400)
}

fn parse_byte_size(text: &str) -> Option<u64> {
    config::value::byte_size(text.trim()).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const fn field(name: &'static str, kind: FieldKind) -> Field {
        Field::new(name, kind, ["", ""], ["", ""])
    }

    const FIELDS: &[Field] = &[
        field("url", FieldKind::Text).required(),
        field("pool", FieldKind::Number(1, 9)).default("8"),
        field("tls", FieldKind::Flag),
        field("wait", FieldKind::Duration).default("5s"),
        field("method", FieldKind::Choice(&["GET", "PUT"])),
        field("size", FieldKind::Bytes).default("1KB").advanced(),
        field("password", FieldKind::Password),
        field(
            "rows",
            FieldKind::Rows(&[
                field("topic", FieldKind::Text).required(),
                field("qos", FieldKind::Number(0, 2)).default("1"),
            ]),
        ),
    ];

    fn checked(value: Value) -> Result<Params, String> {
        let mut params: Params = serde_json::from_value(value).unwrap();
        params.check(FIELDS).map(|()| params)
    }

    #[test]
    fn values_as_forms_send_them_get_their_types_and_no_defaults() {
        let params =
            checked(json!({"url": "u", "pool": " 2", "tls": "true", "wait": "", "method": "put", "x": 1})).unwrap();
        assert_eq!(json!(params), json!({"url": "u", "pool": 2, "tls": true, "method": "PUT", "x": 1}));
        let all = params.complete(FIELDS).unwrap();
        assert_eq!((all.bytes("size"), all.text("wait")), (1024, "5s"));
    }

    #[test]
    fn typed_ages_and_sizes_are_stored_in_the_form_of_4_4() {
        let params = checked(json!({"url": "u", "wait": "2 minutes", "size": "1.5 KiB"})).unwrap();
        assert_eq!(json!(params), json!({"url": "u", "wait": "120000ms", "size": "1536"}));
        assert!(checked(json!({"url": "u", "wait": "2 years"})).is_err());
    }

    #[test]
    fn a_small_time_without_a_unit_is_seconds() {
        for (given, stored, milliseconds) in [
            (json!(5), json!("5s"), 5_000),
            (json!(" 99"), json!("99s"), 99_000),
            (json!(0.5), json!("0.5s"), 500),
            (json!(100), json!(100), 100),
            (json!(0), json!(0), 0),
            (json!("5ms"), json!("5ms"), 5),
        ] {
            let params = checked(json!({"url": "u", "wait": given})).unwrap();
            assert_eq!((&params.0["wait"], params.duration("wait").as_millis()), (&stored, milliseconds));
        }
    }

    #[test]
    fn rows_get_their_defaults_and_blank_ones_are_dropped() {
        let rows = json!([{"topic": "", "qos": ""}, {"topic": "t"}]);
        for given in [json!(rows.to_string()), rows] {
            let params = checked(json!({"url": "u", "rows": given})).unwrap();
            assert_eq!(params.0["rows"], json!([{"topic": "t", "qos": 1}]));
        }
    }

    #[test]
    fn an_error_names_the_field_and_not_its_value() {
        for (value, error) in [
            (json!({"url": null}), "url is missing"),
            (json!({"url": "u", "pool": 0}), "pool must be a whole number from 1 to 9"),
            (json!({"url": "u", "wait": "soon"}), "wait must be a time such as 5s, up to a year"),
            (json!({"url": "u", "password": ["secret"]}), "password must be a text"),
            (json!({"url": "u", "rows": ["t"]}), "rows must be an array of objects"),
            (json!({"url": "u", "rows": [{"qos": 0}]}), "rows, row 1: topic is missing"),
        ] {
            assert_eq!(checked(value).unwrap_err(), error);
        }
    }
}
