//! The escape sequences of C in a text.

use crate::fault::Fault;

pub(super) fn unescape(mut rest: &str) -> Result<String, Fault> {
    let mut out = String::with_capacity(rest.len());
    while let Some((before, after)) = rest.split_once('\\').filter(|(_, after)| !after.is_empty()) {
        let (letter, length) = first_escape(after).ok_or_else(|| Fault::new("the text has an invalid escape"))?;
        out.push_str(before);
        out.push(letter);
        rest = &after[length..];
    }
    Ok(out + rest)
}

/// Returns the character for the text behind a backslash, and the length of its sequence.
fn first_escape(text: &str) -> Option<(char, usize)> {
    let letter = match text.chars().next()? {
        'x' => {
            let end = 1 + text[1..].bytes().take_while(u8::is_ascii_hexdigit).count();
            return Some((char::from_u32(u32::from_str_radix(&text[1..end], 16).ok()?)?, end));
        }
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0C',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0B',
        same @ ('\\' | '\'' | '"' | '?') => same,
        _ => return None,
    };
    Some((letter, 1))
}
