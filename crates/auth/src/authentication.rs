//! Decides whether a client may connect.

pub(crate) mod chain;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use config::{AnonymousPolicy, Zone};
use model::access::{Grant, Verdict};
use platform::Clock;

use crate::explain::{self, DecisionSource, DecisionTrace};
use crate::lists::Latch;
use crate::method::{Answer, Denial, LoginRequest};
use crate::sources::Sources;
use chain::{SlowAnswer, SlowCheck};

const HAS_PASSWORD: &str = "It has a password here, and gets in if it sends the right one.";

/// Result of [`Sources::decide`].
pub enum Decision {
    Allow(Option<Arc<Grant>>),
    Deny(Denial),
    /// The check takes time: pass it to [`crate::AccessControl::start_check`].
    Later(SlowCheck),
}

impl SlowCheck {
    fn into_decision(self, trail: &mut DecisionTrace<'_>) -> Decision {
        let text = || match self.asked {
            Some(name) => format!("{name} is asked, and lets it in if its password is right."),
            None => HAS_PASSWORD.into(),
        };
        trail.record_step(DecisionSource::User, Some(Verdict::Allow), text);
        Decision::Later(self)
    }
}

impl Sources {
    /// Decides whether a client may connect. After a slow check, call this again with its answer.
    pub fn decide(&self, request: &LoginRequest<'_>, zone: &Zone, mut earlier: Option<SlowAnswer>) -> Decision {
        earlier.iter_mut().filter_map(|answer| answer.attempt.take()).for_each(|attempt| attempt.settle());
        let request = &LoginRequest { tenant_field: self.plain_tenant_field(), ..*request };
        match self.decide_step_by_step(request, zone, earlier, &mut DecisionTrace::default()) {
            Decision::Deny(Denial::BadUserNameOrPassword) if zone.uniform_login_refusal => {
                Decision::Deny(Denial::NotAuthorized)
            }
            decision => decision,
        }
    }

    /// Returns whether a name or the address of a client is banned now.
    pub fn is_banned(&self, client: &model::info::ClientIdentity<'_>) -> bool {
        let now_secs = Clock::epoch().0 / 1_000;
        self.lists.read().ban_of(Some(client.client_id), client.username, client.peer.ip(), now_secs).is_some()
    }

    /// Returns whether a client takes the id of a site without its login. A message names only the id of its publisher
    /// (decisions/rules.md#last-seen-devices-and-replays).
    pub fn poses_as_site(&self, client: &model::info::ClientIdentity<'_>, grant: Option<&Grant>) -> bool {
        let id = mqtt::tenant::device_name(client.client_id);
        let is_own_name =
            || client.username == Some(id) && !grant.is_some_and(|it| it.has_unproved_username || it.is_anonymous);
        self.sites.has(id) && !grant.is_some_and(|it| it.has_proved_client_id) && !is_own_name()
    }

    /// Returns whether the certificate of a client is banned now.
    pub fn is_revoked(&self, client: &crate::back_end::ClientProfile) -> bool {
        let is_banned = |key| self.lists.read().is_key_banned(client.tenant.as_deref(), key, Clock::epoch_secs());
        client.key_hash.as_deref().is_some_and(is_banned)
    }

    /// Allows a client that an authentication method has accepted.
    fn allow_verified(&self, mut grant: Option<Arc<Grant>>, request: &LoginRequest<'_>) -> Decision {
        if request.gateway.is_some_and(|kind| !kind.properties().has_shared_login)
            && request.password.is_some_and(|password| !password.is_empty())
        {
            Arc::make_mut(grant.get_or_insert_default()).has_own_password = true;
        }
        self.allow_known(grant, request)
    }

    /// Allows a client that is not anonymous. The grant says so only on demand, as a grant costs memory.
    fn allow_known(&self, mut grant: Option<Arc<Grant>>, request: &LoginRequest<'_>) -> Decision {
        if self.hook.is_some() || request.needs_is_verified {
            Arc::make_mut(grant.get_or_insert_default()).is_verified = true;
        }
        Decision::Allow(grant)
    }

