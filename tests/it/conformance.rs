//! Tests of the normative statements of MQTT, byte by byte, with publisher and subscriber on one node and on two of three nodes.
//! The tags before a scenario name the statements that it covers; `docs/dev/conformance.md` is generated from them.

mod connect;
mod publish;
mod shared;
mod subscribe;
mod websocket;

use std::time::Instant;

use crate::node::{Node, cluster, cluster_with, sessions_of_4_4};
use crate::wire::Wire;

/// The nodes to which the two sides of a scenario connect.
struct Places<'a> {
    publisher: &'a Node,
    subscriber: &'a Node,
    is_in_memory: bool,
}

impl Places<'_> {
    fn p3(&self, id: &str) -> Wire {
        Wire::v3(self.publisher.mqtt(), id)
    }
    fn p5(&self, id: &str) -> Wire {
        Wire::v5(self.publisher.mqtt(), id)
    }
    fn s3(&self, id: &str) -> Wire {
        Wire::v3(self.subscriber.mqtt(), id)
    }
    fn s5(&self, id: &str) -> Wire {
        Wire::v5(self.subscriber.mqtt(), id)
    }
    /// Waits until the publisher's node has the route to the subscriber's node.
    fn known(&self, filter: &str) {
        if self.publisher.name != self.subscriber.name {
            self.publisher.routes(filter, self.subscriber);
        }
    }
}

type Scenario = fn(&Places);

const ALL: [(&str, Scenario); 21] = [
    ("sessions", connect::a_session_continues_or_starts_clean),
    ("wills", connect::a_will_is_published_unless_the_client_sends_disconnect),
    ("properties of wills", connect::the_properties_of_a_will_arrive_in_their_order),
    ("take-over", connect::a_second_connection_of_a_client_id_ends_the_first),
    ("connack", connect::the_first_packet_is_a_connack_and_a_refusal_is_the_last),
    ("one connack", connect::a_second_connect_gets_no_second_connack),
    ("client ids", connect::client_ids_of_23_characters_are_accepted),
    ("chosen client ids", connect::a_client_without_a_client_id_gets_a_unique_one),
    ("retained", publish::retained_messages_are_kept_replaced_and_removed),
    ("owner of retained", publish::a_retained_message_outlives_the_session_that_published_it),
    ("dup", publish::the_dup_flag_is_set_only_on_retransmissions),
    ("overlaps", publish::each_overlapping_subscription_gets_a_copy),
    ("sizes", publish::a_message_that_is_too_large_for_a_client_is_dropped),
    ("filters", subscribe::filters_match_and_dollar_topics_stay_apart),
    ("unsubscribing", subscribe::no_new_message_arrives_after_unsuback),
    ("begun", subscribe::exchanges_begun_before_unsubscribe_are_completed_after_it),
    ("subscribing", subscribe::one_subscribe_with_many_filters_makes_many_subscriptions),
    ("in order", subscribe::packets_sent_without_waiting_are_answered_in_order),
    ("replaced", subscribe::no_message_is_lost_while_a_subscription_is_replaced),
    ("shared", shared::a_member_of_a_group_gets_no_more_than_the_qos_it_was_granted),
    ("shared and begun", shared::a_message_of_qos_2_stays_with_the_member_that_has_received_it),
];

fn run(places: &Places) {
    for (name, scenario) in ALL {
        let from = Instant::now();
        scenario(places);
        eprintln!("{name}: {:?}", from.elapsed());
    }
}

/// All scenarios use TCP. [MQTT-4.2-1], [MQTT-7.1.1-1] (3.1.1)
#[test]
fn statements_hold_on_one_node() {
    let mut node = Node::new();
    node.start();
    run(&Places { publisher: &node, subscriber: &node, is_in_memory: false });
}

#[test]
fn statements_hold_across_nodes() {
    let nodes = cluster(3);
    run(&Places { publisher: &nodes[0], subscriber: &nodes[2], is_in_memory: false });
}

#[test]
fn statements_hold_with_sessions_in_memory() {
    for count in [1, 3] {
        let nodes = cluster_with(count, sessions_of_4_4);
        run(&Places { publisher: &nodes[0], subscriber: &nodes[count - 1], is_in_memory: true });
    }
}
