//! Nodes that have no replica of a session group, and get its notices from an upstream.

use std::time::Duration;

use config::OverflowPolicy;
use consensus::Role;

use super::*;

/// Four divided nodes. The first one leads [`main_group`], and the last one is its guest.
fn with_guest(set: impl FnOnce(&mut Config)) -> Cluster {
    let nodes = quorum_with(4, |config| {
        config.divided();
        set(config);
    });
    assert_eq!([nodes[0].role(), nodes[3].role()], [Role::Leader, Role::Guest]);
    nodes
}

/// The index of the node that serves the last one.
#[track_caller]
fn upstream(nodes: &Cluster) -> usize {
    let find =
        || nodes.iter().position(|node| node.runs() && Some(node.key()) == nodes[3].participant(main_group()).upstream);
    nodes.until("the guest has a server", || find().is_some());
    find().unwrap()
}

/// The index of a replica that neither serves the guest nor leads.
fn bystander(nodes: &Cluster) -> usize {
    (1..3).find(|n| *n != upstream(nodes)).unwrap()
}

fn own_id(name: &str) -> String {
    id_in(main_group(), name)
}

#[test]
fn a_guest_serves_a_session_with_its_backlog_and_keeps_no_message() {
    let nodes = with_guest(|_| {});
    absent(&nodes[3], "device", "t", 1);
    publish_large(&nodes[3], 1..=30);
    let mut client = resumed(&nodes[3], "device");
    gets_large(&mut client, 1..=30);
    publish(&nodes[1], 1..=3);
    gets(&nodes[3], &mut client, 1..=3);
    assert!(nodes[0].journal_has(&large(30)[..10]) && !nodes[3].journal_has(&large(30)[..10]));
    assert_eq!(nodes[upstream(&nodes)].participant(main_group()).guests, [nodes[3].key()]);
    nodes.until("the guest knows the totals", || nodes[3].participant(main_group()).sessions == 1);
}

#[test]
fn a_guest_prefers_the_replica_in_its_rack() {
    let racks = ["a", "b", "c", "a", "b", "c"];
    let nodes = Cluster::in_racks(&racks, Config::divided);
    nodes[4].stop();
    // A guest chooses among the replicas that it has heard, so all their statuses arrive together.
    (0..racks.len()).for_each(|from| nodes.delay_frames(from, 4));
    nodes.start_together(&[4]);
    nodes.wait(500);
    nodes.release_frames();
    nodes.is_healthy();
    let upstreams: Vec<_> =
        SessionGroups::SUBGROUPS.iter().filter_map(|subgroup| nodes[4].participant(subgroup).upstream).collect();
    assert!(!upstreams.is_empty() && upstreams.iter().all(|key| *key == nodes[1].key()));
}

#[test]
fn a_change_of_upstream_loses_and_repeats_nothing_and_disconnects_nobody() {
    for end in [Node::kill as fn(&Node), Node::freeze] {
        let nodes = with_guest(|_| {});
        let mut client = device(&nodes[3], "device");
        client.subscribe("t", 2);
        let (old, mut publisher) = (upstream(&nodes), nodes[bystander(&nodes)].client("publisher"));
        (1..=10).for_each(|number| publisher.publish("t", &number.to_string(), 2));
        // The guest misses these deliveries.
        nodes.delay_frames(old, 3);
        (11..=15).for_each(|number| publisher.publish("t", &number.to_string(), 2));
        end(&nodes[old]);
        (16..=20).for_each(|number| publisher.publish("t", &number.to_string(), 2));
        assert_eq!(client.texts(20), (1..=20).map(|number| number.to_string()).collect::<Vec<_>>());
        assert_ne!(upstream(&nodes), old);
        nodes.release_frames();
        assert_eq!(client.packet_within(3_000).filter(|packet| !matches!(packet, Packet::Ack(..))), None);
        client.ping();
    }
}

#[test]
fn a_change_of_upstream_in_the_middle_of_an_entry_delivers_it_once() {
    let nodes = with_guest(|config| config.slice = 1);
    let mut clients: Vec<Client> = (0..30).map(|n| device(&nodes[3], &own_id(&format!("crowd{n}")))).collect();
    clients.iter_mut().for_each(|client| _ = client.subscribe("t", 1));
    let (old, other) = (upstream(&nodes), bystander(&nodes));
    let mut publisher = nodes[other].client("publisher");
    publisher.send_publish("t", "1", 1);
    nodes.until("a part is queued", || nodes[old].replica().queued > 10);
    assert!(nodes[old].replica().queued < 30);
    nodes[old].kill();
    publisher.publish("t", "end", 1);
    clients.iter_mut().for_each(|client| assert_eq!(client.lines_until("end"), ["t 1"]));
}

