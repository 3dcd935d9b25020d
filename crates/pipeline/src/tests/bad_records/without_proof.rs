//! Receivers whose probes show only that they answer, and blocked records, for which no probe counts.

use super::{DEAD_LETTER_MS, HEALTHY_MS, Kind, ORDERS, State, World};

#[test]
fn an_outage_that_passes_its_probes_makes_no_dead_letter_and_few_attempts() {
    for (state, keys) in [(State::Deceptive, 2), (State::Deceptive, 37), (State::Sluggish, 1), (State::Sluggish, 3)] {
        for order in ORDERS {
            let mut world = World::unprobed(order, 8);
            for second in 0..600 {
                world.state = if (5..590).contains(&second) { state } else { State::Healthy };
                (0..keys).for_each(|key| world.push(key, Kind::Good));
                world.run(1_000);
            }
            world.run(60_000);
            world.check(0, 600_000);
            assert!(world.machine.stats.retried < 4_000, "{}", world.machine.stats.retried);
        }
    }
}

#[test]
fn bad_records_from_one_device_or_from_each_end_in_time() {
    let (bad, good) = (|count| vec![Kind::Refused; count], |count| vec![Kind::Good; count]);
    let cases = [(1, 1, 0), (1, 500, 0), (3, 1, 0), (3, 1, 20), (3, 40, 1), (1_000, 1, 0), (1_000, 1, 5)];
    for (order, (keys, refused, later)) in ORDERS.into_iter().flat_map(|order| cases.map(|it| (order, it))) {
        let mut world = World::unprobed(order, 8);
        for kind in [bad(refused), good(later)].concat() {
            (0..keys).for_each(|key| world.push(key, kind));
        }
        world.run(60_000);
        world.check(DEAD_LETTER_MS, 0);
    }
}

#[test]
fn a_blocked_or_hanging_record_gives_way_to_the_next_one_of_its_key() {
    let cases = [(Kind::Forbidden, 1, 1), (Kind::Forbidden, 1, 10), (Kind::Forbidden, 3, 1), (Kind::Hanging, 1, 1)];
    for (order, (kind, keys, count)) in ORDERS.into_iter().flat_map(|order| cases.map(|it| (order, it))) {
        let mut world = World::unprobed(order, 1);
        for kind in [vec![kind; count], vec![Kind::Good; 10]].concat() {
            (0..keys).for_each(|key| world.push(key, kind));
        }
        world.run(120_000);
        // Three blocked keys are an outage, in which one lane makes an attempt every 5 s.
        world.check(if keys == 1 { DEAD_LETTER_MS } else { 2 * DEAD_LETTER_MS }, 0);
    }
}

#[test]
fn one_good_record_is_enough_against_devices_that_send_only_bad_ones() {
    for order in ORDERS {
        let mut world = World::unprobed(order, 8);
        for second in 0..300 {
            (0..3).for_each(|key| world.push(key, Kind::Refused));
            if second == 10 {
                world.push(9, Kind::Good);
            }
            world.run(1_000);
        }
        world.run(60_000);
        world.check(DEAD_LETTER_MS, HEALTHY_MS);
    }
}

#[test]
fn five_of_37_devices_delay_no_other_and_lose_no_record_in_an_outage() {
    for order in ORDERS {
        let mut world = World::unprobed(order, 8);
        for second in 0..200 {
            world.state = if (100..160).contains(&second) { State::Deceptive } else { State::Healthy };
            (0..37).for_each(|key| world.push(key, if key % 8 == 0 { Kind::Refused } else { Kind::Good }));
            world.run(1_000);
        }
        world.run(60_000);
        world.check(100_000, 70_000);
        world.fates.retain(|fate| fate.created < 70_000);
        world.check(DEAD_LETTER_MS, HEALTHY_MS);
    }
}
