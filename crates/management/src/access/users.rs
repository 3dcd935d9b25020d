//! Passwords of users and client ids, including the users of the configuration.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::passwords::{self, LegacyHash};
use auth::{Kind, ScramKeys, StoredUser, User, is_valid_name};
use config::{BuiltInSource, BuiltInUser, Settings, SourcePurpose, UserHash};
use node::Node;
use platform::Clock;
use serde_json::json;
use tokio::sync::Mutex;

use super::configured_passwords::{Line, LineState, SeenPasswords};
use super::user_owners::UserFields;
use super::{bans, records, user_import};
use crate::refusal::{Refusal, Result, run_blocking};
use crate::{Code, Namespace};

const PLUGIN: &str = "emqx_auth_mnesia";

/// Locked between the check whether a user exists and the write that depends on it.
pub static TURN: Mutex<()> = Mutex::const_new(());

/// Locked while a password from the account of a tenant is hashed, which takes a core and 19 MB.
pub static TENANT_HASHING: Mutex<()> = Mutex::const_new(());

/// The secret of a user, as it is given in a request.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    Password(String),
    /// A password with which the user may also log in by SCRAM.
    Scram(String),
    /// Salt and hash as exported by EMQ X 4.4.
    Exported(Vec<u8>),
}

/// The key and the value of a record.
pub type Record = (Vec<u8>, Vec<u8>);

/// The users of one group and kind, and the hash of their new passwords.
#[derive(Debug, Clone)]
pub struct UserStore {
    pub group: String,
    pub kind: Kind,
    pub hash: UserHash,
    /// The iterations of new SCRAM keys, if a source of the type `scram` has these users.
    pub scram_rounds: Option<u32>,
    /// Users outside of it are not found.
    pub namespace: Namespace,
    /// True if the account of a tenant makes the changes.
    pub is_tenant_account: bool,
}

impl UserStore {
    pub fn of_source(source: &BuiltInSource) -> UserStore {
        UserStore {
            group: source.group.clone(),
            kind: Kind::of_users(source),
            hash: source.new_passwords,
            scram_rounds: source.scram.map(|it| it.rounds),
            namespace: Namespace::PLATFORM,
            is_tenant_account: false,
        }
    }

    /// Returns the store of a group. Its hash is that of the group's named source, or else that of the plugin.
    pub fn of_group(settings: &Settings, group: &str, kind: Kind) -> UserStore {
        let sources = || settings.back_ends.built_in(SourcePurpose::Login).filter(|(_, it)| it.group == group);
        let scram_rounds = sources().find_map(|(_, it)| Some(it.scram?.rounds));
        let best = sources()
            .filter(|(_, it)| it.scram.is_none())
            .min_by_key(|(named, it)| (Kind::of_users(it) != kind, !named.is_enabled));
        let of_plugin = || UserHash::parse(&settings.access.new_passwords).unwrap_or_default();
        UserStore {
            group: group.to_owned(),
            kind,
            hash: best.map_or_else(of_plugin, |(_, it)| it.new_passwords),
            scram_rounds,
            namespace: Namespace::PLATFORM,
            is_tenant_account: false,
        }
    }

    /// Like [`UserStore::of_group`], for a request. Refuses a group that has neither a source nor users, as it is likely misspelt.
    pub fn of_known_group(node: &Node, namespace: &Namespace, group: &str, kind: Kind) -> Result<UserStore> {
        let settings = node.settings();
        let (namespace, is_tenant_account) = (namespace.clone(), namespace.is_by_tenant());
        // A tenant must not learn which groups exist.
        let is_known = is_tenant_account || UserStore::is_known_group(node, group);
        let unknown = || Refusal::bad_parameter(format!("no source of authentication has the group {group}"));
        is_known
            .then(|| UserStore { namespace, is_tenant_account, ..UserStore::of_group(&settings, group, kind) })
            .ok_or_else(unknown)
    }

    /// True if a group has a source, a zone or users.
    pub fn is_known_group(node: &Node, group: &str) -> bool {
        let settings = node.settings();
        group.is_empty()
            || settings.back_ends.built_in(SourcePurpose::Login).any(|(_, source)| source.group == group)
            || settings.zones.values().any(|zone| zone.user_group == group)
            || node.access_control().lists().user_groups().any(|known| known == group)
    }

