//! Compression of WebSocket messages (RFC 7692).

use std::ops::RangeInclusive;

use crate::reader::{Setting, choice_converter, flag, number};

/// `listener.{ws,wss}.NAME.deflate_opts.*`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deflate {
    /// The level of zlib, from 0 to 9.
    pub level: u8,
    /// The memory level of zlib, from 1 to 9.
    pub mem_level: u8,
    /// The strategy of zlib.
    pub strategy: DeflateStrategy,
    /// The compression window for messages to the client.
    pub server: DeflateWindow,
    /// The compression window for messages from the client.
    pub client: DeflateWindow,
}

/// The sliding window of deflate: the earlier bytes to which compressed data may refer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeflateWindow {
    /// The window size, as the exponent of a power of two.
    pub bits: u8,
    /// Whether the window includes earlier messages.
    pub takeover: bool,
}

impl DeflateWindow {
    /// The valid range of window bits.
    pub const BITS: RangeInclusive<u8> = 8..=15;
}

/// The compression strategy of zlib: the kinds of repeated strings that it searches for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeflateStrategy {
    /// Searches for all repeated strings.
    Default,
    /// Searches only for longer repeated strings.
    Filtered,
    /// Does not search for repeated strings, and uses only Huffman coding.
    HuffmanOnly,
    /// Searches only for runs of the same byte (run-length encoding).
    Rle,
}

/// Reads the options if compression is on.
pub(super) fn read_deflate_options(
    [on, level, mem_level, strategy, server_takeover, client_takeover, server_bits, client_bits]: &[Setting; 8],
) -> Option<Deflate> {
    use DeflateStrategy::{Filtered, HuffmanOnly, Rle};
    let window = |bits: &Setting, takeover: &Setting| DeflateWindow {
        bits: read_number_in_range(bits, DeflateWindow::BITS),
        takeover: takeover.has_value("takeover"),
    };
    flag(on).then(|| Deflate {
        level: choice_converter([0, 6, 9, 1])(level),
        mem_level: read_number_in_range(mem_level, 1..=9),
        strategy: choice_converter([DeflateStrategy::Default, Filtered, HuffmanOnly, Rle])(strategy),
        server: window(server_bits, server_takeover),
        client: window(client_bits, client_takeover),
    })
}

fn read_number_in_range(setting: &Setting, range: RangeInclusive<u8>) -> u8 {
    let valid = u8::try_from(number::<i64>(setting)).ok().filter(|it| range.contains(it));
    setting.require(valid.is_some(), &format!("must be from {} to {}", range.start(), range.end()));
    valid.unwrap_or(*range.end())
}
