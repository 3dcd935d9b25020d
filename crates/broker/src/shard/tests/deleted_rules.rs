//! A rule of the ACL is deleted while a packet is checked.

use std::cell::Cell;

use model::access::{Access, AclSubject, Operation, Verdict};
use mqtt::{Now, Packet, Version};

use super::harness::{Harness, V5};

/// A rule that denies, in front of a back end. Another thread deletes it after so many reads.
struct Vanishing(Cell<u32>);

impl Vanishing {
    fn has_rule(&self) -> bool {
        self.0.replace(self.0.get().saturating_sub(1)) > 0
    }
}

impl Access for Vanishing {
    fn check_permission(&self, _: &AclSubject<'_>, _: Operation, _: &str) -> Verdict {
        if self.has_rule() { Verdict::Deny } else { Verdict::Allow }
    }

    fn verdict_for_all_topics(&self, _: &AclSubject<'_>, _: Operation) -> Option<Verdict> {
        None
    }

    fn version(&self) -> u32 {
        1
    }

    fn needs_back_end(&self, _: &AclSubject<'_>, _: Operation, _: &str) -> bool {
        !self.has_rule()
    }
}

#[test]
fn a_packet_whose_rule_is_deleted_gets_the_verdict_of_that_rule_or_of_the_back_end() {
    const PUBLISH: &[u8] = b"\x30\x04\0\x01t\0";
    let frame = mqtt::frame_for_version(Version::V5, PUBLISH, 100).unwrap().unwrap();
    let packet = Packet::decode_from_client(Version::V5, &frame).unwrap();
    for reads in 0..6 {
        let mut harness = Harness::new(1, 1);
        harness.zone.enable_acl = true;
        let client = harness.connect(0, "c", V5);
        let shard = &mut harness.machines[0].shard;
        shard.set_access(Box::new(Vanishing(reads.into())));
        if shard.acl().missing_verdicts(client.conn, &packet, Now(0)).is_empty() {
            harness.send(client, PUBLISH);
            assert_eq!(harness.machines[0].shard.stats().client_acl_deny, 1, "{reads}");
        }
    }
}
