//! The replicas of a divided cluster come to rest: each group has its voters in as many racks as possible, the nodes of a rack have
//! nearly equal numbers, and all other nodes have deleted their journals.

use std::collections::{BTreeMap, BTreeSet};

use broker::replica::{SessionGroup, SessionGroups};
use consensus::Role;

use crate::violation::{Check, Verdict, require};
use crate::world::World;

/// The hosts that vote in each subgroup.
pub type Voters = BTreeMap<SessionGroup, Vec<usize>>;

pub fn voters(world: &World) -> Voters {
    let role = |host: usize, group| world.metrics(host, group).map(|it| it.group.role);
    let of = |group| {
        (0..world.hosts.len()).filter(|n| matches!(role(*n, group), Some(Role::Leader | Role::Voter))).collect()
    };
    SessionGroups::SUBGROUPS.iter().map(|group| (group, of(group))).collect()
}

/// The first host of the same rack. A node without a rack is a rack of its own.
pub fn rack_of(world: &World, host: usize) -> usize {
    let rack = |host: usize| world.hosts[host].replicated().and_then(|own| own.settings.rack);
    (0..host).find(|other| rack(host).is_some() && rack(*other) == rack(host)).unwrap_or(host)
}

pub fn rack_count(world: &World, hosts: impl Iterator<Item = usize>) -> usize {
    hosts.map(|host| rack_of(world, host)).collect::<BTreeSet<_>>().len()
}

/// To be called while all hosts are members.
pub fn is_reached(world: &World) -> Verdict {
    let (all, hosts) = (voters(world), 0..world.hosts.len());
    let (wanted, racks) = (hosts.len().min(3), rack_count(world, hosts.clone()).min(3));
    for (&group, voters) in &all {
        let is_spread = voters.len() == wanted && rack_count(world, voters.iter().copied()) == racks;
        require(is_spread, Check::Placement, || format!("group {group} has the voters {voters:?}"))?;
        for host in hosts.clone() {
            let report = world.metrics(host, group).unwrap_or_default().group;
            let is_guest = report.role == Role::Guest && world.hosts[host].disk.journals[group].is_empty();
            let rests = report.moves.is_empty() && report.learners.is_empty() && report.voters == report.wanted;
            require(rests && (is_guest || voters.contains(&host)), Check::Placement, || {
                format!("group {group} does not rest on n{host}: {report:?}")
            })?;
        }
    }
    let count = |host: usize| all.values().filter(|voters| voters.contains(&host)).count();
    let pairs = hosts.clone().flat_map(|a| (0..a).map(move |b| (a, b)));
    pairs.filter(|(a, b)| rack_of(world, *a) == rack_of(world, *b)).try_for_each(|(a, b)| {
        require(count(a).abs_diff(count(b)) <= 1, Check::Placement, || {
            format!("n{a} and n{b} have unequal shares of {all:?}")
        })
    })
}

pub fn has_rested(world: &World, before: &Voters) -> Verdict {
    let after = voters(world);
    require(after == *before, Check::Placement, || {
        format!("the replicas have moved without a cause from {before:?} to {after:?}")
    })
}
