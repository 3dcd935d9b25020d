//! Answers to the questions of other nodes.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;

use super::Operator;
use super::acl::AclQuestion;
use super::alarms::AlarmsQuestion;
use super::ask::Question;
use super::audit::AuditQuestion;
use super::certificates::CertificatesQuestion;
use super::clients::ClientsQuestion;
use super::cluster_traces::ClusterTracesQuestion;
use super::dashboard_sessions::SessionsQuestion;
use super::data::DataQuestion;
use super::delayed::DelayedQuestion;
use super::durable::DurableQuestion;
use super::explain::ExplainQuestion;
use super::follow::FollowQuestion;
use super::history::HistoryQuestion;
use super::limits::LimitsQuestion;
use super::links::LinksQuestion;
use super::listeners::ListenersQuestion;
use super::measured::MeasuredQuestion;
use super::modules::ModulesQuestion;
use super::monitor::MonitorQuestion;
use super::nodes::NodesQuestion;
use super::settings::SettingsQuestion;
use super::shared::SharedQuestion;
use super::subscriptions::SubscriptionsQuestion;
use node::control::Control;
use node::control::message::ControlCommand;

/// A question of any topic. JSON does not name the topic, so the questions of all topics have different names.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum PeerQuestion {
    Nodes(NodesQuestion),
    Clients(ClientsQuestion),
    Subscriptions(SubscriptionsQuestion),
    Listeners(ListenersQuestion),
    Acl(AclQuestion),
    Alarms(AlarmsQuestion),
    Monitor(MonitorQuestion),
    Links(LinksQuestion),
    ClusterTraces(ClusterTracesQuestion),
    Data(DataQuestion),
    Audit(AuditQuestion),
    Sessions(SessionsQuestion),
    Shared(SharedQuestion),
    Delayed(DelayedQuestion),
    Certificates(CertificatesQuestion),
    Settings(SettingsQuestion),
    History(HistoryQuestion),
    Explain(ExplainQuestion),
    Follow(FollowQuestion),
    Limits(LimitsQuestion),
    Modules(ModulesQuestion),
    Measured(MeasuredQuestion),
    Durable(DurableQuestion),
}

impl PeerQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            PeerQuestion::Nodes(question) => question.answer(node).await,
            PeerQuestion::Clients(question) => question.answer(node).await,
            PeerQuestion::Subscriptions(question) => question.answer(node).await,
            PeerQuestion::Listeners(question) => question.answer(node).await,
            PeerQuestion::Acl(question) => question.answer(node).await,
            PeerQuestion::Alarms(question) => question.answer(node).await,
            PeerQuestion::Monitor(question) => question.answer(node).await,
            PeerQuestion::Links(question) => question.answer(node).await,
            PeerQuestion::ClusterTraces(question) => question.answer(node).await,
            PeerQuestion::Data(question) => question.answer(node).await,
            PeerQuestion::Audit(question) => question.answer(node).await,
            PeerQuestion::Sessions(question) => question.answer(node).await,
            PeerQuestion::Shared(question) => question.answer(node).await,
            PeerQuestion::Delayed(question) => question.answer(node).await,
            PeerQuestion::Certificates(question) => question.answer(node).await,
            PeerQuestion::Settings(question) => question.answer(node).await,
            PeerQuestion::History(question) => question.answer(node).await,
            PeerQuestion::Explain(question) => question.answer(node).await,
            PeerQuestion::Follow(question) => question.answer(node).await,
            PeerQuestion::Limits(question) => question.answer(node).await,
            PeerQuestion::Modules(question) => question.answer(node).await,
            PeerQuestion::Measured(question) => question.answer(node).await,
            PeerQuestion::Durable(question) => question.answer(node).await,
        }
    }
}