    pub(crate) fn decide_step_by_step(
        &self,
        request: &LoginRequest<'_>,
        zone: &Zone,
        earlier: Option<SlowAnswer>,
        trail: &mut DecisionTrace<'_>,
    ) -> Decision {
        let LoginRequest { client_id, username, password, peer, .. } = *request;
        let now_secs = Clock::epoch().0 / 1_000;
        if zone.enable_ban
            && let lists = self.lists.read()
            && let stored_id = (!(lists.defers_client_id_bans() && trail.is_for_real_client())).then_some(client_id)
            && let Some((kind, ban)) = lists.ban_of(stored_id, username, peer.ip(), now_secs)
        {
            trail.record_step(DecisionSource::Ban, Some(Verdict::Deny), || explain::describe_ban(kind, ban));
            return Decision::Deny(Denial::Banned);
        }
        trail.record_step(DecisionSource::Ban, None, || {
            (if zone.enable_ban { "No ban applies." } else { "enable_ban is off in this zone." }).into()
        });
        let is_certified = request.certificate_username.or(request.certificate_client_id).is_some();
        let is_known_by_scram = request.is_known && request.gateway.is_none() && !is_certified;
        if !zone.user_group.is_empty() && is_known_by_scram {
            let text = || "SCRAM knows only the default group, not user_group.".into();
            trail.record_step(DecisionSource::Zone, Some(Verdict::Deny), text);
            return Decision::Deny(Denial::NotAuthorized);
        }
        let has_named = !self.named.is_empty() && self.named_methods_for(request.listener, zone).next().is_some();
        // A gateway must not admit its anonymous clients and its default user past the named sources.
        let is_vouched_by_gateway = request.gateway.is_some() && !is_certified;
        if request.is_known && !(has_named && is_vouched_by_gateway) {
            trail.record_step(DecisionSource::User, Some(Verdict::Allow), || "It has proved who it is.".into());
            let grant = if is_certified && !zone.bypass_auth_plugins { self.mark_external(None) } else { None };
            return self.allow_known(grant, request);
        }
        let allow_unknown = self.admits_unknown(request, zone);
        if zone.bypass_auth_plugins {
            let text = || "bypass_auth_plugins is on in this zone, so allow_anonymous alone decides.".into();
            let verdict = if allow_unknown { Verdict::Allow } else { Verdict::Deny };
            trail.record_step(DecisionSource::Zone, Some(verdict), text);
            return if allow_unknown { Decision::Allow(None) } else { Decision::Deny(Denial::NotAuthorized) };
        }
        if username.is_none() && zone.allow_anonymous == AnonymousPolicy::QuickDeny {
            let text = || "allow_anonymous = false_quick_deny refuses clients without a user name.".into();
            trail.record_step(DecisionSource::Zone, Some(Verdict::Deny), text);
            return Decision::Deny(Denial::NotAuthorized);
        }
        // Discard an answer from older auth sources: a secret or server that was replaced must not admit a client.
        let earlier = earlier.filter(|earlier| earlier.generation == self.generation);
        if has_named {
            return self.decide_with_named_sources(request, zone, earlier, trail);
        }
        let is_compared = matches!(earlier, Some(SlowAnswer { is_asked: false, answer: Answer::Deny(_), .. }));
        match self.ask_methods(request, zone, earlier, trail) {
            Err(check) => check.into_decision(trail),
            Ok(Answer::Allow(grant)) => {
                trail.record_step(DecisionSource::User, Some(Verdict::Allow), || HAS_PASSWORD.into());
                self.allow_verified(grant, request)
            }
            Ok(Answer::Provisional(true)) => self.allow_verified(self.mark_external(None), request),
            Ok(Answer::Provisional(false)) => self.refuse_bad_credentials(request, zone),
            Ok(Answer::Failed(why) | Answer::FailedClosed(why)) => {
                let text = || format!("auth.on_error = deny refuses it, as a login method has failed: {why}.");
                trail.record_step(DecisionSource::User, Some(Verdict::Deny), text);
                Decision::Deny(Denial::ServerUnavailable)
            }
            Ok(Answer::Unknown) if allow_unknown => {
                trail.record_step(DecisionSource::User, None, explain::describe_unknown_user);
                let text = || "allow_anonymous lets in clients that have no password here.".into();
                trail.record_step(DecisionSource::Zone, Some(Verdict::Allow), text);
                Decision::Allow(None)
            }
            // In the following cases, neither the reason code nor the response time may reveal whether the user exists.
            Ok(Answer::Deny(Denial::BadUserNameOrPassword) | Answer::Unknown)
                if password.is_none() && !allow_unknown =>
            {
                Decision::Deny(Denial::NotAuthorized)
            }
            Ok(Answer::Deny(reason)) => {
                trail.record_step(DecisionSource::User, Some(Verdict::Deny), || "A login method refuses it.".into());
                match reason {
                    Denial::BadUserNameOrPassword | Denial::NotAuthorized if self.asks_back_end(zone) => {
                        if is_compared {
                            Decision::Deny(Denial::NotAuthorized)
                        } else {
                            self.refuse_bad_credentials(request, zone)
                        }
                    }
                    reason => Decision::Deny(reason),
                }
            }
            Ok(Answer::Unknown) => {
                trail.record_step(DecisionSource::User, None, explain::describe_unknown_user);
                let text = || match zone.allow_anonymous {
                    AnonymousPolicy::Auto => {
                        "Clients without a login get in only from this host, and only until the first login exists."
                            .into()
                    }
                    _ => "allow_anonymous is off: clients that have no password here stay out.".into(),
                };
                trail.record_step(DecisionSource::Zone, Some(Verdict::Deny), text);
                if self.asks_back_end(zone) {
                    self.refuse_bad_credentials(request, zone)
                } else {
                    Decision::Later(self.delayed_refusal(request))
                }
            }
        }
    }

