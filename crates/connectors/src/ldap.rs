//! Connections to an LDAP directory. The crate `ldap3` implements the protocol.

mod codes;

use config::Secret;
use ldap3::{DerefAliases, Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope};
use ldap3::{SearchOptions, StdStream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::failover::Failover;
use crate::fault::Fault;
use crate::multiplexed::{Connection, Multiplexed, OpenConnections};
use crate::server::Server;
use codes::{
    INSUFFICIENT_ACCESS_RIGHTS, NO_SUCH_OBJECT, OF_ACCOUNT, OF_SERVER, REFERRAL, SIZE_LIMIT_EXCEEDED, SUCCESS,
    UNWILLING_TO_PERFORM,
};

pub use ldap3::{SearchEntry, dn_escape, ldap_escape, parse_filter};

/// Maximum number of entries that a search requests: a second entry shows that the first is not unique.
const ENTRIES_MAX: i32 = 2;

/// The connections for searches: one to each server, bound to one account.
pub struct SearchClient(Failover<Multiplexed<LdapConnector>>);

/// Result of the search for a unique entry.
pub enum SearchOutcome {
    Nothing,
    One(SearchEntry),
    Several,
}

impl SearchClient {
    pub fn new(servers: &[Server], dn: &str, password: &Secret) -> SearchClient {
        let directory = |server| LdapConnector { server, account: Some((dn.to_owned(), password.clone())) };
        SearchClient(Failover::new(servers, |server| Multiplexed::new(server.limits, directory(server))))
    }

    /// Returns the address of the first server while another one is in use.
    pub fn bypassed_server(&self) -> Option<String> {
        self.0.bypassed_server()
    }

    pub async fn find(&self, base: &str, filter: &str, attributes: &[&str]) -> Result<SearchOutcome, Fault> {
        let found = self
            .0
            .request_hedged(|server| server.send_request(|handle| search(handle, base, filter, attributes)))
            .await;
        let (mut entries, end) = found.map_err(no_answer_fault)?;
        let refusal = || format!("the directory refuses the search: {}", format_result(&end));
        match end.rc {
            NO_SUCH_OBJECT => Ok(SearchOutcome::Nothing),
            SUCCESS if entries.len() <= 1 => Ok(entries.pop().map_or(SearchOutcome::Nothing, SearchOutcome::One)),
            SUCCESS | SIZE_LIMIT_EXCEEDED => Ok(SearchOutcome::Several),
            REFERRAL | INSUFFICIENT_ACCESS_RIGHTS => Err(Fault::BadQuery(refusal())),
            _ => Err(Fault::BadAnswer(refusal())),
        }
    }
}

/// Opens connections to a server.
struct LdapConnector {
    server: Server,
    /// Name and password of the account that uses the connections.
    account: Option<(String, Secret)>,
}

impl OpenConnections for LdapConnector {
    type Handle = Ldap;

    async fn open(&self) -> Result<Connection<Ldap>, String> {
        let socket = self.server.connect().await?.into_std().map_err(|why| why.to_string())?;
        let settings = LdapConnSettings::new().set_std_stream(StdStream::Tcp(socket));
        // Only the name for the TLS handshake is taken from the URL.
        let (settings, url) = match &self.server.tls {
            None => (settings, "ldap://server".to_owned()),
            Some(tls) => {
                let name = tls.server_name(&self.server.address.host)?;
                (settings.set_config(tls.config()), format!("ldaps://{}", name.to_str()))
            }
        };
        let opened = LdapConnAsync::with_settings(settings, &url).await;
        let (driver, mut handle) = opened.map_err(|why| describe_error(&why))?;
        let connection = Connection::new(handle.clone(), async { _ = driver.drive().await });
        if let Some((dn, password)) = &self.account {
            let bound = handle.simple_bind(dn, password.reveal()).await.map_err(|why| describe_error(&why))?;
            if bound.rc != 0 {
                return Err(format!("bind_dn {dn:?} is refused: {}", format_result(&bound)));
            }
        }
        Ok(connection)
    }
}

/// Searches in the whole tree below `base`.
///
/// # Errors
/// The connection is lost, or the server cannot serve.
async fn search(
    mut handle: Ldap,
    base: &str,
    filter: &str,
    attributes: &[&str],
) -> Result<(Vec<SearchEntry>, LdapResult), String> {
    let options = SearchOptions::new().deref(DerefAliases::Always).sizelimit(ENTRIES_MAX);
    let found = handle.with_search_options(options).search(base, Scope::Subtree, filter, attributes).await;
    let found = found.map_err(|why| describe_error(&why))?;
    if OF_SERVER.contains(&found.1.rc) || found.1.rc == UNWILLING_TO_PERFORM {
        return Err(format_result(&found.1));
    }
    let entries = found.0.into_iter().filter(|entry| !entry.is_ref() && !entry.is_intermediate());
    Ok((entries.map(SearchEntry::construct).collect(), found.1))
}

/// Connections for binds with changing accounts. No other request may be in flight during a bind (RFC 4511, 4.2.1), and it changes the privileges
/// of its connection.
pub struct BindClient {
    free: Semaphore,
    servers: Failover<BindPool>,
}

/// The connections for binds to one server.
struct BindPool {
    directory: LdapConnector,
    idle: Mutex<Vec<Connection<Ldap>>>,
}

impl BindClient {
    pub fn new(servers: &[Server], connections_max: usize) -> BindClient {
        let pool = |server| BindPool { directory: LdapConnector { server, account: None }, idle: Mutex::default() };
        BindClient { free: Semaphore::new(connections_max.max(1)), servers: Failover::new(servers, pool) }
    }

    /// Returns the address of the first server while another one is in use.
    pub fn bypassed_server(&self) -> Option<String> {
        self.servers.bypassed_server()
    }

    /// Returns whether the directory accepts a bind with a name and a password.
    pub async fn verify_password(&self, dn: &str, password: &[u8]) -> Result<bool, Fault> {
        let Ok(password) = str::from_utf8(password) else { return Ok(false) };
        let _turn = self.free.acquire().await;
        let answer = self.servers.request_hedged(|pool| pool.bind(dn, password)).await.map_err(no_answer_fault)?;
        match answer.rc {
            SUCCESS => Ok(true),
            code if OF_ACCOUNT.contains(&code) => Ok(false),
            _ => Err(Fault::BadAnswer(format!("the directory cannot check the password: {}", format_result(&answer)))),
        }
    }
}

impl BindPool {
    async fn bind(&self, dn: &str, password: &str) -> Result<LdapResult, String> {
        let limits = self.directory.server.limits;
        loop {
            let idle = self.idle.lock().pop();
            let is_new = idle.is_none();
            // Take the connection out of the pool, so that it closes if this future is dropped before the answer is read.
            let mut connection = match idle {
                Some(connection) => connection,
                None => limits.with_connect_timeout(self.directory.open()).await?,
            };
            match limits.with_answer_timeout(connection.handle.simple_bind(dn, password)).await {
                Ok(Ok(answer)) if OF_SERVER.contains(&answer.rc) => return Err(format_result(&answer)),
                Ok(Ok(answer)) => {
                    self.idle.lock().push(connection);
                    return Ok(answer);
                }
                Ok(Err(why)) if is_new => return Err(describe_error(&why)),
                Err(why) if is_new => return Err(why),
                // Close the other idle connections too, as they were opened before this connection was lost.
                _ => self.idle.lock().clear(),
            }
        }
    }
}

/// Returns the code and the text of a result.
fn format_result(result: &LdapResult) -> String {
    format!("result {} {}", result.rc, result.text).trim_end().to_owned()
}

fn describe_error(error: &LdapError) -> String {
    match error {
        LdapError::Io { source } => source.to_string(),
        LdapError::ResultRecv { .. } | LdapError::OpSend { .. } | LdapError::EndOfStream => {
            "the connection is lost".into()
        }
        error => error.to_string(),
    }
}

fn no_answer_fault(why: String) -> Fault {
    Fault::NoAnswer(format!("the directory does not answer: {why}"))
}
