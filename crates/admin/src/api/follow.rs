//! Following messages: an operator sees what becomes of the messages of a topic or a client, on all nodes.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

pub use observe::traced_message::{FollowedMessage, FollowedStep};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::{Refusal, Result};
use super::request::Request;

/// Longest time for which messages are followed.
const SECONDS_MAX: u64 = 600;

pub(super) fn endpoints<N: Follow>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/messages/trace" followed, "Returns the messages that are followed, with their steps on all nodes." -> FollowedMessages;
        POST "/api/v4/messages/trace" follow, "Follows messages from now on. Fields: topic (a filter) or clientid (publisher or receiver), seconds (60, at most 600)." (Wanted) -> FollowedMessages;
        DELETE "/api/v4/messages/trace" end, "Ends following messages. Those that were seen can still be read." -> Done;
    }
}

pub trait Follow: Send + Sync + 'static {
    /// Begins to follow messages on all running nodes, and forgets earlier ones.
    fn follow(&self, wanted: Wanted) -> impl Future<Output = Result<()>> + Send;

    /// Ends following on all running nodes.
    fn end_following(&self) -> impl Future<Output = Result<()>> + Send;

    /// The followed messages of all running nodes.
    fn followed(&self) -> impl Future<Output = Result<FollowedMessages>> + Send;
}

/// The messages that an operator wants to follow: those of a topic filter, or those from and to a client.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Wanted {
    pub topic: Option<String>,
    pub clientid: Option<String>,
    #[serde(default = "seconds_default")]
    pub seconds: u64,
}

fn seconds_default() -> u64 {
    60
}

/// `GET /messages/trace`. Times are milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FollowedMessages {
    pub running: bool,
    /// The end; 0 if no messages were followed since the start of the nodes.
    pub until: u64,
    pub topic: Option<String>,
    pub clientid: Option<String>,
    /// The lead of each node's clock over that of the node that answers.
    pub clock_skew_ms: BTreeMap<String, f64>,
    /// Steps that came faster than they could be collected.
    pub lost_steps: u64,
    /// The oldest first.
    pub messages: Vec<FollowedMessage>,
}

async fn followed<N: Follow>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&node.followed().await?)
}

async fn follow<N: Follow>(node: Arc<N>, request: Request) -> Result<Answer> {
    let given: Wanted = request.body()?;
    let wanted = Wanted {
        topic: given.topic.filter(|topic| !topic.is_empty()),
        clientid: given.clientid.filter(|clientid| !clientid.is_empty()),
        ..given
    };
    if wanted.topic.is_some() == wanted.clientid.is_some() {
        return Err(Refusal::bad_parameter("either topic or clientid must be given"));
    }
    if let Some(topic) = wanted.topic.as_ref().filter(|topic| !mqtt::topic::valid_filter(topic, None)) {
        return Err(Refusal::bad_parameter(format!("{topic} is no topic filter")));
    }
    if !(1..=SECONDS_MAX).contains(&wanted.seconds) {
        return Err(Refusal::bad_parameter(format!("seconds must be a number from 1 to {SECONDS_MAX}")));
    }
    node.follow(wanted).await?;
    Answer::data(&node.followed().await?)
}

async fn end<N: Follow>(node: Arc<N>, _: Request) -> Result<Answer> {
    node.end_following().await?;
    Answer::ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Follow for FakeNode {
        async fn follow(&self, wanted: Wanted) -> Result<()> {
            let subject = wanted.topic.or(wanted.clientid).unwrap_or_default();
            self.record(format!("follow {subject} for {} s", wanted.seconds));
            Ok(())
        }

        async fn end_following(&self) -> Result<()> {
            self.record("end following".into());
            Ok(())
        }

        async fn followed(&self) -> Result<FollowedMessages> {
            let step = |at: f64, word: &str, client: Option<&str>, text: &str| FollowedStep {
                at,
                node: "emqx@s1.emqx.io".into(),
                step: word.into(),
                client: client.map(str::to_owned),
                text: text.into(),
            };
            let message = FollowedMessage {
                id: "0f".into(),
                topic: "a/b\n".into(),
                publisher: "c1".into(),
                qos: 1,
                size: 2,
                at: 1_582_249_657_001,
                steps: vec![
                    step(1_582_249_657_001.25, "received", Some("c1"), "c1 has published it"),
                    step(1_582_249_657_002.5, "no_subscribers", None, "no client subscribes to its topic"),
                ],
            };
            Ok(FollowedMessages {
                until: 1_582_249_717_000,
                topic: Some("a/#".into()),
                messages: vec![message],
                ..FollowedMessages::default()
            })
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"topic": "a/#"}));
    }

    #[test]
    fn a_request_needs_one_subject_and_a_valid_time() {
        let server = Server::start(FakeNode::default());
        let code = |body: &str| server.send("POST", "/api/v4/messages/trace", body).1["code"].clone();
        for wrong in [
            r#"{}"#,
            r#"{"topic":"a","clientid":"c"}"#,
            r#"{"topic":"a/#/b"}"#,
            r#"{"topic":"a","seconds":601}"#,
            r#"{"topic":"a","seconds":0}"#,
        ] {
            assert_eq!(code(wrong), 108, "{wrong}");
        }
        assert_eq!(code(r#"{"clientid":"c","topic":"","seconds":600}"#), 0);
        assert_eq!(server.node.requests(), ["follow c for 600 s"]);
    }
}
