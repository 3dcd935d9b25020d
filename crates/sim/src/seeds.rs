//! The ranges of seeds, and their names. Each range selects another kind of run. Seeds from 0 on have their sessions in memory.

/// Default length of the chaos phase, in milliseconds of simulated time.
pub const CHAOS: u64 = 25_000;

/// First seed of the runs in which clients also use exclusive subscriptions.
pub const EXCLUSIVE: u64 = 1 << 32;
/// First seed of those runs with exclusive subscriptions that have evacuations.
pub const EVACUATIONS: u64 = EXCLUSIVE + (1 << 28);
/// First seed of the runs in which a host with sessions in memory dies for good.
pub const OPERATIONS: u64 = 3 << 32;
/// First seed of the runs of `quorum`.
pub const QUORUM: u64 = 1 << 34;
/// First seed of those runs of `quorum` whose only fault is the damage of stored messages.
pub const QUORUM_DAMAGE: u64 = QUORUM + (1 << 19);
/// First seed of those runs of `quorum` in which a client's messages arrive together, so that they make bursts.
pub const QUORUM_BURSTS: u64 = QUORUM + (1 << 20);
/// First seed of those runs of `quorum` that begin with operator stories.
pub const QUORUM_STORIES: u64 = QUORUM + (1 << 24);
/// First seed of those runs of `quorum` that have only routine, and no fault.
pub const QUORUM_ROUTINE: u64 = QUORUM + (1 << 26);
/// First seed of those runs of `quorum` in which two nodes may go on alone.
pub const QUORUM_PAIRS: u64 = QUORUM + (1 << 28);
/// First seed of those runs of `quorum` with broadcasts to many absent sessions, and a limit of the memory.
pub const QUORUM_CROWDS: u64 = QUORUM + (1 << 29);
/// First seed of those runs of `quorum` that take turns with one node, two that may go on alone, and three. They have no crowd.
pub const QUORUM_SMALL: u64 = QUORUM + (1 << 30);
/// Added to any seed of `quorum`, it gives a run of that kind with a sink and `at_least_once`.
pub const WITH_SINK: u64 = 1 << 32;
/// Added to a seed of `quorum` without stories, routine, crowds or a sink, it gives a run whose clients use streams and a declared queue.
pub const WITH_STREAMS: u64 = 1 << 27;
/// Added to any seed of `quorum`, it gives a run of that kind with one session group on up to nine hosts in racks.
pub const WITH_RACKS: u64 = 1 << 31;
/// Instead of [`WITH_RACKS`]: the same hosts with twelve groups from the start.
pub const DIVIDED: u64 = 1 << 33;
/// Instead of [`WITH_RACKS`]: the operator divides the one group in the middle of the faults.
pub const DIVIDING: u64 = DIVIDED + WITH_RACKS;
/// First seed of the runs of [`delivery`].
pub const DELIVERY: u64 = 1 << 35;

/// In ascending order.
pub const KINDS: [(&str, u64); 13] = [
    ("memory", 0),
    ("exclusive", EXCLUSIVE),
    ("evacuations", EVACUATIONS),
    ("dead-host", OPERATIONS),
    ("quorum", QUORUM),
    ("damage", QUORUM_DAMAGE),
    ("bursts", QUORUM_BURSTS),
    ("stories", QUORUM_STORIES),
    ("routine", QUORUM_ROUTINE),
    ("pairs", QUORUM_PAIRS),
    ("crowds", QUORUM_CROWDS),
    ("small", QUORUM_SMALL),
    ("pipeline", DELIVERY),
];
/// Each has the mask of its bits.
pub const ADDITIONS: [(&str, u64, u64); 5] = [
    ("sink", WITH_SINK, WITH_SINK),
    ("streams", WITH_STREAMS, WITH_STREAMS),
    ("racks", WITH_RACKS, DIVIDING),
    ("twelve", DIVIDED, DIVIDING),
    ("division", DIVIDING, DIVIDING),
];

/// Returns a name such as `pairs+sink:17`: the kind, its additions, and the number within the kind.
pub fn seed_name(seed: u64) -> String {
    let is_added = |(_, bits, mask): &(&str, u64, u64)| (QUORUM..DELIVERY).contains(&seed) && seed & mask == *bits;
    let added = ADDITIONS.into_iter().filter(is_added);
    let plain = seed - added.clone().map(|(_, bits, _)| bits).sum::<u64>();
    let (kind, first) = KINDS.into_iter().rfind(|(_, first)| *first <= plain).unwrap_or(KINDS[0]);
    format!("{kind}{}:{}", String::from_iter(added.map(|(name, ..)| format!("+{name}"))), plain - first)
}

/// Reads the name of a seed. A kind without a number is its first seed.
pub fn parse_seed(text: &str) -> Option<u64> {
    let (names, number) = text.split_once(':').unwrap_or((text, "0"));
    let mut names = names.split('+');
    let kind = names.next()?;
    let (_, first) = KINDS.into_iter().find(|(name, _)| *name == kind)?;
    names.try_fold(first.checked_add(number.parse().ok()?)?, |seed, wanted| {
        let (_, bits, mask) = ADDITIONS.into_iter().find(|(name, ..)| *name == wanted)?;
        ((QUORUM..DELIVERY).contains(&seed) && seed & mask == 0).then_some(seed + bits)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_a_name_and_a_number() {
        let named = [
            ("memory:7", 7),
            ("exclusive:31", 4_294_967_327),
            ("pairs:17", QUORUM_PAIRS + 17),
            ("small:421717", 18_254_032_725),
            ("crowds+sink+twelve:2", 30_601_641_986),
            ("quorum+division:1", QUORUM + DIVIDING + 1),
            ("pipeline:4294967296", DELIVERY + WITH_SINK),
        ];
        for (name, seed) in named {
            assert_eq!((parse_seed(name), &*seed_name(seed)), (Some(seed), name));
        }
        assert_eq!(parse_seed("small"), Some(QUORUM_SMALL));
        assert_eq!(["7", "pair:1", "pairs:", "memory+sink:1", "pairs+racks+twelve:1"].map(parse_seed), [None; 5]);
    }
}
