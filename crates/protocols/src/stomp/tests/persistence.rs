//! Sessions that outlive their connection.

use super::*;

const JOBS: &str = "id:jobs|destination:$share/g/jobs|ack:client-individual";

fn worker() -> Client {
    let mut client = Client::with(Stomp::default());
    let calls = client.send("CONNECT|accept-version:1.2|client-id:w|clean-session:false||@");
    assert!(matches!(&calls[..], [Call::Open { client_id, is_persistent: true, .. }] if client_id == "w"));
    client.event(Event::Connected { session_present: true, assigned_id: None, mountpoint: "" });
    assert!(client.read().contains("|session-present:true|"));
    client
}

#[test]
fn a_client_id_counts_only_together_with_clean_session() {
    for (headers, id) in [("client-id:w", ""), ("client-id:w|clean-session:true", "w")] {
        let calls = Client::with(Stomp::default()).send(&format!("CONNECT|{headers}||@"));
        assert!(matches!(&calls[..], [Call::Open { client_id, is_persistent: false, .. }] if client_id == id));
    }
    for (headers, cause) in [("clean-session:false", "client-id"), ("client-id:w|clean-session:no", "neither")] {
        let mut client = Client::with(Stomp::default());
        assert_eq!(client.send(&format!("CONNECT|{headers}||@")), []);
        client.assert_error(cause);
    }
}

#[test]
fn messages_of_an_earlier_connection_wait_for_their_subscription_in_any_order() {
    let mut first = worker();
    let (jobs, news) = (first.subscribe(JOBS), first.subscribe("id:news|destination:news|ack:client"));
    assert_eq!(jobs, 104_785_024, "stored sessions have this number");

    let mut second = worker();
    for (identifier, packet_id) in [(jobs, 1), (news, 2), (jobs, 3)] {
        assert_eq!(second.deliver(identifier, packet_id), []);
    }
    assert_eq!((second.at(29_999), second.read()), (vec![], String::new()));
    assert_eq!(second.subscribe("id:other|destination:news|ack:client"), news);
    assert_eq!(second.receivers(), ["other"]);
    assert_eq!(second.subscribe(JOBS), jobs);
    assert_eq!(second.receivers(), ["jobs", "jobs"]);
    assert_eq!(second.send("ACK|id:3||@"), [puback(3)]);
}

#[test]
fn a_worker_without_subscribe_keeps_its_own_messages_but_no_job_of_its_group() {
    let mut first = worker();
    let (jobs, news) = (first.subscribe(JOBS), first.subscribe("id:news|destination:news|ack:client"));
    let mut idle = worker();
    idle.deliver(news, 1);
    assert_eq!((idle.at(3_600_000), idle.read()), (vec![], String::new()));

    idle.deliver(jobs, 2);
    idle.subscribe("id:news|destination:news|ack:client");
    assert_eq!(idle.receivers(), ["news"]);
    assert_eq!(idle.at(3_629_999), []);
    assert_eq!(idle.at(3_630_000), [Call::Close(EndReason::ProtocolError)]);
    idle.assert_error("The session has messages for t");
}

#[test]
fn no_job_is_acknowledged_in_the_place_of_a_slow_worker() {
    let mut client = worker();
    client.fx.zone.max_inflight = Some(1);
    let jobs = client.subscribe(JOBS);
    assert_eq!((client.deliver(jobs, 1), client.at(3_600_000)), (vec![], vec![]));
}

#[test]
fn a_forgotten_destination_that_holds_up_all_messages_is_an_error_until_it_is_unsubscribed() {
    let old = worker().subscribe("id:0|destination:old|ack:client");
    let blocked = || {
        let mut client = worker();
        client.fx.zone.max_inflight = Some(1);
        client.deliver(old, 1);
        assert_eq!(client.at(29_999), []);
        client
    };
    let mut client = blocked();
    assert_eq!(client.at(30_000), [Call::Close(EndReason::ProtocolError)]);
    client.assert_error("The session has messages for t");

    let mut client = blocked();
    let left = Call::Unsubscribe { packet_id: 1, filter: "old".into() };
    let dropped = Call::Dropped { topic: "t".into(), loss: LossReason::Expired };
    assert_eq!(client.send("UNSUBSCRIBE|destination:old||@"), [left, dropped, puback(1)]);
    assert_eq!(client.at(60_000), []);
}

#[test]
fn parked_messages_have_a_limit_and_those_with_qos_0_are_counted_at_the_end() {
    let properties = list(&[Property::SubscriptionId(worker().subscribe("id:0|destination:old"))]);
    let (mut client, payload) = (worker(), vec![0; 1 << 20]);
    for _ in 0..16 {
        assert!(!client.machine.is_congested());
        client.event(Event::Message(Publish { payload: &payload, ..message(&properties, 0) }));
    }
    assert!(client.machine.is_congested());
    let calls = client.send("DISCONNECT||@");
    assert_eq!(calls.iter().filter(|call| matches!(call, Call::Dropped { .. })).count(), 16);
}
