//! Gives a running node the settings and the ACL of its host.

use std::sync::Arc;

use broker::access::Access;

use super::World;

/// The slots of sessions that one step visits.
const SLOTS: u32 = 1_000;

impl World {
    pub fn apply_settings(&mut self, host: usize) {
        let Some((settings, (process, now))) = self.hosts[host].settings.clone().zip(self.process(host)) else {
            return;
        };
        process.replicated.driver.set_zones(&settings.zones);
        for shard in 0..process.workers.len() {
            process.shard_input(shard, now, |shard, now, fx| {
                shard.set_settings(settings.clone());
                let mut first = 0;
                while shard.update_zones_of_offline(first..first + SLOTS, now, fx) {
                    first += SLOTS;
                }
            });
        }
    }

    pub fn apply_acl(&mut self, host: usize) {
        let Some((rules, (process, now))) = self.hosts[host].acl.clone().zip(self.process(host)) else { return };
        for shard in 0..process.workers.len() {
            process.shard_input(shard, now, |shard, now, fx| {
                shard.set_access(Box::new(rules.clone()));
                while shard.recheck_subscriptions(now, fx) {}
            });
        }
        let own = &mut process.replicated;
        own.driver.set_read_rule_source(Arc::new(move |who| Access::read_rules(&rules, who)));
    }
}
