//! Sessions of the dashboard, and tokens. Each node has copies in its memory and merges those of the other nodes into them
//! (decisions/management.md#proxies-and-dashboard-sessions).

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// Time without a request after which a session ends. An open page sends requests all the time.
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
/// Maximum age of a dashboard session. After it the user must log in again.
const AGE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
/// Interval at which a node exchanges its copy of an active session with the other nodes.
const EXCHANGE_EVERY: Duration = Duration::from_secs(30);
/// Maximum number of sessions, including logged-out ones. At the limit an expired session is removed, or else the least
/// recently used one of the user with the most. So the logins of one tenant end no sessions of others.
const SESSIONS_MAX: usize = 1_024;
/// Maximum number of tokens. They count apart, because a script that logs in for each call must not end the sessions of people.
const TOKENS_MAX: usize = 16_384;

/// A SHA-256 digest.
pub type Digest = [u8; 32];

pub fn digest(parts: &[&str]) -> Digest {
    use sha2::Digest as _;
    let mut digest = sha2::Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    digest.finalize().into()
}

/// The user of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionOwner {
    /// The name of an account, or the rights of a person as `access::people` writes them.
    pub name: String,
    /// Digest of the session's key and the user's credential: a new password ends the session.
    pub proof: Digest,
}

/// A dashboard session as nodes exchange it. It has durations in place of times, because their clocks may differ.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SessionCopy {
    /// `None` after the logout.
    owner: Option<SessionOwner>,
    idle_in: Duration,
    ends_in: Duration,
    #[serde(default)]
    is_token: bool,
}

/// The dashboard sessions that this node knows, by the digests of their keys.
#[derive(Default)]
pub struct Sessions {
    sessions: HashMap<Digest, Session>,
}

struct Session {
    /// `None` after the logout. The entry stays as a tombstone, for nodes that have missed the logout.
    owner: Option<SessionOwner>,
    idle_at: Instant,
    ends_at: Instant,
    exchange_at: Instant,
    is_token: bool,
}

impl Session {
    fn user(&self) -> Option<&str> {
        self.owner.as_ref().map(|owner| owner.name.as_str())
    }
}

impl Sessions {
    pub fn start(&mut self, id: Digest, owner: SessionOwner, now: Instant) {
        self.start_with_lifetime(id, owner, AGE_MAX, now);
    }

    /// Starts a session that ends when it is idle, and after `lifetime` at the latest.
    pub fn start_with_lifetime(&mut self, id: Digest, owner: SessionOwner, lifetime: Duration, now: Instant) {
        self.merge(id, SessionCopy { owner: Some(owner), idle_in: IDLE_MAX, ends_in: lifetime, is_token: false }, now);
    }

    /// Starts a session that lasts for a fixed time, whether it is used or not.
    pub fn start_token(&mut self, id: Digest, owner: SessionOwner, lifetime: Duration, now: Instant) {
        self.merge(id, SessionCopy { owner: Some(owner), idle_in: lifetime, ends_in: lifetime, is_token: true }, now);
    }

    /// Returns the owner of a valid session, and resets its idle timeout.
    pub fn find(&mut self, id: &Digest, now: Instant) -> Option<SessionOwner> {
        let session = self.sessions.get_mut(id).filter(|session| now < session.idle_at.min(session.ends_at))?;
        let owner = session.owner.clone()?;
        session.idle_at = session.idle_at.max(now + IDLE_MAX);
        Some(owner)
    }

    pub fn end(&mut self, id: &Digest) {
        if let Some(session) = self.sessions.get_mut(id) {
            session.owner = None;
        }
    }

    pub fn end_where(&mut self, is_ended: impl Fn(&SessionOwner) -> bool) {
        for session in self.sessions.values_mut() {
            session.owner.take_if(|owner| is_ended(owner));
        }
    }

    /// Returns true once per `EXCHANGE_EVERY`. The caller then synchronises the session with the other nodes.
    pub fn take_due_sync(&mut self, id: &Digest, now: Instant) -> bool {
        let due = self.sessions.get_mut(id).filter(|session| session.exchange_at <= now);
        due.map(|session| session.exchange_at = now + EXCHANGE_EVERY).is_some()
    }

    pub fn copy_for_peers(&self, id: &Digest, now: Instant) -> Option<SessionCopy> {
        self.sessions.get(id).map(|session| SessionCopy {
            owner: session.owner.clone(),
            idle_in: session.idle_at.saturating_duration_since(now),
            ends_in: session.ends_at.saturating_duration_since(now),
            is_token: session.is_token,
        })
    }

