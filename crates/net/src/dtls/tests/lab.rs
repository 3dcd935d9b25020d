//! A server, and clients of OpenSSL that reach it through memory.

use std::fs;
use std::io::Cursor;
use std::time::Duration;

use openssl::ssl::{Ssl, SslContext, SslMethod, SslOptions, SslStream};

use crate::dtls::{AssociationInfo, Event, Server};
use crate::tls::listener::{ListenerTls, ServerTls};
use crate::tls::openssl_io::MemoryTransport;
use crate::udp::UdpPath;

pub const CCM8: &str = "PSK-AES128-CCM8";

pub fn path(host: u8, port: u16) -> UdpPath {
    UdpPath { remote: ([127, 0, 0, host], port).into(), local: None }
}

pub struct Lab {
    pub server: Server,
    pub context: SslContext,
    pub now: u64,
}

impl Lab {
    /// A listener with an ECDSA certificate, and with keys for the identities `a` and `b`.
    pub fn new(ciphers: &[&str], psk_ciphers: &[&str]) -> Lab {
        let folder = tempfile::tempdir().unwrap();
        let (pem, file) = (folder.path().join("both.pem"), folder.path().join("psk.txt"));
        let names: Vec<_> = (0..100).map(|number| format!("a-chain-longer-than-a-datagram-{number}")).collect();
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        fs::write(&pem, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
        fs::write(&file, "a:1234\nb:1234\nwrong:5678\n").unwrap();
        let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let tls = ListenerTls {
            is_datagram: true,
            certificates: vec![(pem.clone(), pem)],
            ciphers: list(ciphers),
            psk: Some(config::Psk { ciphers: list(psk_ciphers), file, delimiter: ":".into(), is_loaded: true }),
            resumption: true,
            ..ListenerTls::default()
        };
        let ServerTls::Datagram(context) = tls.build_config(false).unwrap() else { panic!("no DTLS") };
        Lab { server: Server::default(), context, now: 0 }
    }

    /// Delivers a datagram, and returns the answers.
    pub fn ask(&mut self, from: UdpPath, datagram: &[u8]) -> Vec<u8> {
        self.server.receive(&from, datagram, self.now);
        self.server.advance_handshakes(Some(&self.context), Duration::MAX, self.now);
        self.sent_to(from)
    }

    pub fn sent_to(&mut self, path: UdpPath) -> Vec<u8> {
        let all = std::iter::from_fn(|| self.server.next_datagram()).filter(|(to, _)| *to == path);
        all.map(|(_, it)| it).inspect(|it| assert!(it.len() <= 1200)).collect::<Vec<_>>().concat()
    }

    pub fn events(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.server.next_event()).collect()
    }

    /// Exchanges flights of a handshake.
    pub fn rounds(&mut self, client: &mut Client, count: usize) {
        for _ in 0..count {
            let answer = self.ask(client.path, &client.written());
            client.read(&answer);
        }
    }

    pub fn connect(&mut self, client: &mut Client) -> AssociationInfo {
        self.rounds(client, 3);
        match self.events().pop() {
            Some(Event::Established(device, _)) if client.stream.ssl().is_init_finished() => device,
            other => panic!("{other:?}; {}", client.error),
        }
    }

    /// Returns whether data passes in both directions.
    pub fn echoes(&mut self, client: &mut Client) -> bool {
        self.ask(client.path, &client.seal(b"ping"));
        let Some(Event::Data(device, text)) = self.events().pop() else { return false };
        self.server.send(device.id, &text);
        client.read(&self.sent_to(client.path)) == b"ping"
    }
}

/// The settings of clients with the key `1234`.
pub fn firmware(suite: &str, identity: &'static str) -> SslContext {
    let mut context = SslContext::builder(SslMethod::dtls_client()).unwrap();
    context.set_security_level(0);
    context.set_options(SslOptions::NO_QUERY_MTU);
    context.set_cipher_list(suite).unwrap();
    context.set_psk_client_callback(move |_, _, name, key| {
        name[..=identity.len()].copy_from_slice(format!("{identity}\0").as_bytes());
        key[..4].copy_from_slice(b"1234");
        Ok(4)
    });
    context.build()
}

pub struct Client {
    pub stream: SslStream<MemoryTransport>,
    pub path: UdpPath,
    /// The reason why the last read returned nothing.
    pub error: String,
}

impl Client {
    pub fn new(firmware: &SslContext, path: UdpPath) -> Client {
        let mut ssl = Ssl::new(firmware).unwrap();
        ssl.set_connect_state();
        ssl.set_mtu(256).unwrap();
        let mut client =
            Client { stream: SslStream::new(ssl, MemoryTransport::default()).unwrap(), path, error: String::new() };
        client.read(&[]);
        client
    }

    pub fn read(&mut self, datagram: &[u8]) -> Vec<u8> {
        self.stream.get_mut().input = Cursor::new(datagram.to_vec());
        let mut text = [0; 64];
        let count = self.stream.ssl_read(&mut text).map_err(|why| self.error = why.to_string());
        text[..count.unwrap_or(0)].to_vec()
    }

    pub fn written(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.stream.get_mut().output)
    }

    pub fn seal(&mut self, text: &[u8]) -> Vec<u8> {
        self.stream.ssl_write(text).unwrap();
        self.written()
    }
}
