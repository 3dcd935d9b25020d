//! The servers in their order, and the three calls whose answers count.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use auth::{AccessHook, HookRequest, Permission, Ruling};
use broker::Revision;

use super::hooks::{Hook, Hooks};
use super::messages::{CONTINUE, Message, STOP_AND_RETURN, ValuedResponse};
use super::requests::Requests;
use super::server::Server;
use crate::delivery::{Delivery, Queue, order_key};

/// A snapshot of the enabled servers. Each change makes a new one.
pub(super) struct Chain {
    pub members: Vec<Member>,
    pub denies_on_failure: bool,
    pub requests: Arc<Requests>,
    pub delivery: Delivery,
    /// An answer of the wrong kind has been logged.
    pub has_warned: AtomicBool,
}

#[derive(Clone)]
pub(super) struct Member {
    pub server: Arc<Server>,
    /// `None`: the server has not been loaded yet.
    pub hooks: Option<Hooks>,
    pub notifications: Queue,
}

impl Member {
    pub fn wants(&self, hook: Hook, topic: &str) -> bool {
        self.hooks.as_ref().is_some_and(|hooks| hooks.wants(hook, topic))
    }
}

impl Chain {
    /// Passes a message through the servers. As in 4.4, a failure does not stop the message.
    pub async fn review(&self, mut message: Message) -> Revision {
        let (key, mut is_changed) = (order_key(message.from.as_bytes()), false);
        for member in &self.members {
            if !member.wants(Hook::Publish, &message.topic) {
                continue;
            }
            match member.server.call(Hook::Publish, key, &self.requests.publish(&message)).await {
                Ok(ValuedResponse {
                    kind: kind @ (CONTINUE | STOP_AND_RETURN), message: Some(new), ..
                }) => {
                    (message, is_changed) = (new, true);
                    if kind == STOP_AND_RETURN {
                        break;
                    }
                }
                Ok(other) => self.ignore(member, Hook::Publish, &other),
                Err(_) if self.denies_on_failure => break,
                Err(_) => {}
            }
        }
        match message {
            _ if !is_changed => Revision::Keep,
            Message { headers, .. } if headers.get("allow_publish").is_some_and(|it| it == "false") => {
                Revision::Drop
            }
            Message { topic, payload, qos, .. } => Revision::Change { topic, payload, qos },
        }
    }

    async fn rule(&self, mut request: HookRequest) -> Ruling {
        let key = order_key(request.client.client_id.as_bytes());
        let hook = match request.permission {
            Permission::Login { .. } => Hook::Authenticate,
            Permission::Topic(..) => Hook::CheckAcl,
        };
        for member in self.deciders(hook) {
            let name = &member.server.name;
            if member.hooks.is_none() {
                return Ruling::Failed(format!("the server {name} has not been loaded yet"));
            }
            match member.server.call(hook, key, &self.requests.permission(&request)).await {
                Ok(ValuedResponse { kind: STOP_AND_RETURN, bool_result: Some(result), .. }) => {
                    return Ruling::Final(result);
                }
                Ok(ValuedResponse { kind: CONTINUE, bool_result: Some(result), .. }) => {
                    request.is_allowed = result
                }
                Ok(other) => self.ignore(member, hook, &other),
                Err(why) if self.denies_on_failure => return Ruling::Failed(format!("server {name}: {why}")),
                Err(_) => {}
            }
        }
        Ruling::Provisional(request.is_allowed)
    }

    /// A server whose hooks are unknown may be one that decides.
    fn deciders(&self, hook: Hook) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(move |it| it.wants(hook, "") || (it.hooks.is_none() && self.denies_on_failure))
    }

    fn ignore(&self, member: &Member, hook: Hook, answer: &ValuedResponse) {
        if matches!(answer.kind, CONTINUE | STOP_AND_RETURN) && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            let (server, call) = (&member.server.name, hook.method());
            tracing::warn!(server, call, "an answer of a hook server lacks its value, and counts as IGNORE");
        }
    }
}

impl AccessHook for Chain {
    fn has_login(&self) -> bool {
        self.deciders(Hook::Authenticate).next().is_some()
    }

    fn has_acl(&self) -> bool {
        self.deciders(Hook::CheckAcl).next().is_some()
    }

    fn time_limit(&self) -> Duration {
        self.members.iter().map(|member| member.server.timeout).sum()
    }

    fn ask(self: Arc<Self>, request: HookRequest, done: Box<dyn FnOnce(Ruling) + Send>) {
        self.delivery.clone().spawn(async move { done(self.rule(request).await) });
    }
}
