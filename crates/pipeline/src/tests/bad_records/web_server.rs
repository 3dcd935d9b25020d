//! A web server that answers 500. Only the records of other keys show that it works.

use super::{DEAD_LETTER_MS, HEALTHY_MS, Kind, State, World};
use crate::{KeyOrdering, Outcome};

fn web_server(window: Option<u64>) -> World {
    World { probe: Outcome::Skipped, refusal: Outcome::ServerError, ..World::with(KeyOrdering::ByKey, 8, window, None) }
}

#[test]
fn a_gradual_recovery_makes_no_dead_letter() {
    for keys in [1, 2, 3, 12, 200, u64::MAX] {
        for (step_ms, outage_steps) in [100, 700, 3_000].into_iter().flat_map(|ms| [0, 17, 60].map(|it| (ms, it))) {
            let mut world = web_server(None);
            for step in 0..=outage_steps + 100_u64 {
                world.state = State::Recovering(step.saturating_sub(outage_steps));
                (0..3).for_each(|at| world.push((3 * step + at) % keys, Kind::Good));
                world.run(step_ms);
            }
            world.run(60_000);
            assert_eq!(world.rejected(), 0, "{keys} keys, {outage_steps} steps of {step_ms} ms");
            world.check(0, u64::MAX);
        }
    }
}

#[test]
fn an_outage_with_few_records_makes_no_dead_letter() {
    for (keys, each) in [(1, 1), (1, 500), (3, 1), (1_000, 3)] {
        let mut world = web_server(None);
        world.state = State::Deceptive;
        (0..keys * each).for_each(|at| world.push(at % keys, Kind::Good));
        world.run(600_000);
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, 620_000);
    }
}

#[test]
fn a_key_that_had_bad_records_keeps_its_good_ones_in_an_outage() {
    for bad in [1, 10, 400] {
        let mut world = web_server(None);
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
    for period in [1, 10] {
        let mut world = web_server(None);
        for second in 0..120 {
            let is_bad = |key| key % 8 == 0 && second % period == 0 && second < 90;
            (0..37).for_each(|key| world.push(key, if is_bad(key) { Kind::Refused } else { Kind::Good }));
            world.run(1_000);
        }
        world.check(DEAD_LETTER_MS, HEALTHY_MS);
    }
}

#[test]
fn a_lone_bad_record_waits_for_one_record_of_another_key() {
    let mut world = web_server(None);
    [Kind::Refused, Kind::Good].into_iter().for_each(|kind| world.push(1, kind));
    world.run(600_000);
    assert_eq!(world.machine.queued_count(), 2);
    world.push(2, Kind::Good);
    world.run(DEAD_LETTER_MS);
    world.check(u64::MAX, HEALTHY_MS);
}

#[test]
fn a_device_whose_bad_records_fill_the_window_hides_no_other_key() {
    let mut world = web_server(Some(100_000));
    (0..800).for_each(|_| world.push(1, Kind::Refused));
    for _ in 0..60 {
        world.push(2, Kind::Good);
        world.run(1_000);
    }
    world.check(2 * DEAD_LETTER_MS, DEAD_LETTER_MS);
}