impl Operator {
    /// Registers this node's answers to the questions of other nodes.
    pub fn serve_peers(self: Arc<Self>, control: &mut Control) {
        control.serve_with(Box::new(move |request, body| {
            let operator = self.clone();
            tokio::task::spawn_local(async move {
                let Ok(question) = serde_json::from_slice::<PeerQuestion>(&body) else { return };
                let body = question.answer(&operator).await.to_string().into_bytes();
                operator.control.tell(ControlCommand::Respond { request, body });
            });
        }));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn questions_keep_the_format_of_earlier_versions() {
        let part = r#"{"skip":0,"limit":1,"bytes":18446744073709551615}"#;
        for (json, question) in [
            (r#""Broker""#.to_owned(), "Nodes(Broker)"),
            (r#""Node""#.to_owned(), "Nodes(Node)"),
            (r#""Stats""#.to_owned(), "Nodes(Stats)"),
            (r#""Metrics""#.to_owned(), "Nodes(Metrics)"),
            (format!(r#"{{"Clients":["c",null,{part}]}}"#), "Clients(Clients("),
            (r#"{"Kick":"c"}"#.to_owned(), "Clients(Kick("),
            (format!(r#"{{"Subscriptions":[null,{part}]}}"#), "Subscriptions(Subscriptions("),
            (r#"{"Subscribe":["c","t",1]}"#.to_owned(), "Subscriptions(Subscribe("),
            (r#"{"Unsubscribe":["c","t"]}"#.to_owned(), "Subscriptions(Unsubscribe("),
            (r#""Listeners""#.to_owned(), "Listeners(Listeners)"),
            (r#"{"ChangeListener":["mqtt:tcp:external","Stop"]}"#.to_owned(), "Listeners(ChangeListener("),
            (r#""RereadCertificates""#.to_owned(), "Listeners(ReloadCertificates)"),
            (r#"{"CleanAclCache":null}"#.to_owned(), "Acl(ClearAclCache(None))"),
            (r#"{"Alarms":"Past"}"#.to_owned(), "Alarms(Alarms(Past"),
            (r#"{"DeactivateAlarm":"a"}"#.to_owned(), "Alarms(DeactivateAlarm("),
            (r#""ClearPastAlarms""#.to_owned(), "Alarms(ClearPastAlarms)"),
            (r#"{"Monitor":7}"#.to_owned(), "Monitor(Monitor(7))"),
            (r#""Links""#.to_owned(), "Links(Links)"),
            (r#"{"History":"c"}"#.to_owned(), "History(History("),
            (r#""Settings""#.to_owned(), "Settings(Settings)"),
            (r#""Certificates""#.to_owned(), "Certificates(Certificates)"),
            (format!(r#"{{"Delayed":{part}}}"#), "Delayed(Delayed("),
            (r#"{"DeleteDelayed":"7"}"#.to_owned(), "Delayed(DeleteDelayed("),
            (r#"{"SharedMembers":["$share/g/t"]}"#.to_owned(), "Shared(SharedMembers("),
            (json!({"DashboardSession": [vec![7; 32], null]}).to_string(), "Sessions(DashboardSession("),
            (r#""Echo""#.to_owned(), "Links(Echo)"),
            (r#""ApplyTraces""#.to_owned(), "ClusterTraces(ApplyTraces)"),
            (r#""TraceFiles""#.to_owned(), "ClusterTraces(TraceFiles)"),
            (
                r#"{"FollowMessages":{"topic":"a/#","clientid":null,"seconds":60}}"#.to_owned(),
                "Follow(FollowMessages(",
            ),
            (r#""EndFollowing""#.to_owned(), "Follow(EndFollowing)"),
            (r#""FollowedMessages""#.to_owned(), "Follow(FollowedMessages)"),
            (r#""ReadClock""#.to_owned(), "Follow(ReadClock)"),
            (r#"{"ReadTrace":["door",0,1000]}"#.to_owned(), "ClusterTraces(ReadTrace("),
            (r#""ExportFiles""#.to_owned(), "Data(ExportFiles)"),
            (r#"{"ImportFile":["a.json",{}]}"#.to_owned(), "Data(ImportFile("),
            (r#""Changes""#.to_owned(), "Audit(Changes)"),
            (r#"{"AclCache":"c"}"#.to_owned(), "Acl(AclCache("),
            (r#""ApplyMeasuring""#.to_owned(), "Measured(ApplyMeasuring)"),
            (r#""TopicMetrics""#.to_owned(), "Measured(TopicMetrics)"),
            (r#""SlowSubscriptions""#.to_owned(), "Measured(SlowSubscriptions)"),
            (r#""DurableSessions""#.to_owned(), "Durable(DurableSessions)"),
            (r#"{"LimitClient":["c",{"KeepAlive":7}]}"#.to_owned(), "Limits(LimitClient("),
            (r#"{"Modules":"Plugins"}"#.to_owned(), "Modules(Modules(Plugins"),
            (r#"{"ChangeModule":["Modules","m","Load"]}"#.to_owned(), "Modules(ChangeModule("),
        ] {
            let parsed: PeerQuestion = serde_json::from_str(&json).expect(&json);
            assert!(format!("{parsed:?}").starts_with(question), "{json}: {parsed:?}");
            let written = match &parsed {
                PeerQuestion::Nodes(question) => serde_json::to_string(question),
                PeerQuestion::Clients(question) => serde_json::to_string(question),
                PeerQuestion::Subscriptions(question) => serde_json::to_string(question),
                PeerQuestion::Listeners(question) => serde_json::to_string(question),
                PeerQuestion::Acl(question) => serde_json::to_string(question),
                PeerQuestion::Alarms(question) => serde_json::to_string(question),
                PeerQuestion::Monitor(question) => serde_json::to_string(question),
                PeerQuestion::Links(question) => serde_json::to_string(question),
                PeerQuestion::Durable(question) => serde_json::to_string(question),
                PeerQuestion::ClusterTraces(question) => serde_json::to_string(question),
                PeerQuestion::Data(question) => serde_json::to_string(question),
                PeerQuestion::Audit(question) => serde_json::to_string(question),
                PeerQuestion::Sessions(question) => serde_json::to_string(question),
                PeerQuestion::Shared(question) => serde_json::to_string(question),
                PeerQuestion::Delayed(question) => serde_json::to_string(question),
                PeerQuestion::Certificates(question) => serde_json::to_string(question),
                PeerQuestion::Settings(question) => serde_json::to_string(question),
                PeerQuestion::History(question) => serde_json::to_string(question),
                PeerQuestion::Explain(question) => serde_json::to_string(question),
                PeerQuestion::Follow(question) => serde_json::to_string(question),
                PeerQuestion::Limits(question) => serde_json::to_string(question),
                PeerQuestion::Modules(question) => serde_json::to_string(question),
                PeerQuestion::Measured(question) => serde_json::to_string(question),
            };
            assert_eq!(written.expect(&json), json);
        }
    }
}
