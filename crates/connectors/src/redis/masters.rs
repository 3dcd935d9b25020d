//! Finds the server for a write: the single server, the master that sentinels name, or the owner of a cluster slot.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use config::{RedisServers, ServerAddress};
use net::dial::run_hedged_attempts;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::errors::{classify_error, safe_error_text};
use super::pool::Pool;
use super::wire::{Replies, Request, Token};
use crate::fault::Fault;

/// Time to wait for a sentinel's or node's answer before the next is asked in parallel.
const HEDGE_DELAY: Duration = Duration::from_millis(250);
/// Maximum age of the known master's address. It is short, because a replaced master still confirms writes for some seconds,
/// and then loses them.
const MASTER_AGE_MAX: Duration = Duration::from_millis(500);
/// Longest wait for the sentinels while a master is known.
const SENTINEL_WAIT: Duration = Duration::from_millis(100);

pub(super) type Address = Arc<ServerAddress>;

pub(super) struct MasterLocator {
    pub kind: RedisServers,
    /// The addresses in the settings.
    seeds: Vec<Address>,
    pub pool: Pool,
    sentinels: Pool,
    known: Mutex<KnownMasters>,
}

#[derive(Default)]
struct KnownMasters {
    /// The server for commands whose slot is not in `of_slots`, and the time of the last search for it.
    default: Option<(Address, Instant)>,
    of_slots: HashMap<u16, Address>,
}

impl MasterLocator {
    pub fn new(kind: RedisServers, seeds: Vec<Address>, pool: Pool, sentinels: Pool) -> MasterLocator {
        MasterLocator { kind, seeds, pool, sentinels, known: Mutex::default() }
    }

    /// Returns the master. In a cluster it is any working node, which redirects the commands for other nodes.
    pub async fn current_master(self: &Arc<Self>) -> Result<Address, String> {
        let is_stale = match (&self.kind, &mut self.known.lock().default) {
            (RedisServers::Single, _) => return Ok(self.seeds[0].clone()),
            (RedisServers::Sentinel(_), Some((_, searched))) if searched.elapsed() >= MASTER_AGE_MAX => {
                *searched = Instant::now();
                true
            }
            _ => false,
        };
        if is_stale {
            // The known master stays in use while the sentinels are slow or unreachable.
            let masters = self.clone();
            let _ = timeout(SENTINEL_WAIT, platform::task::spawn(async move { masters.find_master().await })).await;
        }
        let default = self.known.lock().default.clone();
        match default {
            Some((address, _)) => Ok(address),
            None => self.find_master().await,
        }
    }

    pub fn slot_owner(&self, slot: u16) -> Option<Address> {
        self.known.lock().of_slots.get(&slot).cloned()
    }

    pub fn record_slot_owner(&self, slot: u16, node: ServerAddress) {
        self.known.lock().of_slots.insert(slot, Arc::new(node));
    }

    /// Stops using a server that cannot take writes.
    pub fn forget_master(&self, address: &Address) {
        self.pool.close_idle_connections(address);
        let mut known = self.known.lock();
        known.default.take_if(|(default, _)| default == address);
        known.of_slots.retain(|_, node| node != address);
    }

    /// Asks the servers until one that takes writes is found.
    pub async fn find_master(&self) -> Result<Address, String> {
        let others: HashSet<_> =
            self.known.lock().of_slots.values().filter(|node| !self.seeds.contains(node)).cloned().collect();
        let all: Vec<_> = self.seeds.iter().cloned().chain(others).collect();
        let mut errors = Vec::new();
        let found =
            run_hedged_attempts(all.len(), HEDGE_DELAY, |index| self.find_master_via(&all[index]), &mut errors).await;
        let found = found.ok_or_else(|| errors.join("; "))?;
        self.known.lock().default = Some((found.clone(), Instant::now()));
        Ok(found)
    }

    async fn find_master_via(&self, address: &Address) -> Result<Address, String> {
        let found = match &self.kind {
            RedisServers::Single => self.check_master(address).await.map(|()| address.clone()),
            RedisServers::Cluster => self.check_node(address).await.map(|()| address.clone()),
            RedisServers::Sentinel(name) => self.ask_sentinel(address, name).await,
        };
        found.map_err(|why| format!("Redis at {address}: {why}"))
    }

    async fn ask_sentinel(&self, sentinel: &ServerAddress, name: &str) -> Result<Address, String> {
        let reply = self.sentinels.send_request(sentinel, &master_address_request(name)).await?;
        let master = parse_master_address(&reply, name)?;
        // A sentinel that has missed a failover names the former master.
        self.check_master(&master).await.map_err(|why| format!("{master}: {why}"))?;
        Ok(Arc::new(master))
    }

    async fn check_master(&self, address: &ServerAddress) -> Result<(), String> {
        let mut request = Request::from_command(&["ROLE"]);
        request.add(&["PING"]);
        Replies(&self.pool.send_request(address, &request).await?).try_for_each(|token| match token {
            Token::Text(b"slave" | b"sentinel") => Err("it is not a master".into()),
            // Other errors are ignored, because the account need not have permission for `ROLE` and `PING`.
            Token::Error(error) if matches!(classify_error(error), Fault::NoAnswer(_)) => Err(safe_error_text(error)),
            _ => Ok(()),
        })
    }

    async fn check_node(&self, address: &ServerAddress) -> Result<(), String> {
        match Replies(&self.pool.send_request(address, &Request::from_command(&["CLUSTER", "INFO"])).await?).next() {
            Some(Token::Text(info)) if info.starts_with(b"cluster_state:fail") => Err("the cluster is down".into()),
            Some(Token::Error(error)) if !error.starts_with(b"NOPERM") => Err(safe_error_text(error)),
            _ => Ok(()),
        }
    }
}

pub(super) fn master_address_request(name: &str) -> Request {
    Request::from_command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name])
}

/// Parses a sentinel's reply to [`master_address_request`].
pub(super) fn parse_master_address(reply: &[u8], name: &str) -> Result<ServerAddress, String> {
    let mut reply = Replies(reply);
    match (reply.next(), reply.next_text(), reply.next_text().map(str::parse)) {
        (Some(Token::Error(error)), ..) => Err(safe_error_text(error)),
        (_, Some(host), Some(Ok(port))) => Ok(ServerAddress { host: host.to_owned(), port }),
        _ => Err(format!("this sentinel does not know the master {name:?}")),
    }
}
