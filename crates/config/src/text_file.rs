//! Reads text files that people write: settings, access rules, exports. Editors save them as UTF-8 or UTF-16, with or without a byte-order
//! mark, and with three kinds of line ends.

use std::io;
use std::path::Path;

use crate::{foreign_file, shipped};

const NOT_TEXT: &str = "it is binary data, and not text";

/// Reads a text file and normalises line ends to LF. Lines that begin with `comment` may have any encoding. If the node uses
/// the built-in configuration, the text of a missing file comes from there.
///
/// # Errors
/// Errors of the file system. `InvalidData`: the file is not text. The message names the line and the remedy.
pub fn read(path: &Path, comment: Option<char>) -> io::Result<String> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return shipped::fallback_text(path).map(str::to_owned).ok_or(error);
        }
        read => read?,
    };
    let text = decode(&bytes, comment);
    text.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Converts the bytes of a file like [`read`].
///
/// # Errors
/// A message that names the line with invalid text, and the remedy.
pub fn decode(bytes: &[u8], comment: Option<char>) -> Result<String, String> {
    let text = decode_keeping_line_ends(bytes, comment)?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text })
}

/// Like [`decode`], but leaves carriage returns as they are.
///
/// # Errors
/// The same as for [`decode`].
pub fn decode_keeping_line_ends(bytes: &[u8], comment: Option<char>) -> Result<String, String> {
    if let Some(format) = foreign_file::binary_format(bytes) {
        return Err(format!("it is {format}, and not text"));
    }
    match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => decode_utf8(rest, comment),
        [0xFF, 0xFE, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        // UTF-16 without a byte-order mark: these files begin with an ASCII character, and UTF-8 text has no zero byte.
        [1..=255, 0, ..] => decode_utf16(bytes, u16::from_le_bytes),
        [0, 1..=255, ..] => decode_utf16(bytes, u16::from_be_bytes),
        _ => decode_utf8(bytes, comment),
    }
}

fn decode_utf8(bytes: &[u8], comment: Option<char>) -> Result<String, String> {
    if let Ok(text) = std::str::from_utf8(bytes) {
        return Ok(text.to_owned());
    }
    let mut text = String::with_capacity(bytes.len());
    for (number, line) in (1..).zip(bytes.split_inclusive(|byte| *byte == b'\n')) {
        let readable = String::from_utf8_lossy(line);
        let is_comment = comment.is_some_and(|comment| readable.trim_start().starts_with(comment));
        if let Err(error) = std::str::from_utf8(line)
            && !is_comment
        {
            if bytes.contains(&0) {
                return Err(NOT_TEXT.to_owned());
            }
            let byte = line.get(error.valid_up_to()).copied().unwrap_or_default();
            return Err(format!("line {number} is not UTF-8 text (byte 0x{byte:02X}). Save the file as UTF-8"));
        }
        text.push_str(&readable);
    }
    Ok(text)
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let letters: Result<String, _> = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
    match letters {
        Ok(text) if rest.is_empty() => Ok(text),
        _ if pairs.contains(&[0, 0]) => Err(NOT_TEXT.to_owned()),
        _ => Err("the file is UTF-16 text and is damaged. Save it as UTF-8".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "## caf\u{e9} \u{1F600}\na.b = \u{e9}\n";

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_the_same_in_every_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        let forms = [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            TEXT.replace('\n', "\r\n").into_bytes(),
            TEXT.replace('\n', "\r").into_bytes(),
            utf16_bytes(&marked, u16::to_le_bytes),
            utf16_bytes(&marked, u16::to_be_bytes),
            utf16_bytes(&marked.replace('\n', "\r\n"), u16::to_le_bytes),
            utf16_bytes(TEXT, u16::to_le_bytes),
            utf16_bytes(TEXT, u16::to_be_bytes),
        ];
        for form in forms {
            assert_eq!(decode(&form, Some('#')).as_deref(), Ok(TEXT), "{form:x?}");
        }
        for short in ["", "a", "\n"] {
            assert_eq!(decode(short.as_bytes(), None).as_deref(), Ok(short));
        }
    }

    #[test]
    fn binary_data_gets_no_advice_about_encodings() {
        for (bytes, name) in [
            (&b"\x1f\x8b\x08\0"[..], "gzip"),
            (b"\0\xb5\0mosquitto db\0\0\0", "Mosquitto"),
            (b"\x89\x90\0\xff", "binary data"),
            (b"\0\x01\0\0\xff", "binary data"),
        ] {
            assert!(decode(bytes, Some('#')).is_err_and(|why| why.contains(name) && !why.contains("UTF")), "{name}");
        }
    }

    #[test]
    fn a_line_in_another_encoding_is_refused_unless_it_is_a_comment() {
        let comment = b"a = 1\n  # caf\xe9\nb = 2\n";
        assert_eq!(decode(comment, Some('#')).as_deref(), Ok("a = 1\n  # caf\u{fffd}\nb = 2\n"));
        assert!(decode(comment, None).is_err_and(|why| why.contains("line 2 is not UTF-8 text (byte 0xE9)")));
        let value = decode(b"a = 1\nb = caf\xe9\n", Some('#'));
        assert!(value.is_err_and(|why| why.starts_with("line 2 ") && why.ends_with("Save the file as UTF-8")));
        assert!(decode(b"\xff\xfea\0b", None).is_err_and(|why| why.contains("damaged")));
    }
}
