//! Answers the commands that tools for Mosquitto send to `$CONTROL/…` with an error (decisions/migration.md#imported-access-holds-for-the-whole-node).
//!
//! A command may hold a password. So it reaches no subscriber, and the answer repeats only its name and its correlation data.

use std::sync::Arc;

use broker::{Event, EventKind, Profile, ReviewResult, Selector, SelectorScope};
use mqtt::{Epoch, MessageRef, QoS};
use node::{MessageReviewStarter, Node, Observer, Publisher};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::message_fields::plain_message;

/// A larger request is not parsed on the shard's thread, and gets one error for all its commands.
const REQUEST_BYTES_MAX: usize = 256 << 10;
/// Maximum number of errors in an answer.
const COMMANDS_MAX: usize = 1_000;

/// Our command for each command of Mosquitto whose name contains the text. The first row that fits counts.
const REPLACEMENTS: [(&str, &str); 12] = [
    ("acl", "emqx_ctl acl"),
    ("role", "emqx_ctl acl"),
    ("group", "emqx_ctl acl"),
    ("createclient", "emqx_ctl users add"),
    ("deleteclient", "emqx_ctl users del"),
    ("password", "emqx_ctl users update"),
    ("disableclient", "emqx_ctl users del, or emqx_ctl banned add username"),
    ("enableclient", "emqx_ctl users add, or emqx_ctl banned del username"),
    ("listclients", "emqx_ctl users list"),
    ("client", "emqx_ctl users"),
    ("listeners", "emqx_ctl listeners"),
    ("plugins", "emqx_ctl plugins list"),
];

/// Refuses the commands while `broker.refuse_control_topics` is on. Never returns.
pub async fn refuse_commands(node: Arc<Node>) {
    let observe = |is_on: bool| {
        let observer =
            is_on.then(|| node.add_observer(ControlTopics { publisher: node.publisher(), runtime: Handle::current() }));
        async move {
            let _observer = observer;
            std::future::pending::<()>().await;
        }
    };
    node.clone().run_with_settings(|settings| settings.broker.refuses_control_topics, observe).await;
}

#[derive(Clone)]
struct ControlTopics {
    publisher: Publisher,
    runtime: Handle,
}

impl Observer for ControlTopics {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Publishing], SelectorScope::Topics(["$CONTROL/+/#".to_owned()].into()))
    }

    fn on_event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn review(&mut self, _: Option<Profile<'_>>, message: &MessageRef<'_>, now: Epoch) -> Option<MessageReviewStarter> {
        let (topic, payload) = (format!("{}/response", message.topic), answer(message.payload).to_string());
        if topic.len() > usize::from(u16::MAX) || message.topic.ends_with("/response") {
            return Some(Box::new(|done| done(ReviewResult::Drop)));
        }
        let answer = plain_message("", &topic, QoS::AtMostOnce, payload.as_bytes(), now);
        let (answer, ControlTopics { publisher, runtime }) = (answer.to_message(), self.clone());
        Some(Box::new(move |done| {
            publisher.publish_unconfirmed(answer);
            runtime.spawn(async move {
                // The shard answers this query after it has published. The sender waits for that, so answers cannot pile up.
                publisher.have_subscribers(Vec::new()).await;
                done(ReviewResult::Drop);
            });
        }))
    }
}

#[derive(Deserialize)]
struct Request {
    commands: Vec<Command>,
}

#[derive(Default, Deserialize)]
struct Command {
    command: Option<String>,
    #[serde(rename = "correlationData")]
    correlation_data: Option<String>,
}

fn answer(request: &[u8]) -> Value {
    let request = (request.len() <= REQUEST_BYTES_MAX).then(|| serde_json::from_slice::<Request>(request).ok());
    let commands = request.flatten().map(|request| request.commands).filter(|commands| !commands.is_empty());
    let commands = commands.unwrap_or_else(|| vec![Command::default()]);
    json!({"responses": commands.into_iter().take(COMMANDS_MAX).map(error_for).collect::<Vec<_>>()})
}

fn error_for(Command { command, correlation_data }: Command) -> Value {
    let name = command.filter(|name| name.bytes().all(|byte| byte.is_ascii_alphabetic()));
    let name = name.as_deref().unwrap_or("Unknown command");
    let lowercase = name.to_ascii_lowercase();
    let row = REPLACEMENTS.into_iter().find(|(part, _)| lowercase.contains(part));
    let ours = row.map_or("emqx_ctl users and emqx_ctl acl", |(_, ours)| ours);
    let text = format!("FlockMQ runs no $CONTROL commands, and nothing was changed. Use {ours}");
    let mut error = json!({"command": name, "error": text});
    if let Some(data) = correlation_data {
        error["correlationData"] = data.into();
    }
    error
}
