//! The hooks of the gRPC service, and the set of hooks that a server has registered.

use std::collections::BTreeMap;

use broker::{Event, EventKind, SessionChange};
use mqtt::topic;

use super::messages::HookSpec;
use crate::events::message_drop_reason;

/// Each row has the name of a hook, its gRPC method, and the events that it needs.
macro_rules! hooks {
    ($($hook:ident $name:literal $method:literal [$($kind:ident),*];)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Hook {
            $($hook,)*
        }

        impl Hook {
            pub const ALL: &[Hook] = &[$(Hook::$hook,)*];

            pub fn name(self) -> &'static str {
                match self { $(Hook::$hook => $name,)* }
            }

            pub fn method(self) -> &'static str {
                match self { $(Hook::$hook => $method,)* }
            }

            pub fn kinds(self) -> &'static [EventKind] {
                match self { $(Hook::$hook => &[$(EventKind::$kind),*],)* }
            }
        }
    };
}

hooks! {
    Connect "client.connect" "OnClientConnect" [Connecting];
    Connack "client.connack" "OnClientConnack" [Connack];
    Connected "client.connected" "OnClientConnected" [Connected];
    Disconnected "client.disconnected" "OnClientDisconnected" [Disconnected];
    Authenticate "client.authenticate" "OnClientAuthenticate" [];
    CheckAcl "client.check_acl" "OnClientCheckAcl" [];
    Subscribe "client.subscribe" "OnClientSubscribe" [Subscribing];
    Unsubscribe "client.unsubscribe" "OnClientUnsubscribe" [Unsubscribing];
    Created "session.created" "OnSessionCreated" [Session];
    Subscribed "session.subscribed" "OnSessionSubscribed" [Subscribed];
    Unsubscribed "session.unsubscribed" "OnSessionUnsubscribed" [Unsubscribed];
    Resumed "session.resumed" "OnSessionResumed" [Session];
    Discarded "session.discarded" "OnSessionDiscarded" [Session];
    TakenOver "session.takeovered" "OnSessionTakeovered" [Session];
    Terminated "session.terminated" "OnSessionTerminated" [Session];
    Publish "message.publish" "OnMessagePublish" [Publishing];
    // The headers of these two name the publisher.
    Delivered "message.delivered" "OnMessageDelivered" [Published, Delivered];
    Acked "message.acked" "OnMessageAcked" [Published, Acknowledged];
    Dropped "message.dropped" "OnMessageDropped" [Dropped];
}

impl Hook {
    /// The hook that notifies servers of an event, if there is such a hook.
    pub fn from_event(event: &Event<'_>) -> Option<Hook> {
        Some(match event {
            Event::Session { change, .. } => match change {
                SessionChange::Created => Hook::Created,
                SessionChange::TakenOver => Hook::TakenOver,
                SessionChange::Resumed => Hook::Resumed,
                SessionChange::Discarded => Hook::Discarded,
                SessionChange::Terminated(_) => Hook::Terminated,
            },
            Event::Dropped { reason, .. } => message_drop_reason(*reason).map(|_| Hook::Dropped)?,
            Event::Publishing { .. } | Event::Published { .. } => return None,
            _ => *Hook::ALL.iter().find(|hook| hook.kinds().contains(&event.kind()))?,
        })
    }
}

/// The hooks that a server has registered, each with its topic filters. A hook without filters applies to all topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RegisteredHooks(pub BTreeMap<Hook, Vec<String>>);

impl RegisteredHooks {
    /// Parses the answer to `OnProviderLoaded`. An unknown hook name is an error, as it may be a misspelled authentication
    /// hook.
    pub fn parse(specs: Vec<HookSpec>) -> Result<RegisteredHooks, String> {
        let mut hooks = BTreeMap::new();
        for HookSpec { name, mut topics } in specs {
            let hook = Hook::ALL.iter().find(|hook| hook.name() == name);
            let hook = *hook.ok_or_else(|| format!("it asks for the unknown hook {name:.100}"))?;
            topics.retain(|_| name.starts_with("message."));
            if let Some(invalid) = topics.iter().find(|filter| !topic::valid_filter(filter, None)) {
                return Err(format!("its hook {name} has the invalid topic filter \"{invalid:.100}\""));
            }
            hooks.entry(hook).or_insert(topics);
        }
        Ok(RegisteredHooks(hooks))
    }

    /// Tells whether the server has registered a hook for `topic`. For hooks without a message, `topic` is empty.
    pub fn has_hook_for(&self, hook: Hook, topic: &str) -> bool {
        let matches = |filters: &Vec<String>| filters.is_empty() || filters.iter().any(|it| topic::matches(it, topic));
        self.0.get(&hook).is_some_and(matches) && !topic.starts_with("$SYS/")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str, topics: &[&str]) -> Result<RegisteredHooks, String> {
        RegisteredHooks::parse(vec![HookSpec {
            name: name.into(),
            topics: topics.iter().map(|it| it.to_string()).collect(),
        }])
    }

    #[test]
    fn filters_count_for_messages_only_and_never_include_sys_topics() {
        let wants = |filters, topic| parse("message.acked", filters).unwrap().has_hook_for(Hook::Acked, topic);
        assert!(wants(&[], "$other") && wants(&["a", "b/+"], "b/c"));
        assert!(!wants(&["a"], "b") && !wants(&[], "$SYS/x") && !wants(&["$SYS/#"], "$SYS/x"));
        assert!(parse("client.connect", &["#/a"]).unwrap().has_hook_for(Hook::Connect, ""));
        assert!(parse("message.acked", &["#/a"]).unwrap_err().contains("#/a"));
        assert!(parse("client.login", &[]).unwrap_err().contains("client.login"));
    }
}
