//! Load, unload and reload of the gateway plugins. Their ports are listeners of the node.

use std::sync::Arc;

use config::gateways::Kind;
use node::PreparedSettings;
use node::listeners::ListenerControlError;

use super::{PluginChange, PreparedChange};
use crate::Admin;

pub(super) fn prepare<'a>(admin: &'a Arc<Admin>, change: &'a PluginChange) -> PreparedChange<'a> {
    let Some(gateway) = change.after.gateways.iter().find(|it| it.kind.plugin() == change.name) else {
        return Ok(Box::pin(admin.gateways.apply()));
    };
    if !gateway.faults.is_empty() {
        return Err(gateway.faults.join("; "));
    }
    Ok(Box::pin(async move {
        gateway.warnings.iter().for_each(|line| tracing::warn!("{line}"));
        admin.gateways.reload(gateway.kind).await;
    }))
}

/// Binds the ports and reads the certificates for a load, unload or reload of a gateway. `None` for other plugins.
pub(super) async fn prepare_ports(admin: &Admin, change: &PluginChange) -> Result<Option<PreparedSettings>, String> {
    let Some(kind) = Kind::from_plugin_name(change.name) else { return Ok(None) };
    let node = &admin.node;
    let is_unchanged = |new: &&config::Listener| change.before.all_listeners().any(|old| old == *new);
    // Restart listeners whose settings are unchanged too: their certificate files may be new, or they may still be closed.
    for listener in change.after.all_listeners().filter(|it| it.gateway == Some(kind)).filter(is_unchanged) {
        let id = listener.full_name();
        if let Err(ListenerControlError::Failed(why)) = node.restart_listener(&id).await {
            return Err(format!("{id} listener on {}: {why}", listener.address));
        }
    }
    node.prepare_settings(change.after.clone()).await.map(Some).map_err(|faults| faults.join("; "))
}
