//! Restricts an ACL entry to some QoS levels or a retain flag. Users write it in EMQX 5's JSON, or as words for `emqx_ctl`.

use std::collections::BTreeSet;
use std::fmt;

use model::access::QoS;
use model::access::rules::Conditions;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;

/// The default restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct Restriction {
    /// The ACL entry is for these levels of QoS only.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub qos: BTreeSet<u8>,
    /// For publishing, the entry is for messages with this retain flag only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain: Option<bool>,
}

impl Restriction {
    /// Reads the fields `qos` and `retain` of an object. Both may be missing.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn from_json_fields(object: &Value) -> Result<Restriction, String> {
        // Compare as floats, because some databases have only floating-point numbers.
        let level = |value: &Value| (0..=2).find(|level| value.as_f64() == Some(f64::from(*level)));
        let qos = match &object["qos"] {
            Value::Null => Some(BTreeSet::new()),
            Value::Array(list) if !list.is_empty() => list.iter().map(level).collect(),
            one => level(one).map(|level| [level].into()),
        };
        let retain = match &object["retain"] {
            Value::Null => None,
            Value::Bool(retain) => Some(*retain),
            all if all == "all" => None,
            other => match level(other) {
                Some(number @ (0 | 1)) => Some(number == 1),
                _ => return Err(format!("retain is {other}, not true or false")),
            },
        };
        let qos = qos.ok_or_else(|| format!("qos is {}, not 0, 1, 2 or a list of them", object["qos"]))?;
        Ok(Restriction { qos, retain })
    }

    /// Reads words such as `qos0,qos1,unretained`.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn from_words(words: &str) -> Result<Restriction, String> {
        let mut restriction = Restriction::default();
        for word in words.split(',').map(str::trim) {
            match (word, word.as_bytes()) {
                (_, [b'q', b'o', b's', digit @ b'0'..=b'2']) => _ = restriction.qos.insert(digit - b'0'),
                ("retained" | "unretained", _) if restriction.retain.is_none() => {
                    restriction.retain = Some(word == "retained");
                }
                _ => {
                    return Err(format!("{words:?} is no list of qos0, qos1, qos2, and retained or unretained"));
                }
            }
        }
        Ok(restriction)
    }

    pub fn is_unrestricted(&self) -> bool {
        *self == Restriction::default()
    }

    pub fn conditions(&self) -> Conditions {
        let mut conditions = Conditions::default();
        self.qos.iter().filter_map(|level| QoS::from_bits(*level)).for_each(|qos| conditions.add_qos(qos));
        conditions.retain = self.retain;
        conditions
    }
}

/// Writes the format that [`Restriction::from_words`] parses. This text is part of record keys.
impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let retain = self.retain.map(|retain| if retain { "retained" } else { "unretained" }.to_owned());
        let words: Vec<String> = self.qos.iter().map(|level| format!("qos{level}")).chain(retain).collect();
        f.write_str(&words.join(","))
    }
}

impl<'de> Deserialize<'de> for Restriction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Restriction, D::Error> {
        Restriction::from_json_fields(&Value::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_and_words_mean_the_same() {
        for (fields, words) in [
            (json!({"qos": 1}), "qos1"),
            (json!({"qos": [2.0, 0], "retain": "all"}), "qos0,qos2"),
            (json!({"qos": null, "retain": 1}), "retained"),
            (json!({"qos": [1], "retain": false}), "qos1,unretained"),
        ] {
            let restriction = Restriction::from_json_fields(&fields).expect("has a sense");
            assert_eq!(restriction.to_string(), words);
            assert_eq!(Restriction::from_json_fields(&json!(restriction)), Restriction::from_words(words));
        }
    }

    #[test]
    fn a_mistake_never_counts_as_no_restriction() {
        for fields in [json!({"qos": 3}), json!({"qos": []}), json!({"qos": "1"}), json!({"retain": "no"})] {
            assert!(Restriction::from_json_fields(&fields).is_err(), "{fields}");
        }
        for words in ["", "qos3", "qos=1", "retained,unretained"] {
            assert!(Restriction::from_words(words).is_err(), "{words}");
        }
    }
}
