//! Changes of the plugins and modules for messages, HTTP ports and measurements.

use auth::AccountKind;
use node::settings::broker_settings;
use node::shard::message::ShardCommand;

use super::{Change, Plugins, Prepared};
use crate::api::cluster_traces;
use crate::state::Admin;

/// For a plugin that reads the settings in force by itself.
pub(super) fn reads_live_settings<'a>(_: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async {}))
}

pub(super) fn retainer<'a>(Plugins { admin, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async move {
        admin.node.shared.retained.write().set_rules(change.after.retainer.clone());
        configure_shards(admin, change).await;
    }))
}

pub(super) fn bridges<'a>(Plugins { admin, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let setups = integration::bridge::Bridges::prepare(&change.after).collect::<Result<_, _>>()?;
    Ok(Box::pin(admin.integration.bridges.apply(setups)))
}

pub(super) fn delayed<'a>(Plugins { admin, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async move {
        admin.node.shared.delayed.set_limit(change.after.modules.max_delayed_messages);
        configure_shards(admin, change).await;
    }))
}

async fn configure_shards(admin: &Admin, change: &Change) {
    let settings = Box::new(broker_settings(&change.after));
    admin.node.ask_all(|reply| ShardCommand::Configure { settings: settings.clone(), reply }).await;
}

pub(super) fn web_hook<'a>(Plugins { admin, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let setup = integration::web_hook::Setup::new(&change.after.web_hook)?;
    Ok(Box::pin(admin.integration.web_hook.apply(setup)))
}

pub(super) fn measuring<'a>(Plugins { admin, .. }: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async { admin.measurements.apply() }))
}

pub(super) fn rewrite<'a>(Plugins { admin, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let observer = admin.integration.rewriter.prepare(&change.after.modules)?;
    Ok(Box::pin(async { admin.integration.rewriter.apply(observer) }))
}

pub(super) fn subscription<'a>(Plugins { admin, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let observer = admin.integration.subscriber.prepare(&change.after.modules)?;
    Ok(Box::pin(async { admin.integration.subscriber.apply(observer) }))
}

pub(super) fn rule_engine<'a>(Plugins { admin, .. }: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(admin.rules.apply_settings()))
}

pub(super) fn traces<'a>(Plugins { admin, .. }: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(cluster_traces::apply(admin)))
}

pub(super) fn dashboard<'a>(Plugins { admin, router, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let listeners = &change.after.management.listeners;
    admin.http_ports.check(AccountKind::User, listeners)?;
    Ok(Box::pin(admin.http_ports.replace(AccountKind::User, listeners, |kind| router(admin, kind))))
}

pub(super) fn management<'a>(Plugins { admin, router, .. }: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let settings = &change.after.management;
    admin.http_ports.check(AccountKind::Application, &settings.listeners)?;
    Ok(Box::pin(async move {
        admin
            .http_ports
            .replace(AccountKind::Application, &settings.listeners, |kind| router(admin, kind))
            .await;
        if change.after.modules.plugins.is_on(change.name) {
            admin.accounts.create_configured().await;
        }
    }))
}