    /// Decides on a listener with named sources. It admits no unknown client, and passes on the reason code of the source.
    fn decide_with_named_sources(
        &self,
        request: &LoginRequest<'_>,
        zone: &Zone,
        earlier: Option<SlowAnswer>,
        trail: &mut DecisionTrace<'_>,
    ) -> Decision {
        // A hook that has no opinion returns the result that it was given.
        let closed = self.hook.as_ref().map(|_| Zone { allow_anonymous: AnonymousPolicy::Deny, ..zone.clone() });
        let (outcome, text) = match self.ask_methods(request, closed.as_ref().unwrap_or(zone), earlier, trail) {
            Err(check) => return check.into_decision(trail),
            Ok(Answer::Allow(grant)) => (Ok(grant), HAS_PASSWORD),
            Ok(Answer::Provisional(true)) => (Ok(None), "A source lets it in."),
            // An explanation assumes the right password.
            Ok(Answer::Deny(Denial::BadUserNameOrPassword)) if !trail.is_for_real_client() => (Ok(None), HAS_PASSWORD),
            Ok(Answer::Deny(reason)) => (Err(reason), "A source refuses it."),
            Ok(Answer::Failed(_) | Answer::FailedClosed(_)) => {
                (Err(Denial::ServerUnavailable), "auth.on_error = deny, and a source has failed.")
            }
            Ok(Answer::Unknown | Answer::Provisional(false)) => {
                (Err(Denial::NotAuthorized), "No source of its listener knows it.")
            }
        };
        let verdict = if outcome.is_ok() { Verdict::Allow } else { Verdict::Deny };
        trail.record_step(DecisionSource::User, Some(verdict), || text.into());
        outcome.map_or_else(Decision::Deny, |grant| self.allow_verified(grant, request))
    }

    /// True if `allow_anonymous` admits a client that no method knows.
    fn admits_unknown(&self, request: &LoginRequest<'_>, zone: &Zone) -> bool {
        match zone.allow_anonymous {
            AnonymousPolicy::Auto => request.peer.ip().to_canonical().is_loopback() && self.has_no_logins(),
            AnonymousPolicy::Allow => true,
            AnonymousPolicy::WithoutUsername => request.username.is_none_or(str::is_empty),
            AnonymousPolicy::Deny | AnonymousPolicy::QuickDeny => false,
        }
    }

    /// True if the cluster has never had a user, a login source or a tenant.
    pub fn has_no_logins(&self) -> bool {
        !self.has_external_logins() && !self.lists.read().latches.is_closed(Latch::Logins)
    }

    /// Returns what to do about a failed login, unless the operator has set `allow_anonymous`. It tells nothing about the user.
    pub fn advice_for_refusal(&self, zone: &Zone) -> Option<&'static str> {
        (zone.allow_anonymous == AnonymousPolicy::Auto).then(|| match self.has_no_logins() {
            true => "Only programs on the host of the broker get in without a login. Add a user there: flockmq users add NAME PASSWORD",
            false if self.is_tenant_required => "The login is missing or wrong, or it names no tenant",
            false => "The login is missing or wrong. The operator adds a user by: flockmq users add NAME PASSWORD",
        })
    }

    fn asks_back_end(&self, zone: &Zone) -> bool {
        self.methods_for(zone).any(|method| method.is_back_end)
    }

    /// Refuses an unknown name or a wrong password in a zone with back ends, with the reason code that most back ends use in
    /// EMQ X 4.4. If there are built-in users too, the refusal takes as long as a wrong built-in password.
    fn refuse_bad_credentials(&self, request: &LoginRequest<'_>, zone: &Zone) -> Decision {
        let has_users = self.methods_for(zone).any(|method| !method.is_back_end) && self.lists.read().has_users();
        if has_users && request.password.is_some() && zone.allow_anonymous != AnonymousPolicy::Allow {
            return Decision::Later(self.delayed_refusal(request));
        }
        Decision::Deny(Denial::NotAuthorized)
    }
}
