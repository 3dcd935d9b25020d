//! The scanner that validates JSON (RFC 8259). Its functions take a byte offset, and return the offset after their token.

use std::ops::Range;

use smallvec::SmallVec;

use crate::fault::{DEPTH_MAX, Fault};

/// Maximum number of values in a JSON text. This limits the memory of the `Tape`.
const NODES_MAX: usize = 1 << 21;
/// A JSON number with fewer characters than this and without an exponent cannot overflow an `f64`.
const FINITE_DIGITS: usize = 300;
/// Maximum length of a JSON number in bytes. The largest supported integer is shorter.
const NUMBER_BYTES_MAX: usize = 5000;

/// A flat index of the positions of all values in a JSON text, parents first. Small payloads need no allocation.
#[derive(Default)]
pub(crate) struct Tape(SmallVec<TapeEntry, 32>);

#[derive(Clone, Copy, Default)]
pub(super) struct TapeEntry {
    key: [u32; 2],
    value: [u32; 2],
    pub descendants: u32,
    pub key_has_escapes: bool,
}

impl TapeEntry {
    /// The byte range of the key of an object member, without its quotes.
    pub(super) fn key_range(&self) -> Range<usize> {
        self.key[0] as usize..self.key[1] as usize
    }

    pub(super) fn value_range(&self) -> Range<usize> {
        self.value[0] as usize..self.value[1] as usize
    }
}

/// The reason why a text is not accepted as JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) enum JsonError {
    Syntax { at: u32 },
    TooDeep,
    TooLarge,
}

impl From<JsonError> for Fault {
    fn from(error: JsonError) -> Fault {
        match error {
            JsonError::Syntax { at } => Fault::new(format!("invalid JSON at byte {}", u64::from(at) + 1)),
            JsonError::TooDeep => Fault::too_deep(),
            JsonError::TooLarge => Fault::new(format!("JSON has more than {NODES_MAX} values")),
        }
    }
}

fn syntax_error(at: usize) -> JsonError {
    JsonError::Syntax { at: at as u32 }
}

impl Tape {
    pub(crate) fn scan(&mut self, text: &[u8]) -> Result<(), JsonError> {
        self.0.clear();
        u32::try_from(text.len()).map_err(|_| JsonError::TooLarge)?;
        let end = self.scan_value(text, 0, TapeEntry::default(), DEPTH_MAX)?;
        let (end, _) = next_token(text, end);
        if end == text.len() { Ok(()) } else { Err(syntax_error(end)) }
    }

    pub(super) fn nodes(&self) -> &[TapeEntry] {
        &self.0
    }

    #[inline(always)]
    fn scan_value(&mut self, text: &[u8], at: usize, node: TapeEntry, depth: usize) -> Result<usize, JsonError> {
        let (at, first) = next_token(text, at);
        let word = |word: &[u8]| text[at..].starts_with(word).then_some(at + word.len());
        let end = match first {
            b'"' => scan_string(text, at + 1).map(|(end, _)| end),
            b'{' | b'[' => {
                self.push(node)?;
                return self.scan_container(text, at, depth.checked_sub(1).ok_or(JsonError::TooDeep)?);
            }
            b't' => word(b"true"),
            b'f' => word(b"false"),
            b'n' => word(b"null"),
            _ => scan_number(text, at),
        };
        let end = end.ok_or(syntax_error(at))?;
        self.push(TapeEntry { value: [at as u32, end as u32], ..node })?;
        Ok(end)
    }

    #[inline(always)]
    fn push(&mut self, node: TapeEntry) -> Result<(), JsonError> {
        if self.0.spilled() && self.0.len() == NODES_MAX {
            return Err(JsonError::TooLarge);
        }
        self.0.push(node);
        Ok(())
    }

    /// Scans an object or array, and completes its tape entry, which must be the last entry so far.
    fn scan_container(&mut self, text: &[u8], start: usize, depth: usize) -> Result<usize, JsonError> {
        let first_child = self.0.len();
        let close = if text[start] == b'{' { b'}' } else { b']' };
        let (mut at, mut next) = next_token(text, start + 1);
        while next != close {
            let mut node = TapeEntry::default();
            if close == b'}' {
                (at, node) = scan_key(text, at).ok_or(syntax_error(at))?;
            }
            (at, next) = next_token(text, self.scan_value(text, at, node, depth)?);
            if next == b',' {
                at += 1;
            } else if next != close {
                return Err(syntax_error(at));
            }
        }
        let descendants = (self.0.len() - first_child) as u32;
        let node = &mut self.0[first_child - 1];
        (node.value, node.descendants) = ([start as u32, at as u32 + 1], descendants);
        Ok(at + 1)
    }
}

/// Returns the byte at a position, or 0 at the end of the text. No JSON token contains a zero byte.
#[inline(always)]
fn byte_at(text: &[u8], at: usize) -> u8 {
    text.get(at).copied().unwrap_or(0)
}

