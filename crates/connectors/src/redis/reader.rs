//! Runs read-only commands, for which a replica serves too and a repeat does no harm.

use std::collections::HashMap;
use std::sync::Arc;

use config::{RedisServers, ServerAddress};
use parking_lot::Mutex;

use super::connection::{Login, exchange};
use super::errors::{concerns_all_keys, concerns_server, safe_error_text};
use super::masters::{master_address_request, parse_master_address};
use super::pipelining::RequestSender;
use super::slots::{Redirect, hash_slot};
use super::wire::{Replies, Request, Token, Value};
use crate::failover::Failover;
use crate::fault::Fault;
use crate::multiplexed::{Connection, Multiplexed, OpenConnections};
use crate::server::Server;

/// Maximum number of cluster nodes that one command is tried on, in addition to the configured seed nodes.
const NODES_MAX: usize = 8;

/// The reply of a working server: a value, or the text of an error.
type Reply = Result<Value, String>;

pub struct Reader(Topology);

enum Topology {
    /// One server at a time: a single server, or the master that sentinels name.
    One(Failover<Multiplexed<RedisConnector>>),
    Cluster(Box<Cluster>),
}

impl Reader {
    pub fn new(servers: &[Server], kind: &RedisServers, login: Login) -> Reader {
        let login = login.for_servers(kind);
        let opener = |server| RedisConnector { server, kind: kind.clone(), login: login.clone() };
        Reader(match (kind, servers.first()) {
            (RedisServers::Cluster, Some(first)) => Topology::Cluster(Box::new(Cluster {
                template: opener(first.clone()),
                seeds: servers.iter().map(|server| server.address.clone()).collect(),
                nodes: Mutex::default(),
            })),
            _ => Topology::One(Failover::new(servers, |server| Multiplexed::new(server.limits, opener(server)))),
        })
    }

    /// Returns the address of the first server while another one is in use.
    pub fn bypassed_server(&self) -> Option<String> {
        match &self.0 {
            Topology::One(servers) => servers.bypassed_server(),
            Topology::Cluster(_) => None,
        }
    }

    /// Runs a command, which has at least one word.
    pub async fn run(&self, words: &[&str]) -> Result<Value, Fault> {
        // Assume that the first argument is the key. If it is not, the cluster redirects the command.
        let key = words.get(1).unwrap_or(&"");
        let reply = match &self.0 {
            Topology::One(servers) => {
                let request = Request::from_command(words);
                servers.request_hedged(|server| send_request(server, &request)).await
            }
            Topology::Cluster(cluster) => cluster.run(words, hash_slot(key)).await,
        };
        match reply {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(why)) if concerns_all_keys(&why) => {
                Err(Fault::BadQuery(format!("Redis refuses {}: {why}", words[0])))
            }
            Ok(Err(why)) => Err(Fault::BadAnswer(format!("Redis refuses {} {key:.100}: {why}", words[0]))),
            Err(why) => Err(Fault::NoAnswer(format!("Redis does not answer: {why}"))),
        }
    }
}

/// Returns the reply to the last command of a request; `Err`: the connection is lost, or the server cannot serve.
async fn send_request(server: &Multiplexed<RedisConnector>, request: &Request) -> Result<Reply, String> {
    let attempt = |sender: RequestSender| async move {
        let bytes = sender.send_request(request.clone()).await?;
        let mut replies = Replies(&bytes);
        replies.skip_replies(request.commands - 1);
        match Replies(&bytes).first_error().map(safe_error_text) {
            Some(error) if concerns_server(&error) => Err(error),
            Some(error) => Ok(Err(error)),
            None => Ok(Ok(replies.next_value())),
        }
    };
    server.send_request(attempt).await
}

/// Opens connections to a server, or to the master that this server names as a sentinel.
#[derive(Clone)]
struct RedisConnector {
    server: Server,
    kind: RedisServers,
    login: Login,
}

impl OpenConnections for RedisConnector {
    type Handle = RequestSender;