    /// True if a user has this password. It takes a slow hash, unless a digest tells.
    pub fn has_password(&self, node: &Node, name: &str, user: &User, password: &str) -> bool {
        let (access, password) = (node.access_control(), password.as_bytes());
        if passwords::is_fast(&user.hash) {
            return passwords::verify(&user.hash, password);
        }
        let (digests, key) = (access.verified_passwords(), User::digest_key(&self.group, self.kind, name));
        let known = digests.look_up(&access.lists(), &key, &user.hash, password);
        known.unwrap_or_else(|| digests.verify(&key, &user.hash, password))
    }

    pub fn key(&self, name: &str) -> Vec<u8> {
        User::key_in(&self.group, self.kind, name)
    }

    /// Returns the record with the keyed digest of a new password, if it needs one (ADR 0124).
    pub fn digest(&self, node: &Node, name: &str, user: &User, password: &str) -> Option<Record> {
        let key = User::digest_key(&self.group, self.kind, name);
        node.access_control().verified_passwords().record_for(key, &user.hash, password)
    }

    pub fn includes(&self, user: &StoredUser) -> bool {
        self.namespace.includes(user.tenant())
    }

    pub fn find(&self, node: &Node, name: &str) -> Option<User> {
        let lists = node.access_control().lists();
        lists.stored_user(&self.group, self.kind, name).filter(|user| self.includes(user)).map(StoredUser::decode)
    }

    /// Adds a user, and returns it; `None` if the name is taken.
    pub async fn add(&self, node: &Node, name: &str, secret: Secret, fields: &UserFields) -> Result<Option<User>> {
        if !is_valid_name(name) {
            return Err(Refusal::bad_parameter("a name of 1 to 65535 bytes without NUL is needed"));
        }
        if self.find(node, name).is_some() {
            return Ok(None);
        }
        let user = self.hash_secret(node, secret.clone()).await?;
        let _turn = TURN.lock().await;
        let user = self.with_fields(node, user, fields)?;
        self.check_additions(node, &[name])?;
        if self.find(node, name).is_some() || self.is_foreign_name(node, name, user.tenant.as_deref()) {
            return Ok(None);
        }
        self.write(node, name, &user, Some(&secret)).await.map(|()| Some(user))
    }

    /// Changes the secret of a user, or its other fields. Returns the changed user, or `None` if there is none.
    pub async fn update(
        &self,
        node: &Node,
        name: &str,
        secret: Option<Secret>,
        fields: &UserFields,
    ) -> Result<Option<User>> {
        let Some(known) = self.find(node, name) else { return Ok(None) };
        let hashed = match secret.clone() {
            Some(Secret::Password(password)) if known.scram.is_some() => {
                Some(self.hash_secret(node, Secret::Scram(password)).await?)
            }
            Some(secret) => Some(self.hash_secret(node, secret).await?),
            None => None,
        };
        let _turn = TURN.lock().await;
        let Some(known) = self.find(node, name) else { return Ok(None) };
        let mut user = self.with_fields(node, known.clone(), fields)?;
        if user.tenant != known.tenant && self.is_foreign_name(node, name, user.tenant.as_deref()) {
            return Err(Refusal::new(Code::BadParameter, "existed", format!("another login has the name {name}")));
        }
        if let Some(User { hash, scram, created_at, .. }) = hashed {
            user = User { hash, scram, created_at, ..user };
        }
        self.write(node, name, &user, secret.as_ref()).await.map(|()| Some(user))
    }

    /// Removes a user. Returns `false` if there is none.
    pub async fn delete(&self, node: &Node, name: &str) -> Result<bool> {
        let _turn = TURN.lock().await;
        if self.find(node, name).is_none() {
            return Ok(false);
        }
        records::write_batch(node, self.removal(node, name)).await.map(|()| true)
    }

    /// Returns the writes that remove a user and the digest of its password.
    pub fn removal(&self, node: &Node, name: &str) -> Vec<node::RecordWrite> {
        let digest = User::digest_key(&self.group, self.kind, name);
        let digest = node.access_control().lists().has_digest(&digest).then_some(digest);
        [self.key(name)].into_iter().chain(digest).map(|key| (key, None)).collect()
    }

    async fn write(&self, node: &Node, name: &str, user: &User, secret: Option<&Secret>) -> Result<()> {
        let mut writes = vec![(self.key(name), Some(json!(user).to_string().into_bytes()))];
        if let Some(Secret::Password(password) | Secret::Scram(password)) = secret {
            writes.extend(self.digest(node, name, user, password).map(|(key, value)| (key, Some(value))));
        }
        records::write_batch(node, writes).await
    }

