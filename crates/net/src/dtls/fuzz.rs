//! Fuzz tests of the parts of DTLS that are not OpenSSL's. `make fuzz SECONDS=n` searches for more inputs.

use std::time::Duration;

use super::record::{ClientHello, handshake_record, parse_records};
use super::{Event, Server, cookie};
use crate::harness::fuzz;
use crate::tls::listener::{ListenerTls, ServerTls};
use crate::udp::UdpPath;

const SPECIAL: &[u8] = &[0, 1, 20, 21, 22, 23, 0xfd, 0xfe, 0xff];

fn path() -> UdpPath {
    UdpPath { remote: ([127, 0, 0, 1], 1).into(), local: None }
}

/// A ClientHello for `PSK-AES128-CCM8`.
fn hello(number: u16, cookie: &[u8]) -> Vec<u8> {
    let body = [&[0xfe, 0xfd][..], &[7; 32], &[0, cookie.len() as u8], cookie, &[0, 2, 0xc0, 0xa8, 1, 0]];
    handshake_record(number.into(), 1, number, &body.concat())
}

fn samples() -> Vec<Vec<u8>> {
    let record =
        |kind, epoch, body: &[u8]| [&[kind, 0xfe, 0xfd, 0, epoch], &[0; 7][..], &[body.len() as u8], body].concat();
    let key_exchange = record(22, 0, &handshake_record(2, 16, 2, b"\0\x01a")[13..]);
    let flight = [key_exchange, record(20, 0, &[1]), record(22, 1, &[9; 40])].concat();
    vec![hello(0, &[]), hello(1, &[3; 16]), flight, record(21, 0, &[2, 40]), record(23, 1, &[9; 30])]
}

#[test]
fn a_stranger_gets_no_state_and_no_more_bytes_than_it_sent() {
    let samples = samples();
    fuzz("dtls stranger", 20_000, |random| {
        let (mut server, datagram) = (Server::default(), random.bytes(&samples, SPECIAL));
        server.receive(&path(), &datagram, 0);
        let answers = std::iter::from_fn(|| server.next_datagram());
        assert!(answers.map(|(_, answer)| answer.len()).sum::<usize>() <= datagram.len());
        assert_eq!((server.wake_at(), server.next_event()), (None, None));
    });
}

#[test]
fn a_handshake_without_a_key_only_fails() {
    let ciphers = vec!["PSK-AES128-CCM8".into()];
    let psk = Some(config::Psk { ciphers, file: "".into(), delimiter: ":".into(), is_loaded: false });
    let tls = ListenerTls { is_datagram: true, psk, ..ListenerTls::default() };
    let ServerTls::Datagram(context) = tls.build_config(false).unwrap() else { panic!("no DTLS") };
    let mut samples = samples();
    let first = ClientHello::from_record(&parse_records(&samples[0]).next().unwrap()).unwrap();
    let second = hello(1, &cookie::hello_verify_request(path().remote, &first, 0)[28..]);
    samples.push(second.clone());
    fuzz("dtls handshake", 1000, |random| {
        let mut server = Server::default();
        server.receive(&path(), &second, 0);
        assert!(server.has_backlog());
        for datagram in random.list(8, |random| random.bytes(&samples, SPECIAL)) {
            server.receive(&path(), &datagram, 0);
            server.advance_handshakes(Some(&context), Duration::ZERO, 0);
        }
        server.handle_timeouts(Duration::from_secs(1), 1000);
        assert!(std::iter::from_fn(|| server.next_event()).all(|event| matches!(event, Event::Failed(..))));
        assert_eq!((server.wake_at(), server.has_backlog()), (None, false));
    });
}
