//! Load, unload and reload of the plugins and modules for messages, HTTP ports and metrics.

use std::sync::Arc;

use auth::AccountKind;

use super::{PluginChange, PreparedChange};
use crate::Admin;
use crate::traces::files::update_trace_files;

/// The prepare function for a plugin that needs no preparation, because it reads the current settings by itself.
pub(super) fn prepare_nothing<'a>(_: &'a Arc<Admin>, _: &'a PluginChange) -> PreparedChange<'a> {
    Ok(Box::pin(async {}))
}

pub(super) fn prepare_retainer<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    Ok(Box::pin(async {
        admin.node.configure_retainer(&change.after).await;
        delete_unkept_certificates(admin, change).await;
    }))
}

async fn delete_unkept_certificates(admin: &Admin, change: &PluginChange) {
    use integration::schemas::{delete_certificates, keeps_certificates};
    if keeps_certificates(&change.before) && !keeps_certificates(&change.after) {
        delete_certificates(&admin.node, &admin.integration.schemas).await;
    }
}

pub(super) fn prepare_bridges<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let setups = integration::bridge::Bridges::validate_settings(&change.after).collect::<Result<_, _>>()?;
    Ok(Box::pin(admin.integration.bridges.apply(setups, change.is_command)))
}

pub(super) fn prepare_delayed<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    Ok(Box::pin(admin.node.configure_delayed(&change.after)))
}

pub(super) fn prepare_web_hook<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let setup = integration::web_hook::WebHookSetup::new(&change.after.web_hook)?;
    Ok(Box::pin(admin.integration.web_hook.apply(setup)))
}

pub(super) fn prepare_measurements<'a>(admin: &'a Arc<Admin>, _: &'a PluginChange) -> PreparedChange<'a> {
    Ok(Box::pin(async { admin.measurements.update_observers() }))
}

pub(super) fn prepare_topic_rewrite<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let observer = admin.integration.rewriter.prepare(&change.after.modules)?;
    Ok(Box::pin(async { admin.integration.rewriter.apply(observer) }))
}

pub(super) fn prepare_auto_subscribe<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let observer = admin.integration.subscriber.prepare(&change.after.modules)?;
    Ok(Box::pin(async { admin.integration.subscriber.apply(observer) }))
}

pub(super) fn prepare_sparkplug<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let observer = admin.integration.sparkplug.prepare(&change.after.modules)?;
    Ok(Box::pin(async {
        admin.integration.sparkplug.apply(observer);
        delete_unkept_certificates(admin, change).await;
    }))
}

pub(super) fn prepare_rule_engine<'a>(admin: &'a Arc<Admin>, _: &'a PluginChange) -> PreparedChange<'a> {
    Ok(Box::pin(admin.rules.apply_settings()))
}

pub(super) fn prepare_traces<'a>(admin: &'a Arc<Admin>, _: &'a PluginChange) -> PreparedChange<'a> {
    Ok(Box::pin(update_trace_files(admin)))
}

pub(super) fn prepare_dashboard<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let listeners = &change.after.management.listeners;
    admin.http_ports.check(AccountKind::User, listeners)?;
    Ok(Box::pin(admin.http_ports.replace(AccountKind::User, listeners, |kind| (change.server)(admin, kind))))
}

pub(super) fn prepare_management<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let settings = &change.after.management;
    admin.http_ports.check(AccountKind::Application, &settings.listeners)?;
    Ok(Box::pin(async move {
        admin
            .http_ports
            .replace(AccountKind::Application, &settings.listeners, |kind| (change.server)(admin, kind))
            .await;
        if change.after.modules.plugins.is_on(change.name) {
            admin.accounts.create_bootstrap_apps().await;
        }
    }))
}
