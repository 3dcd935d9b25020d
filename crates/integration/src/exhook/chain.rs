//! The ordered chain of hook servers, and the three calls whose answers are used: authenticate, check ACL and publish.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use auth::{AccessHook, HookAnswer, HookRequest, Permission};
use broker::ReviewResult;

use super::hooks::{Hook, RegisteredHooks};
use super::messages::{CONTINUE, Message, STOP_AND_RETURN, ValuedResponse};
use super::requests::RequestEncoder;
use super::server::Server;
use crate::delivery::{Delivery, Queue, order_key};

/// A snapshot of the enabled hook servers. Each change creates a new snapshot.
pub(super) struct HookChain {
    pub members: Vec<EnabledServer>,
    pub denies_on_failure: bool,
    pub requests: Arc<RequestEncoder>,
    pub delivery: Delivery,
    /// Whether the warning about an answer without its value has already been logged.
    pub has_warned: AtomicBool,
}

#[derive(Clone)]
pub(super) struct EnabledServer {
    pub server: Arc<Server>,
    /// The hooks that the server has registered, or `None` if it has not been loaded yet.
    pub hooks: Option<RegisteredHooks>,
    pub notifications: Queue,
}

impl EnabledServer {
    pub fn has_hook_for(&self, hook: Hook, topic: &str) -> bool {
        self.hooks.as_ref().is_some_and(|hooks| hooks.has_hook_for(hook, topic))
    }
}

impl HookChain {
    /// Lets each hook server change or drop a published message. As in EMQ X 4.4, a failed call does not drop the message.
    pub async fn review_message(&self, mut message: Message) -> ReviewResult {
        let (key, mut is_changed) = (order_key(message.from.as_bytes()), false);
        for member in &self.members {
            if !member.has_hook_for(Hook::Publish, &message.topic) {
                continue;
            }
            match member.server.call(Hook::Publish, key, &self.requests.encode_publish_request(&message)).await {
                Ok(ValuedResponse { kind: kind @ (CONTINUE | STOP_AND_RETURN), message: Some(new), .. }) => {
                    (message, is_changed) = (new, true);
                    if kind == STOP_AND_RETURN {
                        break;
                    }
                }
                Ok(other) => self.warn_if_value_missing(member, Hook::Publish, &other),
                Err(_) if self.denies_on_failure => break,
                Err(_) => {}
            }
        }
        match message {
            _ if !is_changed => ReviewResult::Keep,
            Message { headers, .. } if headers.get("allow_publish").is_some_and(|it| it == "false") => {
                ReviewResult::Drop
            }
            Message { topic, payload, qos, .. } => ReviewResult::Change { topic, payload, qos },
        }
    }

    async fn decide_access(&self, mut request: HookRequest) -> HookAnswer {
        let key = order_key(request.client.client_id.as_bytes());
        let hook = match request.permission {
            Permission::Login { .. } => Hook::Authenticate,
            Permission::Topic(..) => Hook::CheckAcl,
        };
        let mut has_failed = false;
        for member in self.deciding_servers(hook) {
            let name = &member.server.name;
            if member.hooks.is_none() {
                return HookAnswer::Failed(format!("the server {name} has not been loaded yet"));
            }
            match member.server.call(hook, key, &self.requests.encode_access_request(&request)).await {
                Ok(ValuedResponse { kind: STOP_AND_RETURN, bool_result: Some(result), .. }) => {
                    let after_failure = HookAnswer::AfterFailure { is_allowed: result, is_final: true };
                    return if has_failed { after_failure } else { HookAnswer::Final(result) };
                }
                Ok(ValuedResponse { kind: CONTINUE, bool_result: Some(result), .. }) => request.is_allowed = result,
                Ok(other) => self.warn_if_value_missing(member, hook, &other),
                Err(why) if self.denies_on_failure => {
                    return HookAnswer::Failed(format!("server {name}: {why}"));
                }
                Err(_) => has_failed = true,
            }
        }
        let is_allowed = request.is_allowed;
        if has_failed {
            HookAnswer::AfterFailure { is_allowed, is_final: false }
        } else {
            HookAnswer::Provisional(is_allowed)
        }
    }

    /// The hook servers to ask for a decision. Servers that are not loaded yet count too, if a failed call denies access.
    fn deciding_servers(&self, hook: Hook) -> impl Iterator<Item = &EnabledServer> {
        self.members
            .iter()
            .filter(move |it| it.has_hook_for(hook, "") || (it.hooks.is_none() && self.denies_on_failure))
    }

    fn warn_if_value_missing(&self, member: &EnabledServer, hook: Hook, answer: &ValuedResponse) {
        if matches!(answer.kind, CONTINUE | STOP_AND_RETURN) && !self.has_warned.swap(true, Ordering::Relaxed) {
            let (server, call) = (&member.server.name, hook.method());
            tracing::warn!(server, call, "an answer of a hook server lacks its value, and counts as IGNORE");
        }
    }
}

impl AccessHook for HookChain {
    fn has_login(&self) -> bool {
        self.deciding_servers(Hook::Authenticate).next().is_some()
    }

    fn has_acl(&self) -> bool {
        self.deciding_servers(Hook::CheckAcl).next().is_some()
    }

    fn time_limit(&self) -> Duration {
        self.members.iter().map(|member| member.server.timeout).sum()
    }

    fn ask(self: Arc<Self>, request: HookRequest, done: Box<dyn FnOnce(HookAnswer) + Send>) {
        self.delivery.clone().spawn(async move { done(self.decide_access(request).await) });
    }
}
