//! Features on a real node in this process. They have nothing but its handle.

#[path = "../../../auth/tests/back_ends/process/ports.rs"]
mod ports;

use std::time::Duration;

use broker::{ClientNames, Event, EventKind, InvalidRewrite, Rewritable, Rewritten, Selector, SelectorScope};
use mqtt::{Epoch, Message, MessageRef, Properties, QoS};
use net::pipe::{ClientEnd, Closed};
use node::{FullQueuePolicy, Observer};
use platform::Clock;

use super::*;

fn with_node(feature: impl AsyncFnOnce(&Node)) {
    tls::install_provider();
    let root = tempfile::tempdir().expect("a directory");
    let file = format!(
        "node.name = handle{}@127.0.0.1\nnode.shards = 3\nmqtt.session_durability = quorum\nallow_anonymous = true\nacl_nomatch = allow\n\
         listener.tcp.only = {}/mqtt.sock\nlistener.tcp.only.max_connections = 2\n",
        ports::free_port() - cluster::port_of("handle"),
        root.path().display(),
    );
    for directory in ["etc", "data"] {
        std::fs::create_dir(root.path().join(directory)).expect("a directory");
    }
    std::fs::write(root.path().join("etc/emqx.conf"), file).expect("a file");
    let mut settings = config::load(root.path(), &Default::default()).unwrap_or_else(|problems| panic!("{problems}"));
    settings.management.listeners.clear();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    task::LocalSet::new().block_on(&runtime, async {
        let prepared = PreparedNode::new(&settings).await.expect("sockets and data");
        let (mut running, pending) = RunningNode::start(prepared, &settings).expect("threads");
        let (ready, no_stop) = (StartupReporter::without_output(), std::future::pending());
        assert_eq!(running.open(&settings, pending, &ready, no_stop).await, Ok(true));
        tokio::time::timeout(Duration::from_secs(60), feature(&running.node)).await.expect("no step hangs");
        running.stop().await;
    });
}

fn open(node: &Node) -> Result<ClientEnd, mqtt::Reason> {
    let (listener, _) = node.listeners().all_with_status().next().expect("a listener");
    let peer = ([127, 0, 0, 1], 7).into();
    let client = node::GatewayClient {
        peer,
        client_id: "",
        acts_as: None,
        version: "",
        is_authenticated: false,
        credential: None,
    };
    node.open_gateway_session(&listener, client)
}

/// Connects with MQTT 3.1.1 and a persistent session. The client id has one letter.
async fn connect(node: &Node, id: u8) -> ClientEnd {
    let client = open(node).expect("the listener has capacity");
    exchange(&client, &[b"\x10\x0d\0\x04MQTT\x04\0\0\0\0\x01", &[id][..]].concat(), b"\x20\x02\0\0").await;
    client
}

async fn exchange(client: &ClientEnd, request: &[u8], expected: &[u8]) {
    client.send(request).await.expect("the connection is open");
    let mut received = Vec::new();
    while received.len() < expected.len() {
        received.extend(client.receive().await.expect("the connection is open"));
    }
    assert_eq!(received, expected);
}

fn message(topic: &str, payload: &[u8]) -> Message {
    let (properties, qos, created) = (Properties::NONE, QoS::AtLeastOnce, Clock::epoch());
    MessageRef { topic, payload, properties, qos, retain: false, created, expiry: None, publisher: b"" }.to_message()
}

#[test]
fn every_shard_confirms_messages_for_a_replicated_session() {
    with_node(async |node| {
        let client = connect(node, b'c').await;
        exchange(&client, b"\x82\x06\0\x01\0\x01t\x01", b"\x90\x03\0\x01\x01").await;
        for n in 1..=3 {
            let receipt = node.publisher().publish(vec![message("t", &[n])], FullQueuePolicy::New).await;
            assert!(receipt.expect("the node has capacity").confirmed().await);
            exchange(&client, b"", &[0x32, 6, 0, 1, b't', 0, n, n]).await;
        }
        let published = node.query_all_shards(|view| view.shard.stats().messages_publish).await;
        assert!(published.len() == 3 && !published.contains(&0), "{published:?}");
    });
}

#[test]
fn sessions_without_a_socket_count_for_their_listener_and_end_with_a_drain() {
    with_node(async |node| {
        let clients = [connect(node, b'a').await, connect(node, b'b').await];
        assert_eq!(open(node).err(), Some(mqtt::Reason::ServerBusy));
        assert_eq!(node.query_all_shards(|view| view.gauges().connections).await.iter().sum::<u64>(), 2);
        for shard in 0..node.shard_count() {
            lifecycle::LifecycleDriver::drain_shard(node, shard).await;
        }
        for client in clients {
            assert_eq!(client.receive().await, Err(Closed));
        }
    });
}

/// Rewrites or refuses the topics `r`, `x` and `w`.
#[derive(Clone)]
struct Filter;

impl Observer for Filter {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Publishing], SelectorScope::Topics(["i", "r", "x", "w"].map(String::from).into()))
    }

    fn on_event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn rewrite(&self, original: Rewritable<'_>, _: ClientNames<'_>) -> Rewritten {
        match original {
            Rewritable::Topic("r") => Ok(Some("o".into())),
            Rewritable::Topic("w") => Ok(Some("#".into())),
            Rewritable::Topic("x") => Err(InvalidRewrite),
            _ => Ok(None),
        }
    }
}

#[test]
fn an_observer_decides_about_each_message_of_its_topics_also_in_a_burst() {
    let packets = |all: &[&[u8; 2]]| {
        all.iter().flat_map(|[topic, payload]| [0x30, 4, 0, 1, *topic, *payload]).collect::<Vec<u8>>()
    };
    with_node(async |node| {
        let (subscriber, publisher) = (connect(node, b's').await, connect(node, b'p').await);
        exchange(&subscriber, b"\x82\x06\0\x01\0\x01+\0", b"\x90\x03\0\x01\0").await;
        let filter = node.add_observer(Filter);
        filter.ask(|_| ()).await;
        exchange(&publisher, &packets(&[b"ip", b"xa", b"xb", b"ra", b"rb", b"wa", b"ux"]), b"").await;
        exchange(&subscriber, b"", &packets(&[b"ip", b"oa", b"ob", b"ux"])).await;
        drop(filter);
        node.query_all_shards(|_| ()).await;
        exchange(&publisher, &packets(&[b"xa"]), b"").await;
        exchange(&subscriber, b"", &packets(&[b"xa"])).await;
    });
}
