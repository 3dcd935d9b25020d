//! Messages and wills during an evacuation, in each mode of sessions.

use std::thread;
use std::time::{Duration, Instant};

use super::*;
use crate::client::{Level, Packet};

/// Reads numbers until `end` comes or the connection ends. Only a message with the flag DUP may be a repetition.
fn read(client: &mut Client, next: &mut u32) {
    while let Packet::Publish(message) = client.packet() {
        let Ok(number) = message.text().parse::<u32>() else { return };
        assert!(number == *next || (message.dup && number < *next), "{}: {number} in place of {next}", client.id);
        *next = (*next).max(number + 1);
    }
}

fn loses_and_reorders_nothing(mode: &str) {
    let mut nodes = cluster_in(mode, 3);
    let [node, second, third] = &mut nodes[..] else { unreachable!() };
    leave_sessions(node, 4);
    let returning = devices(node, "returning", 4);
    // It acknowledges nothing, so its session moves with a full window.
    let _stalled = devices(node, "stalled", 1);
    let mut publisher = third.client("publisher");
    let mut marker = node.client("marker");
    marker.subscribe("t", 0);
    third.routes("t", node);

    let (evacuated, target, mut sent) = (&*node, &*second, 0);
    thread::scope(|scope| {
        let follow = |mut client: Client| {
            scope.spawn(move || {
                let mut next = 0;
                read(&mut client, &mut next);
                read(&mut resumed(target, &client.id), &mut next);
                next
            })
        };
        let readers: Vec<_> = returning.into_iter().map(follow).collect();
        evacuate(evacuated, &format!("{SHORT_WAITS} --conn-evict-rate 10 --sess-evict-rate 10"));
        until_within(6 * LIMIT, "the node is empty", || {
            assert_eq!(publisher.publish_burst("t", sent..=sent + 2), [0; 3]);
            sent += 3;
            let status = status(evacuated);
            status["state"] == "prohibiting" && status["stats"]["current_sessions"] == 0
        });
        publisher.publish("t", "end", 1);
        readers.into_iter().for_each(|reader| assert_eq!(reader.join().unwrap(), sent));
    });
    node.kill();
    third.sees(&[&*second, &*third], &[&*node]);
    for id in ["absent-0", "absent-1", "absent-2", "absent-3", "stalled-0"] {
        let (mut client, mut next) = (None, 0);
        // The killed node may have been the leader.
        until_within(3 * LIMIT, "the client is back", || {
            client = third.connect(id).expiry(600).attempt();
            client.is_some()
        });
        read(&mut client.unwrap(), &mut next);
        assert_eq!(next, sent, "{id}");
    }
}

fn publishes_only_the_wills_of_clients_that_stay_away(mode: &str) {
    let nodes = cluster_in(mode, 2);
    let (node, other) = (&nodes[0], &nodes[1]);
    let mut watcher = other.client("watcher");
    watcher.subscribe("will", 1);
    node.routes("will", other);
    let with_will = |node: &Node, id: &str| node.connect(id).will("will", id, 1, false);
    let returning = |node: &Node| {
        [
            with_will(node, "persistent").expiry(600).open(),
            with_will(node, "clean").open(),
            with_will(node, "old").level(Level::V311).keep().open(),
        ]
    };
    let evicted = returning(node);
    let _away = [
        with_will(node, "away").expiry(600).open(),
        with_will(node, "away-clean").open(),
        with_will(node, "delayed").will_delay(600).expiry(900).open(),
    ];
    let began = Instant::now();
    evacuate(node, "--wait-health-check 1 --wait-takeover 4");
    assert_eq!(evicted.map(|mut client| client.ended()), [Some(USE_ANOTHER_SERVER), Some(USE_ANOTHER_SERVER), None]);
    let back = returning(other);
    // On a slow machine the clients come back too late, and then their wills are due.
    let is_late = began.elapsed() > Duration::from_secs(3);
    assert_eq!(ctl(node, "wait").ok(), "The node is empty");
    let is_excused = |will: &String| is_late && back.iter().any(|client| client.id == *will);
    let mut wills = std::iter::repeat_with(|| watcher.message().text()).filter(|will| !is_excused(will));
    let mut first: Vec<String> = wills.by_ref().take(2).collect();
    first.sort();
    assert_eq!(first, ["away", "away-clean"]);
    other.client("last").publish("will", "end", 1);
    assert_eq!(wills.next().unwrap(), "end");
    // A clean start ends the session, which still has its will.
    other.client("delayed").close();
    assert_eq!(wills.next().unwrap(), "delayed");
}

macro_rules! in_modes {
    ($($mode:ident),*) => {$(
        mod $mode {
            #[test]
            fn an_evacuation_loses_and_reorders_nothing() {
                super::loses_and_reorders_nothing(stringify!($mode));
            }

            #[test]
            fn an_evacuation_publishes_only_the_wills_of_clients_that_stay_away() {
                super::publishes_only_the_wills_of_clients_that_stay_away(stringify!($mode));
            }
        }
    )*};
}
in_modes!(memory, quorum);
