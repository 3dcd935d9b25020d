//! Writes values as HOCON in the layout of EMQX 5: sorted keys, and small objects in one line.

use serde_json::{Map, Value};

use super::tokens::word_length;

/// Returns the members of an object as the text of a file.
pub fn write(members: &Map<String, Value>) -> String {
    sorted(members).map(|(name, value)| member(name, value, 0) + "\n").collect()
}

fn sorted(members: &Map<String, Value>) -> impl Iterator<Item = (&String, &Value)> {
    let mut all: Vec<_> = members.iter().collect();
    all.sort_by_key(|(name, _)| *name);
    all.into_iter()
}

fn member(name: &str, value: &Value, depth: usize) -> String {
    let is_bare = is_word(name) && !name.contains('.');
    let name = if is_bare { name.to_owned() } else { quoted(name) };
    format!("{name}{}{}", if value.is_object() { " " } else { " = " }, format_value(value, depth))
}

fn format_value(value: &Value, depth: usize) -> String {
    let (brackets, parts, is_short): (_, Vec<String>, _) = match value {
        Value::String(text) if is_word(text) && !text.contains(['.', '@', '-']) => return text.clone(),
        Value::String(text) => return quoted(text),
        // The dialect has no exponent without a fraction.
        Value::Number(number) if !number.to_string().contains('.') => return number.to_string().replace('e', ".0e"),
        Value::Array(items) => {
            (["[", "]"], items.iter().map(|it| format_value(it, depth + 1)).collect(), items.iter().all(is_plain))
        }
        Value::Object(members) => {
            let is_short = members.len() <= 2 && members.values().all(is_plain);
            (["{", "}"], sorted(members).map(|(name, it)| member(name, it, depth + 1)).collect(), is_short)
        }
        other => return other.to_string(),
    };
    let [open, close] = brackets;
    if is_short {
        return format!("{open}{}{close}", parts.join(", "));
    }
    let (margin, comma) = ("  ".repeat(depth), if value.is_array() { "," } else { "" });
    format!("{open}\n{margin}  {}\n{margin}{close}", parts.join(&format!("{comma}\n{margin}  ")))
}

fn is_plain(value: &Value) -> bool {
    match value {
        Value::String(text) => is_word(text),
        _ => !value.is_object() && !value.is_array(),
    }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && word_length(text) == text.len() && !["true", "false", "null", "include"].contains(&text)
}

fn quoted(text: &str) -> String {
    let escapes = [('\\', "\\\\"), ('"', "\\\""), ('\n', "\\n"), ('\r', "\\r"), ('\t', "\\t")];
    format!("\"{}\"", escapes.iter().fold(text.to_owned(), |text, (letter, escape)| text.replace(*letter, escape)))
}
