//! The settings of a node, with the places where their values come from.

use std::future::Future;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::Result;
use super::request::{Request, Scope};

pub(super) fn endpoints<N: Settings>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/settings" settings, "Lists the settings of this node with their values, defaults and places. Secrets are ******." -> Vec<SettingJson>;
        GET "/api/v4/nodes/{node}/settings" settings, "Lists the settings of one node." -> Vec<SettingJson>;
        GET "/api/v4/nodes/{node}/settings/pending" pending, "Reads the configuration files of one node, and lists the edits that are not in effect yet." -> PendingSettings;
    }
}

pub trait Settings: Send + Sync + 'static {
    /// The settings of a node, sorted by name.
    fn settings(&self, scope: Scope) -> impl Future<Output = Result<Vec<SettingJson>>> + Send;

    /// The differences between the files of a node and the settings that it uses.
    fn pending_settings(&self, scope: Scope) -> impl Future<Output = Result<PendingSettings>> + Send;
}

/// A setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingJson {
    /// The key in `etc/emqx.conf` or the file of a plugin.
    pub name: String,
    /// `None`: it is not set, and has no default.
    pub value: Option<String>,
    pub default: Option<String>,
    /// `etc/emqx.conf:123`, the name of an environment variable, or `default`.
    pub source: String,
    /// False for settings that are accepted and ignored.
    pub has_effect: bool,
    pub description: String,
    /// True if the shipped files give another value. An older node does not say.
    pub is_changed: Option<bool>,
    /// The plugin whose file has the setting.
    pub plugin: Option<String>,
}

/// Edits of the configuration files that are not in effect.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingSettings {
    pub edits: Vec<PendingSetting>,
    /// Places of errors with which the node would not start; then there are no `edits`. `emqx check_conf` has their texts, which may
    /// quote a secret.
    pub errors: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingSetting {
    pub name: String,
    pub in_use: Option<String>,
    pub in_files: Option<String>,
    /// `etc/emqx.conf:123`, or `default` if the line was removed.
    pub source: String,
    pub plugin: Option<String>,
}

async fn pending<N: Settings>(node: Arc<N>, request: Request) -> Result<Answer> {
    Answer::data(&node.pending_settings(request.one_node()).await?)
}

async fn settings<N: Settings>(node: Arc<N>, request: Request) -> Result<Answer> {
    Answer::data(&node.settings(request.one_node()).await?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, check_endpoints};

    impl Settings for FakeNode {
        async fn settings(&self, _: Scope) -> Result<Vec<SettingJson>> {
            Ok(vec![SettingJson {
                name: "mqtt.max_packet_size".into(),
                value: Some("2MB".into()),
                default: Some("1MB".into()),
                source: "etc/emqx.conf:7".into(),
                has_effect: true,
                description: "Maximum size of a packet.".into(),
                is_changed: Some(true),
                plugin: None,
            }])
        }

        async fn pending_settings(&self, _: Scope) -> Result<PendingSettings> {
            Ok(PendingSettings::default())
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "self"}));
    }
}
