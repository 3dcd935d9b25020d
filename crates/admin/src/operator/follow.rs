//! Messages that an operator follows on all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::api::follow::{Follow, FollowedMessage, FollowedMessages, FollowedStep, Wanted};
use crate::api::{Code, Refusal, Result, Scope};
use platform::Clock;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use super::pages::ANSWER_BYTES_MAX;
use node::control::node_key;
use node::follow::{self, Followed, Following, MESSAGES_MAX, now_us};
use node::trace::Subject;

/// Bytes of a step in JSON without its text.
const STEP_BYTES: usize = 200;

/// Shortest time from one node to another.
const TRAVEL_MS: f64 = 0.001;

/// The messages that an operator follows, or has followed last.
pub(super) struct LastFollowed {
    wanted: Wanted,
    until: u64,
    /// Present until the end.
    pub following: Option<Arc<Following>>,
    followed: Arc<Followed>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum FollowQuestion {
    FollowMessages(Wanted),
    EndFollowing,
    FollowedMessages,
    /// The wall clock in milliseconds.
    ReadClock,
}

impl Question for FollowQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            FollowQuestion::FollowMessages(wanted) => json!(node.follow_here(Some(wanted)).await.is_ok()),
            FollowQuestion::EndFollowing => json!(node.follow_here(None).await.is_ok()),
            FollowQuestion::FollowedMessages => json!(node.followed_here().await),
            FollowQuestion::ReadClock => json!(clock_ms()),
        }
    }
}

impl Follow for Operator {
    async fn follow(&self, wanted: Wanted) -> Result<()> {
        self.ask_nodes::<bool>(Scope::Cluster, FollowQuestion::FollowMessages(wanted)).await.map(drop)
    }

    async fn end_following(&self) -> Result<()> {
        self.ask_nodes::<bool>(Scope::Cluster, FollowQuestion::EndFollowing).await.map(drop)
    }

    async fn followed(&self) -> Result<FollowedMessages> {
        let answers = self.ask_nodes::<FollowedMessages>(Scope::Cluster, FollowQuestion::FollowedMessages);
        let mut answers = answers.await?;
        let mut clock_skew_ms = BTreeMap::new();
        for (node, _) in &answers {
            if let Some(skew) = self.clock_skew(node).await {
                clock_skew_ms.insert(node.clone(), skew);
            }
        }
        // The node that answers comes first: where the others have begun to follow later, its choice counts.
        answers.sort_by_key(|(node, _)| *node != self.name);
        let mut all = FollowedMessages { clock_skew_ms, ..FollowedMessages::default() };
        let mut messages: BTreeMap<String, FollowedMessage> = BTreeMap::new();
        for (_, answer) in answers {
            if all.until < answer.until {
                (all.until, all.topic, all.clientid) = (answer.until, answer.topic, answer.clientid);
            }
            all.running |= answer.running;
            all.lost_steps += answer.lost_steps;
            for message in answer.messages {
                match messages.get_mut(&message.id) {
                    Some(known) => known.steps.extend(message.steps),
                    None => drop(messages.insert(message.id.clone(), message)),
                }
            }
        }
        all.messages = messages.into_values().collect();
        all.messages.sort_by_key(|message| message.at);
        all.messages.drain(..all.messages.len().saturating_sub(MESSAGES_MAX));
        refine_skew(&mut all.clock_skew_ms, &self.name, &all.messages);
        for message in &mut all.messages {
            // The steps of one node keep their order.
            message.steps.sort_by(|a, b| time(a, &all.clock_skew_ms).total_cmp(&time(b, &all.clock_skew_ms)));
        }
        Ok(all)
    }
}

impl Operator {
    /// Begins to follow messages on this node, or ends it. The messages that were seen can still be read.
    async fn follow_here(&self, wanted: Option<Wanted>) -> Result<()> {
        let mut traces = self.traces.lock().await;
        match wanted {
            None => {
                let Some(last) = &mut traces.followed else { return Ok(()) };
                last.until = last.until.min(Clock::epoch().0);
                last.following = None;
            }
            Some(wanted) => {
                let until = Clock::epoch().0 + Duration::from_secs(wanted.seconds).as_millis() as u64;
                let subject = match (&wanted.topic, &wanted.clientid) {
                    (Some(topic), _) => Subject::Topic(topic.clone()),
                    (None, client) => Subject::Client(client.clone().unwrap_or_default()),
                };
                let (following, followed) = follow::follow(subject, until)
                    .map_err(|error| Refusal::new(Code::Unknown, "failed", error.to_string()))?;
                traces.followed = Some(LastFollowed { wanted, until, following: Some(following), followed });
            }
        }
        self.send_traces(traces).await;
        Ok(())
    }

    /// Ends following on time.
    pub(super) async fn end_following_on_time(&self) {
        let is_over = |last: &LastFollowed| last.following.is_some() && last.until <= Clock::epoch().0;
        if self.traces.lock().await.followed.as_ref().is_some_and(is_over) {
            let _ = self.follow_here(None).await;
        }
    }