#[test]
fn a_read_goes_on_at_another_upstream_whose_addresses_differ() {
    let nodes = with_guest(|_| {});
    let (old, other) = (upstream(&nodes), bystander(&nodes));
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=40);
    // A replica that begins with a snapshot stores the messages elsewhere.
    for n in (0..3).filter(|n| *n != old) {
        nodes[n].kill();
        nodes[n].remove_journal();
        nodes[n].start();
        nodes.is_healthy();
        nodes.is_at_rest();
    }
    let mut client = resumed(&nodes[3], "device");
    gets_large(&mut client, 1..=2);
    nodes[upstream(&nodes)].kill();
    gets_large(&mut client, 3..=40);
    assert_eq!(nodes[3].dropped(broker::DropReason::Damaged) + nodes[other].replica().dropped, 0);
}

#[test]
fn a_will_that_a_guest_has_missed_reaches_its_subscribers_once() {
    let nodes = with_guest(|_| {});
    let (old, other) = (upstream(&nodes), bystander(&nodes));
    let mut wills = watcher(&nodes[3], "wills/#");
    let leave =
        |name: &str| drop(nodes[other].connect(&own_id(name)).expiry(600).will(&format!("wills/{name}"), name).open());
    leave("early");
    assert_eq!(wills.message().text, "early");
    nodes.delay_frames(old, 3);
    leave("missed");
    assert_eq!(wills.message_within(100), None);
    assert_eq!(wills.message().text, "missed");
    nodes.release_frames();
    assert_eq!(wills.message_within(5_000), None);
}

#[test]
fn work_that_has_left_its_queue_for_a_guest_survives_the_upstream() {
    let nodes = with_guest(|_| {});
    let other = bystander(&nodes);
    absent(&nodes[other], "device", "$share/g/t", 1);
    publish(&nodes[other], 1..=20);
    let (old, mut member) = (upstream(&nodes), nodes[3].client("member"));
    // The guest asks for the work at the next offer. The answer is lost.
    nodes.iter().for_each(Node::hold_syncs);
    member.subscribe("$share/g/t", 1);
    nodes.wait(300);
    nodes.delay_frames(old, 3);
    nodes.iter().for_each(Node::release_syncs);
    nodes.until("the work has left its queue", || nodes[other].participant(main_group()).queued == 0);
    assert_eq!(member.message_within(0), None);
    nodes[old].kill();
    gets_each_once(&mut member, 1..=20);
    assert_eq!(member.message_within(3_000), None);
}

#[test]
fn a_guest_becomes_a_replica_and_a_guest_again_while_its_clients_stay() {
    let nodes = with_guest(|_| {});
    let mut clients: Vec<Client> =
        SessionGroups::SUBGROUPS.iter().map(|subgroup| device(&nodes[3], &id_in(subgroup, "d"))).collect();
    clients.iter_mut().for_each(|client| _ = client.subscribe("t", 1));
    let (mut publisher, mut next) = (nodes[3].client("publisher"), 0);
    let mut flows_until_guest_of = |count: usize| {
        let began = nodes.now();
        while nodes[3].inspect(|all| all.participants().filter(|(_, participant)| participant.is_guest()).count())
            != count
        {
            next += 1;
            publisher.publish("t", &next.to_string(), 1);
            clients.iter_mut().for_each(|client| assert_eq!(client.message().text, next.to_string()));
            nodes.wait(20);
            assert!(nodes.now() < began + 30_000, "the replicas move");
        }
    };
    nodes[1].kill();
    nodes[1].force_out();
    flows_until_guest_of(0);
    nodes[1].start().join(&nodes[0]);
    flows_until_guest_of(3);
    nodes[0].client("last").publish("t", "end", 1);
    clients.iter_mut().for_each(|client| assert_eq!(client.message().text, "end"));
}

#[test]
fn a_guest_without_any_server_keeps_its_routes_and_admits_unknown_clients_at_once() {
    let nodes = with_guest(|config| config.zone.session_quorum_wait = Some(Duration::from_secs(1)));
    absent(&nodes[0], "device", "t", 1);
    nodes[..3].iter().for_each(Node::kill);
    nodes.wait(5_000);
    let began = nodes.now();
    let (mut clean, mut publisher) = (nodes[3].client(&own_id("clean")), nodes[3].client(&own_id("publisher")));
    clean.subscribe("live", 1);
    publisher.publish("live", "1", 1);
    assert_eq!((clean.message().text, nodes.now() - began), ("1".into(), 0));
    assert_eq!(publisher.try_publish("t", "refused", 1), Reason::QuotaExceeded);
    assert!(nodes[3].connect("device").answer().is_error(), "a clean start cannot end the session");
}

