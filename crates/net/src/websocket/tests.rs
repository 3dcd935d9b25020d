//! A whole stream on a socket, with frames that tungstenite makes and reads.

use std::io::{self, Cursor, ErrorKind, IoSlice, Read, Write};
use std::sync::Arc;

use config::Deflate;
use mio::net::UnixStream;
use tungstenite::protocol::frame::{Frame, FrameHeader, FrameSocket};

use super::request::tests::{UPGRADE, rules};
use super::{WebSocketRules, WebStream};
use crate::socket::Socket;
use crate::wire::Wire;

pub struct Pair {
    pub server: WebStream,
    client: UnixStream,
    /// The capacity of each read of the server, and all that it has read.
    pub capacity: usize,
    pub received: Vec<u8>,
}

impl Pair {
    /// Sends the upgrade request, and these bytes with it.
    pub fn upgrade(compression: Option<Deflate>, behind: &[u8]) -> Pair {
        let (server, client) = UnixStream::pair().unwrap();
        let server =
            WebStream::new(Wire::Plain(Socket::Unix(server)), Arc::new(WebSocketRules { compression, ..rules() }));
        let mut pair = Pair { server, client, capacity: 4096, received: Vec::new() };
        let offer = "Sec-WebSocket-Extensions: other, permessage-deflate; client_max_window_bits";
        let request = format!("GET /mqtt HTTP/1.1\r\n{UPGRADE}{offer}\r\n\r\n");
        pair.send(&[request.as_bytes(), behind].concat()).unwrap();
        assert_eq!(String::from_utf8(pair.output()).unwrap().contains("deflate"), compression.is_some());
        pair
    }

    pub fn logged_in(options: Deflate) -> Pair {
        let mut pair = Pair::upgrade(Some(options), &[]);
        pair.server.mark_authenticated();
        pair
    }

    fn plain() -> Pair {
        let mut pair = Pair::upgrade(None, &[]);
        pair.server.mark_authenticated();
        pair
    }

    /// Lets the server read as a shard does: only while it says that there may be more. Returns the number of reads.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.client.write_all(bytes).unwrap();
        let (mut buffer, mut reads) = (vec![0; self.capacity], 0);
        loop {
            reads += 1;
            match self.server.read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => {
                    self.received.extend_from_slice(&buffer[..count]);
                    if count < buffer.len() && !self.server.may_have_buffered_input() {
                        return Ok(reads);
                    }
                }
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(reads),
                Err(e) => return Err(e),
            }
        }
    }

    pub fn output(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        assert_eq!(self.client.read_to_end(&mut bytes).unwrap_err().kind(), ErrorKind::WouldBlock);
        bytes
    }

    /// Reads until the server has nothing unsent. Returns the frames, as tungstenite decodes them.
    fn drain(&mut self) -> Vec<Frame> {
        let mut bytes = self.output();
        while self.server.has_unsent() {
            self.server.flush_unsent().unwrap();
            bytes.extend(self.output());
        }
        let mut frames = FrameSocket::new(Cursor::new(bytes));
        std::iter::from_fn(|| frames.read(None).unwrap()).collect()
    }

    /// Lets the server write. Returns whether its frame is compressed, and the payload.
    pub fn deliver(&mut self, bytes: &[u8]) -> (bool, Vec<u8>) {
        assert_eq!(self.server.write(&[IoSlice::new(bytes)]).unwrap(), bytes.len());
        let mut output = Cursor::new(self.output());
        let (header, _) = FrameHeader::parse(&mut output).unwrap().unwrap();
        (header.rsv1, output.get_ref()[output.position() as usize..].to_vec())
    }
}

/// Returns a masked frame with this first byte.
pub fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let header = FrameHeader { mask: Some([0xc2, 0x42, 0x82, 7]), ..FrameHeader::default() };
    let mut bytes = Vec::new();
    Frame::from_payload(header, payload.to_vec().into()).format(&mut bytes).unwrap();
    bytes[0] = first;
    bytes
}

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

#[test]
fn frames_may_be_cut_anywhere_and_read_into_a_buffer_of_any_length() {
    let data = pattern(300);
    let frames = [
        frame(0x82, &data[..33]),
        frame(0x02, &data[33..34]),
        frame(0x89, b"one"),
        frame(0x00, &data[34..200]),
        frame(0x8a, b"pong"),
        frame(0x80, b""),
        frame(0x82, &data[200..]),
        frame(0x89, b""),
    ]
    .concat();
    for capacity in [1, 7, 41, 4096] {
        let mut pair = Pair { capacity, ..Pair::plain() };
        for cut in 0..frames.len() {
            pair.send(&frames[..cut]).unwrap();
            pair.send(&frames[cut..]).unwrap();
            assert_eq!(std::mem::take(&mut pair.received), data, "{capacity}, {cut}");
            assert_eq!(pair.output(), b"\x8a\x03one\x8a\0");
        }
    }
}

