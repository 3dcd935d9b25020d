use super::absence::AFTER_MOVE_BYTES;
use super::*;

const PEER: Destination = Destination::peer(0);
const PEER_KEY: u64 = 7;

/// The table of a node whose sessions have these lifetimes and filters.
fn owner(sessions: &[(&str, u32, bool, &[&str])]) -> Holders {
    let mut owner = Holders::default();
    for &(client, expiry_secs, is_connected, filters) in sessions {
        let holder = ClientIdHash::from_client_id(client);
        owner.apply_shard_change(HolderChange::Entry(
            holder.session_key(),
            Some(SessionLifetime { expiry_secs, is_connected }),
        ));
        for filter in filters {
            owner.apply_shard_change(HolderChange::Entry(
                holder.subscription_key(filter),
                Some(SessionLifetime::default()),
            ));
        }
    }
    owner
}

/// Another node that has got a snapshot of the table at time 0, one entry at a time.
fn copy_of(owner: &Holders) -> Holders {
    let (mut copy, mut after) = (Holders::default(), None::<Vec<u8>>);
    copy.set_node_key(PEER, PEER_KEY);
    copy.begin_peer_snapshot(PEER);
    loop {
        let mut last = None;
        owner.visit_own_entries(after.as_deref(), &mut |key, value| {
            assert!(std::str::from_utf8(key).is_err(), "earlier releases skip such keys");
            copy.update_peer_entry(PEER, key, Some(value), Now(0));
            last = Some(key.to_vec());
            false
        });
        if last.is_none() {
            copy.finish_peer_snapshot(PEER);
            return copy;
        }
        after = last;
    }
}

fn silence(holders: &mut Holders, at: u64) {
    holders.begin_absence(PEER, ["a", "b", "unknown"].map(Arc::from).iter(), Now(at));
}

fn abandoned(holders: &mut Holders, at: u64) -> Vec<String> {
    let filter = |change| match change {
        Change::Abandon { destination: PEER, key } => key.to_string(),
        other => panic!("{other:?}"),
    };
    holders.take_abandoned_routes(Now(at)).into_iter().map(filter).collect()
}

fn moved(key: HolderKey, ends_older: bool) -> [u8; ClientMove::BYTES] {
    ClientMove { node_key: PEER_KEY, key, ends_older }.encode()
}

#[test]
fn a_session_expires_from_its_disconnect_or_from_the_silence_of_its_node() {
    let mut holders = copy_of(&owner(&[("away", 60, false, &["a"]), ("here", 60, true, &["b"])]));
    silence(&mut holders, 50_000);
    assert_eq!((abandoned(&mut holders, 59_999), holders.wake_at()), (vec![], Some(Now(60_000))));
    assert_eq!(abandoned(&mut holders, 109_999), ["a"]);
    assert_eq!((abandoned(&mut holders, 110_000), holders.wake_at()), (vec!["b".to_owned()], None));
}

#[test]
fn a_route_is_abandoned_with_its_last_holder_however_often_the_others_move() {
    let mut holders = copy_of(&owner(&[("x", u32::MAX, true, &["a", "b"]), ("y", u32::MAX, true, &["a"])]));
    silence(&mut holders, 0);
    let (x, y) = (ClientIdHash::from_client_id("x"), ClientIdHash::from_client_id("y"));
    holders.apply_peer_moves(&[moved(x.subscription_key("a"), false), moved(x.session_key(), true)].concat());
    holders.apply_peer_moves(&moved(ClientIdHash::from_client_id("stranger").subscription_key("a"), false));
    assert_eq!(abandoned(&mut holders, u64::MAX), ["b"]);
    holders.apply_peer_moves(&moved(y.session_key(), false));
    holders.apply_shard_change(HolderChange::Queued(PEER, AFTER_MOVE_BYTES - 1));
    assert!(abandoned(&mut holders, 0).is_empty());
    holders.apply_shard_change(HolderChange::Queued(PEER, 1));
    assert_eq!(abandoned(&mut holders, 0), ["a"]);
}

#[test]
fn a_move_before_the_silence_counts_unless_the_client_has_returned() {
    for has_returned in [false, true] {
        let mut holders = copy_of(&owner(&[("x", 60, false, &["a"])]));
        let session = ClientIdHash::from_client_id("x").session_key();
        holders.apply_peer_moves(&moved(session, true));
        if has_returned {
            let connected = SessionLifetime { expiry_secs: 60, is_connected: true }.encode();
            holders.update_peer_entry(PEER, &with_key_prefix(&session.encode()), Some(&connected), Now(0));
        }
        silence(&mut holders, 0);
        assert_eq!(abandoned(&mut holders, 0).is_empty(), has_returned);
    }
}

#[test]
fn an_incomplete_copy_abandons_no_route() {
    let mut holders = copy_of(&owner(&[("x", 1, false, &["a"])]));
    holders.peer_table_mut(PEER).is_complete = false;
    silence(&mut holders, 0);
    assert!(abandoned(&mut holders, u64::MAX).is_empty());
}

/// Each node has one for each persistent subscription of the cluster.
#[test]
fn an_entry_takes_28_bytes() {
    assert_eq!(size_of::<HolderEntry>(), 28);
}
