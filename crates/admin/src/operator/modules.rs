//! Modules and plugins of the nodes. [`crate::plugins`] changes those of this one.

use std::time::Duration;

use crate::api::modules::{Module, ModuleChange, ModuleChanged, ModuleList, Modules};
use crate::api::{Result, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use crate::plugins;

/// Time limit for a change on another node, which waits for its disk and may hash passwords.
const CHANGE_LIMIT: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum ModulesQuestion {
    Modules(ModuleList),
    ChangeModule(ModuleList, String, ModuleChange),
}

impl Question for ModulesQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            ModulesQuestion::Modules(list) => json!(plugins::listed(list, &node.settings_in_force())),
            ModulesQuestion::ChangeModule(list, name, change) => {
                json!(node.plugins.change(list, &name, change).await)
            }
        }
    }
}

impl Modules for Operator {
    async fn modules(&self, scope: Scope, list: ModuleList) -> Result<Vec<(String, Vec<Module>)>> {
        self.ask_nodes(scope, ModulesQuestion::Modules(list)).await
    }

    async fn change_module(
        &self,
        scope: Scope,
        list: ModuleList,
        name: String,
        change: ModuleChange,
    ) -> Result<Vec<(String, ModuleChanged)>> {
        let answers =
            self.ask_within(CHANGE_LIMIT, scope, ModulesQuestion::ChangeModule(list, name, change)).await?;
        // A silent node may still accept an old secret, so its silence is no success.
        let silent =
            |node: &str| ModuleChanged::refused("nodedown", format!("{node} has not confirmed the change"));
        Ok(answers
            .into_iter()
            .map(|(node, answer)| (node.clone(), answer.unwrap_or_else(|_| silent(&node))))
            .collect())
    }
}
