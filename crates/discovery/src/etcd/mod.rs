//! `cluster.discovery = etcd`: each running node has a key in etcd, and finds the keys of the others there.
//!
//! A discovery round is one critical section: lock, list, decide (and join), register, unlock. API v3 uses the keys of EMQX
//! 5 (`PREFIX/CLUSTER/nodes/NODE`, with the name as the value, under a lease). API v2 uses the keys of EMQ X 4 (the same
//! path under `/v2/keys`, with a time to live). The key is deleted when the node stops or discovery is switched off.

mod client;
mod messages;
mod v2;
mod v3;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use config::{EtcdDiscovery, EtcdVersion};

use client::Client;

/// Time after which the etcd lock of a crashed node expires.
const LOCK_TTL: Duration = Duration::from_secs(30);
/// Time to wait for the lock before the round fails.
const LOCK_WAIT: Duration = Duration::from_secs(if cfg!(test) { 2 } else { 10 });

/// Version of the API that is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Api {
    V2,
    V3,
}

/// The etcd strategy.
pub(super) struct Etcd {
    client: Rc<Client>,
    keys: Keys,
    ttl_secs: u64,
    /// `None` until the servers have told their version.
    api: Option<Api>,
    lock: Option<Lock>,
    registration: Option<Registration>,
    remark: String,
}

/// Names of the keys in etcd.
#[derive(Clone)]
struct Keys {
    /// `PREFIX/CLUSTER`.
    base: String,
    node: String,
}

/// A lock that this node holds.
enum Lock {
    V2,
    /// A lock of API v3, with the id of its lease. Revoking the lease releases the lock.
    V3(i64),
}

/// The key of this node, and the task that keeps it alive.
struct Registration {
    api: Api,
    renewal: tokio::task::JoinHandle<()>,
    lease: Rc<Cell<Option<i64>>>,
}

impl Etcd {
    pub fn new(config: &EtcdDiscovery, cluster: &str, node: &str) -> Etcd {
        Etcd {
            client: Rc::new(Client::new(config.servers.clone(), config.login.clone(), config.ssl.clone())),
            keys: Keys { base: format!("{}/{cluster}", config.prefix.trim_matches('/')), node: node.to_owned() },
            // etcd grants leases in whole seconds, and none shorter than two.
            ttl_secs: config.node_ttl.as_secs().max(2),
            api: match config.version {
                EtcdVersion::V2 => Some(Api::V2),
                EtcdVersion::V3 => Some(Api::V3),
                EtcdVersion::Auto => None,
            },
            lock: None,
            registration: None,
            remark: String::new(),
        }
    }

    pub fn describe_query(&self) -> String {
        let api = match self.api {
            Some(Api::V3) => " v3",
            Some(Api::V2) => " v2",
            None => "",
        };
        format!("etcd{api} at {} for {}/nodes", self.client.server_list_text(), self.keys.base)
    }

    /// Takes the lock and lists the nodes. [`Etcd::finish_round`] releases the lock.
    pub async fn discover_nodes(&mut self) -> Result<Vec<String>, String> {
        self.remark.clear();
        let api = match self.api {
            Some(api) => api,
            None => *self.api.insert(if self.client.has_v3().await? { Api::V3 } else { Api::V2 }),
        };
        let lock = match api {
            Api::V2 => v2::lock(&self.client, &self.keys).await.map(|()| Lock::V2),
            Api::V3 => v3::lock(&self.client, &self.keys).await.map(Lock::V3),
        };
        self.lock = Some(lock.map_err(|why| format!("the lock {}/lock was not had: {why}", self.keys.base))?);
        match api {
            Api::V2 => v2::list_nodes(&self.client, &self.keys).await,
            Api::V3 => v3::list_nodes(&self.client, &self.keys).await,
        }
    }

