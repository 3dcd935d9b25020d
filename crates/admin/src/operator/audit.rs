//! The changes by operators.

use crate::api::audit::{Audit, Change};
use crate::api::{Listing, Page, Result, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use super::pages::ANSWER_BYTES_MAX;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum AuditQuestion {
    /// The latest changes that were requested from the node, the newest first.
    Changes,
}

impl Question for AuditQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let AuditQuestion::Changes = self;
        let mut bytes = 0;
        let fits = |change: &Change| {
            bytes += json!(change).to_string().len() + 1;
            bytes < ANSWER_BYTES_MAX
        };
        json!(node.audit.latest().into_iter().take_while(fits).collect::<Vec<_>>())
    }
}

impl Audit for Operator {
    async fn changes(&self, page: Page) -> Result<Listing<Change>> {
        let answers = self.gather::<Vec<Change>>(Scope::Cluster, AuditQuestion::Changes).await?;
        let mut all: Vec<_> = answers.items.into_iter().flat_map(|(_, changes)| changes).collect();
        all.sort_by_key(|change| std::cmp::Reverse(change.at));
        Ok(Listing { silent: answers.silent, ..page.of(all.into_iter()) })
    }

    async fn record_change(&self, change: Change) {
        self.audit.record(change).await;
    }
}
