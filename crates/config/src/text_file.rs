//! Turns the files that people write or upload into text. They are UTF-8, unless a byte-order mark says UTF-16. Nothing is
//! guessed (decisions/management.md#no-encoding-is-guessed).

use std::io::{self, BufRead, Write};
use std::path::Path;

use encoding_rs::{DecoderResult, UTF_8};

use crate::shipped;

/// The comments of a format. They may have any bytes, as old files have them in a code page.
#[derive(Clone, Copy)]
pub enum Comments {
    None,
    /// Lines that begin with `#`.
    Lines,
    Erlang,
    Hocon,
    Protobuf,
    Xml,
    /// All outside the blocks. Their reader refuses any other letter than those of Base64.
    Pem,
    /// Only the parser knows them. It returns the number of the first line that has U+FFFD in a value.
    Parser(fn(&str) -> Option<usize>),
}

/// Reads a text file like [`decode`]. If the node uses the built-in configuration, the text of a missing file comes from there.
///
/// # Errors
/// Errors of the file system. `InvalidData`: the file is not text.
pub fn read(path: &Path, comments: Comments) -> io::Result<String> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            shipped::fallback_text(path).map(str::to_owned).ok_or(error)
        }
        bytes => decode(&bytes?, comments).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why)),
    }
}

/// Returns the text of a file, with LF as its line end.
///
/// # Errors
/// A message that names the first line that is not text, and the remedy.
pub fn decode(bytes: &[u8], comments: Comments) -> Result<String, String> {
    decode_keeping_line_ends(bytes, comments).map(with_line_feeds)
}

/// Like [`decode`], but leaves carriage returns as they are.
///
/// # Errors
/// The same as for [`decode`].
pub fn decode_keeping_line_ends(bytes: &[u8], comments: Comments) -> Result<String, String> {
    let (mut text, _, has_replacements) = UTF_8.decode(bytes);
    if matches!(comments, Comments::Pem) {
        // MySQL ends the certificates and keys that it makes with a zero.
        text = text.replace("-----\n\0", "-----\n").into();
    }
    // No text has a zero, but UTF-16 without a mark is full of them.
    if has_replacements || text.contains('\0') {
        let lines = with_line_feeds(text.to_string());
        let zero = lines.find('\0').map(|at| line_at(&lines, at));
        if let Some(line) = zero.or_else(|| comments.first_replaced_value(&lines)) {
            return Err(not_text(line));
        }
    }
    Ok(text.into_owned())
}

/// Like [`decode_keeping_line_ends`], for a file without comments that may be too large for the memory.
///
/// # Errors
/// Those of the streams. `InvalidData`: the file is not text.
pub fn copy(mut from: impl BufRead, to: &mut dyn Write) -> io::Result<()> {
    let (mut decoder, mut text, mut line) = (UTF_8.new_decoder(), String::with_capacity(64 << 10), 1);
    loop {
        let bytes = from.fill_buf()?;
        let is_last = bytes.is_empty();
        let (result, length) = decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
        let zero = text.find('\0');
        line += line_at(&text, zero.unwrap_or(text.len())) - 1;
        if zero.is_some() || matches!(result, DecoderResult::Malformed(..)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, not_text(line)));
        }
        to.write_all(text.as_bytes())?;
        if is_last {
            return Ok(());
        }
        from.consume(length);
        text.clear();
    }
}

fn not_text(line: usize) -> String {
    format!("line {line} is not UTF-8 text. Save the file as UTF-8")
}

fn with_line_feeds(text: String) -> String {
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text }
}

fn line_at(text: &str, at: usize) -> usize {
    text[..at].matches('\n').count() + 1
}

/// The texts that open and close a comment or a quotation.
type Marks<'a> = &'a [(&'a str, &'a str)];

impl Comments {
    /// Returns the number of the first line that has U+FFFD outside a comment.
    fn first_replaced_value(self, text: &str) -> Option<usize> {
        const QUOTES: Marks = &[("\"", "\""), ("'", "'")];
        let (comments, quotations): (Marks, Marks) = match self {
            Comments::None => (&[], &[]),
            Comments::Erlang => (&[("%", "\n")], QUOTES),
            Comments::Hocon => (&[("#", "\n"), ("//", "\n")], &[("\"\"\"", "\"\"\""), ("\"", "\"")]),
            Comments::Protobuf => (&[("//", "\n"), ("/*", "*/")], QUOTES),
            Comments::Xml => (&[("<!--", "-->")], &[("<![CDATA[", "]]>")]),
            Comments::Lines => {
                let is_wrong = |line: &str| line.contains('\u{fffd}') && !line.trim_start().starts_with('#');
                return text.lines().position(is_wrong).map(|index| index + 1);
            }
            Comments::Pem => return None,
            Comments::Parser(find) => return find(text),
        };
        let mut at = 0;
        while let Some(letter) = text[at..].chars().next() {
            let rest = &text[at..];
            if let Some(comment) = enclosed(rest, comments) {
                at += comment.len();
                continue;
            }
            let value = enclosed(rest, quotations).unwrap_or(&rest[..letter.len_utf8()]);
            if let Some(offset) = value.find('\u{fffd}') {
                return Some(line_at(text, at + offset));
            }
            at += value.len();
        }
        None
    }
}

