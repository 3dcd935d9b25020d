//! A stream of FlockMQ, used by MQTT 3.1.1.

use std::ops::Range;
use std::time::{Duration, Instant};

use super::{Readings, Stream, WINDOW};
use crate::Fallible;
use crate::durable::{Cluster, await_packets, open};
use crate::fleet::ClientSpec;
use crate::wire::{self, Packet, PublishTemplate, Version};

const SILENCE_LIMIT: Duration = Duration::from_secs(20);

pub(super) struct Ours;

impl Stream for Ours {
    fn create(cluster: &Cluster) -> Fallible<()> {
        cluster.nodes[0].control(&["streams", "create", "meters", "dev/#", "--max-bytes", "50GB"]).map(drop)
    }

    fn append(cluster: &Cluster, readings: Readings, numbers: Range<usize>) -> Fallible<()> {
        let (mut connection, mut payload) =
            (open(cluster.nodes[0].address(), &ClientSpec::clean("gateway".into()), None)?, Vec::new());
        for first in numbers.clone().step_by(WINDOW) {
            let window = first..numbers.end.min(first + WINDOW);
            for (id, number) in (1..).zip(window.clone()) {
                readings.payload(number, &mut payload);
                let topic = format!("dev/{}/data", readings.device(number));
                PublishTemplate::new(Version::V4, &topic, 1, false, &payload).write(&mut connection.out, id);
            }
            await_packets(&mut connection, window.len(), |packet| matches!(packet, Packet::Ack { .. }))?;
        }
        Ok(())
    }

    fn replay(cluster: &Cluster, device: Option<usize>, count: usize) -> Fallible<()> {
        let mut connection = open(cluster.nodes[0].address(), &ClientSpec::clean("reader".into()), None)?;
        let filter = device.map_or_else(String::new, |device| format!("/dev/{device}/#"));
        wire::subscribe(&mut connection.out, Version::V4, 1, &[&format!("$stream/meters@earliest{filter}")], 0);
        let (mut got, mut heard_at) = (0, Instant::now());
        while got < count {
            let before = got;
            connection.turn(|packet, _| got += usize::from(matches!(packet, Packet::Publish { .. })))?;
            if got > before {
                heard_at = Instant::now();
            } else if heard_at.elapsed() > SILENCE_LIMIT {
                return Err(format!("the replay has ended after {got} of {count} messages").into());
            }
        }
        Ok(())
    }
}
