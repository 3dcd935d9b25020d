//! Devices of two tenants with the same endpoint name.

use config::gateways::IdentityCheck;

use super::store::Cluster;
use super::*;

const TENANTS: [&str; 2] = ["$tenants/acme/", "$tenants/bolt/"];
const NAMES: [&str; 2] = ["$tenants/acme/d", "$tenants/bolt/d"];

fn start(cluster: &Cluster, home: u64) -> World {
    cluster.start(home, Lwm2m { check_identity: IdentityCheck::Off, ..Lwm2m::default() })
}

/// Makes the next messages those of a tenant's device, which has a key of its own.
fn act_for(world: &mut World, prefix: &'static str) {
    world.mountpoint = prefix;
    world.shake_hands(&prefix.replace(['$', '/'], ""));
}

#[test]
fn each_tenant_keeps_its_registration_and_its_observations_on_all_nodes() {
    let cluster = Cluster::default();
    let mut world = start(&cluster, 1);
    let tokens = TENANTS.map(|prefix| {
        act_for(&mut world, prefix);
        let request = world.request(POST, "rd?ep=d&lwm2m=1.0").with_payload(b"</3/0>");
        let [answer] = world.send(&request);
        assert_eq!(answer.option_texts(CoapOption::LocationPath).unwrap(), ["rd", "d"]);
        assert!(world.uplinks[0].0.starts_with("lwm2m/d/"));
        assert_eq!(world.reported("/data/ep"), ["d"]);
        world.observe("/3/0/9")
    });
    assert_eq!(world.names(), NAMES);
    let mut world = start(&cluster, 2);
    for (own, prefix) in TENANTS.into_iter().enumerate() {
        act_for(&mut world, prefix);
        assert_eq!(world.post("rd/d", ""), CHANGED);
        for (token, expected) in [(tokens[own], Acknowledgement), (tokens[1 - own], Reset)] {
            let notification = world.notification(Confirmable, token, 1);
            assert_eq!(world.ask(&notification).kind, expected);
        }
    }
    let request = world.request(DELETE, "rd/d");
    assert_eq!(world.ask(&request).code, DELETED);
    assert_eq!(world.names(), NAMES[..1]);
    assert_eq!(cluster.state().records.len(), 1);
}

#[test]
fn a_registration_does_not_follow_its_device_into_another_tenant() {
    let cluster = Cluster::default();
    let mut world = start(&cluster, 1);
    for prefix in TENANTS {
        world.shake_hands("d");
        world.mountpoint = prefix;
        assert_eq!(world.post("rd?ep=d&lwm2m=1.0", "</3/0>"), CREATED);
    }
    assert_eq!(world.names(), NAMES[1..]);
    assert_eq!(cluster.state().records.len(), 1);
    let mut world = start(&cluster, 2);
    world.shake_hands("d");
    assert_eq!(world.post("rd/d", ""), NOT_FOUND);
    assert!(world.names().is_empty() && cluster.state().records.is_empty());
}
