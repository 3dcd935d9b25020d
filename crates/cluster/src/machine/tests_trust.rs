//! Clusters without a cookie: their secret, the nodes that get it, and the upgrade from release 0.6.

use super::harness::Harness;
use super::tests::seeds;
use super::*;
use crate::bus::handshake;

const REFUSED: Outcome = Outcome::Failed(Cause::NotInvited);

/// Nodes without a cookie in a private network, of which the first `members` are a cluster.
fn without_cookie(count: usize, members: usize, is_old: bool, seed: u64) -> Harness {
    let mut harness = Harness::new(count, seed);
    for host in &mut harness.hosts {
        (host.cookie, host.is_old, host.circumstances.is_near) = ("emqxsecretcookie", is_old, true);
    }
    for i in 1..members {
        assert_eq!(harness.join(i, i - 1), Outcome::Done);
    }
    harness.run(2_000);
    harness
}

/// The cluster has a login.
fn close(harness: &mut Harness, members: &[usize]) {
    for i in members {
        harness.hosts[*i].circumstances.is_closed = true;
        harness.input(*i, |node, _, fx| node.set_closed(true, fx));
    }
}

fn secret(harness: &Harness, i: usize) -> Option<Vec<u8>> {
    harness.node(i).secret().map(<[u8]>::to_vec)
}

fn assert_one_secret(harness: &mut Harness, members: &[usize]) -> Vec<u8> {
    harness.run(7_000);
    harness.assert_one_cluster(members);
    let first = secret(harness, members[0]).expect("a secret");
    members.iter().for_each(|i| assert_eq!(secret(harness, *i).as_ref(), Some(&first), "n{i}"));
    first
}

fn invite(harness: &mut Harness, on: usize, guest: usize) -> Outcome {
    let name = harness.hosts[guest].name.clone();
    harness.command_and_wait(on, Command::Invite(name))
}

fn restart(harness: &mut Harness, i: usize, change: impl FnOnce(&mut Option<Vec<u8>>)) {
    harness.kill(i);
    change(&mut harness.hosts[i].driver.disk);
    harness.start(i);
}

/// Starts a node as this release, with the state that release 0.6 has written.
fn upgrade(harness: &mut Harness, i: usize) {
    harness.hosts[i].is_old = false;
    restart(harness, i, |disk| {
        let state = LocalState::decode(disk.as_ref().expect("a state")).expect("readable");
        *disk = Some(LocalState { secret: None, ..state }.encode());
    });
}

#[test]
fn a_join_hands_the_secret_over_and_a_leave_makes_a_new_one() {
    let mut harness = without_cookie(4, 3, false, 1);
    let of_cluster = assert_one_secret(&mut harness, &[0, 1, 2]);
    assert_ne!(secret(&harness, 3).expect("a secret"), of_cluster);
    restart(&mut harness, 1, |_| {});
    assert_eq!(secret(&harness, 1).as_ref(), Some(&of_cluster));
    assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
    assert_ne!(secret(&harness, 2).expect("a secret"), of_cluster);
    assert_eq!(harness.join(2, 0), Outcome::Done);
    assert_eq!(assert_one_secret(&mut harness, &[0, 1, 2]), of_cluster);
    harness.hosts[0].circumstances.is_near = false;
    assert_eq!(harness.join(3, 0), REFUSED);
}

