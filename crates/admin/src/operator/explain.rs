//! Explains whether a client may connect, publish or subscribe. The code that decides for real clients is asked, without changes
//! of its counters and caches.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::api::clients::{ClientFilter, Clients};
use crate::api::explain::{Attempt, Attempted, Explain, Explanation, StepJson};
use crate::api::{Page, Result, Scope};
use auth::{AclRequest, ClientProfile, LoginRequest, Source, Step};
use broker::access::{Operation, Verdict};
use broker::{ConnInfo, Pressure};
use config::Zone;
use mqtt::packet::Connect;
use mqtt::session::check_publish;
use mqtt::{Properties, QoS, Reason, Version};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum ExplainQuestion {
    Explain(Box<Attempt>),
}

impl Question for ExplainQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let ExplainQuestion::Explain(attempt) = self;
        json!(node.explain_here(&attempt).await)
    }
}

impl Explain for Operator {
    async fn explain(&self, mut attempt: Attempt) -> Result<Explanation> {
        let mut scope = Scope::ThisNode;
        if let Some(id) = &attempt.clientid {
            let filter = ClientFilter::ClientId(id.clone());
            let found = self.clients(Scope::Cluster, filter, Page { page: 1, limit: 1 }).await?;
            if let Some(client) = found.items.into_iter().next() {
                attempt.username = attempt.username.or(client.username);
                attempt.ip_address = attempt.ip_address.or(client.ip_address.parse().ok());
                attempt.zone = attempt.zone.or(Some(client.zone));
                if client.node != self.name {
                    scope = Scope::Node(client.node);
                }
            }
        }
        let question = ExplainQuestion::Explain(Box::new(attempt));
        let mut answers = self.ask_nodes(scope, question).await?;
        answers.pop().map(|(_, explanation)| explanation).ok_or(crate::api::Refusal::node_down(&self.name))
    }
}

impl Operator {
    /// Explains the decision of this node, whose `acl.conf` may differ from those of others.
    async fn explain_here(&self, attempt: &Attempt) -> Explanation {
        let zone = self.zone(attempt.zone.as_deref());
        let steps = match attempt.action {
            Attempted::Connect => self.explain_connect(attempt, &zone),
            Attempted::Publish => self.explain_publish(attempt, &zone).await,
            Attempted::Subscribe => self.explain_subscribe(attempt, &zone).await,
        };
        // The first refusal ends the attempt.
        let refusal = steps.iter().position(|step| step.verdict == Some(Verdict::Deny));
        let decisive = refusal.or_else(|| steps.iter().rposition(|step| step.verdict.is_some()));
        let json = |step: &Step| StepJson {
            source: step.source.word().to_owned(),
            result: match step.verdict {
                Some(Verdict::Allow) => "allow",
                Some(Verdict::Deny) => "deny",
                None => "ignore",
            }
            .to_owned(),
            text: step.text.clone(),
        };
        Explanation {
            result: if refusal.is_some() { "deny" } else { "allow" }.to_owned(),
            reason: decisive.map_or_else(String::new, |at| steps[at].text.clone()),
            steps: steps.iter().take(refusal.map_or(steps.len(), |at| at + 1)).map(json).collect(),
        }
    }

    /// Returns the zone of that name, or the one of the first listener.
    fn zone(&self, name: Option<&str>) -> Arc<Zone> {
        let zones = || self.listeners.each().map(|(listener, _)| &listener.zone);
        let named = zones().find(|zone| Some(zone.name.as_str()) == name);
        named.or_else(|| zones().next()).cloned().unwrap_or_default()
    }

    fn explain_connect(&self, attempt: &Attempt, zone: &Arc<Zone>) -> Vec<Step> {
        let username = attempt.username.as_deref();
        let named = if zone.use_username_as_clientid { username } else { None };
        let client_id = named.or(attempt.clientid.as_deref()).map(str::to_owned);
        let client_id = client_id.unwrap_or_else(|| broker::assigned_client_id(0));
        let mut steps = Vec::new();
        if self.is_closed.load(Ordering::Acquire) {
            steps.push(deny(Source::Node, "The node has not finished joining its cluster."));
        }
        if self.memory.pressure() >= Pressure::Admission {
            steps.push(deny(Source::Node, "The node is short of memory, and takes no new clients."));
        }
        let request = LoginRequest {
            client_id: &client_id,
            username,
            password: None,
            peer: address(attempt),
            listener_port: 0,
            common_name: None,
            subject: None,
            mountpoint: zone.mountpoint.as_deref(),
            is_known: false,
            certificate_username: None,
            certificate_client_id: None,
        };
        steps.extend(self.access_control.explain_login(&request, zone));
        let connect = Connect {
            version: Version::V5,
            clean_start: true,
            keep_alive: 0,
            client_id: &client_id,
            username,
            password: None,
            will: None,
            properties: Properties::NONE,
            bridge: false,
        };
        let info = ConnInfo {
            client_id: client_id.clone(),
            assigned: attempt.clientid.is_none(),
            peer: address(attempt),
            listener: Arc::default(),
            zone: zone.clone(),
            grant: None,
            proof: None,
            will_right: None,
        };
        steps.push(limits(broker::acceptable(&connect, &info), zone));
        steps
    }

