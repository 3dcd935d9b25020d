//! Passwords of users and client ids, including the users of the configuration.

use auth::passwords::{self, LegacyHash, UserHash};
use auth::{Kind, ScramKeys, User};
use config::BuiltInUser;
use node::Node;
use platform::Clock;
use serde_json::json;

use super::records;
use crate::rest::refusal::{Refusal, Result};

/// The secret of a user, as it is given in a request.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    Password(String),
    /// A password with which the user may also log in by SCRAM.
    Scram(String),
    /// Salt and hash as exported by EMQ X 4.4.
    Exported(Vec<u8>),
}

pub fn exists(node: &Node, kind: Kind, name: &str) -> bool {
    node.access_control().lists().user(kind, name).is_some()
}

pub async fn write(node: &Node, kind: Kind, name: &str, secret: Secret) -> Result<()> {
    let has_keys = node.access_control().lists().user(kind, name).is_some_and(|user| user.scram.is_some());
    let secret = match secret {
        Secret::Password(password) if has_keys => Secret::Scram(password),
        secret => secret,
    };
    let Some(user) = hash_secret(node, secret).await else {
        return Err(Refusal::bad_parameter("that is no password to keep"));
    };
    records::write(node, vec![(User::key(kind, name), Some(json!(user)))]).await
}

/// Creates the record of a user. `None` if the secret is too long or has an invalid format.
async fn hash_secret(node: &Node, secret: Secret) -> Option<User> {
    let settings = node.settings();
    let (legacy, new) = (LegacyHash::from_settings(&settings), UserHash::from_settings(&settings));
    // Hashing is slow by design, so another thread does it.
    let hashed = tokio::task::spawn_blocking(move || {
        Some(match secret {
            Secret::Password(password) => (new.hash(&password)?, None),
            Secret::Scram(password) => (new.hash(&password)?, Some(ScramKeys::from_password(&password)?)),
            Secret::Exported(hash) => (passwords::import_legacy_hash(legacy, &hash)?, None),
        })
    });
    let (hash, scram) = hashed.await.ok().flatten()?;
    Some(User { hash, scram, created_at: Clock::epoch().0 })
}

/// Creates the users of the configuration that do not exist yet. If the cluster already has a user of the same name, even
/// one that this node does not know yet, the cluster's user is kept.
pub async fn create_configured(node: &Node) {
    for BuiltInUser { is_client, name, password } in &node.settings().access.users {
        let kind = if *is_client { Kind::ClientId } else { Kind::Username };
        if exists(node, kind, name) {
            continue;
        }
        let Some(user) = hash_secret(node, Secret::Password(password.reveal().to_owned())).await else {
            tracing::error!(name, "cannot create a user of the configuration: the password is too long");
            continue;
        };
        if node.create_user(kind, name.clone(), json!(user).to_string().into_bytes()).await {
            tracing::info!(name, "created a user of the configuration");
        }
    }
}

/// Sets the passwords whose lines in the configuration have changed.
pub async fn update_configured(node: &Node, before: &[BuiltInUser], users: &[BuiltInUser]) {
    for BuiltInUser { is_client, name, password } in users {
        let old = before.iter().find(|old| old.is_client == *is_client && old.name == *name);
        if old.is_none_or(|old| old.password.reveal() == password.reveal()) {
            continue;
        }
        let kind = if *is_client { Kind::ClientId } else { Kind::Username };
        if let Err(why) = write(node, kind, name, Secret::Password(password.reveal().to_owned())).await {
            tracing::error!(name, why = why.message, "a user of the configuration keeps the old password");
        }
    }
}