    /// Creates the record of a user. Fails if the secret is too long or has an invalid format.
    async fn hash_secret(&self, node: &Node, secret: Secret) -> Result<User> {
        let (legacy, new) = (LegacyHash::from_settings(&node.settings()), self.hash);
        let scram_rounds = self.scram_rounds;
        let _turn = if self.is_tenant_account { Some(TENANT_HASHING.lock().await) } else { None };
        // Hashing is slow by design, so another thread does it.
        let hashed = run_blocking(move || {
            if let (Secret::Password(password) | Secret::Scram(password), Some(rounds)) = (&secret, scram_rounds) {
                return Some((passwords::hash_with(new, password)?, Some(ScramKeys::with_rounds(password, rounds)?)));
            }
            Some(match secret {
                Secret::Password(password) => (passwords::hash_with(new, &password)?, None),
                Secret::Scram(password) => {
                    (passwords::hash_with(new, &password)?, Some(ScramKeys::from_password(&password)?))
                }
                Secret::Exported(hash) => (passwords::import_legacy_hash(legacy, &hash)?, None),
            })
        });
        let (hash, scram) = hashed.await?.ok_or_else(|| Refusal::bad_parameter("that is no password to keep"))?;
        Ok(User { scram, ..User::new(hash, Clock::epoch().0) })
    }
}

/// Removes all users of a group.
pub async fn delete_group(node: &Arc<Node>, group: &str) -> Result<()> {
    let (_turn, mut writes) = (TURN.lock().await, Vec::new());
    for kind in [Kind::ClientId, Kind::Username] {
        let lists = node.access_control().lists();
        writes.extend(lists.users_in(group, kind).map(|(name, _)| (User::key_in(group, kind, name), None)));
    }
    records::write_many(node, writes).await
}

/// Turns the user names of a group into client ids, or the reverse. The passwords stay.
pub async fn change_kind(node: &Arc<Node>, group: &str, from: Kind, to: Kind) -> Result<()> {
    let (_turn, reader, group) = (TURN.lock().await, node.clone(), group.to_owned());
    let writes = run_blocking(move || {
        let owned = |(name, user): (&str, &StoredUser)| (name.to_owned(), user.decode());
        let users: Vec<_> = reader.access_control().lists().users_in(&group, from).map(owned).collect();
        let moved = |(name, user): (String, User)| {
            let value = json!(user).to_string().into_bytes();
            [(User::key_in(&group, to, &name), Some(value)), (User::key_in(&group, from, &name), None)]
        };
        users.into_iter().filter(|_| from != to).flat_map(moved).collect()
    });
    records::write_many(node, writes.await?).await
}

/// Creates the users and bans of the configuration and of its bootstrap files that do not exist yet. If the cluster already has
/// a user of the same name, even one that this node does not know yet, the cluster's user is kept. Also applies changed passwords.
pub async fn create_configured(node: &Arc<Node>) {
    let settings = node.settings();
    apply_users_of_plugin(node, &settings).await;
    for (_, source) in settings.back_ends.built_in(SourcePurpose::Login) {
        user_import::bootstrap(node, source).await;
    }
    bans::create_configured(node).await;
}

/// Applies the changes of the configuration since `before`. A bootstrap file is only read again if its settings have changed,
/// since it would bring back users that were deleted.
pub async fn update_configured(node: &Arc<Node>, before: &Settings) {
    let settings = node.settings();
    if settings.modules.plugins.is_on(PLUGIN) {
        apply_users_of_plugin(node, &settings).await;
    }
    let origin = |it: &BuiltInSource| (it.group.clone(), it.bootstrap_file.clone(), it.bootstrap_has_hashes);
    for (_, source) in settings.back_ends.built_in(SourcePurpose::Login) {
        if before.back_ends.built_in(SourcePurpose::Login).all(|(_, old)| origin(old) != origin(source)) {
            user_import::bootstrap(node, source).await;
        }
    }
    if settings.access.ban_bootstrap_file != before.access.ban_bootstrap_file {
        bans::create_configured(node).await;
    }
}

fn store_of_configured(settings: &Settings, user: &BuiltInUser) -> UserStore {
    UserStore::of_group(settings, "", if user.is_client { Kind::ClientId } else { Kind::Username })
}

