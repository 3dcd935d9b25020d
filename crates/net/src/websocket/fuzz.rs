//! Fuzz tests of a whole stream: the upgrade request, frames and compression. The outcome must not depend on the pieces in which the
//! bytes arrive, or on the buffer of the reader.

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;

use config::{Deflate, DeflateStrategy, DeflateWindow};
use mio::net::UnixStream;
use zlib_rs::DeflateFlush;

use super::deflate::Compression;
use super::request::tests::{UPGRADE, rules};
use super::tests::frame;
use super::{AllowedOrigins, Relay, WebSocketRules, WebStream};
use crate::harness::{Random, fuzz};
use crate::readers::{Cuts, heap_peak};
use crate::wire::Wire;

const OFFER: &str = "sec-websocket-extensions: permessage-deflate; client_max_window_bits\r\n";
/// The decompressor and its window. Beyond that, the memory may grow only with the bytes that have arrived.
const HEAP_BYTES: usize = 128 << 10;

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    /// The bytes for MQTT.
    data: Vec<u8>,
    /// The bytes for the client.
    output: Vec<u8>,
    /// `UnexpectedEof` stands for a close frame.
    end: Option<ErrorKind>,
}

struct Connection {
    server: WebStream,
    client: UnixStream,
    buffer: Vec<u8>,
    outcome: Outcome,
}

impl Connection {
    fn new(rules: WebSocketRules, buffer_bytes: usize) -> Connection {
        let (server, client) = UnixStream::pair().unwrap();
        let server = WebStream::new(Wire::plain(server), Arc::new(rules));
        Connection { server, client, buffer: vec![0; buffer_bytes], outcome: Outcome::default() }
    }

    fn upgraded(rules: WebSocketRules, buffer_bytes: usize, is_logged_in: bool) -> Connection {
        let mut connection = Connection::new(rules, 1024);
        connection.send(format!("GET /mqtt HTTP/1.1\r\n{UPGRADE}{OFFER}\r\n").as_bytes(), Cuts::NONE);
        assert!(std::mem::take(&mut connection.outcome).output.starts_with(b"HTTP/1.1 101 "));
        connection.buffer = vec![0; buffer_bytes];
        if is_logged_in {
            connection.server.mark_authenticated();
        }
        connection
    }

    fn send(&mut self, mut bytes: &[u8], mut cuts: Cuts) {
        while !bytes.is_empty() && self.outcome.end.is_none() {
            let piece = cuts.take(&mut bytes);
            self.client.write_all(piece).unwrap();
            self.outcome.end = self.read(piece.len()).err();
            loop {
                let is_sent = self.server.flush_unsent().unwrap();
                self.client.read_to_end(&mut self.outcome.output).unwrap_err();
                if is_sent {
                    break;
                }
            }
        }
    }

    /// Reads as a shard does: only while the server says that there may be more.
    fn read(&mut self, arrived: usize) -> Result<(), ErrorKind> {
        // Each byte may end a message or a block, which takes a read without data.
        let mut idle_reads = 0..2 * arrived + self.outcome.data.len() + 4096;
        loop {
            match self.server.read(&mut self.buffer).map_err(|error| error.kind()) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof),
                Ok(count) => {
                    self.outcome.data.extend_from_slice(&self.buffer[..count]);
                    if count < self.buffer.len() && !self.server.may_have_buffered_input() {
                        return Ok(());
                    }
                }
                Err(ErrorKind::Interrupted) => assert!(idle_reads.next().is_some(), "the server spins"),
                Err(ErrorKind::WouldBlock) => return Ok(()),
                Err(kind) => return Err(kind),
            }
        }
    }
}

fn compression(random: &mut Random) -> Deflate {
    let window = DeflateWindow { bits: random.choose(&[15, 9, 12]), takeover: random.below(2) == 0 };
    Deflate { level: 6, mem_level: 8, strategy: DeflateStrategy::Default, server: window, client: window }
}

