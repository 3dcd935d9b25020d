//! Filters of the list of subscriptions, with the names of 4.4.

use serde::{Deserialize, Serialize};

use super::Subscription;
use crate::rest::{Namespace, Refusal, Request, Result};

/// Filter conditions for the list of subscriptions. A subscription must meet every condition that is set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SubscriptionFilter {
    /// The other conditions apply to the names inside it.
    #[serde(skip_serializing_if = "Namespace::is_platform")]
    pub namespace: Namespace,
    pub clientid: Option<String>,
    /// The topic filter, without the name of a shared group.
    pub topic: Option<String>,
    /// The name of a shared group.
    pub share: Option<String>,
    pub qos: Option<u8>,
    /// A topic that the subscription's topic filter must match.
    pub match_topic: Option<String>,
}

/// The names of the query parameters that filter the list of subscriptions.
pub(super) const FILTERS: [&str; 5] = ["clientid", "topic", "share", "qos", "_match_topic"];

impl SubscriptionFilter {
    /// Reads the filters of a request; `None` if it has none.
    pub(super) fn from_request(request: &Request) -> Result<Option<SubscriptionFilter>> {
        let text = |name: &str| request.query(name).map(str::to_owned);
        let level = |text| (0..=2).find(|qos: &u8| qos.to_string() == text);
        let qos =
            request.query("qos").map(|text| level(text).ok_or_else(|| Refusal::bad_parameter("qos is 0, 1 or 2")));
        let query = SubscriptionFilter {
            namespace: Namespace::PLATFORM,
            clientid: text("clientid"),
            // EMQ X 4.4 percent-decodes the topic twice, so its API clients encode it twice.
            topic: text("topic").map(|topic| config::percent::decode(&topic).unwrap_or(topic)),
            share: text("share"),
            qos: qos.transpose()?,
            match_topic: text("_match_topic"),
        };
        Ok(Some(query).filter(|query| *query != SubscriptionFilter::default()))
    }

    /// True if the subscription fulfils all conditions.
    pub fn matches(&self, subscription: &Subscription) -> bool {
        let (group, filter) = subscription.group_and_filter();
        let is = |wanted: &Option<String>, value: &str| wanted.as_ref().is_none_or(|wanted| wanted == value);
        is(&self.clientid, &subscription.clientid)
            && (is(&self.topic, filter)
                || is(&self.topic, &subscription.topic)
                || is(&self.topic, &subscription.emqx4_topic()))
            && self.share.as_ref().is_none_or(|wanted| Some(wanted.as_str()) == group)
            && self.qos.is_none_or(|wanted| wanted == subscription.qos)
            && self.match_topic.as_ref().is_none_or(|wanted| matches_topic_query(wanted, filter))
    }
}

/// Matches a subscription's filter as in 4.4: as plain text if `wanted` has wildcards, and else against the topic `wanted`.
fn matches_topic_query(wanted: &str, filter: &str) -> bool {
    if wanted.contains(['+', '#']) {
        mqtt::topic::matches(wanted, filter)
    } else {
        mqtt::topic::matches(filter, wanted)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_topic_may_be_encoded_twice() {
        for (given, expected) in
            [("t/%23", "t/#"), ("t/#", "t/#"), ("100%", "100%"), ("%zz%2b", "%zz+"), ("%ff", "%ff"), ("a%+5", "a%+5")]
        {
            assert_eq!(config::percent::decode(given).as_deref().unwrap_or(given), expected, "{given}");
        }
    }
}
