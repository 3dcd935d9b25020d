//! Connections that carry one request at a time. A request is never repeated here, as its commands may have been executed.

use std::collections::HashMap;

use config::ServerAddress;
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::io::AsyncReadExt;

use super::connection::{Login, Stream, exchange};
use super::wire::Request;
use crate::server::Server;

pub(super) struct Pool {
    /// The TLS and the time limits for all addresses.
    template: Server,
    login: Login,
    idle: Mutex<HashMap<ServerAddress, Vec<Stream>>>,
}

impl Pool {
    pub fn new(template: Server, login: Login) -> Pool {
        Pool { template, login, idle: Mutex::default() }
    }

    /// Sends a request and returns one reply for each command. The connection is closed unless all replies arrive.
    pub async fn send_request(&self, address: &ServerAddress, request: &Request) -> Result<Vec<u8>, String> {
        let asking = async {
            let mut stream = match self.take_idle(address) {
                Some(idle) => idle,
                // The box keeps the large state of a TLS handshake out of the future of each batch.
                None => Box::pin(self.login.connect(&self.template, address)).await?,
            };
            let mut surplus = Vec::new();
            let replies = exchange(&mut stream, request, &mut surplus).await?;
            // The rest of extra bytes would be mistaken for the replies to the next request.
            if surplus.is_empty() {
                self.idle.lock().entry(address.clone()).or_default().push(stream);
            }
            Ok(replies)
        };
        self.template
            .limits
            .with_answer_timeout(asking)
            .await
            .flatten()
            .inspect_err(|_| self.close_idle_connections(address))
    }

    /// Closes the idle connections to a server, whose name may have another address by now.
    pub fn close_idle_connections(&self, address: &ServerAddress) {
        self.idle.lock().remove(address);
    }

    /// Frees the connections that their servers have closed.
    pub fn remove_closed(&self) {
        self.idle.lock().retain(|_, streams| {
            streams.retain_mut(is_open);
            !streams.is_empty()
        });
    }

    fn take_idle(&self, address: &ServerAddress) -> Option<Stream> {
        let mut idle = self.idle.lock();
        let streams = idle.get_mut(address)?;
        std::iter::from_fn(|| streams.pop()).find_map(|mut stream| is_open(&mut stream).then_some(stream))
    }
}

fn is_open(stream: &mut Stream) -> bool {
    stream.read_u8().now_or_never().is_none()
}
