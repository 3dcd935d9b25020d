//! The phases of a run for the devices of one thread: subscribe, send messages, and collect the queues.

mod device;
mod member_list;

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};

use mio::Events;

use super::ledger::Totals;
use crate::Fallible;
use crate::connections::{Connections, Target};
use crate::histogram::Histogram;
use crate::stream::Layers;
use crate::wire::Version;
use device::Device;
use member_list::MemberList;

/// Devices that connect at a time, except after a disconnect.
const BATCH: usize = 500;
/// So many devices get half of all messages. They have several in flight, which could be reordered.
const BUSY: usize = 20;
const TURN: Duration = Duration::from_millis(5);
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// The size of a load.
#[derive(Clone)]
pub(crate) struct Plan {
    /// The start of client ids and topics. No session may have it yet.
    pub prefix: String,
    pub connected: usize,
    /// Further devices, which are connected only at the start and at the end.
    pub absent: usize,
    /// Messages a second of all devices.
    pub rate: usize,
    /// Limit for each wait.
    pub patience: Duration,
}

pub(super) struct Devices {
    plan: Plan,
    connections: Connections,
    events: Events,
    member_list: MemberList,
    /// Messages that were due so far. It chooses the next receiver.
    ticks: usize,
}

impl Devices {
    pub fn new(plan: Plan, version: Version, addresses: Vec<SocketAddr>) -> Fallible<Devices> {
        let names = (0..plan.connected + plan.absent).map(|n| format!("{}-{}-{n}", plan.prefix, version as u8));
        let member_list = MemberList::new(names.map(Device::new).collect(), plan.connected, 0..addresses.len());
        // One address has too few ports for 100,000 connections in a row.
        let is_local = addresses.iter().all(|address| address.ip() == Ipv4Addr::LOCALHOST);
        let sources = (2..200).filter(|_| is_local).map(|n| Ipv4Addr::new(127, 0, 0, n).into()).collect();
        let connections = Connections::new(Target { addresses, version, layers: Layers::default(), sources })?;
        Ok(Devices { plan, connections, events: Events::with_capacity(1024), member_list, ticks: 0 })
    }

    /// Sends new connections to the addresses with these indices.
    pub fn direct(&mut self, addresses: Range<usize>) {
        self.member_list.addresses = addresses;
    }

    /// Creates all sessions.
    pub fn enrol(&mut self) -> Fallible<()> {
        for batch in batches(self.residents()) {
            self.connect(batch)?;
        }
        self.await_routes(self.residents())?;
        self.with_absent(Devices::await_routes)
    }

    /// Publishes at the rate of the plan. A message is left out if its publisher cannot send it.
    pub fn publish_until(&mut self, is_over: impl Fn() -> bool) -> Fallible<()> {
        let (begun, first) = (Instant::now(), self.ticks);
        let gap = Duration::from_secs(1) / u32::try_from(self.plan.rate.max(1))?;
        while !is_over() {
            while self.ticks - first < (begun.elapsed().as_secs_f64() * self.plan.rate as f64) as usize {
                let among = [self.member_list.devices.len(), BUSY.min(self.plan.connected)][self.ticks % 2];
                self.member_list.publish(&mut self.connections, self.ticks / 2 % among);
                self.ticks += 1;
            }
            self.turn(gap.min(4 * TURN))?;
        }
        Ok(())
    }

    /// Sends so many messages to each absent device.
    pub fn fill(&mut self, messages: usize) -> Fallible<()> {
        for receiver in self.absent().cycle().take(messages * self.plan.absent) {
            while !self.member_list.publish(&mut self.connections, receiver) {
                self.await_acknowledgements()?;
            }
        }
        self.await_acknowledgements()
    }

    /// Waits until each device that is not absent has a connection that answers.
    pub fn settle(&mut self) -> Fallible<()> {
        self.residents().for_each(|index| self.member_list.ping(&mut self.connections, index));
        self.require(self.residents(), "is not connected", Device::is_settled)
    }