    /// The messages that this node has seen: as many of the latest as fit into an answer.
    pub async fn followed_here(&self) -> FollowedMessages {
        let (mut answer, followed) = {
            let traces = self.traces.lock().await;
            let Some(last) = &traces.followed else { return FollowedMessages::default() };
            let answer = FollowedMessages {
                running: last.following.is_some() && last.until > Clock::epoch().0,
                until: last.until,
                topic: last.wanted.topic.clone(),
                clientid: last.wanted.clientid.clone(),
                lost_steps: last.followed.lost(),
                ..FollowedMessages::default()
            };
            (answer, last.followed.clone())
        };
        let status = self.status().await;
        let names = status.running_nodes.iter().chain(&status.stopped_nodes);
        let names: BTreeMap<u64, &String> = names.map(|name| (node_key(name), name)).collect();
        let mut bytes = 0;
        for follow::FollowedMessage { id, facts, steps } in followed.messages() {
            let step = |step: follow::ReportedStep| {
                let peer = step.peer.map(|key| names.get(&key).map_or("another node", |name| name.as_str()));
                FollowedStep {
                    at: step.at as f64 / 1_000.0,
                    node: self.name.clone(),
                    step: step.word.into(),
                    client: step.client,
                    text: peer.map_or(step.text.clone(), |peer| step.text.replacen("{}", peer, 1)),
                }
            };
            let message = FollowedMessage {
                id: format!("{id:032x}"),
                topic: facts.topic,
                publisher: facts.publisher,
                qos: facts.qos,
                size: facts.size,
                at: facts.created,
                steps: steps.into_iter().map(step).collect(),
            };
            let texts = message.steps.iter().map(|step| STEP_BYTES + step.text.len());
            bytes += STEP_BYTES + message.topic.len() + texts.sum::<usize>();
            if bytes > ANSWER_BYTES_MAX {
                break;
            }
            answer.messages.push(message);
        }
        answer
    }

    /// Returns how far the clock of a node is ahead of this one's, in milliseconds.
    async fn clock_skew(&self, node: &str) -> Option<f64> {
        if node == self.name {
            return Some(0.0);
        }
        let asked = clock_ms();
        let answers = self.ask_nodes::<f64>(Scope::Node(node.to_owned()), FollowQuestion::ReadClock).await;
        let (_, clock) = answers.ok()?.pop()?;
        // The answer was made about half way between question and answer.
        Some(((clock - (asked + clock_ms()) / 2.0) * 1_000.0).round() / 1_000.0)
    }
}

fn clock_ms() -> f64 {
    now_us() as f64 / 1_000.0
}

/// Corrects the differences between the clocks, which are measured to a fraction of the time that a question takes: no message
/// reaches a node before another node has sent it there. The clock of the node `own` is the measure.
fn refine_skew(skew: &mut BTreeMap<String, f64>, own: &str, messages: &[FollowedMessage]) {
    for FollowedMessage { steps, .. } in messages {
        let Some(sent) = steps.iter().find(|step| step.step == "forwarded") else { continue };
        for step in steps.iter().filter(|step| step.node != sent.node) {
            let missing = time(sent, skew) - time(step, skew) + TRAVEL_MS;
            if missing > 0.0 && step.node != own {
                *skew.entry(step.node.clone()).or_default() -= missing;
            } else if missing > 0.0 {
                *skew.entry(sent.node.clone()).or_default() += missing;
            }
        }
    }
}

/// The time of a step by the clock of the node that answers.
fn time(step: &FollowedStep, skew: &BTreeMap<String, f64>) -> f64 {
    step.at - skew.get(&step.node).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_message_arrives_before_it_was_sent() {
        let step = |at: f64, node: &str, step: &str| FollowedStep {
            at,
            node: node.into(),
            step: step.into(),
            client: None,
            text: String::new(),
        };
        let message = |steps: Vec<FollowedStep>| FollowedMessage {
            id: String::new(),
            topic: String::new(),
            publisher: String::new(),
            qos: 0,
            size: 0,
            at: 0,
            steps,
        };
        let there = message(vec![step(10.25, "a", "forwarded"), step(1_010.0, "b", "received")]);
        let back = message(vec![step(1_020.0, "b", "forwarded"), step(20.5, "a", "received")]);
        let mut skew = [("a".to_owned(), 0.0), ("b".to_owned(), 1_000.0)].into();
        refine_skew(&mut skew, "a", &[there, back]);
        assert!((skew["b"] - 999.75).abs() < 0.01, "{skew:?}");
        let late = message(vec![step(1_030.0, "b", "forwarded"), step(30.0, "a", "received")]);
        refine_skew(&mut skew, "a", &[late]);
        assert!((skew["b"] - 1_000.0).abs() < 0.01, "{skew:?}");
    }
}