#[test]
fn a_clean_start_on_a_guest_ends_each_of_many_sessions() {
    let nodes = with_guest(|_| {});
    // These are more than the first Bloom filter of the guest takes.
    let ids: Vec<String> = (0..600).map(|n| own_id(&format!("many{n}"))).collect();
    let clients: Vec<Client> = ids.iter().map(|id| nodes[0].connect(id).expiry(600).send()).collect();
    nodes.until("all have a session", || nodes[0].replica().sessions == 600);
    drop(clients);
    ids.iter().step_by(10).for_each(|id| nodes[3].client(id).close());
    assert_eq!(nodes[0].replica().sessions, 540);
}

#[test]
fn a_clean_start_on_a_guest_ends_the_session_although_its_upstream_is_silent() {
    let nodes = with_guest(|_| {});
    absent(&nodes[3], "device", "t", 1);
    // The guest must still hear the leader, so it first gets another upstream.
    nodes.delay_frames(0, 3);
    nodes.until("another replica serves the guest", || {
        nodes[3].participant(main_group()).upstream.is_some_and(|it| it != nodes[0].key())
    });
    nodes.release_frames();
    nodes.wait(500);
    assert_ne!(upstream(&nodes), 0);
    nodes.delay_frames(upstream(&nodes), 3);
    assert!(!nodes[3].client("device").is_present);
    assert_eq!(nodes[0].replica().sessions, 0);
}

#[test]
fn a_guest_learns_of_full_queues_from_each_upstream() {
    let nodes = with_guest(|config| {
        (config.zone.max_mqueue_len, config.zone.mqueue_overflow) = (Some(3), OverflowPolicy::Refuse)
    });
    absent(&nodes[3], "device", "t", 1);
    publish(&nodes[3], 1..=3);
    let answer = || nodes[3].client("publisher").try_publish("t", "4", 1);
    assert_eq!(answer(), Reason::QuotaExceeded);
    let (old, other) = (upstream(&nodes), bystander(&nodes));
    nodes[old].kill();
    assert_ne!(upstream(&nodes), old);
    assert_eq!(answer(), Reason::QuotaExceeded);
    let mut client = resumed(&nodes[other], "device");
    assert_eq!(client.texts(3), ["1", "2", "3"]);
    nodes.until("messages are taken again", || answer() == Reason::Success);
}

#[test]
fn the_memory_of_a_guest_causes_no_shortage_in_its_group() {
    let nodes = with_guest(|config| config.zone.mqueue_overflow = OverflowPolicy::Refuse);
    absent(&nodes[0], "device", "t", 1);
    nodes[3].limit_memory(4_096);
    assert_eq!(nodes[3].client("publisher").publish_burst("t", 1..=300), [Reason::Success; 300]);
    nodes.wait(1_000);
    publish(&nodes[3], 301..=301);
    nodes[1].limit_memory(4_096);
    nodes.wait(1_000);
    assert_eq!(nodes[3].client("publisher").try_publish("t", "refused", 1), Reason::QuotaExceeded);
}

#[test]
fn a_suback_waits_until_a_guest_has_the_route() {
    let nodes = with_guest(|_| {});
    let (mut client, mut publisher) = (device(&nodes[0], "device"), nodes[3].client("publisher"));
    nodes.delay_frames(upstream(&nodes), 3);
    client.send_subscribe("t", 1);
    assert_eq!(client.packet_within(300), None);
    nodes.release_frames();
    assert!(matches!(client.packet_within(50), Some(Packet::Suback(..))));
    client.close();
    publisher.publish("t", "arrives", 1);
    assert_eq!(resumed(&nodes[0], "device").message().text, "arrives");
}

#[test]
fn the_zone_of_a_guest_sets_the_limits_of_its_absent_sessions() {
    let nodes = with_guest(|_| {});
    absent(&nodes[3], "device", "t", 1);
    nodes[0].set_zone(|zone| zone.max_mqueue_len = Some(9));
    nodes[3].set_zone(|zone| zone.max_mqueue_len = Some(5));
    nodes.until("the session has the limit", || nodes[3].show("device").unwrap().mqueue_max == 5);
}

#[test]
fn a_guest_that_was_absent_does_not_publish_a_delayed_message_again() {
    let nodes = with_guest(|_| {});
    let mut client = device(&nodes[0], "device");
    client.subscribe("t", 1);
    nodes[3].client(&own_id("publisher")).publish("$delayed/2/t", "once", 1);
    nodes[3].freeze();
    assert_eq!(client.message().text, "once");
    nodes[3].thaw();
    assert_eq!(client.message_within(8_000), None);
}