#[test]
fn small_and_large_messages_take_one_read() {
    let mut pair = Pair { capacity: 1 << 20, ..Pair::plain() };
    for data in [pattern(100), pattern(70_000)] {
        assert_eq!(pair.send(&frame(0x82, &data)).unwrap(), 1);
        assert!(std::mem::take(&mut pair.received) == data);
    }
}

#[test]
fn an_invalid_frame_ends_the_stream_after_the_data_before_it() {
    let header = |first: u8, length: u64| [&[first, 0xff][..], &length.to_be_bytes(), &[0; 4]].concat();
    let (whole, begun) = (0x82, 0x02);
    let cases = [
        ("no mask", whole, b"\x82\x01x".to_vec()),
        ("text", whole, frame(0x81, b"x")),
        ("a reserved data opcode", whole, frame(0x83, b"x")),
        ("a reserved control opcode", whole, frame(0x8b, b"x")),
        ("a reserved bit", whole, frame(0x92, b"x")),
        ("a continuation of nothing", whole, frame(0x80, b"x")),
        ("a message inside another", begun, frame(0x82, b"x")),
        ("a fragmented ping", whole, frame(0x09, b"x")),
        ("a long ping", whole, frame(0x89, &[0; 126])),
        ("half a close code", whole, frame(0x88, b"x")),
        ("a close reason that is no text", whole, frame(0x88, b"\x03\xe8\xff")),
        ("a long message", whole, header(0x82, (1 << 20) + 1)),
        ("a long message in fragments", begun, header(0x80, 1 << 20)),
        ("a length that overflows", begun, header(0x80, u64::MAX)),
    ];
    for (name, first, bytes) in cases {
        let mut pair = Pair::plain();
        let error = pair.send(&[frame(first, b"before"), bytes].concat()).expect_err(name);
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{name}");
        assert!(pair.send(&frame(0x82, b"after")).is_err(), "{name}");
        assert_eq!(pair.received, b"before", "{name}");
    }
}

#[test]
fn a_large_message_behind_the_connect_needs_the_login() {
    let large = pattern(70_000);
    for logs_in in [true, false] {
        let mut pair = Pair::upgrade(None, &[]);
        pair.client.write_all(&[frame(0x82, b"connect"), frame(0x82, &large)].concat()).unwrap();
        assert_eq!(pair.server.read(&mut [0; 10_000]).unwrap(), 7);
        if logs_in {
            pair.server.mark_authenticated();
        }
        assert_eq!((pair.send(&[]).is_ok(), pair.received == large), (logs_in, logs_in));
    }
}

#[test]
fn the_answer_to_a_close_frame_is_the_last_frame() {
    let cases: [(&[u8], &[u8]); 3] =
        [(b"", b"\x88\0"), (b"\x03\xe8bye", b"\x88\x05\x03\xe8bye"), (b"\x03\xed", b"\x88\x02\x03\xea")];
    for (payload, answer) in cases {
        let mut pair = Pair::plain();
        let end = pair.send(&[frame(0x88, payload), frame(0x89, b"")].concat()).unwrap_err();
        assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
        assert!(pair.server.write(&[IoSlice::new(b"late")]).is_err());
        pair.server.finish();
        assert_eq!(pair.output(), answer);
    }
}

#[test]
fn a_slow_reader_gets_whole_messages_and_then_a_limited_number_of_pongs() {
    for length in [3_000, 100_000] {
        let (mut pair, data, mut written) = (Pair::plain(), pattern(length), Vec::new());
        socket2::SockRef::from(&*pair.server.wire().socket()).set_send_buffer_size(8 << 10).unwrap();
        while let Ok(count) = pair.server.write(&[&data[..9], &data[9..]].map(IoSlice::new)) {
            written.push(&data[..count]);
        }
        for _ in 0..2_000 {
            pair.send(&frame(0x89, &[7; 125])).unwrap();
        }
        let frames = pair.drain();
        let (messages, pongs) = frames.split_at(written.len());
        assert!(messages.iter().map(Frame::payload).eq(written));
        assert!(pongs.iter().all(|pong| *pong == Frame::pong(vec![7; 125])));
        assert!((200..800).contains(&pongs.len()), "{}", pongs.len());
    }
}
