//! The information that a sink needs about its node, and the handling of its TLS files.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;

use config::BackEndTls;
use net::tls::in_use::UPLOADS;
use serde_json::Value;

use crate::form::{Field, FieldKind, Params};

/// The state of a sink or bridge while [`Environment::is_paused`].
pub(crate) const PAUSED: &str = "paused after a restore: flockmq backup resume";

/// The fields that [`Environment::tls`] reads.
pub const CACERTFILE: Field = Field::new(
    "cacertfile",
    FieldKind::File,
    ["CA certificate", "CA 证书"],
    [
        "The authorities that the server's certificate is checked against. Empty: those of the system.",
        "用于校验服务器证书的 CA。留空则使用系统的 CA。",
    ],
)
.default("");
pub const CERTFILE: Field = Field::new(
    "certfile",
    FieldKind::File,
    ["Client certificate", "客户端证书"],
    ["The certificate of this node, if the server asks for one.", "服务器要求客户端证书时，本节点出示的证书。"],
)
.default("");
pub const KEYFILE: Field = Field::new(
    "keyfile",
    FieldKind::File,
    ["Client key", "客户端私钥"],
    ["The private key of the client certificate.", "客户端证书的私钥。"],
)
.default("");
pub const VERIFY: Field = Field::new(
    "verify",
    FieldKind::Flag,
    ["Verify the server", "校验服务器"],
    ["Checks the certificate and the name of the server.", "校验服务器的证书和名称。"],
)
.default("true");
pub const SERVER_NAME: Field = Field::new(
    "server_name_indication",
    FieldKind::Text,
    ["Server name (SNI)", "服务器名称 (SNI)"],
    [
        "The name in the TLS handshake, or `disable`. Empty: the host of the address.",
        "TLS 握手中的名称，或 `disable`。留空则使用地址中的主机名。",
    ],
);

/// Returns whether a resource verifies its server; `None` if it has no TLS.
pub fn verifies_server(config: &Params) -> Option<bool> {
    let has_https = ["url", "server"].iter().any(|name| config.text(name).trim().starts_with("https:"));
    let has_tls = has_https || config.flag("ssl") || config.flag("https_enabled");
    has_tls.then(|| config.scalar(VERIFY.name).is_empty() || config.flag(VERIFY.name))
}

/// The name of a resource in the list of certificates. An id that was generated has the prefix already.
pub(crate) fn tls_user(id: &str) -> String {
    format!("resource:{}", id.strip_prefix("resource:").unwrap_or(id))
}

/// The node information that is passed to a resource or an action while it is opened. Uploaded files are deleted from disk
/// when this value is dropped, so a sink must read them immediately.
pub struct Environment {
    /// The node name, in the form `Name@Host`.
    pub node: String,
    pub data_dir: PathBuf,
    /// The schemas that a new rule is checked against.
    pub schemas: Arc<::schemas::Registry>,
    /// The id of the resource that is opened to run. Empty for a check.
    pub resource: String,
    /// See [`node::Node::is_paused_after_restore`].
    pub is_paused: bool,
    uploads: PathBuf,
}

impl Environment {
    pub fn new(node: &str, data_dir: &std::path::Path) -> Environment {
        let name = format!("{UPLOADS}{:016x}", u64::from_ne_bytes(platform::random::bytes()));
        Environment {
            is_paused: false,
            node: node.to_owned(),
            data_dir: data_dir.to_owned(),
            schemas: Arc::default(),
            resource: String::new(),
            uploads: data_dir.join(name),
        }
    }

    /// Reads the TLS settings from the configuration of a resource.
    pub fn tls(&self, config: &Params) -> Result<BackEndTls, String> {
        let name = Some(config.text(SERVER_NAME.name).trim()).filter(|name| !matches!(*name, "" | "auto"));
        Ok(BackEndTls {
            user: if self.resource.is_empty() { String::new() } else { tls_user(&self.resource) },
            cacertfile: self.file_path(config, CACERTFILE.name)?,
            certfile: self.file_path(config, CERTFILE.name)?,
            keyfile: self.file_path(config, KEYFILE.name)?,
            verify: config.flag(VERIFY.name),
            server_name_indication: name.map(str::to_owned),
        })
    }

    /// Returns the path for a file field, and first writes uploaded content to disk. `None` if the field is empty.
    fn file_path(&self, config: &Params, name: &str) -> Result<Option<PathBuf>, String> {
        let upload = config.0.get(name).and_then(|value| value.get("file")).and_then(Value::as_str);
        let Some(content) = upload.filter(|content| !content.is_empty()) else {
            return Ok(Some(config.text(name).trim()).filter(|path| !path.is_empty()).map(PathBuf::from));
        };
        let path = self.uploads.join(name);
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&self.uploads);
        made.and_then(|()| std::fs::write(&path, content)).map_err(|why| format!("{}: {why}", path.display()))?;
        Ok(Some(path))
    }
}

impl Drop for Environment {
    fn drop(&mut self) {
        // Most resources have no uploaded files, and so no directory.
        let _ = std::fs::remove_dir_all(&self.uploads);
    }
}
