//! Compression in a whole stream, with frames that the tests make. `tests/clients/compression.sh` has the clients of others.

use std::hash::{DefaultHasher, Hasher};
use std::io::ErrorKind;

use config::{Deflate, DeflateStrategy, DeflateWindow};
use zlib_rs::{DeflateFlush, Inflate, InflateFlush};

use super::negotiate;
use crate::websocket::tests::{Pair, frame};

const WINDOW: DeflateWindow = DeflateWindow { bits: 15, takeover: true };
const USUAL: Deflate =
    Deflate { level: 6, mem_level: 8, strategy: DeflateStrategy::Default, server: WINDOW, client: WINDOW };
/// "Hello", and the same as a reference to the message before (RFC 7692 §7.2.3).
const HELLO: &[u8] = b"\xf2\x48\xcd\xc9\xc9\x07\0";
const AGAIN: &[u8] = b"\xf2\0\x11\0\0";

struct Random(DefaultHasher);

impl Random {
    fn new(seed: u64) -> Random {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(seed);
        Random(hasher)
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0.write_u8(0);
        self.0.finish() as usize % limit
    }

    /// Returns 1 to 65,536, with each order of magnitude equally often.
    fn size(&mut self) -> usize {
        let limit = 2 << self.below(16);
        1 + self.below(limit)
    }

    fn bytes(&mut self) -> Vec<u8> {
        let letters = [1, 3, 256][self.below(3)];
        (0..self.size()).map(|_| !self.below(letters) as u8).collect()
    }

    fn window(&mut self) -> DeflateWindow {
        DeflateWindow { bits: 8 + self.below(8) as u8, takeover: self.below(2) == 0 }
    }
}

fn compress(stream: &mut zlib_rs::Deflate, plain: &[u8]) -> Vec<u8> {
    let (mut payload, before) = (vec![0; 2 * plain.len() + 64], stream.total_out());
    stream.compress(plain, &mut payload, DeflateFlush::SyncFlush).unwrap();
    payload[..(stream.total_out() - before) as usize - 4].to_vec()
}

/// Returns random messages, and their frames: plain and compressed, in fragments, and with pongs between these.
fn conversation(random: &mut Random, window: DeflateWindow) -> (Vec<u8>, Vec<u8>) {
    let mut stream = zlib_rs::Deflate::new(random.below(10) as i32, false, window.bits.max(9));
    let (mut all, mut frames) = (Vec::new(), Vec::new());
    for _ in 0..8 {
        let plain = random.bytes();
        all.extend_from_slice(&plain);
        let (mut first, payload) =
            if random.below(4) == 0 { (0x02, plain) } else { (0x42, compress(&mut stream, &plain)) };
        let mut rest = &payload[..];
        for _ in 0..random.below(4) {
            let fragment = rest.split_off(..random.below(rest.len() + 1)).unwrap();
            frames.extend(frame(std::mem::take(&mut first), fragment));
            frames.extend(frame(0x8a, b"pong").repeat(random.below(2)));
        }
        frames.extend(frame(0x80 | first, rest));
        if !window.takeover {
            stream.reset();
        }
    }
    (all, frames)
}

#[test]
fn the_first_valid_offer_is_accepted_within_the_limits_of_both_sides() {
    let window = DeflateWindow { bits: 10, takeover: false };
    let (small_server, small_client) = (Deflate { server: window, ..USUAL }, Deflate { client: window, ..USUAL });
    let cases = [
        (USUAL, "", ""),
        (USUAL, "; client_max_window_bits", "; client_max_window_bits=15"),
        (USUAL, ";Server_Max_Window_Bits = \"8\"", "; server_max_window_bits=8"),
        (USUAL, "; server_max_window_bits=15", "; server_max_window_bits=15"),
        (USUAL, "; server_no_context_takeover", "; server_no_context_takeover"),
        (USUAL, "; x, permessage-deflate; client_no_context_takeover", "; client_no_context_takeover"),
        (small_server, "; server_max_window_bits=12", "; server_no_context_takeover; server_max_window_bits=10"),
        (small_client, "", "; client_no_context_takeover"),
        (small_client, "; client_max_window_bits", "; client_no_context_takeover; client_max_window_bits=10"),
        (small_client, "; client_max_window_bits=9", "; client_no_context_takeover; client_max_window_bits=9"),
    ];
    let answer = |listener, offer: &str| negotiate(listener, format!("permessage-deflate{offer}").split(','));
    for (listener, offer, response) in cases {
        assert_eq!(answer(listener, offer).unwrap().1, format!("permessage-deflate{response}"), "{offer}");
    }
    for value in ["", "=", "=7", "=16", "=09", "=+9", "=\"9", "=9; server_max_window_bits=9"] {
        assert_eq!(answer(USUAL, &format!("; server_max_window_bits{value}")), None, "{value}");
    }
    for offer in ["d", "; x", "; client_no_context_takeover=1"] {
        assert_eq!(answer(USUAL, offer), None, "{offer}");
    }
}

