//! Connection pools for a database. Connections are opened when a request needs them, and reopened when they are lost.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::abandoned::AbandonedWrites;
use super::{Account, Connection, Database, ErrorClass, QueryError, Rows, Table, WriteError};
use crate::failover::Failover;
use crate::fault::Fault;
use crate::server::Server;

/// Idle time after which a connection is not reused, because firewalls drop idle connections.
const IDLE_MAX: Duration = Duration::from_secs(60);
const CANCEL_TIME_MAX: Duration = Duration::from_secs(1);

/// A bounded pool of connections for queries. Each connection serves one request at a time.
pub struct Pool<D: Database> {
    account: Account,
    free: Semaphore,
    servers: Failover<ServerPool<D>>,
}

/// A bounded pool of connections for writes. Writes go to one server, and only the caller retries them.
pub struct WritePool<D: Database> {
    account: Account,
    size: usize,
    free: Arc<Semaphore>,
    abandoned: AbandonedWrites,
    pool: ServerPool<D>,
}

/// The connections to one server.
struct ServerPool<D: Database> {
    server: Server,
    /// The idle connections, each with the time of its last response. The newest is last.
    idle: Mutex<Vec<(D::Connection, Instant)>>,
}

impl<D: Database> Pool<D> {
    pub fn new(account: Account, servers: &[Server], size: usize) -> Pool<D> {
        let servers = Failover::new(servers, |server| ServerPool { server, idle: Mutex::default() });
        Pool { account, free: Semaphore::new(size.max(1)), servers }
    }

    /// Returns the address of the first server while another one is in use.
    pub fn bypassed_server(&self) -> Option<String> {
        self.servers.bypassed_server()
    }

    /// Runs [`Connection::look_up`] on a free connection. If this future is dropped, the connection closes, as nobody reads its answer.
    pub async fn look_up(&self, query: &str, parameters: &[Option<&str>]) -> Result<Table, Fault> {
        let _turn = self.free.acquire().await;
        self.servers
            .request_hedged(|pool| pool.look_up(&self.account, query, parameters))
            .await
            .map_err(Fault::NoAnswer)?
    }
}

impl<D: Database> WritePool<D> {
    pub fn new(account: Account, server: Server, size: usize) -> WritePool<D> {
        WritePool {
            account,
            size,
            free: Arc::new(Semaphore::new(size.max(1))),
            abandoned: AbandonedWrites::default(),
            pool: ServerPool { server, idle: Mutex::default() },
        }
    }

    /// Runs [`Connection::write`] on a free connection. If this future is dropped, the connection closes.
    pub async fn write(&self, rows: &Rows<'_>) -> Result<usize, WriteError> {
        let turn = self.acquire_permit().await.map_err(|why| ErrorClass::Server.into_error(why))?;
        let ServerPool { server, idle } = &self.pool;
        let mut connection = match self.pool.take_idle() {
            Some(connection) => connection,
            // The box keeps the large state of a TLS handshake out of the future of each batch.
            None => Box::pin(server.limits.with_connect_timeout(D::connect(server, &self.account)))
                .await
                .map_err(|why| ErrorClass::Server.into_error(self.prefix_with_server_address(&why)))?,
        };
        // Give the server a shorter timeout than the client's. Otherwise retries that wait for a lock would use up the
        // server's connections, and would all commit in the end.
        let written = server.limits.with_answer_timeout(connection.write(rows, server.limits.answer * 4 / 5)).await;
        // Cancel a timed-out write if it used the pool's last free connection. In a pool of size one it is not cancelled,
        // because it shows how long commits wait.
        if written.is_err()
            && let Some(_turn) = self.abandoned.add(turn, self.size)
            && self.size > 1
        {
            let _ = timeout(CANCEL_TIME_MAX, Box::pin(connection.cancel(server))).await;
        }
        let mut written = written.unwrap_or_else(|why| Err(D::UNANSWERED_WRITE.into_error(why)));
        match &mut written {
            // Close the idle connections, so that new connections reach the server that now has the host name or address.
            Err(WriteError { class: ErrorClass::Server | ErrorClass::Timeout | ErrorClass::SlowRow, why }) => {
                idle.lock().clear();
                *why = self.prefix_with_server_address(why);
            }
            Err(WriteError { class: ErrorClass::Unknown, .. }) => {}
            _ => idle.lock().extend(connection.is_usable().then(|| (connection, Instant::now()))),
        }
        written
    }

    /// Tests that the server answers, is not read-only, and has no commit that waits for a standby.
    pub async fn check(&self) -> Result<(), String> {
        let _turn = self.acquire_permit().await?;
        let answer = self.pool.look_up(&self.account, D::IS_READ_ONLY, &[]).await;
        let table = answer
            .map_err(Fault::NoAnswer)
            .flatten()
            .map_err(|fault| self.prefix_with_server_address(fault.reason()))?;
        if table.first_number() == Some(1) {
            self.pool.idle.lock().clear();
            return Err(self.prefix_with_server_address("the server is read-only"));
        }
        Ok(())
    }

    /// Waits for a permit to use a connection. Fails while earlier commits still wait for a standby.
    async fn acquire_permit(&self) -> Result<OwnedSemaphorePermit, String> {
        let began = Instant::now();
        let turn = self.free.clone().acquire_owned().await.expect("the semaphore is never closed");
        self.abandoned.check(began, |seconds| Box::pin(self.ask_for_waiting_commits(seconds))).await?;
        Ok(turn)
    }

    async fn ask_for_waiting_commits(&self, seconds: f64) -> Result<(), String> {
        let seconds = format!("{seconds:.3}");
        let answer = self.pool.look_up(&self.account, D::WAITING_COMMITS, &[Some(&seconds)]).await;
        match answer.map_err(|why| self.prefix_with_server_address(&why))? {
            Ok(table) if table.first_number() > Some(0) => {
                Err(self.prefix_with_server_address("commits wait for a synchronous standby"))
            }
            // An error is ignored: a server that is only protocol-compatible may refuse this query.
            _ => Ok(()),
        }
    }

    fn prefix_with_server_address(&self, why: &str) -> String {
        format!("{}: {why}", self.pool.server.address)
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
                None => limits.with_connect_timeout(D::connect(&self.server, account)).await?,
            };
            let answer = limits.with_answer_timeout(connection.look_up(query, parameters)).await;
            let answer = match answer.unwrap_or_else(|why| Err(QueryError::Server(why))) {
                Ok(table) => Ok(table),
                Err(QueryError::Data(why)) => Err(Fault::BadAnswer(why)),
                Err(QueryError::Query(why)) => Err(Fault::BadQuery(why)),
                // The server has restarted or closed the connection, so the other idle connections are probably dead too.
                Err(QueryError::Lost(_)) if !is_new => {
                    self.idle.lock().clear();
                    continue;
                }
                // Close the idle connections, so that new connections reach the server that now has the host name or
                // address.
                Err(QueryError::Lost(why) | QueryError::Server(why)) => {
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
