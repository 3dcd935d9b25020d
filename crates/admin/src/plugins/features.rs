//! Changes of the plugins and modules for messages, HTTP ports and measurements.

use auth::AccountKind;

use super::{Change, Plugins, Prepared};
use node::settings::broker_settings;
use node::shard::message::ShardCommand;

/// For a plugin that reads the settings in force by itself.
pub(super) fn follows_settings<'a>(_: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async {}))
}

pub(super) fn retainer<'a>(node: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async move {
        node.shared.retained.write().set_rules(change.after.retainer.clone());
        configure_shards(node, change).await;
    }))
}

pub(super) fn delayed<'a>(node: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(async move {
        node.shared.delayed.set_limit(change.after.modules.max_delayed_messages);
        configure_shards(node, change).await;
    }))
}

async fn configure_shards(node: &Plugins, change: &Change) {
    let settings = Box::new(broker_settings(&change.after));
    node.operator.ask_all(|reply| ShardCommand::Configure { settings: settings.clone(), reply }).await;
}

pub(super) fn measuring<'a>(node: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(node.operator.apply_measuring()))
}

pub(super) fn traces<'a>(node: &'a Plugins, _: &'a Change) -> Prepared<'a> {
    Ok(Box::pin(node.operator.apply_cluster_traces()))
}

pub(super) fn dashboard<'a>(node: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let listeners = &change.after.management.listeners;
    node.http_ports.check(AccountKind::User, listeners)?;
    Ok(Box::pin(node.http_ports.replace(AccountKind::User, listeners)))
}

pub(super) fn management<'a>(node: &'a Plugins, change: &'a Change) -> Prepared<'a> {
    let settings = &change.after.management;
    node.http_ports.check(AccountKind::Application, &settings.listeners)?;
    Ok(Box::pin(async move {
        node.http_ports.replace(AccountKind::Application, &settings.listeners).await;
        if change.after.modules.plugins.is_on(change.name)
            && let Some(file) = &settings.bootstrap_apps_file
        {
            node.operator.create_configured_applications(file).await;
        }
    }))
}
