//! Character classes of regular expressions, as sets of bytes. Letters are those of Latin-1, as in Erlang's PCRE tables.

use std::ops::{BitOr, Not};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ByteClass([u64; 4]);

impl ByteClass {
    pub(super) fn from_bytes(bytes: impl IntoIterator<Item = u8>) -> ByteClass {
        let mut words = [0; 4];
        bytes.into_iter().for_each(|byte| words[usize::from(byte / 64)] |= 1 << (byte % 64));
        ByteClass(words)
    }

    #[inline]
    pub(super) fn contains(&self, byte: u8) -> bool {
        self.0[usize::from(byte / 64)] & (1 << (byte % 64)) != 0
    }

    pub(super) fn in_both_cases(self) -> ByteClass {
        ByteClass::from_bytes((0..=255).filter(|byte| self.contains(*byte) || self.contains(other_case(*byte))))
    }

    /// Returns a class such as `\d`. An upper-case letter means the complement.
    pub(super) fn from_escape(letter: u8) -> Option<ByteClass> {
        let class = match letter.to_ascii_lowercase() {
            b'd' => ByteClass::from_name(b"digit")?,
            b's' => ByteClass::from_name(b"space")?,
            b'w' => ByteClass::from_name(b"word")?,
            b'h' => ByteClass::from_bytes(*b"\t \xA0"),
            b'v' => ByteClass::from_bytes(*b"\n\x0B\x0C\r\x85"),
            _ => return None,
        };
        Some(if letter.is_ascii_uppercase() { !class } else { class })
    }

    /// Returns a class of POSIX such as `[:alpha:]`, or a Unicode category such as `\p{L}`.
    pub(super) fn from_name(name: &[u8]) -> Option<ByteClass> {
        let test: fn(char) -> bool = match name {
            b"alpha" | b"L" => char::is_alphabetic,
            b"lower" | b"Ll" => char::is_lowercase,
            b"upper" | b"Lu" => char::is_uppercase,
            b"cntrl" | b"Cc" => char::is_control,
            b"N" => char::is_numeric,
            b"digit" | b"Nd" => |it| it.is_ascii_digit(),
            b"xdigit" => |it| it.is_ascii_hexdigit(),
            b"alnum" => |it| it != '_' && is_word(it as u8),
            b"word" => |it| is_word(it as u8),
            b"space" => |it| matches!(it, '\t'..='\r' | ' '),
            b"blank" => |it| matches!(it, '\t' | ' '),
            b"ascii" => |it| it.is_ascii(),
            b"print" => |it| !it.is_control(),
            b"graph" => |it| !it.is_control() && it != ' ',
            b"punct" => |it| it.is_ascii_punctuation() || (it >= '\u{A0}' && !it.is_alphabetic()),
            _ => return None,
        };
        Some(ByteClass::from_bytes((0..=255).filter(|byte| test(char::from(*byte)))))
    }
}

impl BitOr for ByteClass {
    type Output = ByteClass;

    fn bitor(self, other: ByteClass) -> ByteClass {
        ByteClass(std::array::from_fn(|index| self.0[index] | other.0[index]))
    }
}

impl Not for ByteClass {
    type Output = ByteClass;

    fn not(self) -> ByteClass {
        ByteClass(self.0.map(Not::not))
    }
}

pub(super) fn is_word(byte: u8) -> bool {
    byte == b'_' || byte.is_ascii_digit() || char::from(byte).is_alphabetic()
}

pub(super) fn other_case(byte: u8) -> u8 {
    if matches!(byte | 0x20, b'a'..=b'z' | 0xE0..=0xF6 | 0xF8..=0xFE) { byte ^ 0x20 } else { byte }
}
