//! Settings of the HTTP API and the dashboard.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::value::Secret;

/// `management.*` and `dashboard.*`.
#[derive(Debug, Clone)]
pub struct Management {
    pub listeners: Vec<HttpListener>,
    /// Account that exists while nobody has made one of that name.
    pub first_application: FirstAccount,
    pub first_user: FirstAccount,
    /// File with applications that are created at each start.
    pub bootstrap_apps_file: Option<PathBuf>,
    /// Items of a list if the request names no limit; at least 1.
    pub row_limit: usize,
    /// Secret of new applications; `None`: each gets a random one.
    pub application_secret: Option<Secret>,
}

/// A port for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpListener {
    /// `http:management`, `https:dashboard`.
    pub name: String,
    /// True if dashboard users log in, false if applications do.
    pub for_users: bool,
    pub address: SocketAddr,
    pub connections_max: usize,
    /// Time for which a client may take no data.
    pub send_timeout: Duration,
    /// `None`: plain HTTP.
    pub tls: Option<HttpTls>,
}

/// Files and options of a listener with TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpTls {
    /// Empty if it is not set, like `certfile`.
    pub keyfile: PathBuf,
    pub certfile: PathBuf,
    pub cacertfile: Option<PathBuf>,
    pub verify_peer: bool,
    pub fail_if_no_peer_cert: bool,
    /// Empty: all supported ones.
    pub tls_versions: Vec<String>,
}

/// Name and password of an account from the configuration.
#[derive(Debug, Clone)]
pub struct FirstAccount {
    pub name: String,
    pub password: Secret,
}
