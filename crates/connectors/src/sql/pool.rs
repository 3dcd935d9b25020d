//! The connections to a database: opened when a request needs them, and again when they are lost.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::{Account, Connection, Database, Failure, Table};
use crate::failover::Failover;
use crate::fault::Fault;
use crate::server::Server;

/// Time without a request after which a connection is not used again: firewalls forget such connections.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A limited number of connections. Each answers one request at a time.
pub struct Pool<D: Database> {
    account: Account,
    free: Semaphore,
    servers: Failover<ServerPool<D>>,
}

/// The connections to one server.
struct ServerPool<D: Database> {
    server: Server,
    /// Open connections without a request, and when each has answered last. The newest is the last.
    idle: Mutex<Vec<(D::Connection, Instant)>>,
}

impl<D: Database> Pool<D> {
    pub fn new(account: Account, servers: &[Server], size: usize) -> Pool<D> {
        let servers = Failover::new(servers, |server| ServerPool { server, idle: Mutex::default() });
        Pool { account, free: Semaphore::new(size.max(1)), servers }
    }

    /// Runs [`Connection::look_up`] on a free connection. If this future is dropped, the connection closes, as nobody reads its answer.
    pub async fn look_up(&self, query: &str, parameters: &[Option<&str>]) -> Result<Table, Fault> {
        let _turn = self.free.acquire().await;
        self.servers
            .ask(|pool| pool.look_up(&self.account, query, parameters))
            .await
            .map_err(Fault::NoAnswer)?
    }
}

impl<D: Database> ServerPool<D> {
    /// Returns the answer of the server, which may be an error about the query; `Err`: another server should be asked.
    async fn look_up(
        &self,
        account: &Account,
        query: &str,
        parameters: &[Option<&str>],
    ) -> Result<Result<Table, Fault>, String> {
        let limits = self.server.limits;
        let mut idle = self.take_idle();
        loop {
            let is_new = idle.is_none();
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => limits.connecting(D::connect(&self.server, account)).await?,
            };
            let answer = limits.answering(connection.look_up(query, parameters)).await;
            let answer = match answer.unwrap_or_else(|why| Err(Failure::Server(why))) {
                Ok(table) => Ok(table),
                Err(Failure::Data(why)) => Err(Fault::BadAnswer(why)),
                Err(Failure::Query(why)) => Err(Fault::BadQuery(why)),
                // The server was restarted, or has closed the connection. The others will have ended too.
                Err(Failure::Lost(_)) if !is_new => {
                    self.idle.lock().clear();
                    continue;
                }
                // New connections find the server that has the name or the address now.
                Err(Failure::Lost(why) | Failure::Server(why)) => {
                    self.idle.lock().clear();
                    return Err(why);
                }
            };
            if connection.is_usable() {
                self.idle.lock().push((connection, Instant::now()));
            }
            return Ok(answer);
        }
    }

    fn take_idle(&self) -> Option<D::Connection> {
        let mut idle = self.idle.lock();
        let now = Instant::now();
        idle.retain(|(_, since)| now - *since < IDLE_MAX);
        idle.pop().map(|(connection, _)| connection)
    }
}