#[test]
fn an_invitation_counts_once_on_each_member_and_only_from_the_address_of_its_name() {
    for seed in seeds(4) {
        let mut harness = without_cookie(3, 2, false, seed);
        close(&mut harness, &[0, 1]);
        harness.retain(2, "kept", Some("yes"));
        assert_eq!(harness.join(2, 1), REFUSED);
        assert_eq!((invite(&mut harness, 0, 1), invite(&mut harness, 0, 2)), (Outcome::Ignored, Outcome::Done));
        restart(&mut harness, 0, |_| {});
        harness.run(1_000);
        harness.hosts[2].has_own_address = false;
        assert_eq!(harness.join(2, 1), REFUSED);
        assert_eq!(harness.retained(2, "kept").as_deref(), Some("yes"));
        harness.hosts[2].has_own_address = true;
        for removal in [(2, Command::Leave), (0, Command::ForceLeave(harness.hosts[2].name.clone()))] {
            assert_eq!(harness.join(2, 1), Outcome::Done, "seed {seed}");
            assert_one_secret(&mut harness, &[0, 1, 2]);
            let former = harness.node(0).identity().cluster;
            assert_eq!(harness.command_and_wait(removal.0, removal.1), Outcome::Done);
            harness.run(300);
            assert!(harness.node(2).pending_leave_notices(former).is_empty(), "seed {seed}");
            assert_eq!((harness.join(2, 0), harness.join(2, 1)), (REFUSED, REFUSED), "seed {seed}");
            assert_eq!(invite(&mut harness, 1, 2), Outcome::Done);
        }
        harness.hosts[1].skew += 25 * 3_600 * 1_000;
        harness.run(4_000);
        assert_eq!(harness.join(2, 1), REFUSED, "after a day");
    }
}

#[test]
fn a_new_node_with_a_login_refuses_a_joiner_but_learns_that_it_replaces_a_member() {
    let mut harness = without_cookie(3, 2, false, 2);
    close(&mut harness, &[0, 1, 2]);
    restart(&mut harness, 1, |disk| *disk = None);
    harness.run(3_000);
    assert!(harness.node(1).replaced_member().is_some());
    harness.hosts[1].has_own_address = false;
    harness.kill(0);
    harness.start(0);
    assert_eq!(harness.join(1, 0), REFUSED);
    harness.hosts[1].has_own_address = true;
    assert_eq!(harness.join(1, 0), Outcome::Done);
    assert_one_secret(&mut harness, &[0, 1]);
    assert_eq!(harness.join(1, 2), REFUSED);
    assert!(harness.hosts[2].driver.events.contains(&Event::NotInvited(harness.hosts[1].name.clone())));
    assert_eq!(invite(&mut harness, 2, 1), Outcome::Done);
    assert_eq!(harness.join(1, 2), Outcome::Done);
    assert_one_secret(&mut harness, &[1, 2]);
    harness.assert_one_cluster(&[0]);
}

#[test]
fn a_link_from_before_the_first_login_or_a_removal_admits_no_join() {
    let mut harness = without_cookie(3, 2, false, 6);
    let name = harness.hosts[0].name.clone();
    assert!(matches!(harness.command_and_wait(2, Command::JoinDryRun(name)), Outcome::WouldJoin(_)));
    close(&mut harness, &[0, 1]);
    assert_eq!(harness.join(2, 0), REFUSED);
    restart(&mut harness, 1, |disk| *disk = None);
    harness.run(2_000);
    assert!(harness.node(1).replaced_member().is_some());
    let name = harness.hosts[1].name.clone();
    assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name)), Outcome::Done);
    harness.run(1_500);
    assert!(harness.node(1).replaced_member().is_none(), "it still waits");
    assert_eq!(harness.join(1, 0), REFUSED);
}

#[test]
fn a_listed_node_needs_no_invitation_until_it_is_removed() {
    for (listing, after_leave) in [(Listing::Written, REFUSED), (Listing::Registered, Outcome::Done)] {
        let mut harness = without_cookie(3, 0, false, 3);
        harness
            .hosts
            .iter_mut()
            .for_each(|host| host.circumstances = Circumstances { is_near: false, is_closed: true, listing });
        harness.discover_for(8);
        assert_one_secret(&mut harness, &[0, 1, 2]);
        assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
        harness.run(1_000);
        assert_eq!(harness.join(2, 0), after_leave);
        let name = harness.hosts[1].name.clone();
        assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name)), Outcome::Done);
        harness.run(1_000);
        assert_eq!(harness.join(1, 0), REFUSED);
    }
}

