//! The server with real handshakes. `tests/clients/dtls.sh` has other libraries, RSA, resumption and lost flights.

mod lab;

use std::time::Duration;

use openssl::ssl::ShutdownState;

use super::associations::{KNOWN_MS, UNVERIFIED_MAX, UNVERIFIED_MS};
use super::handshakes::{HANDSHAKES_KEPT, HANDSHAKES_MAX};
use super::record::{HELLO_VERIFY_REQUEST, parse_records};
use super::{Event, EvictionClass};
use crate::tls::identity::Credential;
use lab::{CCM8, Client, Lab, firmware, path};

const MINUTE: Duration = Duration::from_secs(60);

fn keyed() -> (Lab, Client) {
    (Lab::new(&[], &[CCM8]), Client::new(&firmware(CCM8, "a"), path(1, 1)))
}

#[test]
fn a_cookie_holds_only_for_its_address_and_time() {
    let (mut lab, mut client) = keyed();
    lab.rounds(&mut client, 1);
    let hello = client.written();
    for (from, now) in [(path(1, 2), 0), (path(2, 1), 0), (path(1, 1), 120_000)] {
        lab.now = now;
        let answer = lab.ask(from, &hello);
        assert_eq!((answer[13], lab.server.wake_at()), (HELLO_VERIFY_REQUEST, None));
        assert_eq!(lab.ask(from, &answer), [0; 0]);
    }
    lab.now = 119_999;
    client.read(&lab.ask(client.path, &hello));
    lab.connect(&mut client);
}

#[test]
fn a_client_whose_port_changes_gets_a_second_cookie() {
    let (mut lab, mut client) = keyed();
    lab.rounds(&mut client, 1);
    client.path = path(1, 2);
    lab.connect(&mut client);
}

#[test]
fn a_fragmented_handshake_survives_duplicates_and_garbage() {
    let (mut lab, mut client) = (Lab::new(&[], &[CCM8]), Client::new(&firmware("ALL", "a"), path(1, 1)));
    for _ in 0..3 {
        let (flight, mut answers) = (client.written(), Vec::new());
        assert!(parse_records(&flight).count() > 1);
        for record in parse_records(&flight) {
            for kind in 20..24 {
                lab.ask(client.path, &[kind, 0xfe, 0xfd, 0, 0, 9, 9, 9, 9, 9, 9, 0, 3, 1, 2, 3]);
            }
            answers.extend([(); 2].map(|()| lab.ask(client.path, record.bytes)));
        }
        client.read(&answers.concat());
    }
    assert!(lab.echoes(&mut client));
}

#[test]
fn a_repeated_hello_and_a_reversed_flight_need_no_timer() {
    let (mut lab, mut client) = keyed();
    lab.rounds(&mut client, 1);
    let mut hello = client.written();
    let _lost = lab.ask(client.path, &hello);
    hello[10] += 9;
    client.read(&lab.ask(client.path, &hello));
    let flight = client.written();
    for record in parse_records(&flight).collect::<Vec<_>>().iter().rev() {
        client.read(&lab.ask(client.path, record.bytes));
    }
    assert!(lab.echoes(&mut client));
}

#[test]
fn forged_and_damaged_records_end_nothing_with_any_suite() {
    let certified = ["ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES128-SHA256", "ECDHE-ECDSA-AES256-SHA384"];
    let keyed = ["PSK-AES128-CBC-SHA", "ECDHE-PSK-AES128-CBC-SHA256", "PSK-CHACHA20-POLY1305"];
    let mut lab = Lab::new(&certified, &keyed);
    for suite in [&certified[..], &keyed, &[CCM8, "ECDHE-ECDSA-AES128-CCM8"]].concat() {
        let mut client = Client::new(&firmware(suite, "a"), path(1, 1));
        lab.connect(&mut client);
        let good = client.seal(b"text");
        let mut bad: Vec<_> = (0..good.len()).map(|end| good[..end].to_vec()).collect();
        for bit in 0..good.len() * 8 {
            let mut damaged = good.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            bad.push(damaged);
        }
        for length in (0..100).chain([16_384, 16_688, 16_704, 16_705, 60_000_u16]) {
            let body = vec![2; length.into()];
            bad.extend((20..24).map(|kind| [&[kind], &good[1..11], &length.to_be_bytes(), &body].concat()));
        }
        bad.push(vec![21, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 9, 0, 2, 2, 40]);
        for (datagram, from) in bad.iter().flat_map(|it| [(it, path(1, 1)), (it, path(1, 2))]) {
            assert_eq!((lab.ask(from, datagram), lab.events()), (vec![], vec![]), "{suite}: {datagram:?}");
        }
        assert!(lab.echoes(&mut client), "{suite}");
    }
}

#[test]
fn a_failed_handshake_names_its_cause() {
    let mut lab = Lab::new(&[], &[CCM8]);
    for (suite, identity, cause) in [
        (CCM8, "nobody", "psk identity not found"),
        (CCM8, "wrong", "timed out; the pre-shared key may be wrong"),
        ("ECDHE-ECDSA-AES128-CCM8", "a", "no shared cipher"),
    ] {
        lab.rounds(&mut Client::new(&firmware(suite, identity), path(1, 1)), 3);
        lab.now += 60_000;
        lab.server.handle_timeouts(MINUTE, lab.now);
        assert_eq!(lab.events().first(), Some(&Event::Failed(path(1, 1).remote, cause.into())));
        assert_eq!(lab.server.wake_at(), None);
    }
}

