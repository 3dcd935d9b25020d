//! The address of a server, with the TLS configuration and the time limits for it.

use std::time::Duration;

use config::{BackEndTls, ServerAddress, TlsOptions};
use net::dial::{self, AsyncStream};
use net::tls::outbound::OutboundTls;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The prefix of the timeout error of [`TimeLimits::with_answer_timeout`].
pub(crate) const NO_ANSWER: &str = "no answer in";

/// The time limits for a server.
#[derive(Clone, Copy)]
pub struct TimeLimits {
    /// Timeout for a new connection, including DNS, TLS and the node's authentication.
    pub connect: Duration,
    pub answer: Duration,
}

impl TimeLimits {
    /// Opens a connection, and fails if that takes longer than the connect timeout.
    pub(crate) async fn with_connect_timeout<T>(
        self,
        opening: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        timeout(self.connect, opening)
            .await
            .map_err(|_| format!("no connection in {} s", self.connect.as_secs_f32()))?
    }

    /// Waits for an answer, and fails if that takes longer than the answer timeout.
    pub(crate) async fn with_answer_timeout<T>(self, asking: impl Future<Output = T>) -> Result<T, String> {
        timeout(self.answer, asking).await.map_err(|_| format!("{NO_ANSWER} {} s", self.answer.as_secs_f32()))
    }
}

/// A server, and the settings for connections to it.
#[derive(Clone)]
pub struct Server {
    pub(crate) address: ServerAddress,
    pub(crate) tls: Option<OutboundTls>,
    pub(crate) limits: TimeLimits,
}

impl Server {
    /// Returns a server for each address. Reads the files for TLS.
    ///
    /// # Errors
    /// The file that cannot be used, and the reason.
    pub fn for_addresses(
        addresses: &[ServerAddress],
        tls: Option<&BackEndTls>,
        limits: TimeLimits,
    ) -> Result<Vec<Server>, String> {
        let tls = tls.map(OutboundTls::with_openssl_checks).transpose()?;
        Ok(addresses.iter().map(|address| Server { address: address.clone(), tls: tls.clone(), limits }).collect())
    }

    /// Returns this server with TLS by these settings.
    ///
    /// # Errors
    /// The file or option that cannot be used, and the reason.
    pub fn with_tls(self, tls: &BackEndTls, options: &TlsOptions) -> Result<Server, String> {
        Ok(Server { tls: Some(OutboundTls::with_options(tls, options)?), ..self })
    }

    /// Returns a server with the same settings at another address.
    #[must_use]
    pub fn at_address(&self, address: ServerAddress) -> Server {
        Server { address, ..self.clone() }
    }

    /// See [`OutboundTls::unlist`].
    pub fn unlist_certificates(&self) {
        self.tls.iter().for_each(OutboundTls::unlist);
    }

    /// Opens a TCP connection.
    pub(crate) async fn connect(&self) -> Result<TcpStream, String> {
        dial::connect(&self.address.host, self.address.port, 0).await
    }

    /// Performs the TLS handshake, if the settings enable TLS.
    ///
    /// # Errors
    /// The reason, such as a refused certificate.
    pub(crate) async fn upgrade_to_tls(&self, socket: TcpStream) -> Result<Box<dyn AsyncStream>, String> {
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        tls.connect(tls.server_name(&self.address.host)?, socket).await.map_err(|why| format!("TLS: {why}"))
    }
}
