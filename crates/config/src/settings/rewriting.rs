//! The settings of `emqx_mod_rewrite` and `emqx_mod_subscription`. The modules validate the values when they are loaded.

use crate::reader::{Setting, number};
use crate::table::settings;

settings! {
    /// `module.rewrite.*` and `module.subscription.*`. A list of rules has keys and texts, in the order in which they are tried.
    #[derive(Debug, Clone, Default)]
    pub struct Rewriting(reader) @ AtOnce {
        /// `FILTER REGEX TARGET`: rewrites the topics of messages and the filters of subscriptions. `emqx_mod_rewrite` must be on.
        common_rules: Vec<(String, String)> = read_rules_descending, ["module.rewrite.rule.$id": Text];
        /// A rewrite rule only for messages.
        publish_rules: Vec<(String, String)> = read_rules_descending, ["module.rewrite.pub.rule.$id": Text];
        /// A rewrite rule only for subscriptions.
        subscribe_rules: Vec<(String, String)> = read_rules_descending, ["module.rewrite.sub.rule.$id": Text];
        /// The subscriptions that each client gets.
        subscriptions: Vec<ServerSubscription> = subscriptions, {
            /// Filter that the server subscribes for each client that connects. The levels `%c` and `%u` are its client id and user
            /// name. `emqx_mod_subscription` must be on.
            "module.subscription.$id.topic": Text;
            /// QoS of that subscription.
            "module.subscription.$id.qos": Integer = "1";
            /// With 1, a client of MQTT 5.0 does not get its own messages.
            "module.subscription.$id.nl": Integer = "0";
            /// With 1, a client of MQTT 5.0 gets the retain flag as it was published.
            "module.subscription.$id.rap": Integer = "0";
            /// Retained messages for a client of MQTT 5.0. 0: at each connect. 1: if the subscription is new. 2: never.
            "module.subscription.$id.rh": Integer = "0";
        };
    }
}

/// `module.subscription.ID.*`.
#[derive(Debug, Clone, Default)]
pub struct ServerSubscription {
    pub id: String,
    pub topic: String,
    pub qos: i64,
    pub no_local: i64,
    pub retain_as_published: i64,
    pub retain_handling: i64,
}

/// Reads the rules in the order of EMQ X 4.4: descending by id as text, so 9 comes before 2, 2 before 10, and 10 before 1.
fn read_rules_descending(setting: &Setting) -> Vec<(String, String)> {
    let lines = setting.instances().into_iter().rev();
    lines.filter_map(|(_, line)| Some((line.key.clone(), line.text()?.to_owned()))).collect()
}

fn subscriptions([topic, options @ ..]: &[Setting; 5]) -> Vec<ServerSubscription> {
    let read = |(id, topic): (&str, Setting)| {
        let [qos, no_local, retain_as_published, retain_handling] =
            options.each_ref().map(|it| number(&it.instance(id)));
        let (id, topic) = (id.to_owned(), topic.text()?.to_owned());
        Some(ServerSubscription { id, topic, qos, no_local, retain_as_published, retain_handling })
    };
    topic.instances().into_iter().filter_map(read).collect()
}
