//! The error of all TLS configurations.

use std::fmt::Display;
use std::path::{Path, PathBuf};

/// Reason why TLS could not be set up.
#[derive(Debug)]
pub enum TlsError {
    /// A file is missing, not readable, or contains no PEM block of the expected kind.
    File { path: PathBuf, cause: String },
    /// The files do not match, or no supported version remains.
    Config(String),
}

impl TlsError {
    pub fn file(path: &Path, cause: impl Display) -> TlsError {
        TlsError::File { path: path.to_owned(), cause: cause.to_string() }
    }

    pub(super) fn config(cause: impl Display) -> TlsError {
        TlsError::Config(cause.to_string())
    }
}

impl From<TlsError> for String {
    fn from(error: TlsError) -> String {
        error.to_string()
    }
}

impl Display for TlsError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            TlsError::File { path, cause } => write!(f, "cannot use {}: {cause}", path.display()),
            TlsError::Config(cause) => write!(f, "TLS cannot be set up: {cause}"),
        }
    }
}

impl std::error::Error for TlsError {}
