//! Clients for a Redis installation: a single server, a master found through sentinels, or a cluster.
//!
//! The crate `redis` implements the protocol, but this module opens the connections: that crate's TLS refuses the
//! certificates that guides create (see `net/src/tls/server_auth.rs`) and always expects the address as the name. So its
//! cluster client is unusable too.
//! [`Client`] reads, and retries a command after a lost connection. [`Writer`] sends batches, and never retries.

mod errors;
mod masters;
mod pool;
mod slots;
mod wire;
mod writer;

use std::collections::HashMap;
use std::sync::Arc;

use config::{RedisServers, Secret, ServerAddress};
use parking_lot::Mutex;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, ErrorKind, RedisConnectionInfo, RedisError, RedisResult};
use redis::{ServerErrorKind, cmd, pipe};

use crate::failover::Failover;
use crate::fault::Fault;
use crate::multiplexed::{Connection, Multiplexed, OpenConnections};
use crate::server::Server;
use errors::{SERVER_ERRORS, safe_error_text};
use slots::{hash_slot, parse_redirect_address};

pub use errors::is_denial;
pub use redis::Value;
pub use writer::{Writer, WriterOptions};

/// Maximum number of cluster nodes that one command is tried on, in addition to the configured seed nodes.
const NODES_MAX: usize = 8;

pub struct Options<'a> {
    pub servers: &'a RedisServers,
    pub database: u32,
    pub username: Option<&'a str>,
    pub password: Option<&'a Secret>,
}

pub struct Client(Topology);

enum Topology {
    /// One server at a time: a single server, or the master that sentinels name.
    One(Failover<Multiplexed<Opener>>),
    Cluster(Box<Cluster>),
}

impl Client {
    pub fn new(servers: &[Server], options: &Options<'_>) -> Client {
        // Redis Cluster has only database 0.
        let database = if *options.servers == RedisServers::Cluster { 0 } else { options.database };
        let mut login = RedisConnectionInfo::default().set_skip_set_lib_name().set_db(database.into());
        if let Some(username) = options.username {
            login = login.set_username(username);
        }
        let sentinel_name = match options.servers {
            RedisServers::Sentinel(name) => Some(name.clone()),
            _ => None,
        };
        let opener = |server| Opener {
            server,
            sentinel_name: sentinel_name.clone(),
            login: login.clone(),
            password: options.password.cloned(),
        };
        Client(match (options.servers, servers.first()) {
            (RedisServers::Cluster, Some(first)) => Topology::Cluster(Box::new(Cluster {
                template: opener(first.clone()),
                seeds: servers.iter().map(|server| server.address.clone()).collect(),
                nodes: Mutex::default(),
            })),
            _ => Topology::One(Failover::new(servers, |server| Multiplexed::new(server.limits, opener(server)))),
        })
    }

    /// Runs a command, which has at least one word.
    pub async fn run(&self, words: &[String]) -> Result<Value, Fault> {
        let mut command = Cmd::new();
        command.arg(words);
        // Assume that the first argument is the key. If it is not, the cluster redirects the command.
        let key = words.get(1).map_or("", String::as_str);
        let answer = match &self.0 {
            Topology::One(servers) => {
                servers.request_hedged(|server| server.send_request(|handle| send_command(handle, &command))).await
            }
            Topology::Cluster(cluster) => cluster.run(&command, key).await,
        };
        match answer {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(why)) if concerns_all_keys(&why) => {
                Err(Fault::BadQuery(format!("Redis refuses {}: {}", words[0], describe_error(&why))))
            }
            Ok(Err(why)) => {
                Err(Fault::BadAnswer(format!("Redis refuses {} {key:.100}: {}", words[0], describe_error(&why))))
            }
            Err(why) => Err(Fault::NoAnswer(format!("Redis does not answer: {why}"))),
        }
    }
}

