//! The clients on the mock cluster of the library, with injected errors. `tests/it/sinks/kafka.rs` has TLS, SASL and the order.

use std::iter::{Empty, empty};
use std::time::Duration;

use config::{BackEndTls, ServerAddress};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::RDKafkaApiKey as Request;
use rdkafka::types::RDKafkaRespErr::*;

use super::*;

const PATIENCE: Duration = Duration::from_secs(30);

type Mock = MockCluster<'static, DefaultProducerContext>;
type Plain<'a> = OutgoingMessage<'a, Empty<(&'a str, &'a [u8])>>;

/// One broker with the topic `t`.
fn mock(partitions: i32) -> Mock {
    let mock = MockCluster::new(1).unwrap();
    mock.create_topic("t", partitions, 1).unwrap();
    mock
}

fn options(mock: &Mock) -> Options {
    let servers = Vec::from_iter(ServerAddress::parse(&mock.bootstrap_servers(), 0));
    Options { servers, login: None, tls: None, send_buffer: 0, has_keepalive: true, request_timeout: PATIENCE }
}

fn producer(options: &Options) -> Producer {
    let own = ProducerOptions {
        acks: Acks::All,
        is_idempotent: true,
        strategy: PartitionStrategy::RoundRobin,
        compression: "none".into(),
        batch_bytes_max: 2_000,
        refresh_interval: Duration::from_secs(60),
        creates_topics: false,
    };
    Producer::new(Cluster::new(options).unwrap(), own)
}

fn message(value: &str) -> Plain<'_> {
    OutgoingMessage { topic: "t", key: None, value: value.as_bytes(), headers: empty(), timestamp: 1 }
}

async fn send(producer: &Producer, value: &str) -> String {
    format!("{:?}", producer.send(&[message(value)]).await[0])
}

fn consumer(mock: &Mock) -> Consumer<String> {
    let group = ConsumerGroupOptions { id: "g".into(), topics: vec!["t".into()], starts_at_end: true };
    let text = |message: &IncomingMessage<'_>, out: &mut Vec<String>| {
        out.push(String::from_utf8_lossy(message.value.unwrap()).into())
    };
    Consumer::start(&Cluster::new(&options(mock)).unwrap(), &group, text).unwrap()
}

/// Skips the events before the wanted one.
async fn wait_for(consumer: &mut Consumer<String>, is_wanted: fn(&Event<String>) -> bool) -> Event<String> {
    loop {
        let event = tokio::time::timeout(2 * PATIENCE, consumer.next()).await.unwrap().unwrap();
        if is_wanted(&event) {
            return event;
        }
    }
}

#[tokio::test]
async fn each_error_has_its_class_and_the_next_message_arrives() {
    let mock = mock(1);
    let producer = producer(&options(&mock));
    assert_eq!(send(&producer, "first").await, "Delivered");
    for (errors, expected) in [
        (&[RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION, RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS][..], "Delivered"),
        (&[RD_KAFKA_RESP_ERR__TRANSPORT], "Delivered"),
        // The request was refused because of another message.
        (&[RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE], "Delivered"),
        (&[RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE; 2], "Refused(\"topic t: MessageSizeTooLarge"),
        (&[RD_KAFKA_RESP_ERR_INVALID_RECORD; 2], "Refused(\"topic t: InvalidRecord"),
        (&[RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED], "Failed(\"topic t: TopicAuthorizationFailed"),
        (&[RD_KAFKA_RESP_ERR_UNKNOWN], "Failed("),
        (&[RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER], "Failed("),
    ] {
        mock.request_errors(Request::Produce, errors);
        let report = send(&producer, "x").await;
        assert!(report.starts_with(expected), "{errors:?}: {report}");
        assert_eq!(send(&producer, "next").await, "Delivered", "{errors:?}");
    }
    let reports = producer.send(&["a", &"x".repeat(2_000), "b"].map(message)).await;
    assert!(
        matches!(reports[..], [DeliveryReport::Delivered, DeliveryReport::Refused(_), DeliveryReport::Delivered]),
        "{reports:?}"
    );
}

#[tokio::test]
async fn a_missing_right_or_topic_is_named_and_its_repair_is_noticed() {
    let mock = mock(1);
    let producer = producer(&options(&mock));
    mock.request_errors(Request::InitProducerId, &[RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED]);
    let report = send(&producer, "x").await;
    assert!(report.starts_with("Unavailable") && report.contains("Cluster authorization failed"), "{report}");

    let probe = HealthCheck::new(Cluster::new(&options(&mock)).unwrap(), &["t".into()]);
    mock.topic_error("t", RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART).unwrap();
    assert!(probe.check().await.unwrap_err().starts_with("topic t: UnknownTopic"));
    let report = send(&producer, "x").await;
    assert!(report.starts_with("NoTopic(\"topic t: UnknownTopic"), "{report}");
    mock.topic_error("t", RD_KAFKA_RESP_ERR_NO_ERROR).unwrap();
    assert_eq!((send(&producer, "x").await.as_str(), probe.check().await), ("Delivered", Ok(())));
}

