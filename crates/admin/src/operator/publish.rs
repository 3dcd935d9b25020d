//! Publishing messages for operators and applications.

use std::sync::atomic::Ordering;

use crate::api::publish::{NewMessage, Publishing};
use crate::api::{Code, Refusal, Result};
use broker::DropReason;
use mqtt::{Message, MessageRef, Properties, QoS};
use platform::Clock;

use super::Operator;
use node::{Admission, Busy};

impl Publishing for Operator {
    async fn publish(&self, messages: Vec<NewMessage>) -> Result<()> {
        if self.is_closed.load(Ordering::Acquire) {
            let text = "the node has not joined its cluster yet, and has published nothing; use another node";
            return Err(Refusal::new(Code::Unknown, "not_joined", text));
        }
        let (publisher, count) =
            (messages.first().map(|first| first.publisher.clone()), messages.len() as u64);
        let refused = |reason, word, text| {
            self.drops.add(publisher.as_deref().unwrap_or_default(), reason, count);
            Refusal::new(Code::Unknown, word, text)
        };
        let messages: Vec<Message> = messages.iter().map(message).collect();
        let published = self.publisher.publish(messages, Admission::New).await;
        let text = "the node is busy and has published nothing; try again";
        let receipt = published.map_err(|Busy| refused(DropReason::Busy, "busy", text))?;
        let text =
            "no quorum of disks has confirmed the messages for persistent sessions; they may still arrive";
        if tokio::time::timeout(self.quorum_wait, receipt.confirmed()).await == Ok(true) {
            Ok(())
        } else {
            Err(refused(DropReason::NoQuorum, "no_quorum", text))
        }
    }
}

fn message(new: &NewMessage) -> Message {
    let view = MessageRef {
        topic: &new.topic,
        payload: &new.payload,
        properties: Properties::trusted(&new.properties),
        qos: QoS::from_bits(new.qos).unwrap_or(QoS::AtMostOnce),
        retain: new.retain,
        created: Clock::epoch(),
        expiry: new.expiry,
        publisher: new.publisher.as_bytes(),
    };
    view.to_message()
}
