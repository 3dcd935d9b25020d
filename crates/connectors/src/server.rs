//! The address of a server, with the TLS configuration and the time limits for it.

use std::time::Duration;

use config::{BackEndTls, ServerAddress};
use net::dial::{self, AsyncStream};
use net::tls::outbound::OutboundTls;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Begins the error of [`TimeLimits::answering`].
pub(crate) const NO_ANSWER: &str = "no answer in";

/// The time limits for a server.
#[derive(Clone, Copy)]
pub struct TimeLimits {
    /// For a new connection, with DNS, TLS and the node's own login.
    pub connect: Duration,
    pub answer: Duration,
}

impl TimeLimits {
    /// Opens a connection within its limit.
    pub(crate) async fn connecting<T>(
        self,
        opening: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        timeout(self.connect, opening)
            .await
            .map_err(|_| format!("no connection in {} s", self.connect.as_secs_f32()))?
    }

    /// Waits for an answer within its limit.
    pub(crate) async fn answering<T>(self, asking: impl Future<Output = T>) -> Result<T, String> {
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
    pub fn all(
        addresses: &[ServerAddress],
        tls: Option<&BackEndTls>,
        limits: TimeLimits,
    ) -> Result<Vec<Server>, String> {
        let tls = tls.map(OutboundTls::lenient).transpose()?;
        Ok(addresses
            .iter()
            .map(|address| Server { address: address.clone(), tls: tls.clone(), limits })
            .collect())
    }

    /// Opens a TCP connection.
    pub(crate) async fn connect(&self) -> Result<TcpStream, String> {
        dial::connect(&self.address.host, self.address.port, 0).await
    }

    /// Begins TLS, if the settings want it.
    ///
    /// # Errors
    /// The reason, such as a refused certificate.
    pub(crate) async fn encrypt(&self, socket: TcpStream) -> Result<Box<dyn AsyncStream>, String> {
        let Some(tls) = &self.tls else { return Ok(Box::new(socket)) };
        tls.connect(tls.server_name(&self.address.host)?, socket).await.map_err(|why| format!("TLS: {why}"))
    }
}
