//! One table of cases for each kind of sink: a bad record, an outage, a gradual recovery, a throttle and a quota (decisions/rules.md#bad-records).

use super::{DEAD_LETTER_MS, HEALTHY_MS, Kind, ORDERS, State, World};
use crate::{KeyOrdering, Outcome};

/// A web server, sinks with a probe that only answers, a database whose probe writes, and a bridge.
fn each_sink(window: Option<u64>) -> impl Iterator<Item = World> {
    use KeyOrdering::{ByKey, ByLane};
    let kinds = [
        (ByKey, 8, Outcome::Skipped, Outcome::Failed as fn(String) -> Outcome),
        (ByLane, 8, Outcome::Skipped, Outcome::Failed),
        (ByLane, 8, Outcome::Skipped, Outcome::Blocked),
        (ByLane, 8, Outcome::Delivered, Outcome::Failed),
        (ByLane, 1, Outcome::Skipped, Outcome::Failed),
    ];
    kinds.into_iter().enumerate().map(move |(at, (order, lanes, probe, refusal))| {
        println!("sink {at}");
        World { probe, refusal, ..World::with(order, lanes, window, None) }
    })
}

fn each_sink_with<T: Copy + std::fmt::Debug>(cases: &[T]) -> impl Iterator<Item = (World, T)> {
    cases.iter().inspect(|case| println!("{case:?}")).flat_map(|case| each_sink(None).map(|world| (world, *case)))
}

#[test]
fn a_bad_record_holds_up_its_own_key_for_half_a_minute() {
    // The keys, and the bad and the good records of each.
    for (mut world, (keys, bad, good)) in each_sink_with(&[(1, 1, 1), (1, 500, 1), (3, 1, 20), (3, 40, 1), (8, 1, 5)]) {
        for kind in [vec![Kind::Refused; bad], vec![Kind::Good; good]].concat() {
            (0..keys).for_each(|key| world.push(key, kind));
        }
        world.run(120_000);
        world.check(DEAD_LETTER_MS, 0);
    }
}

#[test]
fn one_delivery_for_each_failing_key_is_proof_whenever_it_comes() {
    for (jitter_ms, gap_ms) in
        [0, 5, 40, 300].into_iter().flat_map(|jitter| [0, 1, 20, 300, 3000].map(|gap| (jitter, gap)))
    {
        for wait_ms in (27_000..60_000).step_by(337) {
            let mut world = World { jitter_ms, ..World::unprobed(KeyOrdering::ByKey, 8) };
            (0..10).for_each(|at| world.push(at / 5, Kind::Refused));
            world.run(wait_ms);
            for _ in 0..2 {
                world.push(2, Kind::Good);
                world.run(gap_ms);
            }
            world.run(40_000);
            assert!(world.rejected() > 0, "{jitter_ms} {gap_ms} {wait_ms}");
        }
    }
}

#[test]
fn devices_that_greet_with_a_bad_record_get_their_readings_through() {
    for (mut world, keys) in each_sink_with(&[1, 3, 200]) {
        for second in 0..90 {
            (0..keys).for_each(|key| world.push(key, if second == 0 { Kind::Refused } else { Kind::Good }));
            world.run(1_000);
        }
        world.run(60_000);
        world.check(DEAD_LETTER_MS, 0);
    }
}

#[test]
fn a_gateway_with_many_bad_records_builds_no_backlog() {
    // Every second record is bad, every tenth, or five of six.
    for (mut world, (period, bad)) in each_sink_with(&[(2, 1), (10, 1), (6, 5)]) {
        for step in 0..3_000 {
            world.push(1, if step % period < bad { Kind::Refused } else { Kind::Good });
            world.run(100);
        }
        world.run(10_000);
        world.check(DEAD_LETTER_MS, 0);
        world.fates.retain(|fate| fate.created > 40_000);
        world.check(3 * HEALTHY_MS, 0);
    }
}

#[test]
fn bad_records_wait_while_nothing_passes_and_end_beside_good_ones() {
    for (mut world, (keys, each)) in each_sink_with(&[(1, 2), (1, 500), (3, 1), (1_000, 1)]) {
        (0..keys * each).for_each(|at| world.push(at % keys, Kind::Refused));
        world.run(600_000);
        assert_eq!(world.rejected(), 0);
        world.run_beside_another_key();
        world.check(600_000 + DEAD_LETTER_MS, 6 * HEALTHY_MS);
    }
}

#[test]
fn an_outage_with_few_records_makes_no_dead_letter() {
    for (mut world, (keys, each)) in each_sink_with(&[(1, 1), (1, 500), (3, 1), (1_000, 3)]) {
        // A database whose test write passes has no outage for a single record.
        world.probe = if keys * each == 1 { Outcome::Skipped } else { world.probe };
        (world.state, world.overtaken_max) = (State::Deceptive, 500);
        (0..keys * each).for_each(|at| world.push(at % keys, Kind::Good));
        world.run(600_000);
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, 620_000);
    }
}

