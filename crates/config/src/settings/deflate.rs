//! Compression of WebSocket messages (RFC 7692).

use std::ops::RangeInclusive;

use crate::reader::{Setting, choice, flag, number};

/// `listener.{ws,wss}.NAME.deflate_opts.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deflate {
    /// The level of zlib, from 0 to 9.
    pub level: u8,
    /// The memory level of zlib, from 1 to 9.
    pub mem_level: u8,
    /// The strategy of zlib.
    pub strategy: DeflateStrategy,
    /// For messages to the client.
    pub server: DeflateWindow,
    /// For messages from the client.
    pub client: DeflateWindow,
}

/// The earlier bytes to which compressed data may refer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeflateWindow {
    /// The size, as a power of two.
    pub bits: u8,
    /// Whether the window includes earlier messages.
    pub takeover: bool,
}

impl DeflateWindow {
    /// The valid sizes.
    pub const BITS: RangeInclusive<u8> = 8..=15;
}

/// The repetitions that zlib looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeflateStrategy {
    /// All.
    Default,
    /// Only longer ones.
    Filtered,
    /// None.
    HuffmanOnly,
    /// Only runs of one byte.
    Rle,
}

/// Reads the options if compression is on.
pub(super) fn deflate(
    [on, level, mem_level, strategy, server_takeover, client_takeover, server_bits, client_bits]: &[Setting;
         8],
) -> Option<Deflate> {
    use DeflateStrategy::{Filtered, HuffmanOnly, Rle};
    let window = |bits: &Setting, takeover: &Setting| DeflateWindow {
        bits: within(bits, DeflateWindow::BITS),
        takeover: takeover.is("takeover"),
    };
    flag(on).then(|| Deflate {
        level: choice([0, 6, 9, 1])(level),
        mem_level: within(mem_level, 1..=9),
        strategy: choice([DeflateStrategy::Default, Filtered, HuffmanOnly, Rle])(strategy),
        server: window(server_bits, server_takeover),
        client: window(client_bits, client_takeover),
    })
}

fn within(setting: &Setting, range: RangeInclusive<u8>) -> u8 {
    let valid = u8::try_from(number::<i64>(setting)).ok().filter(|it| range.contains(it));
    setting.require(valid.is_some(), &format!("must be from {} to {}", range.start(), range.end()));
    valid.unwrap_or(*range.end())
}
