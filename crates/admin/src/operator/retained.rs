//! Retained messages.

use crate::api::publish::properties_json;
use crate::api::retained::{Deleted, RetainedMessage, RetainedMessages, RetainerInfo};
use crate::api::{Listing, Page, Result};
use base64::Engine;
use broker::retained::Search;
use platform::Clock;

use super::Operator;
use node::control::message::RecordCommand;

/// Topics that are looked at while publishers of retained messages wait.
const STEP: usize = 1_000;

impl RetainedMessages for Operator {
    async fn retainer(&self) -> Result<RetainerInfo> {
        Ok(RetainerInfo { retained: self.retained.read().len() as u64 })
    }

    async fn retained_topics(&self, filter: Option<String>, page: Page) -> Result<Listing<String>> {
        let Some(filter) = filter else {
            let items = self.topics_from(page.skip(), page.limit).await;
            return Ok(Listing { items, count: self.retained.read().len(), silent: Vec::new() });
        };
        // One more shows whether there is another page.
        let found = self.matching_topics(&filter, page.skip().saturating_add(page.limit + 1)).await;
        Ok(page.of(found.into_iter()))
    }

    fn retained_message(&self, topic: &str) -> Option<RetainedMessage> {
        let (message, expires_at) = self.retained.read().find(topic)?;
        let view = message.view();
        Some(RetainedMessage {
            topic: view.topic.to_owned(),
            qos: view.qos as u8,
            payload: base64::engine::general_purpose::STANDARD.encode(view.payload),
            size: view.payload.len(),
            publisher: String::from_utf8_lossy(view.publisher).into_owned(),
            at: view.created.0,
            expires_at,
            properties: properties_json(view.properties),
        })
    }

    async fn delete_retained(&self, filter: Option<String>) -> Result<Deleted> {
        let topics = match filter {
            None => self.topics_from(0, usize::MAX).await,
            Some(filter) => self.matching_topics(&filter, usize::MAX).await,
        };
        let deleted = self.control.ask(|reply| RecordCommand::DeleteRetained { topics, reply });
        Ok(Deleted { cleaned: deleted.await.unwrap_or(0) })
    }
}

impl Operator {
    /// Returns at most `limit` topics in their order, without the first `skip`.
    async fn topics_from(&self, skip: usize, limit: usize) -> Vec<String> {
        let mut topics: Vec<String> = Vec::new();
        loop {
            let step = STEP.min(limit - topics.len());
            let before = topics.len();
            topics.extend(self.retained.read().topics_from(skip + before).take(step).map(str::to_owned));
            if topics.len() - before < step || topics.len() == limit {
                return topics;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the first `limit` topics that match a filter.
    async fn matching_topics(&self, filter: &str, limit: usize) -> Vec<String> {
        let mut search = Search { filter, after: None, messages_left: STEP, looks_left: STEP };
        let (mut topics, mut found): (Vec<String>, _) = (Vec::new(), Vec::new());
        loop {
            let is_more = self.retained.read().matches(&mut search, Clock::epoch(), &mut found);
            topics.extend(found.drain(..).map(|message| message.view().topic.to_owned()));
            if !is_more || topics.len() >= limit {
                topics.truncate(limit);
                return topics;
            }
            (search.messages_left, search.looks_left) = (STEP, STEP);
            tokio::task::yield_now().await;
        }
    }
}
