//! A minimal relay, which shows the time that the kernel takes for a load. It knows just enough MQTT 3.1.1: it looks up the topic,
//! passes the packet on unchanged, and acknowledges QoS 1. It has no sessions, access rules or retries.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

use crate::read_buffer::{Input, LARGE_BYTES, ReadBuffers};
use crate::socket_options;
use crate::wire::lengths;

/// Largest output buffer of a connection. Slower readers lose messages.
const OUT_BYTES_MAX: usize = 16 << 20;
const DISCONNECT: [u8; 2] = [0xe0, 0];
const LISTENER: Token = Token(usize::MAX);

/// Listens on `address` and relays messages until the process ends.
pub fn run(address: SocketAddr) -> io::Result<()> {
    serve(TcpListener::bind(address)?)
}

/// Relays the messages of the clients of a listener.
pub(crate) fn serve(mut listener: TcpListener) -> io::Result<()> {
    let mut poll = Poll::new()?;
    socket_options::await_first_bytes(&listener);
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let mut relay = Relay::default();
    let mut events = Events::with_capacity(1024);
    // Connections that may have input.
    let mut readable: Vec<usize> = Vec::new();
    loop {
        match poll.poll(&mut events, (!readable.is_empty()).then_some(Duration::ZERO)) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            outcome => outcome?,
        }
        for event in &events {
            let (id, clients) = (event.token().0, &mut relay.clients);
            if event.token() == LISTENER {
                while let Ok((mut socket, _)) = listener.accept() {
                    socket.set_nodelay(true)?;
                    let both = Interest::READABLE | Interest::WRITABLE;
                    poll.registry().register(&mut socket, Token(clients.all.len()), both)?;
                    clients.all.push(Some(Client { socket, partial: Input::default(), out: Vec::new() }));
                }
                continue;
            }
            if event.is_readable() {
                readable.push(id);
            }
            if event.is_writable() {
                clients.unflushed.push(id);
            }
        }
        readable.retain(|&id| relay.read(id));
        relay.clients.flush();
    }
}

#[derive(Default)]
struct Relay {
    exact: HashMap<Vec<u8>, Vec<usize>>,
    /// Filters that end in `/+`, without that end.
    last_level: HashMap<Vec<u8>, Vec<usize>>,
    clients: Clients,
    read_buffers: ReadBuffers,
}

impl Relay {
    /// Reads once and handles the packets. Returns true if there may be more input.
    fn read(&mut self, id: usize) -> bool {
        let Some(client) = &mut self.clients.all[id] else { return false };
        let mut input = self.read_buffers.lend(&mut client.partial);
        let (more, is_open) = match client.socket.read(input.space()) {
            Ok(read) => (input.advance(read), read > 0 && input.bytes() != DISCONNECT),
            Err(e) => (false, e.kind() == io::ErrorKind::WouldBlock),
        };
        let mut used = 0;
        while let Some(length) = self.handle(id, &input.bytes()[used..]) {
            used += length;
        }
        let rest = self.read_buffers.take_back(input, used);
        match &mut self.clients.all[id] {
            Some(client) if is_open => client.partial = rest,
            // Ids are not used again, so the subscriptions can stay.
            closed => *closed = None,
        }
        more
    }

    /// Handles the first packet, if it is complete. Returns the number of bytes that are used.
    fn handle(&mut self, from: usize, bytes: &[u8]) -> Option<usize> {
        let (first, body, length) = first_packet(bytes)?;
        match (first >> 4, body) {
            (1, _) => self.clients.send(from, b"\x20\x02\x00\x00"),
            (3, _) => return Some(text(body).map_or(length, |(topic, _)| self.publish(from, topic, bytes))),
            (8, [high, low, rest @ ..]) => {
                let Some((filter, [qos, ..])) = text(rest) else { return Some(length) };
                let targets = match filter.strip_suffix(b"/+") {
                    Some(head) => self.last_level.entry(head.to_vec()),
                    None => self.exact.entry(filter.to_vec()),
                };
                targets.or_default().push(from);
                self.clients.send(from, &[0x90, 3, *high, *low, *qos]);
            }
            (12, _) => self.clients.send(from, b"\xd0\x00"),
            _ => {}
        }
        Some(length)
    }

    /// Passes on all messages to `topic` at the start of `bytes` in one piece. Returns their length.
    fn publish(&mut self, from: usize, topic: &[u8], bytes: &[u8]) -> usize {
        let mut used = 0;
        while let Some((first @ 0x30..0x40, body, length)) = first_packet(&bytes[used..])
            && let Some((_, rest)) = text(body).filter(|(next, _)| *next == topic)
        {
            if let (1, [high, low, ..]) = (first >> 1 & 3, rest) {
                self.clients.send(from, &[0x40, 2, *high, *low]);
            }
            used += length;
        }
        let head = topic.iter().rposition(|&byte| byte == b'/').map(|end| &topic[..end]);
        let targets = [self.exact.get(topic), head.and_then(|head| self.last_level.get(head))];
        for &to in targets.into_iter().flatten().flatten() {
            self.clients.send(to, &bytes[..used]);
        }
        used
    }
}

/// Returns the first byte, the body and the length of a complete packet.
fn first_packet(bytes: &[u8]) -> Option<(u8, &[u8], usize)> {
    let (header, total) = lengths(bytes)?;
    Some((bytes[0], bytes.get(header..total)?, total))
}

/// Splits a string from the bytes that follow it.
fn text(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))
}

struct Client {
    socket: TcpStream,
    partial: Input,
    out: Vec<u8>,
}

#[derive(Default)]
struct Clients {
    /// By connection id.
    all: Vec<Option<Client>>,
    /// Connections that may be able to send output.
    unflushed: Vec<usize>,
    /// Empty output buffers.
    spare: Vec<Vec<u8>>,
}

impl Clients {
    /// Writes a large piece from the read buffer, and collects small ones for [`Clients::flush`].
    fn send(&mut self, to: usize, mut bytes: &[u8]) {
        let Some(client) = &mut self.all[to] else { return };
        if client.out.is_empty() {
            if bytes.len() >= LARGE_BYTES {
                bytes = &bytes[client.socket.write(bytes).unwrap_or(0)..];
            }
            if !bytes.is_empty() {
                client.out = self.spare.pop().unwrap_or_default();
                self.unflushed.push(to);
            }
        }
        if client.out.len() < OUT_BYTES_MAX {
            client.out.extend_from_slice(bytes);
        }
    }

    /// Writes as much output as the sockets take.
    fn flush(&mut self) {
        for id in self.unflushed.drain(..) {
            let Some(client) = self.all[id].as_mut().filter(|client| !client.out.is_empty()) else {
                continue;
            };
            let written = client.socket.write(&client.out).unwrap_or(0);
            client.out.drain(..written);
            if client.out.is_empty() {
                self.spare.push(std::mem::take(&mut client.out));
            }
        }
    }
}