/// A reference for RFC 6455 §5 that has all bytes at once. It shares only the decompression with the server.
struct Model {
    message_bytes_max: usize,
    compression: Option<Compression>,
    /// The length of the unfinished message, and its bytes if it is compressed.
    message: Option<(usize, Option<Vec<u8>>)>,
    outcome: Outcome,
    /// A compressed message is invalid. The server may or may not have passed on its start, so the data lack it.
    has_bad_block: bool,
}

impl Model {
    fn of(mut bytes: &[u8], rules: &WebSocketRules) -> Model {
        let mut model = Model {
            message_bytes_max: rules.message_bytes_max,
            compression: rules.compression.as_ref().map(Compression::new),
            message: None,
            outcome: Outcome::default(),
            has_bad_block: false,
        };
        while model.outcome.end.is_none() && model.frame(&mut bytes).is_some() {}
        model
    }

    /// Returns `None` if the frame is incomplete or invalid.
    fn frame(&mut self, bytes: &mut &[u8]) -> Option<()> {
        let &[first, second] = bytes.split_off(..2)? else { return None };
        let length = match second & 0x7f {
            126 => u16::from_be_bytes(bytes.split_off(..2)?.try_into().unwrap()).into(),
            127 => usize::from_be_bytes(bytes.split_off(..8)?.try_into().unwrap()),
            short => short.into(),
        };
        let mask = bytes.split_off(..if second < 0x80 { 0 } else { 4 })?;
        let (is_final, kind) = (first >= 0x80, first & 0x7f);
        let is_allowed = match (kind, &self.message) {
            (8..=10, _) => is_final && length <= 125,
            (0, Some((before, _))) => length <= self.message_bytes_max - before,
            (2 | 0x42, None) => length <= self.message_bytes_max && (kind == 2 || self.compression.is_some()),
            _ => false,
        };
        self.require(is_allowed && !mask.is_empty())?;
        let arrived = bytes.split_off(..length.min(bytes.len()))?;
        let payload: Vec<u8> = arrived.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect();
        if let 8..=10 = kind {
            return (payload.len() == length).then(|| self.control(kind, &payload))?;
        }
        let (before, compressed) = self.message.get_or_insert((0, (kind == 0x42).then(Vec::new)));
        *before += length;
        compressed.as_mut().unwrap_or(&mut self.outcome.data).extend(&payload);
        (payload.len() == length).then_some(())?;
        match self.message.take_if(|_| is_final) {
            Some((_, Some(compressed))) => self.inflate(compressed),
            _ => Some(()),
        }
    }

    fn control(&mut self, kind: u8, mut payload: &[u8]) -> Option<()> {
        if kind == 8 {
            self.require(payload.len() != 1 && str::from_utf8(payload.get(2..).unwrap_or_default()).is_ok())?;
            self.outcome.end = Some(ErrorKind::UnexpectedEof);
            let code = payload.first_chunk().map_or(1000, |code| u16::from_be_bytes(*code));
            if !matches!(code, 1000..=1003 | 1007..=1013 | 3000..=4999) {
                payload = b"\x03\xea";
            }
        }
        if kind != 10 {
            self.outcome.output.extend([if kind == 8 { 0x88 } else { 0x8a }, payload.len() as u8]);
            self.outcome.output.extend(payload);
        }
        Some(())
    }

    fn inflate(&mut self, message: Vec<u8>) -> Option<()> {
        let (mut buffer, mut plain) = (vec![0; self.message_bytes_max + 1], Vec::new());
        let inflater = &mut self.compression.as_mut().unwrap().inflater;
        inflater.begin(message.into());
        while inflater.has_message() && !self.has_bad_block {
            match inflater.read(&mut buffer, self.message_bytes_max) {
                Ok(count) => plain.extend_from_slice(&buffer[..count.unwrap_or(0)]),
                Err(error) => self.has_bad_block = error.kind() != ErrorKind::Interrupted,
            }
        }
        self.require(!self.has_bad_block)?;
        self.outcome.data.extend(plain);
        Some(())
    }