/// Opens connections to a server.
#[derive(Clone)]
struct Opener {
    server: Server,
    /// If set, the server is a sentinel, and this is the name of the master to ask it for.
    sentinel_name: Option<String>,
    /// The connection parameters, without the password.
    login: RedisConnectionInfo,
    password: Option<Secret>,
}

impl OpenConnections for Opener {
    type Handle = MultiplexedConnection;

    async fn open(&self) -> Result<Connection<MultiplexedConnection>, String> {
        match &self.sentinel_name {
            None => self.open_one(&self.server.address, &self.login()).await,
            Some(name) => self.open_master(&self.server.address, name).await,
        }
    }
}

impl Opener {
    fn login(&self) -> RedisConnectionInfo {
        match &self.password {
            Some(password) => self.login.clone().set_password(password.reveal()),
            None => self.login.clone(),
        }
    }

    async fn open_one(
        &self,
        address: &ServerAddress,
        login: &RedisConnectionInfo,
    ) -> Result<Connection<MultiplexedConnection>, String> {
        let server = Server { address: address.clone(), ..self.server.clone() };
        let stream = server.upgrade_to_tls(server.connect().await?).await?;
        // No timeout here, as `Multiplexed` enforces the timeouts.
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let opened = MultiplexedConnection::new_with_config(login, stream, config).await;
        let (handle, driver) = opened.map_err(|why| describe_error(&why))?;
        Ok(Connection::new(handle, driver))
    }

    /// Asks a sentinel for the master and connects. Checks the role, as a sentinel that missed a failover names the old
    /// master.
    async fn open_master(
        &self,
        sentinel: &ServerAddress,
        name: &str,
    ) -> Result<Connection<MultiplexedConnection>, String> {
        // The password is for the master only, and is not sent to sentinels.
        let asked = self.open_one(sentinel, &RedisConnectionInfo::default().set_skip_set_lib_name()).await?;
        let request = cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(name).clone();
        let master: Option<(String, u16)> =
            request.query_async(&mut asked.handle.clone()).await.map_err(|why| describe_error(&why))?;
        let (host, port) = master.ok_or_else(|| format!("this sentinel does not know the master {name:?}"))?;
        let address = ServerAddress { host, port };
        let master = self.open_one(&address, &self.login()).await.map_err(|why| format!("{address}: {why}"))?;
        let role: RedisResult<Vec<Value>> = cmd("ROLE").query_async(&mut master.handle.clone()).await;
        let role = role.map_err(|why| format!("{address}: {}", describe_error(&why)))?;
        if role.first() != Some(&Value::BulkString(b"master".into())) {
            return Err(format!("{address} is not the master"));
        }
        Ok(master)
    }
}

/// A Redis Cluster: each key has a hash slot, and each slot a node. A node redirects commands for slots that it does not
/// own.
struct Cluster {
    /// The opener of the first configured node, cloned for other nodes with their address.
    template: Opener,
    /// The nodes in the settings.
    seeds: Vec<ServerAddress>,
    nodes: Mutex<KnownNodes>,
}

#[derive(Default)]
struct KnownNodes {
    open: HashMap<ServerAddress, Arc<Multiplexed<Opener>>>,
    of_slots: HashMap<u16, ServerAddress>,
    /// The node that answered last. It is asked first about unknown slots, as the first seed may be down or removed.
    last_answered: Option<ServerAddress>,
}

