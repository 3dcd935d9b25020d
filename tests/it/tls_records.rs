//! The record layer of TLS listeners in both libraries: pieces of any size, new keys, damage, and forged signatures.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::authority::Authority;
use crate::certificates::{can_connect, connected, node_with_client_auth};
use crate::node::Node;
use crate::wire::bytes;

/// Returns clients for each version and library. A ClientHello in several records goes to OpenSSL.
fn clients(authority: &Authority) -> Vec<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(PemObject::from_pem_file(&authority.file).unwrap()).unwrap();
    let client = |version, fragment| {
        let builder = crate::carriers::client_builder(&[version]);
        let mut config = builder.with_root_certificates(roots.clone()).with_no_client_auth();
        config.max_fragment_size = fragment;
        config
    };
    rustls::ALL_VERSIONS
        .iter()
        .flat_map(|version| [None, Some(64)].map(|fragment| client(*version, fragment)))
        .collect()
}

/// A socket that sends at most so many bytes in a segment.
struct Pieces(TcpStream, usize);

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.write(&bytes[..bytes.len().min(self.1)])
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

type Client = StreamOwned<ClientConnection, Pieces>;

fn exchange(client: &mut Client, request: &[u8], expected: &[u8]) {
    client.write_all(request).and_then(|()| client.flush()).unwrap();
    let mut answer = vec![0; expected.len()];
    client.read_exact(&mut answer).unwrap();
    assert!(answer == expected, "another answer to {} bytes", request.len());
}

fn subscribed(node: &Node, config: &ClientConfig, piece: usize) -> Client {
    let socket = connected(node, 2);
    socket.set_nodelay(true).unwrap();
    socket.set_read_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
    let tls = ClientConnection::new(Arc::new(config.clone()), "localhost".try_into().unwrap()).unwrap();
    let mut client = StreamOwned::new(tls, Pieces(socket, piece));
    exchange(
        &mut client,
        &bytes("10 * 'MQTT' 04 02 003c 'echo' | 82 * 0001 't' 00"),
        &[0x20, 2, 0, 0, 0x90, 3, 0, 1, 0],
    );
    client
}

#[test]
fn messages_arrive_whole_in_pieces_of_any_size_and_across_key_updates() {
    let (node, authority) = node_with_client_auth(&[]);
    for config in clients(&authority) {
        for (piece, records) in [(1, 1), (1400, 9), (usize::MAX, 40)] {
            let mut client = subscribed(&node, &config, piece);
            let mut publish = vec![0x30, 0x83, 0x80, records, 0, 1, b't'];
            publish.extend((0..usize::from(records) << 14).map(|at| (at % 251) as u8));
            for _ in 0..3 {
                exchange(&mut client, &publish, &publish);
                if client.conn.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3) {
                    client.conn.refresh_traffic_keys().unwrap();
                }
            }
        }
    }
}

#[test]
fn a_damaged_or_empty_record_ends_only_its_connection() {
    let (node, authority) = node_with_client_auth(&[]);
    let forged = [&[23, 3, 3, 0, 40][..], &[7; 40]].concat();
    for config in clients(&authority) {
        for damage in [&forged[..], &[23, 3, 3, 0, 0].repeat(100), &[23, 3, 3, 0xff, 0xff], b"GET / HTTP/1.1\r\n"] {
            let mut client = subscribed(&node, &config, usize::MAX);
            client.sock.write_all(damage).unwrap();
            let end = client.read(&mut [0]).map_err(|why| why.kind());
            assert!(!matches!(end, Ok(1) | Err(std::io::ErrorKind::WouldBlock)), "{damage:?}: {end:?}");
        }
    }
    subscribed(&node, &clients(&authority)[0], usize::MAX);
}

#[test]
fn a_certificate_is_worthless_without_its_key() {
    let (node, authority) = node_with_client_auth(&[("fail_if_no_peer_cert", "true")]);
    let [owner, thief] = ["owner", "thief"].map(|name| authority.issue(name, &[]));
    for mut config in clients(&authority) {
        for (holder, is_admitted) in [(&owner, true), (&thief, false)] {
            let key = PrivateKeyDer::from_pem_file(&holder.key).unwrap();
            let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
            let shown = CertifiedKey::new(vec![owner.der().into()], key);
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(shown));
            assert_eq!(can_connect(&node, 2, &Arc::new(config.clone())), is_admitted);
        }
    }
}
