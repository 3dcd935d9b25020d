//! A session group without a quorum refuses only what concerns its sessions.

use super::*;

#[test]
fn a_group_without_a_quorum_refuses_only_its_own_sessions_and_their_topics() {
    let nodes = quorum_with(6, Config::divided);
    let (lost, voters) = (main_group(), nodes.voters_of(main_group()));
    let dead = &voters[..2];
    let survives = |group: &SessionGroup| !dead.iter().all(|n| nodes.voters_of(*group).contains(n));
    let intact = SessionGroups::SUBGROUPS.iter().find(survives).expect("the groups have different voters");
    let guest = (0..nodes.len()).find(|n| !voters.contains(n)).unwrap();
    let (id_lost, id_intact) = (id_in(lost, "sink"), id_in(intact, "sink"));
    absent(&nodes[guest], &id_lost, "lost", 1);
    let mut sink = device(&nodes[guest], &id_intact);
    sink.subscribe("intact", 1);
    nodes[guest].client("first").publish("lost", "kept", 1);
    dead.iter().for_each(|n| nodes[*n].kill());
    nodes.wait(10_000);
    for node in [&nodes[voters[2]], &nodes[guest]] {
        let (mut mixed, mut other) = (node.client("mixed"), node.client("other"));
        let ids = [("lost", "refused"), ("intact", "1")].map(|(topic, text)| mixed.send_publish(topic, text, 1));
        let began = nodes.now();
        other.publish("intact", "2", 1);
        other.publish("nobody", "x", 0);
        let mut texts = sink.texts(2);
        texts.sort();
        assert_eq!(texts, ["1", "2"]);
        device(node, &id_in(intact, "new")).subscribe("new", 1);
        assert!(nodes.now() - began < 500, "the other groups do not wait");
        assert_eq!(ids.map(|id| mixed.answer(id)), [Reason::QuotaExceeded, Reason::Success]);
        assert_eq!(node.connect(&id_lost).expiry(600).answer(), Reason::QuotaExceeded);
    }
    dead.iter().for_each(|n| _ = nodes[*n].start());
    nodes.is_healthy();
    nodes[guest].client("last").publish("lost", "end", 1);
    assert_eq!(resumed(&nodes[guest], &id_lost).lines_until("end"), ["lost kept"]);
    assert!(sink.message_within(500).is_none());
}
