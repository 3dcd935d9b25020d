//! The built-in users: the passwords of user names and client ids. `writer.rs` makes all their changes.

pub mod configured;
mod owners;
mod writer;

use auth::{Kind, StoredUser, User, passwords};
use config::{BuiltInSource, Settings, SourcePurpose, UserHash};
use node::Node;
use tokio::sync::Mutex;

use crate::{Namespace, Refusal, Result};
pub use writer::{Secret, UserChange, change_kind, delete_group, remove};

/// Locked while a password from the account of a tenant is hashed, which takes a core and 19 MB.
pub static TENANT_HASHING: Mutex<()> = Mutex::const_new(());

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
}

impl UserStore {
    pub fn of_source(source: &BuiltInSource) -> UserStore {
        UserStore {
            group: source.group.clone(),
            kind: Kind::of_users(source),
            hash: source.new_passwords,
            scram_rounds: source.scram.map(|it| it.rounds),
            namespace: Namespace::PLATFORM,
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
        }
    }

    /// Like [`UserStore::of_group`], for a request. Refuses a group that has neither a source nor users, as it is likely misspelt.
    pub fn of_known_group(node: &Node, namespace: &Namespace, group: &str, kind: Kind) -> Result<UserStore> {
        // A tenant must not learn which groups exist.
        if !namespace.is_by_tenant() && !UserStore::is_known_group(node, group) {
            return Err(Refusal::bad_parameter(format!("no source of authentication has the group {group}")));
        }
        Ok(UserStore { namespace: namespace.clone(), ..UserStore::of_group(&node.settings(), group, kind) })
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

    pub fn includes(&self, user: &StoredUser) -> bool {
        self.namespace.includes(user.tenant())
    }

    pub fn find(&self, node: &Node, name: &str) -> Option<User> {
        let lists = node.access_control().lists();
        lists.stored_user(&self.group, self.kind, name).filter(|user| self.includes(user)).map(StoredUser::decode)
    }
}
