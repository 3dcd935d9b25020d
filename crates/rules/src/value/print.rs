//! Formats values as JSON and as plain text, byte for byte as EMQ X 4.4 does.

use std::fmt;
use std::io::Write;

use super::{Text, Value};

/// Maximum number of digits after the decimal point when a float is written as plain text.
const TEXT_DECIMALS: usize = 17;

impl Value<'_> {
    /// Appends the value as JSON. Keys are in descending order, and bytes that are not UTF-8 become U+FFFD.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        match self {
            Value::Missing => out.extend_from_slice(b"\"undefined\""),
            Value::Null => out.extend_from_slice(b"null"),
            Value::Bool(it) => out.extend_from_slice(if *it { b"true" } else { b"false" }),
            Value::Int(it) | Value::Date(it) => write_integer(*it, out),
            Value::BigInt(it) => append_formatted(out, format_args!("{it}")),
            Value::Float(it) => write_shortest_float(*it, out),
            Value::Text(text) => write_quoted(text, out),
            Value::Bits(bytes, _) => write_quoted(bytes, out),
            Value::Array(items) => write_list(b"[]", items, out, Value::write_json),
            Value::Object(object) => write_list(b"{}", object.iter().rev(), out, |(key, value), out| {
                write_quoted(key, out);
                out.push(b':');
                value.write_json(out);
            }),
        }
    }

    /// Returns the value as JSON.
    pub fn to_json(&self) -> String {
        let mut out = Vec::new();
        self.write_json(&mut out);
        String::from_utf8(out).expect("JSON is written as UTF-8")
    }

    /// Appends the value as plain text, the form that the SQL function `str` and templates use.
    pub(crate) fn write_text(&self, out: &mut Vec<u8>) {
        match self {
            Value::Missing => out.extend_from_slice(b"undefined"),
            Value::Text(text) => out.extend_from_slice(text),
            Value::Bits(bytes, _) => out.extend_from_slice(bytes),
            Value::Float(it) => write_decimals(*it, TEXT_DECIMALS, out),
            // Erlang cannot tell a list of character codes from a string.
            Value::Array(items) if items.iter().all(|item| item.as_printable_byte().is_some()) => {
                out.extend(items.iter().filter_map(Value::as_printable_byte));
            }
            other => other.write_json(out),
        }
    }

    /// Returns the value as plain text, the form that the SQL function `str` and templates use.
    pub fn to_text(&self) -> Text<'_> {
        if let Some(text) = self.as_bytes() {
            return text.into();
        }
        let mut out = Vec::new();
        self.write_text(&mut out);
        out.into()
    }

    /// Returns the name of a value that is an atom in Erlang.
    pub(crate) fn atom_name(&self) -> Option<&'static str> {
        match self {
            Value::Missing => Some("undefined"),
            Value::Null => Some("null"),
            Value::Bool(it) => Some(if *it { "true" } else { "false" }),
            _ => None,
        }
    }

    /// Returns the value as a byte if it is an integer that is the code of a printable Latin-1 character.
    pub(crate) fn as_printable_byte(&self) -> Option<u8> {
        if let Value::Int(code @ (8..=13 | 27 | 32..=126 | 160..=255)) = self { Some(*code as u8) } else { None }
    }
}

pub(crate) fn append_formatted(out: &mut Vec<u8>, text: fmt::Arguments) {
    out.write_fmt(text).expect("writing to a vector does not fail");
}

/// Writes items with commas between them. The first half of `brackets` opens the list, and the second half closes it.
pub(crate) fn write_list<T>(
    brackets: &[u8],
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    write: impl Fn(T, &mut Vec<u8>),
) {
    let (open, close) = brackets.split_at(brackets.len() / 2);
    out.extend_from_slice(open);
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(item, out);
    }
    out.extend_from_slice(close);
}

pub(crate) fn write_quoted(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    write_escaped(text, out);
    out.push(b'"');
}

/// Appends a text with JSON escapes, without the surrounding quotes.
pub(crate) fn write_escaped(text: &[u8], out: &mut Vec<u8>) {
    let repaired = (!text.is_ascii()).then(|| String::from_utf8_lossy(text));
    let mut rest = repaired.as_ref().map_or(text, |text| text.as_bytes());
    while let Some(at) = rest.iter().position(|byte| matches!(byte, 0..0x20 | b'"' | b'\\')) {
        out.extend_from_slice(&rest[..at]);
        match rest[at] {
            byte @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', byte]),
            0x08 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            0x0C => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            byte => append_formatted(out, format_args!("\\u{byte:04X}")),
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
}

fn write_integer(number: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Writes the shortest digits that parse back to the same float. Uses an exponent in the same cases as JavaScript.
fn write_shortest_float(number: f64, out: &mut Vec<u8>) {
    match number.abs() {
        0.0 => out.extend_from_slice(b"0.0"),
        ..1e-6 => append_formatted(out, format_args!("{number:e}")),
        1e21.. => out.extend_from_slice(format!("{number:e}").replace('e', "e+").as_bytes()),
        _ if number.fract() == 0.0 => append_formatted(out, format_args!("{number}.0")),
        _ => append_formatted(out, format_args!("{number}")),
    }
}

/// Writes at most `decimals` digits after the decimal point. Trailing zeros are removed, but one digit always remains.
pub(crate) fn write_decimals(number: f64, decimals: usize, out: &mut Vec<u8>) {
    let size = number.abs();
    if number.is_sign_negative() {
        out.push(b'-');
    }
    if decimals == 0 {
        return append_formatted(out, format_args!("{:.0}", size.round()));
    }
    if decimals > 18 || size > (1_u64 << f64::MANTISSA_DIGITS) as f64 {
        append_formatted(out, format_args!("{size:.decimals$}"));
    } else {
        // Erlang scales the fraction in floating point. Doing the same here gives the same, slightly inexact, last digits.
        let scale = 10_i64.pow(decimals as u32);
        let fraction = (size.fract() * scale as f64).round() as i64;
        write_integer(size as i64 + fraction / scale, out);
        append_formatted(out, format_args!(".{:0decimals$}", fraction % scale));
    }
    while let [.., b'0'..=b'9', b'0'] = out[..] {
        out.pop();
    }
}