#[test]
fn the_examples_of_the_rfc_are_read() {
    let mut pair = Pair::upgrade(Some(USUAL), &frame(0xc2, HELLO));
    let (stored, two_blocks) = (b"\0\x05\0\xfa\xffHello\0", b"\xf2\x48\x05\0\0\0\xff\xff\xca\xc9\xc9\x07\0");
    let final_block = b"\xf3\x48\xcd\xc9\xc9\x07\0\0";
    for payload in [AGAIN, stored, two_blocks, final_block, b"\0", b"", AGAIN] {
        pair.send(&frame(0xc2, payload)).unwrap();
    }
    pair.send(&[frame(0x42, &HELLO[..3]), frame(0x89, b"ping"), frame(0x80, &HELLO[3..])].concat()).unwrap();
    assert_eq!(pair.received, b"Hello".repeat(7));
    assert_eq!(pair.output(), b"\x8a\x04ping");
}

#[test]
fn invalid_frames_end_the_connection() {
    let cases = [
        ("a compressed ping", frame(0xc9, HELLO)),
        ("text", frame(0xc1, HELLO)),
        ("another reserved bit", frame(0xe2, HELLO)),
        ("a marked continuation", [frame(0x42, HELLO), frame(0xc0, b"")].concat()),
        ("a message inside another", [frame(0x42, HELLO), frame(0xc2, HELLO)].concat()),
        ("a reserved type of block", frame(0xc2, b"\x06\0")),
        ("half a block", frame(0xc2, &HELLO[..3])),
        ("context without takeover", [frame(0xc2, HELLO), frame(0xc2, AGAIN)].concat()),
    ];
    let options = Deflate { client: DeflateWindow { takeover: false, ..WINDOW }, ..USUAL };
    for (name, bytes) in cases {
        assert_eq!(Pair::logged_in(options).send(&bytes).expect_err(name).kind(), ErrorKind::InvalidData, "{name}");
    }
    assert!(Pair::upgrade(None, &[]).send(&frame(0xc2, HELLO)).is_err(), "compression is off");
}

#[test]
fn the_limit_of_a_message_applies_after_decompression() {
    let zeros = |count| frame(0xc2, &compress(&mut zlib_rs::Deflate::new(6, false, 15), &vec![0; count]));
    for (mut pair, limit) in [(Pair::upgrade(Some(USUAL), &[]), 64 << 10), (Pair::logged_in(USUAL), 1 << 20)] {
        pair.send(&zeros(limit)).unwrap();
        assert!(pair.send(&zeros(4 * limit)).unwrap_err().to_string().contains("too long"));
        assert_eq!(pair.received.len(), 2 * limit);
    }
}

#[test]
fn blocks_without_data_are_read_in_several_turns() {
    for blocks in [b"\0\0\0\xff\xff".repeat(20_000), b"\x03\0".repeat(10)] {
        let mut pair = Pair::logged_in(USUAL);
        pair.send(&frame(0x42, &blocks)).unwrap();
        assert!(pair.send(&frame(0x80, HELLO)).unwrap() > 5);
        assert_eq!(pair.received, b"Hello");
    }
}

#[test]
fn random_messages_arrive_however_they_are_cut() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let client = random.window();
        let (plain, frames) = conversation(&mut random, client);
        let (mut pair, mut rest) = (Pair::logged_in(Deflate { client, ..USUAL }), &frames[..]);
        while !rest.is_empty() {
            pair.capacity = random.size();
            let piece = rest.split_off(..random.size().min(rest.len())).unwrap();
            pair.send(piece).unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        }
        assert!(pair.received == plain, "seed {seed}");
    }
}

#[test]
fn damaged_input_is_read_or_refused() {
    let mut refused = 0;
    for seed in 0..20 {
        let mut random = Random::new(seed);
        let (_, frames) = conversation(&mut random, WINDOW);
        for _ in 0..50 {
            let mut damaged = frames.clone();
            damaged[(random.size() - 1) % frames.len()] ^= 1 << random.below(8);
            let mut pair = Pair::logged_in(USUAL);
            if let Some(e) = damaged.chunks(10_000).find_map(|piece| pair.send(piece).err()) {
                assert!(matches!(e.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof), "seed {seed}: {e}");
                refused += 1;
            }
        }
    }
    assert!(refused > 100, "{refused}");
}

#[test]
fn output_is_valid_with_any_options() {
    use DeflateStrategy::{Filtered, HuffmanOnly, Rle};
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let options = Deflate {
            level: [0, 1, 6, 9][random.below(4)],
            mem_level: 1 + random.below(9) as u8,
            strategy: [DeflateStrategy::Default, Filtered, HuffmanOnly, Rle][random.below(4)],
            server: random.window(),
            ..USUAL
        };
        let (mut pair, mut stream) = (Pair::logged_in(options), Inflate::new(false, 15));
        for _ in 0..5 {
            let plain = random.bytes();
            let (is_compressed, mut payload) = pair.deliver(&plain);
            if is_compressed {
                let (input, before) = ([&payload[..], b"\0\0\xff\xff"].concat(), stream.total_out());
                payload = vec![0; plain.len() + 1];
                stream.decompress(&input, &mut payload, InflateFlush::NoFlush).unwrap();
                payload.truncate((stream.total_out() - before) as usize);
            }
            assert!(payload == plain, "seed {seed}: {options:?}");
            if !options.server.takeover {
                stream.reset(false);
            }
        }
    }
}

#[test]
fn only_longer_messages_after_the_login_are_compressed() {
    let mut pair = Pair::upgrade(Some(USUAL), &[]);
    assert!(!pair.deliver(&[0; 64]).0);
    pair.server.mark_authenticated();
    assert!(!pair.deliver(&[0; 63]).0);
    assert!(pair.deliver(&[0; 64]).0);
}