#[test]
fn a_guest_that_returns_in_time_keeps_the_will_of_a_clean_session_from_being_published() {
    let nodes = with_guest(|_| {});
    let _sign = nodes[3].connect(&own_id("sign")).expiry(600).will("wills/sign", "lost").open();
    let mut client = nodes[3].connect(&own_id("clean")).will("wills/clean", "gone").open();
    let mut wills = watcher(&nodes[0], "wills/#");
    nodes.until("the group has the will", || nodes[0].journal_has("wills/clean"));
    nodes[3].freeze();
    assert_eq!(wills.message().topic, "wills/sign");
    nodes[3].thaw();
    assert_eq!(wills.message_within(9_000), None);
    client.ping();
    nodes[3].kill();
    assert_eq!(wills.message().topic, "wills/clean");
}

#[test]
fn a_guest_that_starts_without_any_upstream_acknowledges_nothing_that_misses_a_session() {
    for (filter, topic) in [("$share/g/t", "t"), ("$things/#", "$things/1")] {
        let nodes = with_guest(|_| {});
        absent(&nodes[0], "device", filter, 1);
        nodes.iter().for_each(Node::kill);
        let mut publisher = nodes[3].start().client(&own_id("publisher"));
        let id = publisher.send_publish(topic, "1", 1);
        nodes.wait(100);
        nodes.start_together(&[0, 1, 2]);
        let answer = publisher.answer(id);
        nodes.is_healthy();
        if answer.is_error() {
            publisher.publish(topic, "1", 1);
        }
        let got = resumed(&nodes[0], "device").message_within(5_000).map(|message| message.text);
        assert_eq!(got.as_deref(), Some("1"), "{filter}: {answer:?}");
    }
}

#[test]
fn a_starting_guest_admits_clients_only_when_its_shards_know_the_shared_groups() {
    let nodes = with_guest(|_| {});
    absent(&nodes[0], "device", "$share/g/t", 1);
    nodes[3].kill();
    nodes.start_together(&[3]);
    // The first turn tells the shards that the routes are awaited.
    nodes.wait(1);
    assert!(!nodes[3].participant(main_group()).has_routes);
    nodes.finish_start_without_routes(3, 2_000);
    nodes[3].client(&own_id("publisher")).publish("t", "1", 1);
    assert_eq!(resumed(&nodes[0], "device").message_within(5_000).map(|message| message.text), Some("1".into()));
}

#[test]
fn a_will_that_reaches_a_guest_late_does_not_replace_the_next_announcement() {
    let nodes = quorum_with(5, Config::divided);
    let voters = nodes.voters_of(main_group());
    let guests = Vec::from_iter((0..nodes.len()).filter(|node| !voters.contains(node)));
    let (home, late) = (guests[0], guests[1]);
    let announce = || {
        let mut client = nodes[home].connect("device").expiry(600).retained_will("state", "offline").open();
        client.retain("state", "online");
        client
    };
    let _old = announce();
    voters.iter().for_each(|voter| nodes.delay_frames(*voter, late));
    nodes.cut(&[home]);
    nodes.wait(SILENT_MS + 2_500);
    nodes.heal();
    nodes.wait(1_500);
    let _new = announce();
    nodes.release_frames();
    nodes.wait(3_000);
    assert_eq!(nodes[late].client("watcher").subscribe("state", 1).message().text, "online");
}

#[test]
fn a_guest_that_gets_a_replica_while_its_upstream_is_silent_misses_no_will() {
    let nodes = with_guest(|_| {});
    let mut wills = watcher(&nodes[3], "wills");
    // The leader has to send the snapshot, so the guest first gets another upstream.
    nodes.delay_frames(0, 3);
    nodes.until("another replica serves the guest", || {
        nodes[3].participant(main_group()).upstream.is_some_and(|it| it != nodes[0].key())
    });
    nodes.release_frames();
    nodes.wait(500);
    let (silent, lost) = (upstream(&nodes), bystander(&nodes));
    let client = nodes[0].connect("device").expiry(600).will("wills", "gone").open();
    nodes[lost].kill();
    nodes.wait(3_000);
    nodes.delay_frames(silent, 3);
    drop(client);
    nodes.wait(50);
    nodes[lost].force_out();
    nodes.until("the guest has a replica", || nodes[3].role() != Role::Guest);
    assert_eq!(wills.message_within(5_000).map(|message| message.text).as_deref(), Some("gone"));
    nodes.release_frames();
    assert_eq!(wills.message_within(2_000), None);
}