    fn require(&mut self, holds: bool) -> Option<()> {
        self.outcome.end = (!holds).then_some(ErrorKind::InvalidData);
        holds.then_some(())
    }
}

/// The way in which a test lets the server read.
#[derive(Clone, Copy, Debug)]
struct Reading {
    cuts: Cuts,
    buffer_bytes: usize,
    is_logged_in: bool,
}

impl Reading {
    fn random(random: &mut Random) -> Reading {
        let cuts = if random.below(2) == 0 { Cuts::NONE } else { Cuts::random(random) };
        Reading { cuts, buffer_bytes: random.choose(&[4096, 1, 2, 7, 40, 300]), is_logged_in: random.below(3) > 0 }
    }

    /// Compares the server with the model, and returns their outcome.
    fn check(self, frames: &[u8], rules: WebSocketRules) -> Outcome {
        let Model { outcome: expected, has_bad_block, message_bytes_max, .. } = Model::of(frames, &rules);
        let mut connection = Connection::upgraded(rules, self.buffer_bytes, self.is_logged_in);
        let data_max = expected.data.len() + if has_bad_block { message_bytes_max } else { 0 };
        connection.outcome.data.reserve(data_max);
        let ((), peak) = heap_peak(|| connection.send(frames, self.cuts));
        let (mut outcome, case) = (connection.outcome, || format!("{self:?} {}", frames.escape_ascii()));
        assert!(peak <= HEAP_BYTES + 8 * frames.len(), "{peak} bytes of memory: {}", case());
        assert!(outcome.data.len() <= data_max, "{}", case());
        outcome.data.truncate(expected.data.len());
        assert_eq!(outcome, expected, "{}", case());
        outcome
    }
}

#[test]
fn a_request_has_one_answer_however_it_is_cut() {
    let proxied = "origin: https://a\r\nX-Forwarded-For: ::1, 10.0.0.1\r\nx-forwarded-port: 7\r\n";
    let offers = "sec-websocket-extensions: x, permessage-deflate; server_max_window_bits=\"10\"; client_no_context_takeover\r\n";
    let samples = [
        format!("GET /mqtt HTTP/1.1\r\n{UPGRADE}{OFFER}"),
        format!("GET http://a:1/x/../%6dqtt/?b#c HTTP/1.1\r\n{proxied}{offers}{UPGRADE}"),
        "HEAD /mqtt HTTP/1.0\nhost: a\n".into(),
    ];
    fuzz("websocket upgrade", 1000, |random| {
        let origins = AllowedOrigins { allowed: vec!["https://a".into()], absence: random.below(2) == 0 };
        let rules = WebSocketRules {
            origins: (random.below(3) == 0).then_some(origins),
            subprotocol_required: random.below(2) == 0,
            compression: (random.below(3) > 0).then(|| compression(random)),
            ..rules()
        };
        let (reading, sample) = (Reading::random(random), samples[random.below(samples.len())].as_bytes());
        // The valid start and end of a sample let the guided search reach each check.
        let (from, to) = (random.below(sample.len()), random.below(sample.len()));
        let (from, to) = (from.min(to), from.max(to));
        let middle = random.bytes(&[sample[from..to].into()], b"\r\n:;,=\" /%.");
        let request = [&sample[..from], &middle, &sample[to..], b"\r\n", &frame(0x82, b"data"), b"\n\n"].concat();
        let answer = |cuts, buffer_bytes| -> (Outcome, Option<Box<Relay>>) {
            let mut connection = Connection::new(rules.clone(), buffer_bytes);
            let ((), peak) = heap_peak(|| connection.send(&request, cuts));
            assert!(peak <= HEAP_BYTES + 64 * request.len(), "{peak} bytes of memory");
            (connection.outcome, connection.server.take_relay())
        };
        let (mut whole, mut cut) = (answer(Cuts::NONE, 4096), answer(reading.cuts, reading.buffer_bytes));
        // A compressed message is passed on while it is decompressed, so more or less of its start may precede its fault.
        if rules.compression.is_some() && whole.0.end == Some(ErrorKind::InvalidData) {
            whole.0.data.truncate(cut.0.data.len());
            cut.0.data.truncate(whole.0.data.len());
        }
        assert_eq!(whole, cut, "{reading:?} {}", request.escape_ascii());
        let (Outcome { data, output, end }, _) = whole;
        let mut headers = [httparse::EMPTY_HEADER; 8];
        let mut response = httparse::Response::new(&mut headers);
        assert!(response.parse(&output).unwrap().is_complete());
        let is_refused = end == Some(ErrorKind::ConnectionRefused);
        assert!(is_refused != (response.code == Some(101)) && (data.is_empty() || !is_refused));
    });
}

