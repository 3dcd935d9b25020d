//! Outgoing TLS with a pre-shared key. It uses OpenSSL, because rustls has no such cipher suites.

use std::future::poll_fn;
use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use config::{Secret, TlsOptions};
use openssl::error::ErrorStack;
use openssl::ssl::{ErrorCode, Ssl, SslContext, SslMethod, SslStream, SslVerifyMode, SslVersion};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::tls::openssl_io::{MemoryTransport, describe_failure};

const CIPHERS: &str = "kECDHEPSK:kDHEPSK:kPSK:!eNULL:!RC4:!3DES";
/// In TLS 1.3 a key without a stated hash function belongs to SHA-256 (RFC 8446 §4.2.11).
const TLS13_CIPHERS: &str = "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256";
const IDENTITY_BYTES_MAX: usize = 255;
const KEY_BYTES_MAX: usize = 512;
const RECORD_BYTES: usize = 16 << 10;

#[derive(Clone)]
pub(super) struct PskClient(SslContext);

impl PskClient {
    pub fn new(identity: &str, key: &Secret, options: &TlsOptions) -> Result<PskClient, String> {
        if !(1..=IDENTITY_BYTES_MAX).contains(&identity.len()) || identity.contains('\0') {
            return Err(format!("psk_identity must have 1 to {IDENTITY_BYTES_MAX} bytes"));
        }
        let key = hex::decode(key.reveal()).ok().filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
        let key = key.ok_or_else(|| format!("psk_secret must be 1 to {KEY_BYTES_MAX} pairs of hexadecimal digits"))?;
        build_context([identity.as_bytes(), &[0]].concat(), key, options).map(PskClient).map_err(|why| why.to_string())
    }

    pub async fn connect(&self, host: Option<&str>, socket: TcpStream) -> Result<PskStream, String> {
        let open = || {
            let mut ssl = Ssl::new(&self.0)?;
            host.map(|host| ssl.set_hostname(host)).transpose()?;
            SslStream::new(ssl, MemoryTransport::default())
        };
        let mut stream = PskStream { tls: open().map_err(|why| why.to_string())?, socket };
        poll_fn(|cx| stream.poll_handshake(cx)).await.map_err(|why| why.to_string())?;
        Ok(stream)
    }
}

/// `identity` ends with a zero byte.
fn build_context(identity: Vec<u8>, key: Vec<u8>, options: &TlsOptions) -> Result<SslContext, ErrorStack> {
    let mut context = SslContext::builder(SslMethod::tls_client())?;
    context.set_min_proto_version(Some(if options.needs_tls13 { SslVersion::TLS1_3 } else { SslVersion::TLS1_2 }))?;
    context.set_cipher_list(CIPHERS)?;
    context.set_ciphersuites(TLS13_CIPHERS)?;
    // In TLS 1.3 a server may ignore the key and show a certificate. No authority is trusted, so that server is refused.
    context.set_verify(SslVerifyMode::PEER);
    if let Some(name) = &options.alpn {
        context.set_alpn_protos(&[&[name.len() as u8], name.as_bytes()].concat())?;
    }
    context.set_psk_client_callback(move |_, _, identity_out, key_out| {
        let Some((identity_out, key_out)) = identity_out.get_mut(..identity.len()).zip(key_out.get_mut(..key.len()))
        else {
            return Ok(0);
        };
        identity_out.copy_from_slice(&identity);
        key_out.copy_from_slice(&key);
        Ok(key.len())
    });
    Ok(context.build())
}

/// A connection. Its buffers hold at most one read of the socket, and one record for it.
pub(super) struct PskStream {
    tls: SslStream<MemoryTransport>,
    socket: TcpStream,
}

impl PskStream {
    fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let result = self.tls.connect();
            let sent = self.poll_send(cx);
            match result {
                Ok(()) => return sent,
                Err(stop) if stop.code() == ErrorCode::WANT_READ => ready!(sent)?,
                Err(stop) => return Poll::Ready(Err(self.failure(&stop))),
            }
            if ready!(self.poll_receive(cx))? == 0 {
                return Poll::Ready(Err(io::Error::other("the server has ended the handshake")));
            }
        }
    }

    /// Writes all encrypted bytes to the socket.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let output = &mut self.tls.get_mut().output;
        while !output.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => drop(output.drain(..count)),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads encrypted bytes from the socket. OpenSSL must have taken all earlier ones.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut bytes = [0; RECORD_BYTES];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
        self.tls.get_mut().input = Cursor::new(buffer.filled().to_vec());
        Poll::Ready(Ok(buffer.filled().len()))
    }

    fn failure(&self, stop: &openssl::ssl::Error) -> io::Error {
        io::Error::other(describe_failure(self.tls.ssl(), stop))
    }
}

impl AsyncRead for PskStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            let free = buffer.initialize_unfilled_to(buffer.remaining().min(RECORD_BYTES));
            match self.tls.ssl_read(free) {
                Ok(count) => buffer.advance(count),
                Err(stop) if stop.code() == ErrorCode::ZERO_RETURN => {}
                Err(stop) if stop.code() != ErrorCode::WANT_READ => return Poll::Ready(Err(self.failure(&stop))),
                Err(_) if ready!(self.poll_receive(cx))? > 0 => continue,
                Err(_) => {}
            }
            return Poll::Ready(Ok(()));
        }
    }
}

impl AsyncWrite for PskStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        let written = self.tls.ssl_write(&bytes[..bytes.len().min(RECORD_BYTES)]);
        Poll::Ready(written.map_err(|stop| self.failure(&stop)))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The socket is closed even if OpenSSL cannot write its last alert.
        let _ = self.tls.shutdown();
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
