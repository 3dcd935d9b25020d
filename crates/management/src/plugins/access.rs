//! Load, unload and reload of the plugins for authentication and authorization (ACL).
//!
//! An unload ends no subscriptions, because a load often follows, and clients would not notice the loss of a subscription.

use std::sync::Arc;

use auth::Sources;
use config::{BackEndSettings, BackEndSource};
use net::tls::psk::PreSharedKeys;

use super::{PluginChange, PreparedChange};
use crate::Admin;
use crate::access::users;

pub(super) fn prepare_back_end<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let name = change.name.trim_start_matches("emqx_auth_");
    let own = change.after.back_ends.all.iter().filter(|source| source.name == name);
    // The first login source closes the cluster to local clients for good, so a useless one is not loaded.
    let has_no_key = |it: &BackEndSource| matches!(it.settings(), Ok(BackEndSettings::Jwt(jwt)) if !jwt.has_key());
    if change.is_command && own.clone().any(has_no_key) {
        return Err("no token could log in: set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks".to_owned());
    }
    let opened = own.map(auth::open_back_end).collect::<Result<_, _>>()?;
    let sources = admin.node.access_control().prepare_back_ends(&change.after, opened)?;
    Ok(Box::pin(install_auth_sources(admin, sources)))
}

pub(super) fn prepare_built_in_auth<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let PluginChange { name, before, after, .. } = change;
    let sources = auth_sources_for_change(admin, change)?;
    Ok(Box::pin(async move {
        install_auth_sources(admin, sources).await;
        if after.modules.plugins.is_on(name) {
            users::configured::update_configured(&admin.node, before).await;
            admin.node.recheck_acl();
        }
    }))
}

pub(super) fn prepare_hook_servers<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let setup = admin.integration.exhook.prepare(&change.after)?;
    // Rebuild the authentication and ACL sources too, because they hold the position of the hook servers in the chain.
    let sources = auth_sources_for_change(admin, change)?;
    Ok(Box::pin(async move {
        install_auth_sources(admin, sources).await;
        admin.integration.exhook.apply(setup).await;
    }))
}

pub(super) fn prepare_acl_file<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let is_on = change.after.modules.acl_internal;
    let sources = admin.node.access_control().prepare_rules(&change.after)?;
    Ok(Box::pin(async move {
        install_auth_sources(admin, sources).await;
        if is_on {
            admin.node.recheck_acl();
        }
    }))
}

fn auth_sources_for_change(admin: &Admin, change: &PluginChange) -> Result<Sources, String> {
    let with_same_back_ends = || admin.node.access_control().prepare_back_ends(&change.after, Vec::new());
    change.sources.clone().map_or_else(with_same_back_ends, Ok)
}

pub(super) async fn install_auth_sources(admin: &Admin, sources: Sources) {
    // Holds the old sources until here, so that no shard thread drops them: their drivers need a Tokio runtime to close.
    let _old = admin.node.access_control().sources();
    admin.node.access_control().install_sources(sources);
    admin.node.renew_auth_sources().await;
}

pub(super) fn prepare_pre_shared_keys<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let listeners = change.after.all_listeners();
    let keyed: Vec<_> = listeners.filter_map(|it| Some((it.full_name(), it.tls.as_ref()?.psk.clone()?))).collect();
    for (_, psk) in &keyed {
        if psk.is_loaded && !psk.file.exists() {
            return Err(format!("{} does not exist", psk.file.display()));
        }
        PreSharedKeys::read(psk).map_err(|why| why.to_string())?;
    }
    Ok(Box::pin(async move {
        for (listener, psk) in keyed {
            if let Err(why) = admin.node.listeners().set_psk(&listener, psk).await {
                tracing::error!(
                    listener,
                    why,
                    "a listener keeps its pre-shared keys until its certificates can be read"
                );
            }
        }
    }))
}
