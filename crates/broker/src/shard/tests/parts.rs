//! The parts of a shard work without one.

use std::sync::Arc;

use crate::{Directory, DropReason, Drops, ImportedSession};
use config::Zone;
use model::access::{AllowAll, Operation, Verdict};
use model::routing::routes::Interest;
use model::{Destination, Settings, Stats};
use mqtt::{Epoch, Now, QoS};

use super::harness::Driver;
use crate::permissions::Permissions;
use crate::routing::subscriptions::Subscriptions;
use crate::shard::access::AclCheck;
use crate::shard::events::{PublishSource, Reporter};

fn no_subscriptions() -> Subscriptions {
    Subscriptions::new(Destination::shard(0), 1, 2, 3, (&Settings::default()).into())
}

/// Returns a directory with one absent client, and its slot.
fn one_client() -> (Directory, u32) {
    let session = ImportedSession {
        has_known_login: Default::default(),
        client_id: "device".into(),
        username: Default::default(),
        listener: "mqtt:tcp:z".into(),
        zone: Default::default(),
        mountpoint: Default::default(),
        expiry_secs: Default::default(),
        subscriptions: Default::default(),
        inflight: Default::default(),
        queued: Default::default(),
        awaiting_rel: Default::default(),
    };
    let mut clients = Directory::new(1);
    let slot = clients.add(session.to_client(Arc::new(Zone::default()), Epoch(1)));
    (clients, slot)
}

#[test]
fn a_reporter_counts_a_drop_for_the_node_and_names_its_client() {
    let ((mut clients, slot), mut stats, mut drops) = (one_client(), Stats::default(), Drops::default());
    let (subscriptions, source) = (&no_subscriptions(), &PublishSource::default());
    let mut reporter = Reporter { clients: &mut clients, subscriptions, stats: &mut stats, drops: &mut drops, source };
    reporter.record_drops(Some(slot), 3, DropReason::QueueFull, &mut Driver::new(0, Interest::new(1)));
    assert_eq!((stats.delivery_dropped, stats.delivery_dropped_queue_full), (3, 3));
    let tallies = Vec::from_iter(drops.iter().map(|(reason, tally)| (reason, tally.top_clients())));
    assert_eq!(tallies, [(DropReason::QueueFull, vec![("device", 3)])]);
}

#[test]
fn an_acl_check_bars_the_topics_of_tenants_whatever_the_rules_allow() {
    let ((mut clients, slot), mut permissions) =
        (one_client(), Permissions::new(Box::new(AllowAll), &Settings::default()));
    let (subscriptions, settings, stats) = (&no_subscriptions(), &Settings::default(), &mut Stats::default());
    let mut check = AclCheck { clients: &mut clients, permissions: &mut permissions, subscriptions, settings, stats };
    let publish = Operation::Publish { qos: QoS::AtMostOnce, retain: false };
    let verdicts = ["own/topic", "$tenants/acme/topic"].map(|topic| check.may_publish(slot, publish, topic, Now(1)));
    assert_eq!(verdicts, [Verdict::Allow, Verdict::Deny]);
}
