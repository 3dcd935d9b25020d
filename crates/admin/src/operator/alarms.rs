//! Alarms of the nodes.

use crate::api::alarms::{AlarmJson, Alarms, NodeAlarms, Which};
use crate::api::{Result, Scope};
use platform::Clock;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use super::pages::ANSWER_BYTES_MAX;
use node::alarms::Alarm;
use node::control::message::AlarmCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum AlarmsQuestion {
    Alarms(Which),
    DeactivateAlarm(String),
    ClearPastAlarms,
}

impl Question for AlarmsQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            AlarmsQuestion::Alarms(which) => json!(node.local_alarms(which).await),
            AlarmsQuestion::DeactivateAlarm(name) => {
                let deactivated = node.control.ask(|reply| AlarmCommand::Deactivate { name, reply });
                json!(deactivated.await.unwrap_or(false))
            }
            AlarmsQuestion::ClearPastAlarms => {
                node.control.tell(AlarmCommand::ClearPast);
                json!(true)
            }
        }
    }
}

impl Alarms for Operator {
    async fn alarms(&self, scope: Scope, which: Which) -> Result<Vec<NodeAlarms>> {
        let is_cluster = scope == Scope::Cluster;
        let mut all = Vec::new();
        for (node, answer) in self.try_ask_nodes(scope, AlarmsQuestion::Alarms(which)).await? {
            all.push(match answer {
                Ok(alarms) => NodeAlarms { node, alarms, error: None },
                Err(cause) if is_cluster => {
                    NodeAlarms { node, alarms: Vec::new(), error: Some(cause.word().into()) }
                }
                Err(_) => return Err(crate::api::Refusal::node_down(&node)),
            });
        }
        Ok(all)
    }

    async fn deactivate_alarm(&self, scope: Scope, name: String) -> Result<bool> {
        let answers = self.ask_nodes::<bool>(scope, AlarmsQuestion::DeactivateAlarm(name)).await?;
        Ok(answers.iter().any(|(_, was_active)| *was_active))
    }

    async fn clear_past_alarms(&self, scope: Scope) -> Result<()> {
        self.ask_nodes::<bool>(scope, AlarmsQuestion::ClearPastAlarms).await.map(drop)
    }
}

impl Operator {
    /// The alarms of this node. As many as fit into an answer to another node, the latest first.
    async fn local_alarms(&self, which: Which) -> Vec<AlarmJson> {
        let mut all = Vec::new();
        if which != Which::Past {
            all.extend(self.control.ask(AlarmCommand::Active).await.unwrap_or_default());
            // Alarms about single clients must not push the problems out of the answer.
            all.sort_by_key(|alarm: &Alarm| node::alarms::problems::row_of(&alarm.name).is_none());
        }
        if which != Which::Active {
            all.extend(self.control.ask(AlarmCommand::Past).await.unwrap_or_default());
        }
        let now = Clock::epoch().0 * 1000;
        let mut bytes = 0;
        let fits = |alarm: &Alarm| {
            bytes += alarm.message.len() + alarm.details.to_string().len() + 200;
            bytes < ANSWER_BYTES_MAX
        };
        all.into_iter().take_while(fits).map(|alarm| alarm_json(alarm, now)).collect()
    }
}

fn alarm_json(alarm: Alarm, now: u64) -> AlarmJson {
    let Alarm { name, details, message, activated_at, deactivated_at } = alarm;
    AlarmJson {
        name,
        message,
        details,
        activated: deactivated_at.is_none(),
        activate_at: activated_at,
        deactivate_at: deactivated_at.map_or_else(|| json!("infinity"), |at| json!(at)),
        duration: deactivated_at.unwrap_or(now).saturating_sub(activated_at),
    }
}
