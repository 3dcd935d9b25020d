//! The pass that validates JSON (RFC 8259). Its functions take a position, and return the position behind what they have read.

use std::ops::Range;

use smallvec::SmallVec;

use crate::fault::{DEPTH_MAX, Fault};

/// Maximum number of values in a text, which bounds the memory of its tape.
const NODES_MAX: usize = 1 << 21;
/// A number with fewer characters and without an exponent is finite.
const FINITE_DIGITS: usize = 300;
/// Maximum length of a number. It is above that of the largest integer.
const NUMBER_BYTES_MAX: usize = 5000;

/// The positions of all values of a text, each before its children. Small payloads need no allocation.
#[derive(Default)]
pub(crate) struct Tape(SmallVec<[Node; 32]>);

#[derive(Clone, Copy, Default)]
pub(super) struct Node {
    key: [u32; 2],
    value: [u32; 2],
    pub descendants: u32,
    pub key_has_escapes: bool,
}

impl Node {
    /// The key of a member, without its quotes.
    pub(super) fn key(&self) -> Range<usize> {
        self.key[0] as usize..self.key[1] as usize
    }

    pub(super) fn value(&self) -> Range<usize> {
        self.value[0] as usize..self.value[1] as usize
    }
}

/// The reason for refusing a text.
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

fn invalid(at: usize) -> JsonError {
    JsonError::Syntax { at: at as u32 }
}

impl Tape {
    pub(crate) fn scan(&mut self, text: &[u8]) -> Result<(), JsonError> {
        self.0.clear();
        u32::try_from(text.len()).map_err(|_| JsonError::TooLarge)?;
        let end = self.value(text, 0, Node::default(), DEPTH_MAX)?;
        let (end, _) = token(text, end);
        if end == text.len() { Ok(()) } else { Err(invalid(end)) }
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.0
    }

    #[inline(always)]
    fn value(&mut self, text: &[u8], at: usize, node: Node, depth: usize) -> Result<usize, JsonError> {
        let (at, first) = token(text, at);
        let word = |word: &[u8]| text[at..].starts_with(word).then_some(at + word.len());
        let end = match first {
            b'"' => string(text, at + 1).map(|(end, _)| end),
            b'{' | b'[' => {
                self.push(node)?;
                return self.container(text, at, depth.checked_sub(1).ok_or(JsonError::TooDeep)?);
            }
            b't' => word(b"true"),
            b'f' => word(b"false"),
            b'n' => word(b"null"),
            _ => number(text, at),
        };
        let end = end.ok_or(invalid(at))?;
        self.push(Node { value: [at as u32, end as u32], ..node })?;
        Ok(end)
    }

    #[inline(always)]
    fn push(&mut self, node: Node) -> Result<(), JsonError> {
        if self.0.spilled() && self.0.len() == NODES_MAX {
            return Err(JsonError::TooLarge);
        }
        self.0.push(node);
        Ok(())
    }

    /// Reads an object or array, and completes its node, which is the last one.
    fn container(&mut self, text: &[u8], start: usize, depth: usize) -> Result<usize, JsonError> {
        let first_child = self.0.len();
        let close = if text[start] == b'{' { b'}' } else { b']' };
        let (mut at, mut next) = token(text, start + 1);
        while next != close {
            let mut node = Node::default();
            if close == b'}' {
                (at, node) = key(text, at).ok_or(invalid(at))?;
            }
            (at, next) = token(text, self.value(text, at, node, depth)?);
            if next == b',' {
                at += 1;
            } else if next != close {
                return Err(invalid(at));
            }
        }
        let descendants = (self.0.len() - first_child) as u32;
        let node = &mut self.0[first_child - 1];
        (node.value, node.descendants) = ([start as u32, at as u32 + 1], descendants);
        Ok(at + 1)
    }
}

