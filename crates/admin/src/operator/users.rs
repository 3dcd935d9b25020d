//! Passwords of users and client ids, including the users of the configuration.

use std::sync::Arc;

use crate::api::users::{Secret, UserJson, Users};
use crate::api::{Listing, Page, Refusal, Result};
use auth::passwords::{LegacyHash, UserHash};
use auth::{Kind, ScramKeys, User, passwords};
use config::BuiltInUser;
use platform::Clock;
use serde_json::json;
use tokio::sync::Notify;

use super::Operator;
use node::control::message::RecordCommand;

impl Users for Operator {
    async fn users(&self, kind: Kind, part: &str, page: Page) -> Result<Listing<UserJson>> {
        let lists = self.access_control.lists();
        let matches = |(of, name, _): &(Kind, &str, &User)| *of == kind && name.contains(part);
        let all: Vec<_> = lists.users().into_iter().filter(matches).collect();
        Ok(page.of(all.into_iter().map(|(kind, name, user)| UserJson::new(kind, name, user.created_at))))
    }

    async fn add_user(&self, kind: Kind, name: String, secret: Secret) -> Result<bool> {
        if self.has_user(kind, &name) {
            return Ok(false);
        }
        self.write_user(kind, &name, secret).await?;
        Ok(true)
    }

    async fn update_user(&self, kind: Kind, name: String, secret: Secret) -> Result<bool> {
        if !self.has_user(kind, &name) {
            return Ok(false);
        }
        self.write_user(kind, &name, secret).await?;
        Ok(true)
    }

    async fn delete_user(&self, kind: Kind, name: String) -> Result<bool> {
        self.remove_access(self.has_user(kind, &name), User::key(kind, &name)).await
    }
}

impl Operator {
    fn has_user(&self, kind: Kind, name: &str) -> bool {
        self.access_control.lists().user(kind, name).is_some()
    }

    async fn write_user(&self, kind: Kind, name: &str, secret: Secret) -> Result<()> {
        let has_keys = self.access_control.lists().user(kind, name).is_some_and(|user| user.scram.is_some());
        let secret = match secret {
            Secret::Password(password) if has_keys => Secret::Scram(password),
            secret => secret,
        };
        let Some(user) = self.hash_secret(secret).await else {
            return Err(Refusal::bad_parameter("that is no password to keep"));
        };
        self.write_access(vec![(User::key(kind, name), Some(json!(user)))]).await
    }

    /// Creates the record of a user. `None` if the secret is too long or has an invalid format.
    async fn hash_secret(&self, secret: Secret) -> Option<User> {
        let settings = self.settings_in_force();
        let (legacy, new) = (LegacyHash::of(&settings), UserHash::of(&settings));
        // Hashing is slow by design, so another thread does it.
        let hashed = tokio::task::spawn_blocking(move || {
            Some(match secret {
                Secret::Password(password) => (new.hash(&password)?, None),
                Secret::Scram(password) => (new.hash(&password)?, Some(ScramKeys::of(&password)?)),
                Secret::Exported(hash) => (passwords::legacy_hash(legacy, &hash)?, None),
            })
        });
        let (hash, scram) = hashed.await.ok().flatten()?;
        Some(User { hash, scram, created_at: Clock::epoch().0 })
    }

    /// Creates the users of the configuration that do not exist yet. If the cluster has a user of that name, which this node may
    /// not know yet, that user remains.
    pub async fn create_configured_users(&self, users: &[BuiltInUser]) {
        for BuiltInUser { is_client, name, password } in users {
            let kind = if *is_client { Kind::ClientId } else { Kind::Username };
            if self.has_user(kind, name) {
                continue;
            }
            let Some(user) = self.hash_secret(Secret::Password(password.reveal().to_owned())).await else {
                tracing::error!(name, "cannot create a user of the configuration: the password is too long");
                continue;
            };
            let (user_name, record) = (name.clone(), json!(user).to_string().into_bytes());
            let created =
                self.control.ask(|reply| RecordCommand::CreateUser { kind, name: user_name, record, reply });
            if created.await.unwrap_or(false) {
                tracing::info!(name, "created a user of the configuration");
            }
        }
    }

    /// Sets the passwords whose lines in the configuration have changed.
    pub async fn update_configured_users(&self, before: &[BuiltInUser], users: &[BuiltInUser]) {
        for BuiltInUser { is_client, name, password } in users {
            let old = before.iter().find(|old| old.is_client == *is_client && old.name == *name);
            if old.is_none_or(|old| old.password.reveal() == password.reveal()) {
                continue;
            }
            let kind = if *is_client { Kind::ClientId } else { Kind::Username };
            if let Err(why) =
                self.write_user(kind, name, Secret::Password(password.reveal().to_owned())).await
            {
                tracing::error!(
                    name,
                    why = why.message,
                    "a user of the configuration keeps the old password"
                );
            }
        }
    }

    /// Creates the users and applications of the configuration again each time that this node has left a cluster and deleted its data.
    pub async fn recreate_configured_users(self: Arc<Self>, is_alone: Arc<Notify>) {
        loop {
            is_alone.notified().await;
            let settings = self.settings_in_force();
            self.create_configured_users(&settings.access.users).await;
            if let Some(file) = &settings.management.bootstrap_apps_file {
                self.create_configured_applications(file).await;
            }
        }
    }
}