    async fn open(&self) -> Result<Connection<RequestSender>, String> {
        let RedisConnector { server, kind, login } = self;
        let RedisServers::Sentinel(name) = kind else {
            return login.connect(server, &server.address).await.map(RequestSender::spawn);
        };
        // The password is for the master only, and is not sent to sentinels.
        let mut sentinel = Login::default().connect(server, &server.address).await?;
        let reply = exchange(&mut sentinel, &master_address_request(name), &mut Vec::new()).await?;
        let address = parse_master_address(&reply, name)?;
        let of_master = |why| format!("{address}: {why}");
        let mut master = login.connect(server, &address).await.map_err(of_master)?;
        // A sentinel that has missed a failover names the former master.
        let role =
            exchange(&mut master, &Request::from_command(&["ROLE"]), &mut Vec::new()).await.map_err(of_master)?;
        match Replies(&role).find(|token| !matches!(token, Token::Array(_))) {
            Some(Token::Text(b"master")) => Ok(RequestSender::spawn(master)),
            Some(Token::Error(error)) => Err(of_master(safe_error_text(error))),
            _ => Err(format!("{address} is not the master")),
        }
    }
}

/// A Redis Cluster: each key has a hash slot, and each slot a node. A node redirects commands for slots that it does not
/// own.
struct Cluster {
    /// The opener of the first configured node, cloned for other nodes with their address.
    template: RedisConnector,
    /// The nodes in the settings.
    seeds: Vec<ServerAddress>,
    nodes: Mutex<KnownNodes>,
}

#[derive(Default)]
struct KnownNodes {
    open: HashMap<ServerAddress, Arc<Multiplexed<RedisConnector>>>,
    of_slots: HashMap<u16, ServerAddress>,
    /// The node that answered last. It is asked first about unknown slots, as the first seed may be down or removed.
    last_answered: Option<ServerAddress>,
}

impl Cluster {
    async fn run(&self, words: &[&str], slot: u16) -> Result<Reply, String> {
        let request = Request::from_command(words);
        let mut next = self.nodes.lock().of_slots.get(&slot).cloned();
        let (mut tried, mut reasons) = (Vec::new(), Vec::new());
        for _ in 0..NODES_MAX + self.seeds.len() {
            let Some(address) = next.take().or_else(|| self.untried_node(&tried)) else { break };
            match send_request(&self.connection_to(&address), &request).await {
                Ok(Ok(value)) => {
                    let mut nodes = self.nodes.lock();
                    nodes.of_slots.insert(slot, address.clone());
                    nodes.last_answered = Some(address);
                    return Ok(Ok(value));
                }
                Ok(Err(error)) => match Redirect::parse(&address, &error) {
                    None => return Ok(Err(error)),
                    Some(Redirect::Ask(importing)) => {
                        let mut request = Request::from_command(&["ASKING"]);
                        request.add(words);
                        let reply = send_request(&self.connection_to(&importing), &request).await;
                        return reply.map_err(|why| format!("{importing}: {why}"));
                    }
                    // Do not follow a redirect to a node that was already tried: the other nodes need time to notice that it
                    // has failed.
                    Some(Redirect::Moved(owner)) => next = Some(owner).filter(|owner| !tried.contains(owner)),
                },
                Err(why) => {
                    self.forget_node(&address);
                    reasons.push(format!("{address}: {why}"));
                }
            }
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

    fn connection_to(&self, address: &ServerAddress) -> Arc<Multiplexed<RedisConnector>> {
        let mut nodes = self.nodes.lock();
        let open = || {
            let mut opener = self.template.clone();
            opener.server.address = address.clone();
            Arc::new(Multiplexed::new(opener.server.limits, opener))
        };
        nodes.open.entry(address.clone()).or_insert_with(open).clone()
    }

    fn forget_node(&self, address: &ServerAddress) {
        let mut nodes = self.nodes.lock();
        nodes.open.remove(address);
        nodes.last_answered.take_if(|node| node == address);
        nodes.of_slots.retain(|_, node| node != address);
    }
}
