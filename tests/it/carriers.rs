//! Transports for test clients besides TCP: TLS, Unix sockets and WebSocket.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tungstenite::client::IntoClientRequest;
use tungstenite::handshake::HandshakeError;
use tungstenite::{Message, WebSocket};

use crate::wire::Carrier;

/// An established TLS connection.
pub type Tls = StreamOwned<ClientConnection, TcpStream>;

impl Carrier for Tls {
    fn set_timeout(&mut self, limit: Duration) {
        self.sock.set_timeout(limit);
    }
}

impl Carrier for UnixStream {
    fn set_timeout(&mut self, limit: Duration) {
        self.set_read_timeout(Some(limit)).expect("a time-out above zero");
    }
    fn close_sending(&mut self) {
        let _ = self.shutdown(std::net::Shutdown::Write);
    }
}

/// Returns the TLS configuration of a client: the authority for checking the server, and the client's own certificate and key, if
/// it has any. All are PEM files.
pub fn client_config(authority: &Path, own: Option<(&Path, &Path)>) -> Arc<ClientConfig> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(authority).expect("an authority") {
        roots.add(certificate.expect("PEM")).expect("a certificate");
    }
    let builder = client_builder(rustls::DEFAULT_VERSIONS).with_root_certificates(roots);
    let config = match own {
        None => builder.with_no_client_auth(),
        Some((cert, key)) => {
            let chain = CertificateDer::pem_file_iter(cert).expect("a file").collect::<Result<_, _>>();
            let key = PrivateKeyDer::from_pem_file(key).expect("a key");
            builder.with_client_auth_cert(chain.expect("PEM"), key).expect("they fit")
        }
    };
    Arc::new(config)
}

/// Performs the TLS handshake with a server named `localhost`.
pub fn tls(mut tcp: TcpStream, config: &Arc<ClientConfig>) -> io::Result<Tls> {
    let name = "localhost".try_into().expect("a name");
    let mut tls = ClientConnection::new(config.clone(), name).map_err(io::Error::other)?;
    tcp.set_read_timeout(Some(crate::client::LIMIT))?;
    while tls.is_handshaking() {
        tls.complete_io(&mut tcp)?;
    }
    Ok(StreamOwned::new(tls, tcp))
}

/// MQTT in binary WebSocket messages, one for each write.
pub struct Web<S> {
    socket: WebSocket<S>,
    rest: Vec<u8>,
    /// STOMP also has text messages.
    is_stomp: bool,
}

impl<S: Carrier> Web<S> {
    /// Upgrades a connection to a WebSocket.
    pub fn upgrade(stream: S) -> Web<S> {
        Web::upgrade_with(stream, &[]).expect("a WebSocket")
    }

    /// Upgrades a connection to the STOMP gateway.
    pub fn for_stomp(stream: S) -> Web<S> {
        let Ok((socket, _)) = tungstenite::client("ws://localhost/stomp", stream) else { panic!("no WebSocket") };
        Web { socket, rest: Vec::new(), is_stomp: true }
    }

    /// Upgrades a connection with additional headers. Returns the HTTP status if it is refused.
    pub fn upgrade_with(stream: S, headers: &[(&'static str, &str)]) -> Result<Web<S>, u16> {
        let mut request = "ws://localhost/mqtt".into_client_request().expect("a request");
        request.headers_mut().insert("sec-websocket-protocol", "mqtt".parse().expect("a value"));
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().expect("a value"));
        }
        match tungstenite::client(request, stream) {
            Ok((socket, _)) => Ok(Web { socket, rest: Vec::new(), is_stomp: false }),
            Err(HandshakeError::Failure(tungstenite::Error::Http(answer))) => Err(answer.status().as_u16()),
            Err(_) => panic!("neither a WebSocket nor a refusal"),
        }
    }
}

impl<S: Carrier> Read for Web<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.socket.read() {
                Ok(Message::Binary(bytes)) => self.rest = bytes.to_vec(),
                Ok(Message::Text(text)) if self.is_stomp => self.rest = text.as_bytes().to_vec(),
                Ok(Message::Close(_)) => return Ok(0),
                Ok(_) => {}
                Err(tungstenite::Error::Io(e)) => return Err(e),
                Err(_) => return Ok(0),
            }
        }
        let count = self.rest.len().min(buffer.len());
        for (to, from) in buffer.iter_mut().zip(self.rest.drain(..count)) {
            *to = from;
        }
        Ok(count)
    }
}

impl<S: Carrier> Write for Web<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.send(Message::Binary(bytes.to_vec().into())).map_err(io::Error::other)?;
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<S: Carrier> Carrier for Web<S> {
    fn set_timeout(&mut self, limit: Duration) {
        self.socket.get_mut().set_timeout(limit);
    }
}

pub fn client_builder(
    versions: &[&'static rustls::SupportedProtocolVersion],
) -> rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    ClientConfig::builder_with_provider(provider).with_protocol_versions(versions).unwrap()
}
