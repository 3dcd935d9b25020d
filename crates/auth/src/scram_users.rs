//! Finds the user of a SCRAM exchange: in the listener's sources of the type `scram`, or else in the default group
//! (decisions/access.md#named-sources-and-dialects).

use config::Zone;

use crate::access_control::AccessControl;
use crate::lists::{Kind, User};
use crate::scram::{Mechanism, ScramExchange, ScramKeys};
use crate::sources::Sources;

/// The mechanism and the listener of a client.
#[derive(Clone, Copy)]
pub struct ScramRequest<'a> {
    pub mechanism: Mechanism,
    /// The full name of the listener.
    pub listener: &'a str,
    pub zone: &'a Zone,
}

/// The answer of one named source.
struct ScramLookup {
    source: &'static str,
    rounds: u32,
    user: Option<User>,
}

impl AccessControl {
    /// Handles the first SCRAM message of a client, and returns the server's reply. Returns `None` if the message is
    /// invalid.
    pub fn begin_scram(&self, request: ScramRequest<'_>, message: &[u8]) -> Option<(ScramExchange, String)> {
        let (sources, mut usage, mut membership) = (self.sources.load(), None, None);
        let (mut exchange, reply) = ScramExchange::begin(request.mechanism, message, |name| {
            let mut dummy = ScramKeys::dummy(name, &self.cluster_key.read());
            let user = match sources.look_up_scram(request, name) {
                Some(found) => {
                    (usage, dummy.rounds) = (sources.login_usage.get(found.source).cloned(), found.rounds);
                    found.user
                }
                None => sources.scram_user("", name).filter(|_| sources.has_built_in),
            };
            membership = user.as_ref().map(User::membership);
            user.and_then(|user| user.scram).unwrap_or(dummy)
        })?;
        (exchange.usage, exchange.membership) = (usage, membership.unwrap_or_default());
        Some((exchange, reply))
    }
}

impl Sources {
    /// Returns whether a named source knows the user of a successful exchange as a superuser.
    pub fn is_scram_superuser(&self, request: ScramRequest<'_>, name: &str) -> bool {
        self.look_up_scram(request, name).and_then(|found| found.user).is_some_and(|user| user.is_superuser)
    }

    /// Returns the first source that knows the user, or else the first one; `None` if the listener has no such sources.
    fn look_up_scram(&self, request: ScramRequest<'_>, name: &str) -> Option<ScramLookup> {
        let answers = self.chain_for(request.listener, request.zone).filter_map(|source| {
            let users = source.named.as_ref()?.built_in.as_ref()?;
            let scram = users.scram?;
            let user = self.scram_user(&users.group, name).filter(|_| Mechanism::of_source(scram) == request.mechanism);
            Some(ScramLookup { source: source.name, rounds: scram.rounds, user })
        });
        answers.min_by_key(|found| found.user.is_none())
    }

    /// The exchange does not know the client id, so it cannot admit a user that is bound to one.
    fn scram_user(&self, group: &str, name: &str) -> Option<User> {
        let lists = self.lists.read();
        lists.user_in(group, Kind::Username, name).filter(|user| user.scram.is_some() && user.client_id.is_none())
    }
}
