//! Connections to a directory, on which the crate `ldap3` speaks the protocol.

use config::Secret;
use ldap3::{DerefAliases, Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope, SearchEntry};
use ldap3::{SearchOptions, StdStream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::codes::{OF_SERVER, UNWILLING_TO_PERFORM};
use crate::connection::{Connection, Open, Server};
use crate::failover::Failover;
use crate::tls::server_name;

/// Most entries that a search asks for: a second one shows that a client is not unique.
const ENTRIES_MAX: i32 = 2;

/// Opens connections to a server.
pub struct Directory {
    pub server: Server,
    /// Name and password of the account that uses the connections.
    pub account: Option<(String, Secret)>,
}

impl Open for Directory {
    type Handle = Ldap;

    async fn open(&self) -> Result<Connection<Ldap>, String> {
        let socket = self.server.connect().await?.into_std().map_err(|why| why.to_string())?;
        let settings = LdapConnSettings::new().set_std_stream(StdStream::Tcp(socket));
        // Only the name for the TLS handshake is taken from the URL.
        let (settings, url) = match &self.server.tls {
            None => (settings, "ldap://server".to_owned()),
            Some((config, tls)) => {
                let name = server_name(tls, &self.server.address.host)?;
                (settings.set_config(config.clone()), format!("ldaps://{}", name.to_str()))
            }
        };
        let opened = LdapConnAsync::with_settings(settings, &url).await;
        let (driver, mut handle) = opened.map_err(|why| reason(&why))?;
        let connection = Connection::new(handle.clone(), async { _ = driver.drive().await });
        if let Some((dn, password)) = &self.account {
            let bound = handle.simple_bind(dn, password.reveal()).await.map_err(|why| reason(&why))?;
            if bound.rc != 0 {
                return Err(format!("bind_dn {dn:?} is refused: {}", result(&bound)));
            }
        }
        Ok(connection)
    }
}

/// Searches in the whole tree below `base`.
///
/// # Errors
/// The connection is lost, or the server cannot serve.
pub async fn search(
    mut handle: Ldap,
    base: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<(Vec<SearchEntry>, LdapResult), String> {
    let options = SearchOptions::new().deref(DerefAliases::Always).sizelimit(ENTRIES_MAX);
    let found = handle.with_search_options(options).search(base, Scope::Subtree, filter, attributes).await;
    let found = found.map_err(|why| reason(&why))?;
    if OF_SERVER.contains(&found.1.rc) || found.1.rc == UNWILLING_TO_PERFORM {
        return Err(result(&found.1));
    }
    let entries = found.0.into_iter().filter(|entry| !entry.is_ref() && !entry.is_intermediate());
    Ok((entries.map(SearchEntry::construct).collect(), found.1))
}

/// Connections for binds as a client. No other request may be under way during a bind (RFC 4511, 4.2.1), and it changes the rights
/// of its connection.
pub struct Binds {
    free: Semaphore,
    servers: Failover<BindPool>,
}

/// The connections for binds to one server.
struct BindPool {
    directory: Directory,
    idle: Mutex<Vec<Connection<Ldap>>>,
}

impl Binds {
    pub fn new(servers: &[Server], connections_max: usize) -> Binds {
        let pool =
            |server| BindPool { directory: Directory { server, account: None }, idle: Mutex::default() };
        Binds { free: Semaphore::new(connections_max.max(1)), servers: Failover::new(servers, pool) }
    }

    /// Binds with a name and a password.
    ///
    /// # Errors
    /// The reason why there is no answer.
    pub async fn bind(&self, dn: &str, password: &str) -> Result<LdapResult, String> {
        let _turn = self.free.acquire().await;
        self.servers.ask(|pool| pool.bind(dn, password)).await
    }
}

impl BindPool {
    async fn bind(&self, dn: &str, password: &str) -> Result<LdapResult, String> {
        let limits = self.directory.server.limits;
        loop {
            let idle = self.idle.lock().pop();
            let is_new = idle.is_none();
            // If this future is dropped, nobody reads the answer, and the connection closes.
            let mut connection = match idle {
                Some(connection) => connection,
                None => limits.connecting(self.directory.open()).await?,
            };
            match limits.answering(connection.handle.simple_bind(dn, password)).await {
                Ok(Ok(answer)) if OF_SERVER.contains(&answer.rc) => return Err(result(&answer)),
                Ok(Ok(answer)) => {
                    self.idle.lock().push(connection);
                    return Ok(answer);
                }
                Ok(Err(why)) if is_new => return Err(reason(&why)),
                Err(why) if is_new => return Err(why),
                // The other connections are from before the loss, too.
                _ => self.idle.lock().clear(),
            }
        }
    }
}

/// Returns the code and the text of a result.
pub fn result(result: &LdapResult) -> String {
    format!("result {} {}", result.rc, result.text).trim_end().to_owned()
}

fn reason(error: &LdapError) -> String {
    match error {
        LdapError::Io { source } => source.to_string(),
        LdapError::ResultRecv { .. } | LdapError::OpSend { .. } | LdapError::EndOfStream => {
            "the connection is lost".into()
        }
        error => error.to_string(),
    }
}
