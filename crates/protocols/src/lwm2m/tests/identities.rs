//! The comparison of endpoint names with DTLS credentials.

use config::gateways::IdentityCheck::{Off, On, Warn};

use super::store::Cluster;
use super::*;

#[test]
fn the_setting_decides_about_a_mismatch() {
    for (check_identity, code, alarms) in [(On, BAD_REQUEST, 0), (Warn, CREATED, 1), (Off, CREATED, 0)] {
        let cluster = Cluster::default();
        let mut world = cluster.start(1, Lwm2m { check_identity, ..Lwm2m::default() });
        world.shake_hands("b");
        assert_eq!([world.post("rd?ep=b&lwm2m=1", ""), world.post("rd?ep=a&lwm2m=1", "")], [CREATED, code]);
        assert_eq!(cluster.state().mismatches, vec!["b as a"; alarms]);
    }
}

#[test]
fn a_credential_without_a_name_matches_none() {
    let mut world = World::new(Lwm2m::default());
    world.shake_hands("");
    assert_eq!(world.post("rd?ep=a&lwm2m=1", ""), BAD_REQUEST);
    world.shake_hands("a");
    world.fx.identities.clear();
    assert_eq!(world.post("rd?ep=a&lwm2m=1", ""), BAD_REQUEST);
}

#[test]
fn a_device_without_a_credential_cannot_take_the_name_of_one_with_a_key_on_any_node() {
    let (cluster, settings) = (Cluster::default(), || Lwm2m { check_identity: On, ..Lwm2m::default() });
    let mut first = cluster.start(1, settings());
    let plain = first.peer;
    first.shake_hands("a");
    first.post("rd?ep=a&lwm2m=1", "");
    for mut world in [first, cluster.start(2, settings())] {
        for association in [None, 9.try_into().ok()] {
            world.peer = Peer { association, ..plain };
            assert_eq!([world.post("rd?ep=a&lwm2m=1", ""), world.post("rd/a", "")], [FORBIDDEN; 2]);
        }
        assert_eq!(world.post("rd?ep=b&lwm2m=1", ""), CREATED);
    }
}

#[test]
fn a_stored_mismatch_is_not_restored_once_the_check_is_on() {
    let cluster = Cluster::default();
    let mut world = cluster.start(1, Lwm2m { check_identity: Off, ..Lwm2m::default() });
    world.shake_hands("b");
    world.post("rd?ep=a&lwm2m=1", "");
    let mut world = cluster.start(1, Lwm2m { check_identity: On, ..Lwm2m::default() });
    world.restore(&cluster);
    world.shake_hands("b");
    assert_eq!((world.post("rd/a", ""), world.fx.open.len()), (BAD_REQUEST, 0));
}
