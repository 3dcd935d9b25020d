//! The users of the configuration and of its bootstrap files.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::Kind;
use config::{BuiltInSource, BuiltInUser, Settings, SourcePurpose};
use node::Node;

use super::{Secret, UserChange, UserStore};
use crate::access::configured_passwords::{Line, LineState, SeenPasswords};
use crate::access::{bans, user_import};
use crate::{Policy, Result};

const PLUGIN: &str = "emqx_auth_mnesia";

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
async fn apply_users_of_plugin(node: &Arc<Node>, settings: &Settings) {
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

async fn apply_user(
    node: &Arc<Node>,
    store: &UserStore,
    configured: &BuiltInUser,
    seen: &mut SeenPasswords,
) -> Result<()> {
    let (name, password) = (&configured.name, configured.password.reveal());
    // A history is written before its new user, and read after it. So no node takes that user for one of the API.
    let known = store.find(node, name);
    let line = Line::new(node, store.kind.as_str(), name, password);
    let (state, change) = (seen.see(&line), UserChange::new(name, Secret::Password(password.to_owned())));
    let Some(known) = known else {
        let hashed = store.hash(node, vec![change], |_| true).await?;
        if let (Some(hash), None) = (hashed.iter().find_map(UserChange::hash), store.find(node, name)) {
            line.record_creation(hash).await;
        }
        store.write_all(node, hashed, Policy::Bootstrap).await?.map_err(|(_, why)| why)?;
        tracing::info!(name, "created a user of the configuration");
        return Ok(());
    };
    if line.matches(&known.hash).await {
        line.record(&known.hash).await;
    } else if line.replaces(state, &known.hash) {
        line.record(&store.write_one(node, change, Policy::Change).await?.hash).await;
        tracing::info!(name, "a user has got the changed password of the configuration");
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

/// Deletes the users that withdrawn values of the cluster have created, unless they have got another password.
pub async fn delete_withdrawn(node: &Arc<Node>, before: &Settings) {
    let after = node.settings();
    for configured @ BuiltInUser { name, password, .. } in &before.access.users {
        if !crate::settings::report::is_withdrawn(configured, before, &after) {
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