    /// Lets all devices take their messages. All waits for missing ones share one limit.
    pub fn collect(&mut self) -> Fallible<()> {
        self.settle()?;
        self.await_acknowledgements()?;
        let mut patience = self.plan.patience;
        let mut take = |devices: &mut Devices, batch| {
            if devices.wait(batch, patience, |device| device.ledger.missing == 0)?.is_some() {
                patience = PROBE_INTERVAL;
            }
            Ok(())
        };
        take(self, self.residents())?;
        self.with_absent(take)
    }

    /// Adds to the totals, and names the first devices with faults.
    pub fn count(&self, totals: &mut Totals) {
        let all = &self.member_list.devices;
        all.iter().for_each(|device| device.count(totals));
        for (device, fault) in all.iter().filter_map(|device| Some((device, device.ledger.fault()?))).take(5) {
            eprintln!("{}, after {} reconnects: {fault}", device.name, device.counts.reconnects);
        }
    }

    /// Returns the times from PUBLISH to delivery since the last call.
    pub fn take_latency(&mut self) -> Histogram {
        std::mem::take(&mut self.member_list.latency)
    }

    fn residents(&self) -> Range<usize> {
        0..self.plan.connected
    }

    fn absent(&self) -> Range<usize> {
        self.plan.connected..self.member_list.devices.len()
    }

    /// Connects each batch of absent devices for the time of a step.
    fn with_absent(&mut self, mut step: impl FnMut(&mut Devices, Range<usize>) -> Fallible<()>) -> Fallible<()> {
        for batch in batches(self.absent()) {
            self.connect(batch.clone())?;
            step(self, batch.clone())?;
            self.require(batch.clone(), "is not connected", Device::is_settled)?;
            batch.for_each(|index| self.member_list.leave(&mut self.connections, index));
            self.turn(Duration::ZERO)?;
        }
        Ok(())
    }

    fn connect(&mut self, batch: Range<usize>) -> Fallible<()> {
        batch.clone().for_each(|index| self.member_list.arrive(index));
        self.require(batch, "cannot connect and subscribe", Device::is_settled)
    }

    /// A SUBACK does not wait until other nodes know the subscription, so probes find that out.
    fn await_routes(&mut self, batch: Range<usize>) -> Fallible<()> {
        let begun = Instant::now();
        while begun.elapsed() < self.plan.patience {
            batch.clone().for_each(|index| self.member_list.probe(&mut self.connections, index));
            if self.wait(batch.clone(), PROBE_INTERVAL, |device| device.is_reachable)?.is_none() {
                return Ok(());
            }
        }
        Err("a new subscription gets no messages".into())
    }

    fn await_acknowledgements(&mut self) -> Fallible<()> {
        self.require(self.residents(), "gets no PUBACK", |device| {
            device.is_settled() && device.unacknowledged.is_empty()
        })
    }

    fn require(&mut self, batch: Range<usize>, fault: &str, is_done: fn(&Device) -> bool) -> Fallible<()> {
        let Some(index) = self.wait(batch, self.plan.patience, is_done)? else { return Ok(()) };
        Err(format!("{} {fault} after {:?}", self.member_list.devices[index].name, self.plan.patience).into())
    }

    /// Waits until each device has been done. After the limit it returns the first that has not.
    fn wait(&mut self, batch: Range<usize>, limit: Duration, is_done: fn(&Device) -> bool) -> Fallible<Option<usize>> {
        let begun = Instant::now();
        for index in batch {
            while !is_done(&self.member_list.devices[index]) {
                if begun.elapsed() > limit {
                    return Ok(Some(index));
                }
                self.turn(TURN)?;
                self.member_list.check_answer(&mut self.connections, index);
            }
        }
        Ok(None)
    }

    fn turn(&mut self, wait: Duration) -> Fallible<()> {
        self.member_list.dial_due(&mut self.connections)?;
        self.connections.turn(&mut self.events, wait, &mut self.member_list)?;
        Ok(())
    }
}

fn batches(all: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    all.clone().step_by(BATCH).map(move |first| first..all.end.min(first + BATCH))
}