    /// Merges another node's copy of a session: the later idle deadline wins, and a logout is final.
    pub fn merge(&mut self, id: Digest, copy: SessionCopy, now: Instant) {
        let is_token = copy.is_token;
        let (idle_max, count_max) = if is_token { (AGE_MAX, TOKENS_MAX) } else { (IDLE_MAX, SESSIONS_MAX) };
        let (idle_at, ends_at) = (now + copy.idle_in.min(idle_max), now + copy.ends_in.min(AGE_MAX));
        if let Some(session) = self.sessions.get_mut(&id) {
            session.idle_at = session.idle_at.max(idle_at);
            session.owner.take_if(|_| copy.owner.is_none());
            return;
        }
        let of_kind = || self.sessions.iter().filter(|(_, session)| session.is_token == is_token);
        if self.sessions.len() >= count_max && of_kind().count() >= count_max {
            let mut counts = HashMap::<_, usize>::new();
            of_kind().for_each(|(_, session)| *counts.entry(session.user()).or_default() += 1);
            let oldest = of_kind().min_by_key(|(_, it)| (now < it.idle_at, Reverse(counts[&it.user()]), it.idle_at));
            let oldest = oldest.map(|(id, _)| *id);
            oldest.map(|oldest| self.sessions.remove(&oldest));
        }
        let exchange_at = now + EXCHANGE_EVERY;
        self.sessions.insert(id, Session { owner: copy.owner, idle_at, ends_at, exchange_at, is_token });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Digest = [7; 32];

    fn joe() -> SessionOwner {
        SessionOwner { name: "joe".into(), proof: [1; 32] }
    }

    fn started() -> (Sessions, Instant) {
        let (mut sessions, start) = (Sessions::default(), Instant::now());
        sessions.start(ID, joe(), start);
        (sessions, start)
    }

    fn send(from: &Sessions, to: &mut Sessions, now: Instant) {
        to.merge(ID, from.copy_for_peers(&ID, now).expect("a session"), now);
    }

    #[test]
    fn a_session_ends_when_it_is_unused_or_old() {
        let (mut sessions, start) = started();
        assert_eq!(sessions.find(&ID, start + IDLE_MAX / 2), Some(joe()));
        assert!(sessions.find(&ID, start + IDLE_MAX).is_some(), "it was used in between");
        assert!(sessions.find(&ID, start + IDLE_MAX * 2).is_none());
        let (mut sessions, start) = started();
        let steps = u32::try_from(AGE_MAX.as_secs() / 60).expect("some thousands");
        let open = (1..=steps).filter(|step| sessions.find(&ID, start + Duration::from_secs(60) * *step).is_some());
        assert_eq!(open.count(), steps as usize - 1);
    }

    #[test]
    fn a_use_on_any_node_counts_and_an_exchange_is_no_use() {
        let ((mut a, start), mut b) = (started(), Sessions::default());
        send(&a, &mut b, start);
        assert!(b.find(&ID, start + IDLE_MAX / 2).is_some());
        send(&b, &mut a, start + IDLE_MAX);
        assert!(a.find(&ID, start + IDLE_MAX).is_some());
        send(&a, &mut b, start + IDLE_MAX * 2);
        assert!(b.find(&ID, start + IDLE_MAX * 2).is_none());
    }

    #[test]
    fn a_node_that_has_missed_the_logout_learns_it_at_its_next_exchange() {
        let ((mut a, start), mut b) = (started(), Sessions::default());
        send(&a, &mut b, start);
        a.end(&ID);
        let later = start + EXCHANGE_EVERY;
        assert_eq!([start, later, later].map(|now| b.take_due_sync(&ID, now)), [false, true, false]);
        send(&b, &mut a, later);
        send(&a, &mut b, later);
        assert_eq!((a.find(&ID, later), b.find(&ID, later)), (None, None));
    }

    #[test]
    fn a_token_lasts_its_time_on_each_node_and_ends_no_session() {
        let (mut a, mut b, start) = (Sessions::default(), Sessions::default(), Instant::now());
        a.start_token(ID, joe(), IDLE_MAX * 4, start);
        send(&a, &mut b, start);
        for (after, is_valid) in [(Duration::ZERO, true), (IDLE_MAX * 3, true), (IDLE_MAX * 4, false)] {
            assert_eq!(b.find(&ID, start + after).is_some(), is_valid, "{after:?}");
        }
        let (mut sessions, start) = started();
        (0..TOKENS_MAX + 2).for_each(|n| sessions.start_token(digest(&[&n.to_string()]), joe(), AGE_MAX, start));
        assert_eq!((sessions.sessions.len(), sessions.find(&ID, start)), (TOKENS_MAX + 1, Some(joe())));
    }

    #[test]
    fn many_logins_of_one_user_end_no_session_of_another() {
        let (mut sessions, start) = started();
        let (later, ann) = (start + Duration::from_secs(1), SessionOwner { name: "ann".into(), ..joe() });
        (0..SESSIONS_MAX + 2).for_each(|number| sessions.start(digest(&[&number.to_string()]), ann.clone(), later));
        assert_eq!((sessions.sessions.len(), sessions.find(&ID, later)), (SESSIONS_MAX, Some(joe())));
    }

    #[test]
    fn the_number_of_sessions_has_a_limit() {
        let (mut sessions, start) = started();
        let later = start + Duration::from_secs(1);
        (0..SESSIONS_MAX).for_each(|number| sessions.start(digest(&[&number.to_string()]), joe(), later));
        assert_eq!(sessions.sessions.len(), SESSIONS_MAX);
        assert!(sessions.find(&ID, later).is_none());
    }
}
