//! An HTTP client for queries to servers, with time limits, checked certificates and short error texts.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub use reqwest::Client;
use rustls::ClientConfig;

use crate::tls::files::{self, TlsFiles};
use config::ClientTls;

/// Time limit for a whole request with DNS, TCP and TLS, unless the request sets another. A lost DNS query is repeated after 5 s.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// Longest accepted answer.
pub const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Files in which Linux distributions keep the trusted certificate authorities.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// Creates a client; it reads its certificate files now. Without `cacertfile` it trusts the authorities of the system.
///
/// # Errors
/// The file that cannot be used, and the reason.
pub fn client(encrypted: bool, files: &ClientTls) -> Result<reqwest::Client, String> {
    let builder = reqwest::Client::builder()
        .no_proxy()
        .timeout(REQUEST_LIMIT)
        .redirect(reqwest::redirect::Policy::limited(3));
    let builder =
        if encrypted { builder.tls_backend_preconfigured(tls(files)?.as_ref().clone()) } else { builder };
    builder.build().map_err(|e| explain(&e))
}

/// Returns the TLS configuration for queries. Without `cacertfile` it trusts the authorities of the system.
pub fn tls(files: &ClientTls) -> Result<Arc<ClientConfig>, String> {
    let cacertfile = files.cacertfile.clone().or_else(system_authorities);
    let Some(cacertfile) = cacertfile else {
        return Err("the certificate of the server cannot be checked: no file of authorities".into());
    };
    let config = files::client(&TlsFiles {
        certfile: files.certfile.clone().unwrap_or_default(),
        keyfile: files.keyfile.clone().unwrap_or_default(),
        cacertfile: Some(cacertfile),
        verify_peer: true,
        peer_required: false,
        versions: Vec::new(),
    });
    config.map_err(|e| e.to_string())
}

/// Returns the file in which the system keeps the authorities that it trusts.
pub fn system_authorities() -> Option<PathBuf> {
    SYSTEM_AUTHORITIES.iter().map(Path::new).find(|path| path.exists()).map(Path::to_owned)
}

/// Reads the body of an answer, up to [`ANSWER_BYTES_MAX`].
pub async fn body(answer: reqwest::Response) -> Result<Vec<u8>, String> {
    body_up_to(answer, ANSWER_BYTES_MAX).await
}

/// Reads the body of an answer, up to `most` bytes.
pub async fn body_up_to(mut answer: reqwest::Response, most: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(piece) = answer.chunk().await.map_err(|e| explain(&e))? {
        if body.len() + piece.len() > most {
            return Err(format!("the answer is longer than {} MB", most >> 20));
        }
        body.extend_from_slice(&piece);
    }
    Ok(body)
}

/// Returns the innermost cause, which is the most specific one.
pub fn explain(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "no answer in time".into();
    }
    let mut cause: &dyn Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}