#[test]
fn only_a_complete_handshake_replaces_an_association() {
    let (mut lab, mut old) = keyed();
    let first = lab.connect(&mut old);
    lab.rounds(&mut Client::new(&firmware(CCM8, "wrong"), old.path), 3);
    let mut new = Client::new(&firmware(CCM8, "a"), old.path);
    lab.rounds(&mut new, 2);
    assert!(lab.echoes(&mut old));
    let second = lab.connect(&mut new);
    assert!(!lab.echoes(&mut old) && lab.echoes(&mut new));
    let other = lab.connect(&mut Client::new(&firmware(CCM8, "b"), old.path));
    assert!(first.id != second.id && first.credential == second.credential && first.credential != other.credential);
}

#[test]
fn only_the_newest_authentic_record_moves_an_association() {
    let ((mut lab, mut client), others) = (keyed(), firmware(CCM8, "b"));
    let device = lab.connect(&mut client);
    let mut neighbours: Vec<_> = (100..120).map(|port| Client::new(&others, path(1, port))).collect();
    neighbours.iter_mut().for_each(|it| _ = lab.connect(it));
    for to in [path(1, 2), path(2, 2), path(1, 100)] {
        let (late, newest) = (client.seal(b"late"), client.seal(b"new"));
        lab.ask(to, &newest);
        lab.ask(path(3, 3), &[late, newest].concat());
        assert_eq!(lab.events(), [Event::Moved(device.id, to.remote), Event::Data(device, b"new".to_vec())]);
        client.path = to;
        assert!(lab.echoes(&mut client));
    }
    assert!(neighbours.iter_mut().all(|it| lab.echoes(it)));
}

#[test]
fn unfinished_handshakes_keep_no_client_out() {
    let ((mut lab, mut early), firmware) = (keyed(), firmware(CCM8, "b"));
    lab.rounds(&mut early, 2);
    for port in 1..HANDSHAKES_MAX as u16 {
        lab.rounds(&mut Client::new(&firmware, path(1, 1 + port)), 2);
    }
    assert_eq!(lab.events().len(), HANDSHAKES_MAX / 4);
    lab.connect(&mut Client::new(&firmware, path(1, 9999)));
    lab.connect(&mut early);
    lab.server.free_memory(0);
    assert_eq!(lab.events().len(), HANDSHAKES_MAX / 4 * 3 - 2 - HANDSHAKES_KEPT);
}

#[test]
fn established_devices_do_not_wait_for_the_backlog() {
    let (mut lab, mut client) = keyed();
    let device = lab.connect(&mut client);
    let mut others = [2, 3].map(|port| Client::new(&firmware(CCM8, "b"), path(1, port)));
    others.iter_mut().for_each(|it| lab.rounds(it, 1));
    others.into_iter().for_each(|mut it| lab.server.receive(&{ it.path }, &it.written(), 0));
    lab.server.advance_handshakes(Some(&lab.context), Duration::ZERO, 0);
    lab.server.receive(&device.origin, &client.seal(b"x"), 0);
    assert_eq!((lab.events(), lab.server.has_backlog()), (vec![Event::Data(device, b"x".to_vec())], true));
}

#[test]
fn strangers_evict_only_strangers_and_a_session_outlasts_all_timers() {
    let (mut lab, firmware) = (Lab::new(&[], &[CCM8]), firmware(CCM8, "a"));
    let connect = |lab: &mut Lab, port| lab.connect(&mut Client::new(&firmware, path(1, port))).id;
    let ids = [1, 2, 3, 4].map(|port| connect(&mut lab, port));
    lab.server.set_eviction_class(ids[0], EvictionClass::InUse, 0);
    lab.server.set_eviction_class(ids[1], EvictionClass::Known, 0);
    (1..UNVERIFIED_MAX as u16 / 4 * 3).for_each(|port| _ = connect(&mut lab, 4 + port));
    for (now, left) in [
        (0, [true, true, false, true]),
        (UNVERIFIED_MS, [true, true, false, false]),
        (KNOWN_MS, [true, false, false, false]),
    ] {
        (0..4).for_each(|_| lab.server.handle_timeouts(MINUTE, now));
        assert_eq!(ids.map(|id| lab.server.address(id).is_some()), left);
    }
    let stranger = connect(&mut lab, 2);
    lab.server.free_memory(9);
    assert_eq!([ids[0], stranger].map(|id| lab.server.address(id).is_some()), [true, false]);
}

#[test]
fn close_notify_ends_an_association_and_an_oversized_text_does_not() {
    let (mut lab, mut client) = keyed();
    let id = lab.connect(&mut client).id;
    lab.server.send(id, &[0; 20_000]);
    assert!(lab.echoes(&mut client));
    client.stream.shutdown().unwrap();
    lab.rounds(&mut client, 1);
    assert_eq!(lab.server.address(id), None);

    let mut client = Client::new(&firmware(CCM8, "a"), path(1, 1));
    lab.connect(&mut client);
    lab.server.close();
    client.read(&lab.sent_to(client.path));
    assert_eq!(client.stream.get_shutdown(), ShutdownState::RECEIVED);
}

#[test]
fn the_credential_is_known_for_data_that_comes_together_with_close_notify() {
    let (mut lab, mut client) = keyed();
    let device = lab.connect(&mut client);
    assert_eq!(device.credential.map(u64::from), Some(0xf91f_0189_eec7_0140));
    let data = client.seal(b"last");
    client.stream.shutdown().unwrap();
    lab.ask(client.path, &[data, client.written()].concat());
    assert_eq!(lab.server.next_event(), Some(Event::Data(device, b"last".into())));
    assert_eq!(lab.server.credential(device.id), Some(Credential::PskIdentity(b"a".into())));
    assert_eq!((lab.server.next_event(), lab.server.credential(device.id)), (None, None));
}
