//! The commands for a cluster with twelve session groups.

use std::sync::atomic::{AtomicUsize, Ordering};

use node::status::{GroupStatus, MoveStage, MoveStatus, ReplicaStatus, Role, StoredSessions};
use serde_json::json;

use super::Harness;
use crate::api::durable::NodeDurable;

fn names(all: &str) -> Vec<String> {
    all.split_whitespace().map(str::to_owned).collect()
}

fn answer(replicas: impl IntoIterator<Item = ReplicaStatus>) -> String {
    let node = |(node, replica)| NodeDurable {
        node,
        sessions: StoredSessions { enabled: true, replica: Some(replica), ..StoredSessions::default() },
    };
    json!({"code": 0, "data": Vec::from_iter(names("a b").into_iter().zip(replicas).map(node))}).to_string()
}

fn divided() -> ReplicaStatus {
    ReplicaStatus { has_quorum: true, groups: vec![GroupStatus::default()], ..ReplicaStatus::default() }
}

/// A node that gives these statuses one after the other, and then repeats the last.
fn dividing(statuses: Vec<String>) -> Harness {
    let next = AtomicUsize::new(0);
    Harness::new(move |request| match request.starts_with("POST") {
        true => json!({"code": 0, "data": {"had_begun": false, "nodes": ["a", "b"]}}).to_string(),
        false => statuses[next.fetch_add(1, Ordering::Relaxed).min(statuses.len() - 1)].clone(),
    })
}

#[test]
fn the_status_shows_each_group_as_its_leader_sees_it_with_its_moves() {
    let copy = MoveStatus {
        from: Some("c".into()),
        to: "d".into(),
        stage: MoveStage::Copying,
        bytes: 1024,
        total_bytes: 4096,
    };
    let (leader, voters) = (Some("b".to_owned()), names("a b c"));
    let guest = GroupStatus { group: 1, role: Role::Guest, has_quorum: true, leader, voters, ..GroupStatus::default() };
    let led = GroupStatus {
        role: Role::Leader,
        copies: names("a b"),
        sessions: 3,
        queued: 1,
        moves: vec![copy],
        ..guest.clone()
    };
    let lost = GroupStatus {
        group: 2,
        role: Role::Guest,
        voters: names("e f"),
        unheard: names("e f"),
        ..GroupStatus::default()
    };
    let status = answer([guest, led].map(|first| ReplicaStatus {
        role: first.role,
        groups: vec![first, lost.clone()],
        ..ReplicaStatus::default()
    }));
    let harness = Harness::new(move |_| status.clone());
    let lines = [
        "3 replicated sessions with 1 message",
        "NO QUORUM: those of the groups 2 are refused, and so are messages for them; waiting for e, f",
        "Voters: a, b, c, e, f",
        "a: guest, 0 replicas, leads 0, no quorum in groups 2, journal 0.00K, no client waits for the disk",
        "b: leader, 1 replica, leads 1, no quorum in groups 2, journal 0.00K, no client waits for the disk",
        "GROUP  SESSIONS  MESSAGES    QUEUED  REPLICAS (* leads, ! is down or behind)",
        "    1         3         1     0.00K  a, b*, c!",
        "    2         0         0     0.00K  e!, f! NO QUORUM",
        "Group 1 moves from c to d: 1.00K of 4.00K (25 %)",
    ];
    assert_eq!(Vec::from_iter(harness.run("durable status").1.lines()), lines);
    assert_eq!(harness.run_json("durable status").1["groups"][0]["moves"][0]["total_bytes"], 4096);
}

#[test]
fn a_division_succeeds_only_when_each_member_has_its_groups() {
    let whole = answer([ReplicaStatus::default(), ReplicaStatus::default()]);
    let writing = answer([divided(), ReplicaStatus { division: Some("writing".into()), ..ReplicaStatus::default() }]);
    let harness = dividing(vec![whole.clone(), writing, answer([divided(), divided()])]);
    let (status, out, _) = harness.run("durable divide --yes");
    assert!(
        status == 0 && out.starts_with("1 of 2 nodes are done, waiting for b (writing)\nThe sessions are divided"),
        "{out}"
    );

    let (status, document) = dividing(vec![whole.clone(), answer([divided()])]).run_json("durable divide --yes");
    assert!(status == 1 && document["message"].as_str().unwrap().contains("b (no answer)"), "{document}");

    let unasked = dividing(vec![whole]);
    assert_eq!(unasked.run_json("durable divide").1["error"], "not_confirmed");
    assert!(unasked.requests.lock().iter().all(|request| request.starts_with("GET")));
}