/// Returns the comment or quotation with which a text begins. A backslash escapes a single quote mark.
fn enclosed<'a>(text: &'a str, marks: Marks) -> Option<&'a str> {
    let (open, close) = marks.iter().find(|(open, _)| text.starts_with(open))?;
    let is_escaped = |at: usize| {
        matches!(*close, "\"" | "'") && text[..at].bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
    };
    let end = text[open.len()..].match_indices(close).map(|(at, _)| open.len() + at).find(|at| !is_escaped(*at));
    Some(end.map_or(text, |end| &text[..end + close.len()]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_block_of_pem_may_end_with_a_zero() {
        let block = "-----BEGIN X-----\nAA==\n-----END X-----\n";
        let ended = format!("{block}\0").repeat(2);
        assert_eq!(decode(ended.as_bytes(), Comments::Pem), Ok(block.repeat(2)));
        assert_eq!(decode(ended.as_bytes(), Comments::Lines), Err(not_text(4)));
        let wide = Vec::from_iter(block.encode_utf16().flat_map(u16::to_le_bytes));
        assert_eq!(decode(&wide, Comments::Pem), Err(not_text(1)));
    }

    const TEXT: &str = "## caf\u{e9} \u{1F600}\na.b = \u{e9}\u{fffd}\n";

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    /// Copies the bytes one by one.
    fn copied(bytes: &[u8]) -> Result<String, String> {
        let mut text = Vec::new();
        copy(io::BufReader::with_capacity(1, bytes), &mut text).map_err(|why| why.to_string())?;
        Ok(with_line_feeds(String::from_utf8(text).unwrap()))
    }

    #[test]
    fn text_is_the_same_with_every_mark_and_line_end() {
        let marked = format!("\u{feff}{TEXT}");
        let forms = [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            TEXT.replace('\n', "\r\n").into_bytes(),
            TEXT.replace('\n', "\r").into_bytes(),
            utf16_bytes(&marked, u16::to_le_bytes),
            utf16_bytes(&marked, u16::to_be_bytes),
            utf16_bytes(&marked.replace('\n', "\r\n"), u16::to_le_bytes),
        ];
        for form in forms {
            assert_eq!(decode(&form, Comments::None).as_deref(), Ok(TEXT), "{form:x?}");
            assert_eq!(copied(&form).as_deref(), Ok(TEXT), "{form:x?}");
        }
        for short in ["", "a", "\n"] {
            assert_eq!(decode(short.as_bytes(), Comments::None).as_deref(), Ok(short));
            assert_eq!(copied(short.as_bytes()).as_deref(), Ok(short));
        }
    }

    #[test]
    fn no_encoding_is_guessed() {
        for (bytes, line) in [
            (utf16_bytes("# a\nb = 1\n", u16::to_le_bytes), 1),
            (utf16_bytes("# a\nb = 1\n", u16::to_be_bytes), 1),
            (b"a = 1\r\nb = caf\xe9\r\n".to_vec(), 2),
            (b"a = 1\n\nb = \xc3".to_vec(), 3),
            (b"\xff\xfea\0\n\0b".to_vec(), 2),
            (b"\x1f\x8b\x08\0".to_vec(), 1),
        ] {
            let refusal = Err(format!("line {line} is not UTF-8 text. Save the file as UTF-8"));
            assert_eq!((decode(&bytes, Comments::Lines), copied(&bytes)), (refusal.clone(), refusal), "{bytes:x?}");
        }
    }

    #[test]
    fn other_bytes_are_refused_in_a_value_and_harmless_in_a_comment() {
        for (comments, harmless, wrong) in [
            (Comments::None, "a", "# \u{b0}"),
            (Comments::Lines, "a = 1\n  # \u{b0}", "a = 1 # \u{b0}"),
            (Comments::Erlang, "% it's \u{b0}\n{a, \"%c\\\\\"}. % \u{b0}", "{a, \"\\\"%c/\u{b0}\"}."),
            (Comments::Hocon, "// \u{b0}\na = \"\"\"\"x\\\"\"\" # \u{b0}", "a = \"\"\"\" # \u{b0}\"\"\""),
            (Comments::Protobuf, "/*\n \u{b0} */ a; // \u{b0}", "option a = '// \u{b0}';"),
            (Comments::Xml, "<a>it's <!--\n \u{b0} --></a>", "<![CDATA[<!-- \u{b0} -->]]>"),
        ] {
            let latin_1 = |text: &str| text.chars().map(|letter| letter as u8).collect::<Vec<_>>();
            assert_eq!(decode(&latin_1(harmless), comments), Ok(harmless.replace('\u{b0}', "\u{fffd}")));
            let line = harmless.lines().count() + 1;
            assert_eq!(decode(&latin_1(&format!("{harmless}\r{wrong}")), comments), Err(not_text(line)), "{wrong}");
        }
    }
}