impl Cluster {
    async fn run(&self, command: &Cmd, key: &str) -> Result<RedisResult<Value>, String> {
        let slot = hash_slot(key);
        let mut next = self.nodes.lock().of_slots.get(&slot).cloned();
        let (mut tried, mut reasons) = (Vec::new(), Vec::new());
        for _ in 0..NODES_MAX + self.seeds.len() {
            let Some(address) = next.take().or_else(|| self.untried_node(&tried)) else { break };
            let error = match self.connection_to(&address).send_request(|handle| send_command(handle, command)).await {
                Ok(Err(error)) => error,
                Ok(answer) => {
                    let mut nodes = self.nodes.lock();
                    nodes.of_slots.insert(slot, address.clone());
                    nodes.last_answered = Some(address);
                    return Ok(answer);
                }
                Err(why) => {
                    self.forget(&address);
                    reasons.push(format!("{address}: {why}"));
                    tried.push(address);
                    continue;
                }
            };
            let Some(named) = error.redirect_node().and_then(|(named, _)| parse_redirect_address(&address, named))
            else {
                return Ok(Err(error));
            };
            if error.kind() == ErrorKind::Server(ServerErrorKind::Ask) {
                // The key is migrating to this node.
                let answer =
                    self.connection_to(&named).send_request(|handle| send_command_after_asking(handle, command)).await;
                return answer.map_err(|why| format!("{named}: {why}"));
            }
            // Do not follow a redirect to a node that was already tried: the other nodes need time to notice that it has
            // failed.
            next = Some(named).filter(|named| !tried.contains(named));
            tried.push(address);
        }
        Err(if reasons.is_empty() { "no node of the cluster has this key".into() } else { reasons.join("; ") })
    }

    /// Returns a node that has not been tried yet, and may know where a key is.
    fn untried_node(&self, tried: &[ServerAddress]) -> Option<ServerAddress> {
        let nodes = self.nodes.lock();
        let mut all = nodes.last_answered.iter().chain(&self.seeds).chain(nodes.open.keys());
        all.find(|address| !tried.contains(address)).cloned()
    }

    fn connection_to(&self, address: &ServerAddress) -> Arc<Multiplexed<Opener>> {
        let mut nodes = self.nodes.lock();
        let open = || {
            let mut opener = self.template.clone();
            opener.server.address = address.clone();
            Arc::new(Multiplexed::new(opener.server.limits, opener))
        };
        nodes.open.entry(address.clone()).or_insert_with(open).clone()
    }

    fn forget(&self, address: &ServerAddress) {
        let mut nodes = self.nodes.lock();
        nodes.open.remove(address);
        nodes.last_answered.take_if(|node| node == address);
        nodes.of_slots.retain(|_, node| node != address);
    }
}

/// Returns the server's answer to a command, which may be an error; `Err`: the connection is lost, or the server cannot serve.
async fn send_command(mut handle: MultiplexedConnection, command: &Cmd) -> Result<RedisResult<Value>, String> {
    split_off_server_failure(command.query_async(&mut handle).await)
}

/// Like [`send_command`], but sends `ASKING` first, for the node to which the key is migrating.
async fn send_command_after_asking(
    mut handle: MultiplexedConnection,
    command: &Cmd,
) -> Result<RedisResult<Value>, String> {
    let both = pipe().cmd("ASKING").ignore().add_command(command.clone()).clone();
    split_off_server_failure(both.query_async(&mut handle).await.map(|(answer,)| answer))
}

fn split_off_server_failure(answer: RedisResult<Value>) -> Result<RedisResult<Value>, String> {
    match answer {
        // An error from the server has a code, so an error without a code means a connection failure.
        Err(why) if why.code().is_none_or(|code| SERVER_ERRORS.contains(&code)) => Err(describe_error(&why)),
        Err(why) if why.detail().is_some_and(|text| text.starts_with("max number of clients")) => {
            Err(describe_error(&why))
        }
        answer => Ok(answer),
    }
}

/// Returns whether an error is caused by the settings, not by one key.
fn concerns_all_keys(error: &RedisError) -> bool {
    let detail = error.detail().unwrap_or_default();
    match error.code() {
        Some("MOVED" | "NOSCRIPT") => true,
        Some("NOPERM") => detail.contains("to run the"),
        _ => ["unknown command", "wrong number of arguments"].iter().any(|start| detail.starts_with(start)),
    }
}

fn describe_error(error: &RedisError) -> String {
    let text = match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        _ => error.to_string(),
    };
    safe_error_text(text.as_bytes())
}
