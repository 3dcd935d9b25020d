//! The login keys of the members: the upkeep of their digests, and the findings of the doctor (decisions/access.md#password-hashes-and-keyed-digests).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use auth::{Kind, Lists};
use node::doctor::{Finding, Verdict};

use crate::access::records;
use crate::{Admin, query, query_table};

/// Number of users with slow hashes from which a key is advised.
const ADVISED_FROM: usize = 1_000;
/// Pause between two writes of learned digests, so that many logins share one.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
const SWEEP_EVERY: Duration = Duration::from_secs(30);
/// Maximum number of digests that one sweep removes for each cause.
const SWEPT_MAX: usize = 20_000;
/// Time limit for the reply of a node.
const QUERY_LIMIT: Duration = Duration::from_secs(2);

/// The fingerprint of a node's key, or the reason why it cannot use the file.
type KeyState = Result<Option<u64>, String>;

query_table! {
    "LoginKey1" ReadKeyState -> KeyState = |admin| admin.node.access_control().verified_passwords().key_id();
}

/// Writes the digests that logins make. Runs until the future is dropped.
pub async fn write_learned_digests(admin: Arc<Admin>) {
    let verified = admin.node.access_control().verified_passwords();
    loop {
        verified.learned().await;
        let writes = verified.take_learned().into_iter().map(|(key, value)| (key, Some(value))).collect();
        // A failing disk has its own alarm, and a lost digest costs one slow hash.
        drop(records::write_many(&admin.node, writes).await);
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}

/// Removes the digests of deleted users, old passwords and old keys. Runs until the future is dropped.
pub async fn sweep_digests(admin: Arc<Admin>) {
    let (access, mut suspects) = (admin.node.access_control(), BTreeSet::new());
    let own = access.verified_passwords().key_id();
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        let has_others = access.lists().digest_counts().keys().any(|id| own != Ok(Some(*id)));
        let keys = if has_others { keys_in_use(&key_states(&admin).await) } else { None };
        let removals = sweep(&access.lists(), keys.as_deref(), &mut suspects);
        drop(records::write_many(&admin.node, removals.into_iter().map(|key| (key, None)).collect()).await);
    }
}

/// Returns the digests that were useless in the last sweep too. The record of a user may arrive after its digest.
fn sweep(lists: &Lists, keys: Option<&[u64]>, suspects: &mut BTreeSet<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut useless: BTreeSet<_> = lists.stale_digests().iter().take(SWEPT_MAX).cloned().collect();
    if let Some(keys) = keys.filter(|keys| lists.digest_counts().keys().any(|id| !keys.contains(id))) {
        useless.extend(lists.digests_of_other_keys(keys).take(SWEPT_MAX).map(<[u8]>::to_vec));
    }
    let removals = useless.intersection(suspects).cloned().collect();
    *suspects = &useless - suspects;
    removals
}

/// Returns `None` if the key of a member is unknown. A file that is missing now may come back.
fn keys_in_use(states: &[(String, Option<KeyState>)]) -> Option<Vec<u64>> {
    let ids: Option<Vec<_>> = states.iter().map(|(_, state)| state.clone()?.ok()).collect();
    Some(ids?.into_iter().flatten().collect())
}

/// Returns the state of each member; `None` for one that is down or does not reply.
async fn key_states(admin: &Admin) -> Vec<(String, Option<KeyState>)> {
    let (node, members) = (&admin.node, admin.node.cluster_status().await);
    let others = members.running_nodes.into_iter().filter(|name| name != node.name());
    let asked: Vec<_> = others.map(|name| (query::send(node, &name, QUERY_LIMIT, &ReadKeyState), name)).collect();
    let mut states = vec![(node.name().to_owned(), Some(node.access_control().verified_passwords().key_id()))];
    for (reply, name) in asked {
        states.push((name, reply.await.and_then(Result::ok)));
    }
    states.extend(members.stopped_nodes.into_iter().map(|name| (name, None)));
    states
}

pub async fn findings(admin: &Admin) -> Vec<Finding> {
    let states = key_states(admin).await;
    let lists = admin.node.access_control().lists();
    let stores = lists.user_groups().flat_map(|group| [Kind::ClientId, Kind::Username].map(|kind| (group, kind)));
    let users = stores.flat_map(|(group, kind)| lists.users_in(group, kind));
    judge(&states, users.filter(|(_, user)| user.has_slow_hash()).take(ADVISED_FROM).count())
}

fn judge(states: &[(String, Option<KeyState>)], slow_users: usize) -> Vec<Finding> {
    let model = states.iter().find_map(|(name, state)| Some((name, state.clone()?.ok()??)));
    let finding = |(node, state): &(String, Option<KeyState>)| {
        let found = match (state.clone()?, model) {
            (Err(why), _) => why,
            (Ok(id), Some((other, wanted))) if id != Some(wanted) => {
                format!("it lacks the login key of {other}, so devices that move between them log in slowly")
            }
            (Ok(None), None) if slow_users >= ADVISED_FROM => {
                format!("{ADVISED_FROM} or more users need a slow hash each after a restart")
            }
            _ => return None,
        };
        let advice =
            "give all nodes the same file of at least 32 random bytes as node.login_key_file, and restart them in turn";
        Some(Finding {
            node: node.clone(),
            check: "login key".into(),
            result: Verdict::Advice,
            found,
            advice: advice.into(),
        })
    };
    states.iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use auth::User;

    use super::*;

    fn states(first: Option<u64>, second: Option<KeyState>) -> [(String, Option<KeyState>); 2] {
        [("a".into(), Some(Ok(first))), ("b".into(), second)]
    }

    #[test]
    fn a_key_is_advised_from_1000_users_on_and_must_be_the_same_everywhere() {
        for (first, second, users, nodes) in [
            (None, Some(Ok(None)), 999, ""),
            (None, Some(Ok(None)), 1_000, "ab"),
            (Some(1), Some(Ok(Some(1))), 1_000, ""),
            (Some(1), None, 1_000, ""),
            (Some(1), Some(Ok(Some(2))), 0, "b"),
            (None, Some(Ok(Some(2))), 0, "a"),
            (None, Some(Err("missing".into())), 0, "b"),
        ] {
            assert_eq!(String::from_iter(judge(&states(first, second), users).into_iter().map(|it| it.node)), nodes);
        }
    }

    #[test]
    fn the_second_sweep_removes_digests_without_a_user_or_a_key() {
        let mut lists = Lists::default();
        let [deleted, kept] = ["deleted", "kept"].map(|name| User::digest_key("", Kind::Username, name));
        for key in [&deleted, &kept] {
            // The second word is the id of the empty hash.
            lists.apply(key, Some(b"1 e3b0c44298fc1c149afbf4c8996fb924 0"));
        }
        lists.apply(&User::key(Kind::Username, "kept"), Some(br#"{"hash":"","created_at":1}"#));
        let removed = |other| {
            let (keys, mut suspects) = (keys_in_use(&states(Some(2), other)), BTreeSet::new());
            assert!(sweep(&lists, keys.as_deref(), &mut suspects).is_empty());
            sweep(&lists, keys.as_deref(), &mut suspects)
        };
        for other in [None, Some(Err("missing".into())), Some(Ok(Some(1)))] {
            assert_eq!(removed(other), [&deleted[..]]);
        }
        assert_eq!(removed(Some(Ok(None))), [deleted, kept]);
    }
}