/// Skips white space. Returns the position and first byte of the next token.
#[inline(always)]
fn next_token(text: &[u8], mut at: usize) -> (usize, u8) {
    loop {
        let next = byte_at(text, at);
        if next > b' ' || !matches!(next, b' ' | b'\t' | b'\n' | b'\r') {
            return (at, next);
        }
        at += 1;
    }
}

/// Reads a key and its colon.
#[inline(always)]
fn scan_key(text: &[u8], at: usize) -> Option<(usize, TapeEntry)> {
    let (start, b'"') = next_token(text, at) else { return None };
    let (end, key_has_escapes) = scan_string(text, start + 1)?;
    let (colon, b':') = next_token(text, end) else { return None };
    Some((colon + 1, TapeEntry { key: [start as u32 + 1, end as u32 - 1], key_has_escapes, ..TapeEntry::default() }))
}

/// Scans a string, starting after its opening quote. Returns its end, and whether it has escapes.
#[inline(always)]
fn scan_string(text: &[u8], at: usize) -> Option<(usize, bool)> {
    let at = skip_plain_characters(text, at);
    if byte_at(text, at) == b'"' { Some((at + 1, false)) } else { scan_string_slow_path(text, at) }
}

#[inline(never)]
fn scan_string_slow_path(text: &[u8], mut at: usize) -> Option<(usize, bool)> {
    let mut has_escapes = false;
    loop {
        match byte_at(text, at) {
            b'"' => return Some((at + 1, has_escapes)),
            b'\\' => (at, has_escapes) = (decode_escape(text, at)?.0, true),
            0x80.. => at += str::from_utf8(text[at..].split(u8::is_ascii).next()?).ok()?.len(),
            _ => return None,
        }
        at = skip_plain_characters(text, at);
    }
}

/// Skips ASCII up to a quote, a backslash or a control character. It tests eight bytes at once.
#[inline(always)]
fn skip_plain_characters(text: &[u8], mut at: usize) -> usize {
    let each = |byte: u8| u64::from_le_bytes([byte; 8]);
    while let Some(bytes) = text.get(at..).and_then(<[u8]>::first_chunk) {
        let word = u64::from_le_bytes(*bytes);
        // A subtraction sets the high bit of the first byte that is too small. Flipping bit 1 moves the quote next to the control characters.
        let quote_or_control = (word ^ each(2)).wrapping_sub(each(0x21));
        let backslash = (word ^ each(b'\\')).wrapping_sub(each(1));
        let found = (word | quote_or_control | backslash) & each(0x80);
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    while !matches!(byte_at(text, at), 0..0x20 | b'"' | b'\\' | 0x80..) {
        at += 1;
    }
    at
}

/// Decodes the escape sequence whose backslash is at `at`. Returns its end and its character.
fn decode_escape(text: &[u8], at: usize) -> Option<(usize, char)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit: u16, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let character = match byte_at(text, at + 1) {
        same @ (b'"' | b'\\' | b'/') => same.into(),
        b'b' => '\x08',
        b'f' => '\x0C',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let character = char::decode_utf16([at, at + 6].into_iter().map_while(unit)).next()?.ok()?;
            return Some((at + 6 * character.len_utf16(), character));
        }
    };
    Some((at + 2, character))
}

/// Decodes the escape sequences in the content of a valid JSON string.
pub(super) fn unescape(mut rest: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len());
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\')
        && let Some((end, character)) = decode_escape(rest, at)
    {
        out.extend_from_slice(&rest[..at]);
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[end..];
    }
    out.extend_from_slice(rest);
    out
}

#[inline(always)]
fn scan_number(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start + usize::from(byte_at(text, start) == b'-');
    at = if byte_at(text, at) == b'0' { at + 1 } else { skip_digits(text, at)? };
    if byte_at(text, at) == b'.' {
        at = skip_digits(text, at + 1)?;
    }
    if matches!(byte_at(text, at), b'e' | b'E') || at - start > FINITE_DIGITS {
        scan_large_number(text, start, at)
    } else {
        Some(at)
    }
}

/// Scans the exponent of a number, if any, and checks that a decimal fits into an `f64`.
#[cold]
fn scan_large_number(text: &[u8], start: usize, mut at: usize) -> Option<usize> {
    if matches!(byte_at(text, at), b'e' | b'E') {
        at = skip_digits(text, at + 1 + usize::from(matches!(byte_at(text, at + 1), b'+' | b'-')))?;
    }
    let number = str::from_utf8(&text[start..at]).ok().filter(|it| it.len() <= NUMBER_BYTES_MAX)?;
    (!number.contains(['.', 'e', 'E']) || number.parse().is_ok_and(f64::is_finite)).then_some(at)
}

#[inline(always)]
fn skip_digits(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start;
    while byte_at(text, at).is_ascii_digit() {
        at += 1;
    }
    (at > start).then_some(at)
}
