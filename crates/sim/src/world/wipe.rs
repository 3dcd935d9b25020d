//! The shards and the disk of a node that changes its cluster. [`control::wipe`] has the steps.

use std::io;
use std::time::Duration;

use cluster::WipeReason;
use control::{Control, Timer};

use super::{Event, Handle, Input, World};

impl control::wipe::Driver for Handle {
    async fn wipe_shards(&self) {
        for shard in 0..self.call(|world, _| world.shards).await {
            self.shard_input(shard, |shard, now, fx| shard.wipe(now, fx)).await;
            let delay = self.call(move |world, host| world.queue_time(host, shard, world.shards) - world.now).await;
            self.sleep(Duration::from_millis(delay)).await;
        }
    }

    async fn move_data_aside(&self, why: &WipeReason) -> io::Result<impl Future> {
        let why = why.clone();
        let sync_ms = self.call(move |world, host| world.delete_data(host, &why)).await;
        Ok(self.sleep(Duration::from_millis(sync_ms)))
    }

    async fn start_anew(&self) {
        self.control(Control::resume_after_wipe).await;
    }
}

impl World {
    /// Returns the milliseconds until the deletion is synced.
    fn delete_data(&mut self, host: usize, why: &WipeReason) -> u64 {
        self.disturb(format!("n{host} is wiped: {why:?}"));
        self.control(host, |control| {
            control.driver_mut().store.retained.wipe();
            control.forget_cluster();
        });
        for event in self.events.values_mut() {
            match &mut **event {
                Event::ToProcess { host: of, input: Input::Stored { records, .. }, .. } if *of == host => {
                    records.clear()
                }
                _ => {}
            }
        }
        let host = &mut self.hosts[host];
        host.disk.retained.clear();
        if !matches!(why, WipeReason::Join(_)) {
            host.disk.delayed = Default::default();
        }
        host.sync_ms.0
    }
}
