//! The control thread of a node: its turns, and its queues to the shards.

use control::{Control, ShardNotification};

use super::{Handle, Input, World};
use crate::control_io::ControlIo;
use crate::shard_io::ShardMessage;

impl World {
    /// Gives an input to the control machine of a node, if that runs.
    pub fn control<T>(&mut self, host: usize, input: impl FnOnce(&mut Control<ControlIo>) -> T) -> Option<T> {
        self.process(host).map(|(process, now)| process.control_input(now, input))
    }

    /// Sends the notifications of a shard to control.
    pub(super) fn tell_control(&mut self, host: usize, shard: usize, notes: Vec<ShardNotification>) {
        let at = self.queue_time(host, shard, self.shards);
        self.call_at(at, host, None, move |world, host| {
            for note in notes {
                world.log(|| format!("n{host}.{shard}: {note:?}"));
                world.control(host, |control| control.handle_shard_notification(shard, note));
            }
        });
    }

    /// Gives the control machine a turn if one is due, and executes its effects. Returns true if it was due.
    pub(super) fn control_turn(&mut self, host: usize) -> bool {
        let Some((process, now)) = self.process(host).filter(|(process, now)| process.control_turn_at <= now.at) else {
            return false;
        };
        if process.tasks.handle.life().has_control_ended.get() {
            process.control_turn_at = now.at + 1_000;
            return false;
        }
        let turn = process.control_input(now, Control::expire);
        let (control, handle) = (&mut process.control, &process.tasks.handle);
        if turn.events.iter().any(|event| matches!(event, cluster::Event::Identity)) {
            control.driver_mut().id = control.node.identity().id;
        }
        if let Some(why) = control.finish_turn(&turn) {
            handle.spawn(control::wipe::run(handle.clone(), why));
        }
        process.control_turn_at = control.wake_at();
        let io = control.driver_mut();
        let (output, effects) = (std::mem::take(&mut io.output), std::mem::take(&mut io.effects));
        turn.events.iter().for_each(|event| self.log(|| format!("n{host}: {event:?}")));
        output.into_iter().for_each(|(link, bytes)| self.write(link.0, host, bytes));
        effects.into_iter().for_each(|effect| effect(self, host));
        true
    }

    /// Sends a message from another thread of a node to a shard. Control has the number after the last shard.
    pub fn tell_shard(&mut self, host: usize, from: usize, shard: usize, message: ShardMessage) {
        let at = self.queue_time(host, from, shard);
        self.push_input(at, host, Input::Shard(shard, message));
    }

    pub fn tell_shards(&mut self, host: usize, message: impl Fn() -> ShardMessage) {
        (0..self.shards).for_each(|shard| self.tell_shard(host, self.shards, shard, message()));
    }
}

impl Handle {
    /// Gives an input to the control machine.
    pub async fn control<T: 'static>(&self, input: impl FnOnce(&mut Control<ControlIo>) -> T + 'static) -> T {
        self.call(|world, host| world.control(host, input)).await.expect("a call runs only in its process")
    }
}