/// Returns the byte at a position, or 0 at the end. No token has that byte.
#[inline(always)]
fn byte(text: &[u8], at: usize) -> u8 {
    text.get(at).copied().unwrap_or(0)
}

/// Skips white space. Returns the position and first byte of the next token.
#[inline(always)]
fn token(text: &[u8], mut at: usize) -> (usize, u8) {
    loop {
        let next = byte(text, at);
        if next > b' ' || !matches!(next, b' ' | b'\t' | b'\n' | b'\r') {
            return (at, next);
        }
        at += 1;
    }
}

/// Reads a key and its colon.
#[inline(always)]
fn key(text: &[u8], at: usize) -> Option<(usize, Node)> {
    let (start, b'"') = token(text, at) else { return None };
    let (end, key_has_escapes) = string(text, start + 1)?;
    let (colon, b':') = token(text, end) else { return None };
    Some((colon + 1, Node { key: [start as u32 + 1, end as u32 - 1], key_has_escapes, ..Node::default() }))
}

/// Reads a string from behind its opening quote. Also tells whether it has escapes.
#[inline(always)]
fn string(text: &[u8], at: usize) -> Option<(usize, bool)> {
    let at = plain_characters(text, at);
    if byte(text, at) == b'"' { Some((at + 1, false)) } else { special_string(text, at) }
}

#[inline(never)]
fn special_string(text: &[u8], mut at: usize) -> Option<(usize, bool)> {
    let mut has_escapes = false;
    loop {
        match byte(text, at) {
            b'"' => return Some((at + 1, has_escapes)),
            b'\\' => (at, has_escapes) = (escape(text, at)?.0, true),
            0x80.. => at += str::from_utf8(text[at..].split(u8::is_ascii).next()?).ok()?.len(),
            _ => return None,
        }
        at = plain_characters(text, at);
    }
}

/// Skips ASCII up to a quote, a backslash or a control character. It tests eight bytes at once.
#[inline(always)]
fn plain_characters(text: &[u8], mut at: usize) -> usize {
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
    while !matches!(byte(text, at), 0..0x20 | b'"' | b'\\' | 0x80..) {
        at += 1;
    }
    at
}

/// Reads an escape from its backslash on.
fn escape(text: &[u8], at: usize) -> Option<(usize, char)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits
            .iter()
            .try_fold(0, |unit: u16, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    let character = match byte(text, at + 1) {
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

/// Returns the characters of the inside of a valid string.
pub(super) fn unescape(mut rest: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len());
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\')
        && let Some((end, character)) = escape(rest, at)
    {
        out.extend_from_slice(&rest[..at]);
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[end..];
    }
    out.extend_from_slice(rest);
    out
}

#[inline(always)]
fn number(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start + usize::from(byte(text, start) == b'-');
    at = if byte(text, at) == b'0' { at + 1 } else { digits(text, at)? };
    if byte(text, at) == b'.' {
        at = digits(text, at + 1)?;
    }
    if matches!(byte(text, at), b'e' | b'E') || at - start > FINITE_DIGITS {
        large_number(text, start, at)
    } else {
        Some(at)
    }
}

/// Reads the exponent if there is one, and checks the range of a decimal.
#[cold]
fn large_number(text: &[u8], start: usize, mut at: usize) -> Option<usize> {
    if matches!(byte(text, at), b'e' | b'E') {
        at = digits(text, at + 1 + usize::from(matches!(byte(text, at + 1), b'+' | b'-')))?;
    }
    let number = str::from_utf8(&text[start..at]).ok().filter(|it| it.len() <= NUMBER_BYTES_MAX)?;
    (!number.contains(['.', 'e', 'E']) || number.parse().is_ok_and(f64::is_finite)).then_some(at)
}

#[inline(always)]
fn digits(text: &[u8], start: usize) -> Option<usize> {
    let mut at = start;
    while byte(text, at).is_ascii_digit() {
        at += 1;
    }
    (at > start).then_some(at)
}
