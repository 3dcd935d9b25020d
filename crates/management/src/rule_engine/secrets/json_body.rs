//! Finds the secrets in the template of a JSON body. A placeholder may stand anywhere in it, so no JSON parser reads it.

use std::ops::Range;

use config::secrets::is_secret_name;

use super::is_placeholder;

/// The keys with the name of a secret that apply in an open object or list.
struct SecretKeys<'a> {
    /// The key for the whole object or list.
    outer: Option<&'a str>,
    /// The key for the next value.
    latest: Option<&'a str>,
}

/// Returns the name and the byte range of each literal value that is under a key with the name of a secret, at any depth.
pub(super) fn find_secrets(name: &str, text: &str) -> Vec<(String, Range<usize>)> {
    let (mut keys, mut found, mut at) = (Vec::<SecretKeys<'_>>::new(), Vec::new(), 0);
    while let Some(first) = text[at..].chars().next() {
        let start = at;
        at += first.len_utf8();
        let range = match first {
            '{' | '[' => {
                let outer = keys.last().and_then(|level| level.latest);
                keys.push(SecretKeys { outer, latest: outer });
                continue;
            }
            '}' | ']' => {
                keys.pop();
                continue;
            }
            _ if is_separator(first) => continue,
            '"' => at..at + length_until(&text[at..], |letter| letter == '"'),
            _ => {
                start..start + length_until(&text[start..], |letter| is_separator(letter) || "{}[]\"".contains(letter))
            }
        };
        at = text.len().min(range.end + usize::from(first == '"'));
        let word = &text[range.clone()];
        if let Some(level) = keys.last_mut().filter(|_| text[at..].trim_start().starts_with(':')) {
            level.latest = Some(word).filter(|key| is_secret_name(key)).or(level.outer);
        } else if let Some(key) = keys.last().and_then(|level| level.latest)
            && !is_placeholder(word)
            && (first == '"' || !["true", "false", "null"].contains(&word))
        {
            found.push((format!("{name}.{key:.64}"), range));
        }
    }
    found
}

fn is_separator(letter: char) -> bool {
    letter.is_whitespace() || matches!(letter, ',' | ':')
}

/// Returns the number of bytes before the first letter that ends a word. Escaped letters and placeholders end none.
fn length_until(text: &str, is_end: impl Fn(char) -> bool) -> usize {
    let (mut before, mut is_in_placeholder) = (' ', false);
    let end = text.find(|letter| {
        let is_escaped = before == '\\';
        is_in_placeholder |= (before, letter) == ('$', '{');
        let is_last = !is_escaped && !is_in_placeholder && is_end(letter);
        is_in_placeholder &= letter != '}';
        before = if is_escaped { ' ' } else { letter };
        is_last
    });
    end.unwrap_or(text.len())
}