#[test]
fn nobody_gets_in_under_the_name_or_the_id_of_a_connected_member() {
    let mut harness = without_cookie(2, 2, false, 4);
    let Identity { id, name, incarnation, cluster } = harness.node(1).identity();
    let claim = handshake::Peer {
        id,
        name,
        incarnation: incarnation + 1,
        cluster,
        purpose: handshake::ConnectionPurpose::Control,
        capabilities: handshake::ENCRYPTS,
        standing: Default::default(),
        by_further_cookie: false,
        trust: handshake::Trust::Guest,
    };
    let circumstances = Circumstances { is_near: true, is_closed: true, listing: Listing::Written };
    assert_eq!(harness.node(0).admission_of(&claim, circumstances), Admission::Refused(Cause::NameMismatch));
    harness.input(0, |node, now, fx| node.link_up(LinkId(u64::MAX), None, &claim, now, fx));
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn an_upgraded_cluster_makes_one_secret_and_its_absent_member_gets_it() {
    for seed in seeds(4) {
        let mut harness = without_cookie(5, 4, true, seed);
        close(&mut harness, &[0, 1, 2, 3]);
        harness.hosts.iter_mut().for_each(|host| host.autoclean = Some(Duration::from_secs(10)));
        harness.hosts[2].has_own_address = false;
        harness.kill(3);
        for i in 0..2 {
            upgrade(&mut harness, i);
            harness.run(35_000);
            assert_eq!((secret(&harness, i), harness.node(i).status().running.len()), (None, 3));
        }
        upgrade(&mut harness, 2);
        harness.run(35_000);
        let made = assert_one_secret(&mut harness, &[0, 1, 2]);
        assert_eq!(harness.join(4, 0), REFUSED);
        harness.start(3);
        harness.run(5_000);
        harness.assert_one_cluster(&[0, 1, 2, 3]);
        assert_ne!(secret(&harness, 3).as_ref(), Some(&made), "its link is not encrypted");
        upgrade(&mut harness, 3);
        assert_eq!(assert_one_secret(&mut harness, &[0, 1, 2, 3]), made);
    }
}

#[test]
fn only_one_side_of_a_split_makes_a_secret() {
    for (seed, left) in seeds(4).zip([1, 2, 2, 3].into_iter().cycle()) {
        let (mut harness, all) = (without_cookie(4, 4, true, seed), [0, 1, 2, 3]);
        close(&mut harness, &all);
        harness.cut(&all[..left], &all[left..]);
        for i in all {
            harness.hosts[i].autoclean = Some(Duration::from_secs(10));
            upgrade(&mut harness, i);
        }
        harness.run(60_000);
        let (one, other) = (secret(&harness, 0), secret(&harness, 3));
        assert_ne!(one.is_some(), other.is_some(), "seed {seed}");
        harness.reconnect();
        assert_eq!(Some(assert_one_secret(&mut harness, &all)), one.or(other));
    }
}

#[test]
fn the_sides_of_a_split_of_days_agree_on_the_older_secret() {
    let mut harness = without_cookie(2, 2, true, 5);
    close(&mut harness, &[0, 1]);
    harness.cut(&[0], &[1]);
    for i in 0..2 {
        harness.hosts[i].autoclean = Some(Duration::from_secs(10));
        upgrade(&mut harness, i);
    }
    harness.run(40_000);
    let older = secret(&harness, 0).or(secret(&harness, 1));
    harness.hosts.iter_mut().for_each(|host| host.skew += 25 * 3_600 * 1_000);
    harness.run(2_000);
    assert!(secret(&harness, 0).zip(secret(&harness, 1)).is_some_and(|(a, b)| a != b));
    harness.reconnect();
    harness.run(80_000);
    assert_eq!(Some(assert_one_secret(&mut harness, &[0, 1])), older);
}