    /// Registers this node and releases the lock.
    pub async fn finish_round(&mut self) {
        if let Some(api) = self.api
            && self.lock.is_some()
            && self.registration.is_none()
        {
            match register(&self.client, &self.keys, api, self.ttl_secs).await {
                Ok(registration) => {
                    tracing::info!(key = %self.keys.own_node_key(), ttl_secs = self.ttl_secs, "this node is registered in etcd");
                    self.registration = Some(registration);
                }
                Err(why) => {
                    tracing::warn!("cannot register this node in etcd: {why}");
                    self.remark = format!("this node is not entered: {why}");
                }
            }
        }
        self.unlock().await;
    }

    async fn unlock(&mut self) {
        let released = match self.lock.take() {
            None => Ok(()),
            Some(Lock::V2) => v2::unlock(&self.client, &self.keys).await,
            Some(Lock::V3(lease)) => v3::revoke(&self.client, lease).await,
        };
        if let Err(why) = released {
            tracing::warn!("cannot release the lock in etcd, it expires within {LOCK_TTL:?}: {why}");
        }
    }

    pub fn diagnostic_text(&self) -> String {
        self.remark.clone()
    }

    /// Deletes the key of this node, so that other nodes do not find it.
    pub async fn deregister(&mut self) {
        self.unlock().await;
        let Some(registration) = self.registration.take() else { return };
        registration.renewal.abort();
        let lease = registration.lease.take();
        let deleted = match (registration.api, lease) {
            (Api::V2, _) => v2::deregister(&self.client, &self.keys).await,
            (Api::V3, Some(lease)) => v3::revoke(&self.client, lease).await,
            (Api::V3, None) => Ok(()),
        };
        match deleted {
            Ok(()) => {
                tracing::info!(key = %self.keys.own_node_key(), "this node is deregistered from etcd")
            }
            Err(why) => tracing::warn!("cannot deregister this node from etcd, its key expires later: {why}"),
        }
    }
}

impl Keys {
    fn nodes_prefix(&self) -> String {
        format!("{}/nodes/", self.base)
    }

    fn own_node_key(&self) -> String {
        format!("{}{}", self.nodes_prefix(), self.node)
    }

    fn lock_key(&self) -> String {
        format!("{}/lock", self.base)
    }
}

/// Registers the node, and starts the task that renews the registration.
async fn register(client: &Rc<Client>, keys: &Keys, api: Api, ttl_secs: u64) -> Result<Registration, String> {
    let lease = Rc::default();
    renew(client, keys, api, ttl_secs, &lease).await?;
    let (client, keys, renewed) = (client.clone(), keys.clone(), Rc::clone(&lease));
    let renewal = platform::task::spawn_local(async move {
        let mut is_warned = false;
        loop {
            let pause = if is_warned { 1_000 } else { ttl_secs * 1_000 / 3 };
            tokio::time::sleep(Duration::from_millis(pause)).await;
            match renew(&client, &keys, api, ttl_secs, &renewed).await {
                Ok(()) => {
                    if std::mem::take(&mut is_warned) {
                        tracing::warn!("the registration in etcd is renewed again");
                    }
                }
                Err(why) => {
                    if !std::mem::replace(&mut is_warned, true) {
                        tracing::warn!("cannot renew the registration in etcd: {why}");
                    }
                }
            }
        }
    });
    Ok(Registration { api, renewal, lease })
}

/// Creates or renews the registration. It replaces an expired lease, and restores a key that was deleted early.
async fn renew(client: &Client, keys: &Keys, api: Api, ttl_secs: u64, lease: &Cell<Option<i64>>) -> Result<(), String> {
    if api == Api::V2 {
        return v2::register(client, keys, ttl_secs).await;
    }
    let valid = match lease.get() {
        Some(current) if v3::keep_alive(client, current).await? => current,
        _ => v3::grant_lease(client, ttl_secs).await?,
    };
    v3::put(client, &keys.own_node_key(), &keys.node, valid).await?;
    // Remember the lease only after the key is written, because a lease without a key need not be kept alive.
    lease.set(Some(valid));
    Ok(())
}

#[cfg(test)]
mod tests;
