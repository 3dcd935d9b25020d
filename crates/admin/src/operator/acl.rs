//! Rights to publish and subscribe, and the cache of their decisions.

use crate::api::acl::{Acl, CachedDecision, RightJson};
use crate::api::{Listing, Page, Refusal, Result, Scope};
use auth::{AclEntry, Kind};
use broker::access::{CachedAnswer, Verdict};
use platform::Clock;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum AclQuestion {
    /// Clears the cache of one client id, or of all.
    #[serde(rename = "CleanAclCache")]
    ClearAclCache(Option<String>),
    AclCache(String),
}

impl Question for AclQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            AclQuestion::ClearAclCache(id) => json!(node.clear_local_acl_cache(id).await),
            AclQuestion::AclCache(id) => json!(node.local_acl_cache(&id).await),
        }
    }
}

impl Acl for Operator {
    async fn rights(
        &self,
        kind: Option<Kind>,
        name: Option<String>,
        page: Page,
    ) -> Result<Listing<RightJson>> {
        let lists = self.access_control.lists();
        let matches = |(of, who, _): &(Kind, &str, &AclEntry)| {
            kind.is_none_or(|kind| kind == *of) && name.as_deref().is_none_or(|name| name == *who)
        };
        let all: Vec<_> = lists.acl().into_iter().filter(matches).collect();
        let json = |(kind, name, right): (Kind, &str, &AclEntry)| RightJson::new(kind, name, right);
        Ok(page.of(all.into_iter().map(json)))
    }

    async fn add_right(&self, right: RightJson) -> Result<()> {
        let allow = match right.access.as_str() {
            "allow" => true,
            "deny" => false,
            _ => return Err(Refusal::bad_parameter("access is allow or deny")),
        };
        let (kind, name) = right.holder();
        // The newest right decides. So this one must be newer than the others, even if the clock of another node is ahead.
        let newest =
            self.access_control.lists().acl_of_holder(kind, name).first().map_or(0, |right| right.created_at);
        let created_at = Clock::epoch().0.max(newest.saturating_add(1));
        let records = right.action.each().iter().map(|action| {
            let (topic, only) = (right.topic.clone(), right.only.clone());
            let record = AclEntry { topic, action: *action, allow, only, created_at };
            (record.key(kind, name), Some(json!(record)))
        });
        self.write_access(records.collect()).await
    }

    async fn delete_right(&self, kind: Kind, name: String, topic: String) -> Result<bool> {
        let key = |right: &AclEntry| (right.key(kind, &name), None);
        let matches = |right: &&AclEntry| right.topic == topic;
        let records: Vec<_> =
            self.access_control.lists().acl_of_holder(kind, &name).iter().filter(matches).map(key).collect();
        if records.is_empty() {
            return Ok(false);
        }
        self.write_access(records).await?;
        Ok(true)
    }

    async fn acl_cache(&self, clientid: String) -> Result<Option<Vec<CachedDecision>>> {
        let question = AclQuestion::AclCache(clientid);
        let found = self.ask_about_client(Scope::Cluster, question, Option::<Vec<CachedDecision>>::is_some);
        Ok(found.await?.flatten())
    }

    async fn clear_acl_cache(&self, scope: Scope, clientid: Option<String>) -> Result<bool> {
        self.change_client(scope, AclQuestion::ClearAclCache(clientid)).await
    }
}

impl Operator {
    async fn local_acl_cache(&self, clientid: &str) -> Option<Vec<CachedDecision>> {
        let command = |reply| ShardCommand::AclCache { client: clientid.to_owned(), reply };
        let answers = self.ask_home(clientid, command).await??;
        let now = Clock::epoch().0;
        let decision = |answer: CachedAnswer| CachedDecision {
            access: if answer.operation.is_publish() { "publish" } else { "subscribe" }.to_owned(),
            topic: answer.topic,
            result: if answer.verdict == Verdict::Allow { "allow" } else { "deny" }.to_owned(),
            updated_time: now.saturating_sub(answer.age_ms),
        };
        Some(answers.into_iter().map(decision).collect())
    }

    async fn clear_local_acl_cache(&self, clientid: Option<String>) -> bool {
        let command = |reply| ShardCommand::ClearAclCache { client: clientid.clone(), reply };
        match &clientid {
            None => {
                self.ask_all(command).await;
                true
            }
            Some(id) => self.ask_home(id, command).await.unwrap_or(false),
        }
    }
}
