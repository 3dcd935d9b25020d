//! Keys of EMQX 5 that have one setting of ours each. A table of them serves the translation and the way back.

use config::Settings;
use serde_json::{Map, Value};

use crate::entry::Entry;
use crate::translation::Translation;
use crate::units::{ZERO_DURATION, bytes_text, duration_text, parse_rate};

/// Our value of `max_connections` for `infinity`.
pub const UNLIMITED_CONNECTIONS: &str = "2147483647";

/// A key of EMQX 5, and our key with the same meaning.
#[derive(Clone, Copy)]
pub(crate) struct Key {
    /// A path for [`Entry::get`]. The first spelling of each word is that of 5.8.
    theirs: &'static str,
    ours: &'static str,
    form: Form,
    /// A word such as `infinity`, and our value for it.
    special: Option<(&'static str, &'static str)>,
    /// The default of EMQX 5 in our form, if our setting has another.
    default: Option<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Our setting checks the text.
    Text,
    Secret,
    Path,
    List,
    /// A list that EMQX 5 shows as one text with commas.
    Words,
    /// `70%`, or a fraction such as `0.7`.
    Percent,
    /// Our setting takes `true` and `false`.
    Boolean,
    /// Our setting takes `on` and `off`.
    Flag,
    Integer,
    Duration,
    Bytes,
    /// A rate, of which our setting takes the count in one second.
    PerSecond,
    /// A rate, which our setting takes as `AMOUNT,TIME`.
    Rate,
}

pub(crate) const fn key(theirs: &'static str, ours: &'static str, form: Form) -> Key {
    Key { theirs, ours, form, special: None, default: None }
}

impl Key {
    pub const fn or(self, word: &'static str, ours: &'static str) -> Key {
        Key { special: Some((word, ours)), ..self }
    }

    pub const fn default(self, ours: &'static str) -> Key {
        Key { default: Some(ours), ..self }
    }

    fn read(&self, entry: &Entry) -> Option<String> {
        if let Some((_, ours)) = self.special.filter(|(word, _)| entry.is(word)) {
            return Some(ours.to_owned());
        }
        let rate = || entry.parse("a rate such as 1000/s, or infinity", parse_rate);
        match self.form {
            Form::Text => entry.text(),
            Form::Secret => entry.secret(),
            Form::Path => entry.path(),
            Form::List => entry.texts().map(|texts| texts.join(",")),
            Form::Words => entry.texts().map(|texts| texts.join(", ")),
            Form::Percent => entry.parse("a percentage such as 70%, or a fraction such as 0.7", |text| {
                let (number, factor) = text.strip_suffix('%').map_or((text, 100.0), |number| (number, 1.0));
                let percent = number.trim().parse::<f64>().ok()? * factor;
                (0.0..=100.0).contains(&percent).then(|| format!("{percent:.0}%"))
            }),
            Form::Boolean => entry.flag().map(|flag| flag.to_string()),
            Form::Flag => entry.flag().map(|flag| if flag { "on" } else { "off" }.to_owned()),
            Form::Integer => entry.integer::<u64>().map(|number| number.to_string()),
            Form::Duration => entry.duration().map(duration_text),
            Form::Bytes => entry.bytes().map(bytes_text),
            Form::PerSecond => {
                rate().map(|(count, per)| (u128::from(count) * 1000).div_ceil(per.as_millis()).to_string())
            }
            Form::Rate => rate().map(|(amount, per)| format!("{amount},{}", duration_text(per))),
        }
    }

    fn show(&self, value: &str) -> Option<Value> {
        // A URL may have credentials.
        let value = &*config::secrets::redacted_value("", value);
        Some(match (self.special, self.form) {
            (Some((word, ours)), _) if ours == value => word.into(),
            _ if value.is_empty() || value == "undefined" => return None,
            (_, Form::Secret) => config::secrets::HIDDEN.into(),
            (_, Form::List) => value.split(',').map(str::trim).collect(),
            (_, Form::Boolean | Form::Flag) => ["on", "true"].contains(&value).into(),
            (_, Form::Duration) if [ZERO_DURATION, "0"].contains(&value) => "0s".into(),
            (_, Form::PerSecond) => format!("{value}/s").into(),
            (_, Form::Rate) => value.replace(' ', "").replace(',', "/").into(),
            (_, Form::Integer) => value.parse::<i64>().map_or_else(|_| value.into(), Value::from),
            _ => value.into(),
        })
    }
}

pub(crate) fn read_address(entry: &Entry) -> Option<String> {
    entry.parse("a port, or an IP address with a port", |text| {
        let text = text.replace(' ', "");
        let address = text.strip_prefix(':').filter(|port| !port.contains(':')).unwrap_or(&text);
        config::value::parse_listen_address(address).ok().filter(|_| !text.starts_with('/')).map(|_| address.to_owned())
    })
}

/// Translates the keys that `section` sets, and sets the defaults of the others. `prefix` goes before our keys.
pub(crate) fn apply(keys: &[Key], section: &Entry, prefix: &str, out: &mut Translation) {
    apply_without_defaults(keys, section, prefix, out);
    for key in keys {
        let ours = format!("{prefix}{}", key.ours);
        key.default
            .filter(|_| config::has_effect(&ours))
            .into_iter()
            .for_each(|default| out.set_default(&ours, default));
    }
}

pub(crate) fn apply_without_defaults(keys: &[Key], section: &Entry, prefix: &str, out: &mut Translation) {
    for key in keys {
        let (entry, ours) = (section.get(key.theirs), format!("{prefix}{}", key.ours));
        if !config::has_effect(&ours) {
            entry.ignore("this kind of listener has no such setting");
        } else if let Some(value) = key.read(&entry) {
            out.set(ours, value, &entry);
        }
    }
}

/// Returns the values of our settings under the keys of EMQX 5. Secrets are hidden.
pub(crate) fn show(keys: &[Key], settings: &Settings, prefix: &str) -> Value {
    let mut section = Value::Object(Map::new());
    for key in keys {
        let ours = format!("{prefix}{}", key.ours);
        let value = config::has_effect(&ours).then(|| settings.effective_value(&ours).unwrap_or_default());
        if let Some(value) = value.and_then(|value| key.show(value)) {
            let words = key.theirs.split('.').filter_map(|spellings| spellings.split('|').next());
            *words.fold(&mut section, |object, word| &mut object[word]) = value;
        }
    }
    section
}

/// Adds the members of `more` to an object.
pub(crate) fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(members), Value::Object(more)) = (object, more) {
        members.extend(more);
    }
}
