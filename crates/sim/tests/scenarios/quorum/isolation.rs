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

#[test]
fn a_shared_subscription_uses_the_members_whose_groups_have_a_quorum() {
    use config::SharedStrategy::{HashClientId, Random, RoundRobin, Sticky};
    let strategies = [("a", Random), ("b", RoundRobin), ("c", Sticky), ("d", HashClientId)];
    let (nodes, lost, intact) = relays::apart_with(|config| {
        config.settings.group_strategies = strategies.map(|(name, strategy)| (name.into(), strategy)).into();
    });
    let (voters, home) = (nodes.voters_of(lost), nodes.leader_of(intact));
    let [mut waiting, mut healthy] = [lost, intact].map(|group| device(&nodes[home], &id_in(group, "member")));
    for (name, _) in strategies {
        waiting.subscribe(&format!("$share/{name}/t"), 1);
        healthy.subscribe(&format!("$share/{name}/t"), 1);
    }
    waiting.subscribe("$share/alone/lost", 1);
    voters[..2].iter().for_each(|n| nodes[*n].kill());
    nodes.wait(SILENT_MS);
    for (number, node) in [voters[2], home].repeat(4).into_iter().enumerate() {
        let mut publisher = device(&nodes[node], &id_in(intact, &format!("publisher-{number}")));
        for qos in [2, 1] {
            let began = nodes.now();
            publisher.publish("t", "job", qos);
            assert_eq!(healthy.texts(4), ["job"; 4]);
            assert!(nodes.now() - began < 500, "no message waits for the other group");
        }
    }
    assert_eq!(nodes[home].client("other").try_publish("lost", "refused", 1), Reason::QuotaExceeded);
    nodes.start_together(&voters[..2]);
    nodes.is_healthy();
    let mut returned = resumed(&nodes[home], &id_in(lost, "member"));
    publish(&nodes[home], 1..=2);
    assert_eq!(returned.message().topic, "t");
}

#[test]
fn a_shared_subscription_uses_its_clean_members_without_any_quorum() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "$share/g/t", 1);
    let (_replicated, mut clean) = (resumed(&nodes[0], "device"), watcher(&nodes[0], "$share/g/t"));
    nodes[1..].iter().for_each(Node::kill);
    nodes.wait(SILENT_MS);
    publish(&nodes[0], 1..=20);
    gets(&nodes[0], &mut clean, 1..=20);
}