    async fn explain_publish(&self, attempt: &Attempt, zone: &Arc<Zone>) -> Vec<Step> {
        let qos = QoS::from_bits(attempt.qos).unwrap_or(QoS::AtMostOnce);
        let mut steps = vec![limits(check_publish(&attempt.topic, qos, attempt.retain, zone), zone)];
        // A delayed message needs the right for both topics.
        let delayed =
            broker::delayed_target(&attempt.topic).filter(|_| self.settings_in_force().modules.delayed);
        let topics = [Some(attempt.topic.as_str()), delayed].into_iter().flatten();
        let operation = Operation::Publish { qos, retain: attempt.retain };
        let wanted = topics.map(|topic| (operation, topic.to_owned())).collect();
        steps.extend(self.explain_rights(attempt, wanted, zone).await);
        steps
    }

    async fn explain_subscribe(&self, attempt: &Attempt, zone: &Arc<Zone>) -> Vec<Step> {
        let subscribed = broker::check_filter(&attempt.topic, zone);
        let filter = subscribed.as_ref().map(|subscribed| subscribed.filter().to_owned());
        let mut steps = vec![limits(subscribed.map(drop), zone)];
        if let Ok(filter) = filter {
            let operation = Operation::Subscribe { qos: QoS::from_bits(attempt.qos).unwrap_or_default() };
            steps.extend(self.explain_rights(attempt, vec![(operation, filter)], zone).await);
        }
        steps
    }

    async fn explain_rights(
        &self,
        attempt: &Attempt,
        wanted: Vec<(Operation, String)>,
        zone: &Arc<Zone>,
    ) -> Vec<Step> {
        if !zone.enable_acl {
            let text = format!("enable_acl is off in the zone {}: everything is allowed.", zone.name);
            return vec![Step { source: Source::Zone, verdict: Some(Verdict::Allow), text }];
        }
        let id = attempt.clientid.clone().unwrap_or_default();
        let login = self.ask_home(&id, |reply| ShardCommand::Login { client: id.clone(), reply }).await;
        let (grant, connected) = login.unwrap_or_default();
        let mut client = ClientProfile::new(id, attempt.username.clone(), address(attempt));
        if let Some(connected) = connected {
            client = ClientProfile {
                client_id: client.client_id,
                username: client.username,
                peer: client.peer,
                ..(*connected).clone()
            };
        }
        let question = AclRequest { client: client.into(), zone: zone.clone(), wanted };
        self.access_control.explain_acl(question, grant).await
    }
}

/// Returns the address of the client. Rules for single addresses do not match an unknown one.
fn address(attempt: &Attempt) -> SocketAddr {
    SocketAddr::new(attempt.ip_address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)), 0)
}

fn deny(source: Source, text: &str) -> Step {
    Step { source, verdict: Some(Verdict::Deny), text: text.to_owned() }
}

/// Returns the step for the limits of a zone.
fn limits(checked: std::result::Result<(), Reason>, zone: &Zone) -> Step {
    let Err(reason) = checked else {
        let text = format!("It is within the limits of the zone {}.", zone.name);
        return Step { source: Source::Zone, verdict: None, text };
    };
    let name = &zone.name;
    deny(
        Source::Zone,
        &match reason {
            Reason::QosNotSupported => {
                format!("max_qos_allowed of the zone {name} is {}.", zone.max_qos_allowed)
            }
            Reason::RetainNotSupported => format!("retain_available is off in the zone {name}."),
            Reason::SharedNotSupported => format!("shared_subscription is off in the zone {name}."),
            Reason::WildcardsNotSupported => format!("wildcard_subscription is off in the zone {name}."),
            Reason::ClientIdNotValid => {
                format!(
                    "The client id is not allowed in the zone {name}: max_clientid_len is {}.",
                    zone.max_clientid_len
                )
            }
            Reason::TopicNameInvalid | Reason::TopicFilterInvalid => match zone.max_topic_levels {
                Some(max) => {
                    format!("The topic is invalid, or above max_topic_levels of the zone {name}, {max}.")
                }
                None => "The topic is invalid.".to_owned(),
            },
            reason => format!("The zone {name} refuses it: {}.", reason.name()),
        },
    )
}
