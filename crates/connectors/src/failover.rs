//! Failover between servers that have the same data, by hedged requests (decisions/access.md#failover-of-back-ends).

use std::time::Duration;

use config::ServerAddress;
use net::dial::run_hedged_attempts;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::server::Server;

/// Maximum time to wait for a server's answer before the request is also sent to the next server.
const HEDGE_DELAY_MAX: Duration = Duration::from_secs(2);
/// Time after a failover until one request tries the first server again.
const FAILBACK_AFTER: Duration = Duration::from_secs(60);

/// Equivalent servers, each with its connections.
pub(crate) struct Failover<Connections> {
    servers: Vec<(ServerAddress, Connections)>,
    hedge_delay: Duration,
    /// Index of the server in use, and the time at which the servers before it in the list were last tried.
    current: Mutex<(usize, Instant)>,
}

impl<Connections> Failover<Connections> {
    pub fn new(servers: &[Server], connections: impl Fn(Server) -> Connections) -> Failover<Connections> {
        Failover {
            servers: servers.iter().map(|server| (server.address.clone(), connections(server.clone()))).collect(),
            hedge_delay: servers.iter().map(|server| server.limits.answer / 2).fold(HEDGE_DELAY_MAX, Duration::min),
            current: Mutex::new((0, Instant::now())),
        }
    }

    /// Returns the first answer of any server. `request` must fail only if the server is at fault, and has its own timeout.
    ///
    /// # Errors
    /// The reasons of all servers, with their addresses.
    pub async fn request_hedged<'a, Answer, Asking>(
        &'a self,
        request: impl Fn(&'a Connections) -> Asking,
    ) -> Result<Answer, String>
    where
        Asking: Future<Output = Result<Answer, String>>,
    {
        if let [(address, only)] = self.servers.as_slice() {
            return request(only).await.map_err(|why| format!("{address}: {why}"));
        }
        let (current, first) = self.current_and_preferred_index();
        let attempt = |number: usize| {
            let index = (first + number) % self.servers.len();
            let (address, connections) = &self.servers[index];
            let asking = request(connections);
            async move { Ok((index, asking.await.map_err(|why| format!("{address}: {why}"))?)) }
        };
        let mut errors = Vec::new();
        let answer = run_hedged_attempts(self.servers.len(), self.hedge_delay, attempt, &mut errors).await;
        let (index, answer) = answer.ok_or_else(|| errors.join("; "))?;
        if index != current {
            let (former, _) = std::mem::replace(&mut *self.current.lock(), (index, Instant::now()));
            if former != index {
                let (from, to) = (&self.servers[former].0, &self.servers[index].0);
                tracing::warn!(%from, %to, errors = errors.join("; "), "another server of a back end has answered first, and is used now");
            }
        }
        Ok(answer)
    }

    /// Returns the address of the first server while another one is in use.
    pub fn bypassed_server(&self) -> Option<String> {
        self.servers.first().filter(|_| self.current.lock().0 > 0).map(|(address, _)| address.to_string())
    }

    /// Returns the index of the server in use, and the index of the server that the next request tries first.
    fn current_and_preferred_index(&self) -> (usize, usize) {
        let (current, since) = &mut *self.current.lock();
        if since.elapsed() < FAILBACK_AFTER {
            return (*current, *current);
        }
        *since = Instant::now();
        (*current, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::TimeLimits;

    /// Asks three servers that answer (`a`), fail (`f`) or are silent (`s`). Returns the number of the one that has answered.
    async fn ask(servers: &Failover<u16>, states: &str) -> Result<u16, String> {
        let request = async |port: &u16| match states.as_bytes()[usize::from(*port)] {
            b'a' => Ok(*port),
            b'f' => Err("busy".to_owned()),
            _ => std::future::pending().await,
        };
        servers.request_hedged(request).await
    }

    #[tokio::test]
    async fn the_server_that_answers_stays_in_use_until_the_first_is_tried_again() {
        let addresses = [0, 1, 2].map(|port| ServerAddress { host: "h".into(), port });
        let limits = TimeLimits { connect: Duration::ZERO, answer: Duration::from_millis(10) };
        let servers =
            Failover::new(&Server::for_addresses(&addresses, None, limits).unwrap(), |server| server.address.port);
        for (states, expected) in [("aaa", 0), ("faa", 1), ("aaa", 1), ("asa", 2), ("sas", 1)] {
            assert_eq!(ask(&servers, states).await, Ok(expected), "{states}");
        }
        assert_eq!(ask(&servers, "fff").await, Err("h:1: busy; h:2: busy; h:0: busy".into()));
        for (states, expected) in [("saa", 1), ("aaa", 0)] {
            servers.current.lock().1 -= FAILBACK_AFTER;
            assert_eq!(ask(&servers, states).await, Ok(expected), "{states}");
            assert_eq!(ask(&servers, "aaa").await, Ok(expected), "after {states}");
        }
    }
}
