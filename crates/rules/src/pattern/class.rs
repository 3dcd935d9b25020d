//! Sets of bytes. Letters are those of Latin-1, as in the tables that Erlang gives PCRE.

use std::ops::{BitOr, Not};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Class([u64; 4]);

impl Class {
    pub(super) fn of(bytes: impl IntoIterator<Item = u8>) -> Class {
        let mut words = [0; 4];
        bytes.into_iter().for_each(|byte| words[usize::from(byte / 64)] |= 1 << (byte % 64));
        Class(words)
    }

    #[inline]
    pub(super) fn has(&self, byte: u8) -> bool {
        self.0[usize::from(byte / 64)] & (1 << (byte % 64)) != 0
    }

    pub(super) fn in_both_cases(self) -> Class {
        Class::of((0..=255).filter(|byte| self.has(*byte) || self.has(other_case(*byte))))
    }

    /// Returns a class such as `\d`. An upper-case letter means the complement.
    pub(super) fn of_escape(letter: u8) -> Option<Class> {
        let class = match letter.to_ascii_lowercase() {
            b'd' => Class::named(b"digit")?,
            b's' => Class::named(b"space")?,
            b'w' => Class::named(b"word")?,
            b'h' => Class::of(*b"\t \xA0"),
            b'v' => Class::of(*b"\n\x0B\x0C\r\x85"),
            _ => return None,
        };
        Some(if letter.is_ascii_uppercase() { !class } else { class })
    }

    /// Returns a class of POSIX such as `[:alpha:]`, or a Unicode category such as `\p{L}`.
    pub(super) fn named(name: &[u8]) -> Option<Class> {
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
        Some(Class::of((0..=255).filter(|byte| test(char::from(*byte)))))
    }
}

impl BitOr for Class {
    type Output = Class;

    fn bitor(self, other: Class) -> Class {
        Class(std::array::from_fn(|index| self.0[index] | other.0[index]))
    }
}

impl Not for Class {
    type Output = Class;

    fn not(self) -> Class {
        Class(self.0.map(Not::not))
    }
}

pub(super) fn is_word(byte: u8) -> bool {
    byte == b'_' || byte.is_ascii_digit() || char::from(byte).is_alphabetic()
}

pub(super) fn other_case(byte: u8) -> u8 {
    if matches!(byte | 0x20, b'a'..=b'z' | 0xE0..=0xF6 | 0xF8..=0xFE) { byte ^ 0x20 } else { byte }
}