#[tokio::test]
async fn a_time_out_may_be_that_of_its_message_only_if_the_topic_is_whole() {
    let report = async |error, leader| {
        let mock = mock(2);
        let producer = producer(&Options { request_timeout: Duration::from_secs(3), ..options(&mock) });
        mock.partition_leader("t", 1, leader).unwrap();
        mock.request_errors(Request::Produce, &[error; 1_000]);
        send(&producer, "x").await
    };
    let (whole, without_leader, without_replicas) = tokio::join!(
        report(RD_KAFKA_RESP_ERR__TRANSPORT, Some(1)),
        report(RD_KAFKA_RESP_ERR__TRANSPORT, None),
        report(RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS, Some(1)),
    );
    assert!(whole.starts_with("TimedOut"), "{whole}");
    assert!(without_leader.starts_with("Unavailable"), "{without_leader}");
    assert!(without_replicas.starts_with("Unavailable"), "{without_replicas}");
}

#[tokio::test]
async fn round_robin_avoids_a_partition_without_a_leader() {
    let mock = mock(3);
    mock.partition_leader("t", 1, None).unwrap();
    assert_eq!(producer(&options(&mock)).send(&["x"; 6].map(message)).await, vec![DeliveryReport::Delivered; 6]);
}

#[tokio::test]
async fn a_broker_that_is_down_is_named_and_its_return_is_noticed() {
    let mock = mock(1);
    let producer = producer(&options(&mock));
    mock.broker_down(1).unwrap();
    let report = send(&producer, "x").await;
    assert!(report.starts_with("Unavailable") && report.contains(&mock.bootstrap_servers()), "{report}");
    mock.broker_up(1).unwrap();
    assert_eq!(send(&producer, "x").await, "Delivered");
}

#[test]
fn tls_without_a_file_of_authorities_takes_those_of_the_system() {
    let tls = BackEndTls { verify: true, ..BackEndTls::default() };
    let cluster = Cluster::new(&Options { tls: Some(tls), ..options(&mock(1)) }).unwrap();
    assert!(cluster.config.get("ssl.ca.location").unwrap().starts_with("/etc/"));
}

#[tokio::test]
async fn a_batch_without_an_acknowledgement_goes_to_the_next_member() {
    let mock = mock(1);
    let (producer, is_batch) = (producer(&options(&mock)), |event: &Event<String>| matches!(event, Event::Batch(_)));
    send(&producer, "before the group").await;
    let mut first = consumer(&mock);
    wait_for(&mut first, |event| *event == Event::Assigned(1)).await;
    send(&producer, "a").await;
    assert_eq!(wait_for(&mut first, is_batch).await, Event::Batch(vec!["a".into()]));
    first.leave().await;

    let mut second = consumer(&mock);
    assert_eq!(wait_for(&mut second, is_batch).await, Event::Batch(vec!["a".into()]));
    second.acknowledge();
    second.leave().await;

    send(&producer, "b").await;
    let mut third = consumer(&mock);
    assert_eq!(wait_for(&mut third, is_batch).await, Event::Batch(vec!["b".into()]));
    third.leave().await;
}

#[tokio::test]
async fn a_group_whose_offset_has_run_out_reads_the_oldest_record_and_counts_the_gap() {
    let mock = mock(1);
    let producer = producer(&options(&mock));
    let mut first = consumer(&mock);
    wait_for(&mut first, |event| *event == Event::Assigned(1)).await;
    first.leave().await;
    // The mock keeps 5 MB of a partition.
    let value = "x".repeat(1_500);
    for _ in 0..40 {
        assert_eq!(producer.send(&[&*value; 100].map(message)).await, vec![DeliveryReport::Delivered; 100]);
    }
    let group = ConsumerGroupOptions { id: "g".into(), topics: vec!["t".into()], starts_at_end: true };
    let place = |it: &IncomingMessage<'_>, out: &mut Vec<String>| out.push(format!("{} {}", it.offset, it.missed));
    let mut second = Consumer::start(&Cluster::new(&options(&mock)).unwrap(), &group, place).unwrap();
    let Event::Batch(places) = wait_for(&mut second, |event| matches!(event, Event::Batch(_))).await else { panic!() };
    let (offset, missed) = places[0].split_once(' ').unwrap();
    assert!(offset == missed && offset != "0" && places[1..].iter().all(|it| it.ends_with(" 0")), "{places:?}");
    second.leave().await;
}

#[tokio::test]
async fn a_new_group_starts_at_the_end_also_if_its_first_commit_fails() {
    let mock = mock(1);
    let producer = producer(&options(&mock));
    send(&producer, "old").await;
    mock.request_errors(Request::OffsetCommit, &[RD_KAFKA_RESP_ERR_OFFSET_METADATA_TOO_LARGE]);
    let mut member = consumer(&mock);
    wait_for(&mut member, |event| *event == Event::Assigned(1)).await;
    // The member finds the end some time after its assignment.
    let event = loop {
        send(&producer, "new").await;
        if let Ok(event) = tokio::time::timeout(Duration::from_secs(1), member.next()).await {
            break event;
        }
    };
    assert!(matches!(&event, Some(Event::Batch(values)) if values[0] == "new"), "{event:?}");
    member.leave().await;
}

#[tokio::test]
async fn a_member_reports_that_its_group_refuses_it() {
    let mock = mock(1);
    mock.request_errors(Request::JoinGroup, &[RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED]);
    let mut member = consumer(&mock);
    let event = wait_for(&mut member, |event| matches!(event, Event::Refused(_))).await;
    assert!(format!("{event:?}").contains("Group authorization failed"), "{event:?}");
    member.leave().await;
}