/// Creates the missing users of `auth.user.*` and `auth.client.*`, and sets the passwords whose lines have changed.
async fn apply_users_of_plugin(node: &Node, settings: &Settings) {
    let (mut seen, mut names) = (SeenPasswords::load(node).await, BTreeSet::new());
    for configured @ BuiltInUser { is_client, name, .. } in &settings.access.users {
        if names.insert((is_client, name))
            && let Err(why) = apply_user(node, &store_of_configured(settings, configured), configured, &mut seen).await
        {
            tracing::error!(name, why = why.message, "the password of a user of the configuration cannot be stored");
        }
    }
    seen.save().await;
}

async fn apply_user(node: &Node, store: &UserStore, configured: &BuiltInUser, seen: &mut SeenPasswords) -> Result<()> {
    let (name, password) = (&configured.name, configured.password.reveal());
    // A history is written before its new user, and read after it. So no node takes that user for one of the API.
    let known = store.find(node, name);
    let line = Line::new(node, store.kind.as_str(), name, password);
    let (state, secret) = (seen.see(&line), Secret::Password(password.to_owned()));
    let Some(known) = known else {
        let user = store.hash_secret(node, secret).await?;
        if store.find(node, name).is_none() {
            line.record_creation(&user.hash).await;
            let mut created = vec![(store.key(name), json!(user).to_string().into_bytes())];
            created.extend(store.digest(node, name, &user, password));
            node.create_records(created).await;
            tracing::info!(name, "created a user of the configuration");
        }
        return Ok(());
    };
    if line.matches(&known.hash).await {
        line.record(&known.hash).await;
    } else if line.replaces(state, &known.hash) {
        if let Some(user) = store.update(node, name, Some(secret), &UserFields::default()).await? {
            line.record(&user.hash).await;
            tracing::info!(name, "a user has got the changed password of the configuration");
        }
    } else if state != LineState::Unchanged {
        tracing::warn!(name, "a user keeps its stored password until its line in the configuration changes");
    }
    Ok(())
}

/// Returns the first users of the configuration whose stored passwords win over their lines. Lines of `before` are left out.
pub async fn with_hidden_passwords(node: &Node, settings: &Settings, before: &[BuiltInUser]) -> Vec<String> {
    // Each such user costs a slow hash.
    const USERS_MAX: usize = 16;
    let known: BTreeSet<_> = before.iter().map(|it| (it.is_client, &it.name, it.password.reveal())).collect();
    let (mut seen, mut names) = (SeenPasswords::load(node).await, Vec::new());
    for configured @ BuiltInUser { is_client, name, password } in &settings.access.users {
        if names.len() == USERS_MAX || known.contains(&(*is_client, name, password.reveal())) {
            continue;
        }
        let store = store_of_configured(settings, configured);
        let line = Line::new(node, store.kind.as_str(), name, password.reveal());
        if let Some(user) = store.find(node, name)
            && !line.replaces(seen.see(&line), &user.hash)
            && !line.matches(&user.hash).await
        {
            names.push(name.clone());
        }
    }
    names
}

/// True if a value of the cluster has named a user, and neither such a value nor a file does so any longer.
pub fn is_withdrawn(user: &BuiltInUser, before: &Settings, after: &Settings) -> bool {
    let (start, end) = if user.is_client { ("auth.client.", ".clientid") } else { ("auth.user.", ".username") };
    let names_it = |key: &str, name: &str| key.starts_with(start) && key.ends_with(end) && name == user.name;
    let is_in_cluster = |it: &Settings| it.layers.cluster.iter().any(|(key, name)| names_it(key, name));
    is_in_cluster(before) && !is_in_cluster(after) && !after.values.iter().any(|(key, name)| names_it(key, name))
}

/// Deletes the users that withdrawn values of the cluster have created, unless they have got another password.
pub async fn delete_withdrawn(node: &Node, before: &Settings) {
    let after = node.settings();
    for configured @ BuiltInUser { name, password, .. } in &before.access.users {
        if !is_withdrawn(configured, before, &after) {
            continue;
        }
        let store = store_of_configured(before, configured);
        let line = Line::new(node, store.kind.as_str(), name, password.reveal());
        if let Some(user) = store.find(node, name)
            && line.has_created_user()
            && line.matches(&user.hash).await
        {
            match store.delete(node, name).await {
                Ok(_) => line.delete_record().await,
                Err(why) => tracing::error!(name, why = why.message, "a user of withdrawn settings may remain"),
            }
        }
    }
}