#[test]
fn frames_are_read_as_the_model_reads_them() {
    let samples = [
        [frame(0x82, b"one"), frame(0x89, b"ping"), frame(0x82, &[7; 130]), frame(0x88, b"\x03\xe8bye")].concat(),
        [frame(0x02, b"a"), frame(0x8a, b""), frame(0x00, &[1; 70]), frame(0x80, b"")].concat(),
        [frame(0x42, b"\xf2\x48\xcd"), frame(0x80, b"\xc9\xc9\x07\0"), frame(0xc2, b"\xf2\0\x11\0\0")].concat(),
        [&[0x82, 0xff, 0, 0, 0, 0, 0, 0, 0, 2, 1, 2, 3, 4, 5, 6][..], &frame(0x88, b"")].concat(),
    ];
    fuzz("websocket frames", 3000, |random| {
        let (reading, message_bytes_max) = (Reading::random(random), random.choose(&[5000, 100, 5]));
        let compression = (random.below(2) == 0).then(|| compression(random));
        let frames = random.bytes(&samples, &[0, 0x80, 0x82, 0x88, 0x89, 0xc2, 0xfe, 0xff]);
        reading.check(&frames, WebSocketRules { message_bytes_max, compression, ..rules() });
    });
}

#[test]
fn compressed_messages_arrive_whole_or_end_the_connection() {
    fuzz("websocket compression", 300, |random| {
        let (reading, options) = (Reading::random(random), compression(random));
        let mut stream = zlib_rs::Deflate::new(random.choose(&[1, 0, 6]), false, options.client.bits);
        let (mut frames, mut all, is_damaged) = (Vec::new(), Vec::new(), random.below(3) > 0);
        for is_last in (0..=random.below(3)).rev().map(|left| left == 0) {
            let letters: Vec<u8> = (0..=random.below(6)).map(|_| random.below(256) as u8).collect();
            let plain = letters.repeat(random.choose(&[1, 3, 20, 100]));
            // A final block ends the stream of the client, but not its window (RFC 7692 §7.2.3.4).
            let flush = random.choose(&[DeflateFlush::SyncFlush, DeflateFlush::FullFlush, DeflateFlush::Finish]);
            let (mut payload, before) = (vec![0; 2 * plain.len() + 64], stream.total_out());
            stream.compress(&plain, &mut payload, flush).unwrap();
            let (length, is_finished) = ((stream.total_out() - before) as usize, matches!(flush, DeflateFlush::Finish));
            payload.truncate(if is_finished { length + 1 } else { length - 4 });
            if is_finished || !options.client.takeover {
                stream.reset();
            }
            let cut = random.below(payload.len());
            let (head, mut tail) = (&payload[..cut], payload[cut..].to_vec());
            if is_last && is_damaged {
                tail = random.bytes(&[tail], &[0, 1, 3, 0xff]);
            }
            frames.extend([frame(0x42, head), frame(0x80, &tail)].concat());
            all.extend(plain);
        }
        frames.extend(frame(0x82, b"end"));
        let outcome =
            reading.check(&frames, WebSocketRules { message_bytes_max: 5000, compression: Some(options), ..rules() });
        assert!(is_damaged || (outcome.data, outcome.end) == ([all, b"end".into()].concat(), None));
    });
}