#[test]
fn an_outage_that_passes_its_probes_makes_no_dead_letter_and_few_attempts() {
    let cases = [
        (State::Deceptive, 1),
        (State::Deceptive, 2),
        (State::Deceptive, 37),
        (State::Sluggish, 1),
        (State::Sluggish, 3),
    ];
    for (mut world, (state, keys)) in each_sink_with(&cases) {
        world.overtaken_max = 4;
        for second in 0..600 {
            world.state = if (5..590).contains(&second) { state } else { State::Healthy };
            (0..keys).for_each(|key| world.push(key, Kind::Good));
            world.run(1_000);
        }
        world.run(60_000);
        world.check(0, 600_000);
        assert!(world.sent < 6_000 + 600 * keys, "{}", world.sent);
    }
}

#[test]
fn an_outage_that_fills_the_window_makes_no_dead_letter() {
    for mut world in each_sink(Some(100_000)) {
        (world.state, world.overtaken_max) = (State::Deceptive, 300);
        for _ in 0..600 {
            (0..5).for_each(|_| world.push(1, Kind::Good));
            world.run(1_000);
        }
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, u64::MAX);
    }
}

#[test]
fn a_gradual_recovery_makes_no_dead_letter() {
    for keys in [1, 2, 3, 12, 200, u64::MAX] {
        let paces = Vec::from_iter([100, 700, 3_000].into_iter().flat_map(|ms| [0, 17, 60].map(|it| (keys, ms, it))));
        for (mut world, (_, step_ms, outage_steps)) in each_sink_with(&paces) {
            // The test write of a recovering database fails as often as the records do.
            (world.probe, world.overtaken_max) = (Outcome::Skipped, usize::MAX);
            for step in 0..=outage_steps + 100_u64 {
                world.state = State::Recovering(step.saturating_sub(outage_steps));
                (0..3).for_each(|at| world.push((3 * step + at) % keys, Kind::Good));
                world.run(step_ms);
            }
            world.run(60_000);
            world.check(0, u64::MAX);
        }
    }
}

#[test]
fn servers_that_return_one_by_one_behind_a_load_balancer_make_no_dead_letter() {
    for (mut world, (keys, servers)) in each_sink_with(&[(1, 2), (1, 3), (1, 8), (20, 2), (20, 8)]) {
        world.overtaken_max = usize::MAX;
        for second in 0..200 {
            world.state = if second < 22 { State::Deceptive } else { State::Balanced(servers) };
            (0..keys).for_each(|key| world.push(key, Kind::Good));
            world.run(1_000);
        }
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, u64::MAX);
    }
}

#[test]
fn an_announced_outage_throttle_or_quota_keeps_all_records_and_their_order() {
    let states = [State::Away, State::Sick, State::Throttled(5), State::Throttled(0)];
    for (mut world, (state, keys)) in each_sink_with(&[1, 50].map(|keys| states.map(|it| (it, keys))).concat()) {
        for step in 0..1_200 {
            world.state = if (50..1_000).contains(&step) { state } else { State::Healthy };
            world.push(step % keys, Kind::Good);
            world.run(100);
        }
        world.run(60_000);
        world.check(0, 110_000);
    }
}

#[test]
fn a_key_that_had_a_bad_record_gets_the_full_patience_again() {
    for (mut world, begin) in each_sink_with(&[35, 50, 75]) {
        for second in 0..120 {
            world.state = if (begin..begin + 3).contains(&second) { State::Lacks(1) } else { State::Healthy };
            world.push(1, if second == 1 { Kind::Refused } else { Kind::Good });
            world.push(2, Kind::Good);
            world.run(1_000);
        }
        world.check(60_000, 60_000);
    }
}

#[test]
fn a_key_that_had_bad_records_keeps_its_good_ones_in_an_outage() {
    for (mut world, bad) in each_sink_with(&[1, 10, 400]) {
        world.overtaken_max = 4;
        for step in 0..1_000 {
            world.state = if (420..900).contains(&step) { State::Deceptive } else { State::Healthy };
            world.push(1, if step < bad { Kind::Refused } else { Kind::Good });
            world.push(2, Kind::Good);
            world.run(100);
        }
        world.check(60_000, 60_000);
    }
}

#[test]
fn bad_records_end_in_time_beside_the_records_of_other_keys() {
    // Each record of five devices is bad, or every tenth.
    for (mut world, period) in each_sink_with(&[1, 10]) {
        for second in 0..120 {
            let is_bad = |key| key % 8 == 0 && second % period == 0 && second < 90;
            (0..37).for_each(|key| world.push(key, if is_bad(key) { Kind::Refused } else { Kind::Good }));
            world.run(1_000);
        }
        world.check(DEAD_LETTER_MS, HEALTHY_MS);
    }
}

#[test]
fn a_device_whose_bad_records_fill_the_window_hides_no_other_key() {
    for mut world in each_sink(Some(100_000)) {
        (0..800).for_each(|_| world.push(1, Kind::Refused));
        world.run_beside_another_key();
        world.check(2 * DEAD_LETTER_MS, DEAD_LETTER_MS);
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
        world.check(DEAD_LETTER_MS, 0);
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
        world.run_beside_another_key();
        world.check(100_000, 70_000);
        world.fates.retain(|fate| fate.created < 70_000);
        world.check(DEAD_LETTER_MS, HEALTHY_MS);
    }
}
