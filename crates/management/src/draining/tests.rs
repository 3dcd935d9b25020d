//! The machines, with time as a number.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::evacuation::Evacuation;
use super::options::{EvacuationOptions, Options, RebalanceOptions};
use super::pacing::{Backoff, Pacer};
use super::progress::Load;
use super::rebalance::Rebalance;
use super::stages::Stage;

fn at(seconds: u64) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    *START + Duration::from_secs(seconds)
}

fn load(connections: u64, absent: u64) -> Load {
    Load { connections, absent, is_stuck: false }
}

fn parse<T: Options>(fields: &Value) -> Result<T, String> {
    T::parse(fields.as_object().unwrap())
}

fn rebalance(loads: &[Load]) -> Option<Rebalance> {
    let nodes = ["a", "b", "c"].map(String::from).into_iter().zip(loads.iter().copied());
    Rebalance::new(RebalanceOptions::default(), "a".into(), nodes.collect(), at(0))
}

#[test]
fn an_evacuation_passes_its_states_in_order_and_ends_without_progress() {
    let mut evacuation = Evacuation::new(EvacuationOptions::default(), Stage::HealthCheck, at(0));
    for (second, load, state, keep) in [
        (59, load(9, 1), "waiting_health_check", (None, None)),
        (60, load(9, 1), "evicting_conns", (Some(0), None)),
        (110, load(5, 5), "evicting_conns", (Some(0), None)),
        (160, load(1, 9), "evicting_conns", (Some(0), None)),
        (170, load(0, 9), "waiting_takeover", (Some(0), None)),
        (229, load(0, 3), "waiting_takeover", (Some(0), None)),
        (230, load(0, 3), "evicting_sessions", (Some(0), Some(0))),
        (231, load(0, 1), "evicting_sessions", (Some(0), Some(0))),
        (290, load(0, 1), "evicting_sessions", (Some(0), Some(0))),
        (291, load(0, 1), "prohibiting", (Some(0), Some(0))),
    ] {
        evacuation.update_stage(load, at(second));
        let order = evacuation.donor_instructions(at(second));
        assert_eq!((&*order.progress.state, (order.keep_connections, order.keep_absent)), (state, keep), "{second}");
        assert_eq!(order.refuses_clients, second >= 60);
    }
}

#[test]
fn either_threshold_is_enough_for_a_balance() {
    let donors = |loads: &[Load]| rebalance(loads).map(|it| it.donors().concat());
    assert_eq!(donors(&[]), None);
    assert_eq!(donors(&[load(5_000, 0)]), None);
    assert_eq!(donors(&[load(1_000, 0), load(0, 0)]), None);
    assert_eq!(donors(&[load(109_000, 0), load(100_000, 0)]), None);
    assert_eq!(donors(&[load(0, 0), load(1_001, 0)]).unwrap(), "b");
    assert_eq!(donors(&[load(1, 1_001), load(0, 0)]).unwrap(), "a");
    assert_eq!(donors(&[load(4_000, 0), load(0, 0), load(2_000, 0)]).unwrap(), "ac");
}

#[test]
fn donors_go_below_the_average_only_if_their_clients_stay_away() {
    let mut rebalance = rebalance(&[load(8_000, 0), load(0, 0)]).unwrap();
    for (second, loads, keep) in [
        (59, [load(8_000, 0), load(0, 0)], (None, None)),
        (60, [load(8_000, 0), load(0, 0)], (Some(4_000), None)),
        (67, [load(4_500, 3_500), load(0, 0)], (Some(4_000), None)),
        (76, [load(4_000, 3_000), load(1_000, 0)], (Some(4_000), None)),
        (77, [load(4_000, 3_000), load(1_000, 0)], (Some(2_500), None)),
        (79, [load(3_000, 3_000), load(2_000, 0)], (None, None)),
        (139, [load(3_000, 3_000), load(2_000, 0)], (None, Some(1_500))),
    ] {
        assert_eq!(rebalance.update_with_loads(loads.into(), at(second)), None);
        let order = rebalance.donor_instructions(at(second));
        assert_eq!((order.keep_connections, order.keep_absent), keep, "{second}");
    }
    assert_eq!(rebalance.update_with_loads(vec![load(3_000, 2_000), load(2_000, 1_000)], at(141)), Some(Ok(())));
}

#[test]
fn a_rebalance_evicts_no_client_for_uneven_sessions_and_fails_if_they_are_stuck() {
    let mut loads = [load(900, 5_000), load(0, 0)];
    let mut rebalance = rebalance(&loads).unwrap();
    for second in [60, 61, 121, 122] {
        assert_eq!(rebalance.update_with_loads(loads.into(), at(second)), None);
        assert_eq!(rebalance.donor_instructions(at(second)).keep_connections, None);
    }
    loads[0].is_stuck = true;
    assert!(matches!(rebalance.update_with_loads(loads.into(), at(126)), Some(Err(_))));
}

#[test]
fn a_rate_is_spread_over_the_second_and_a_stall_counts_as_one_second() {
    let tick = Duration::from_secs(1) / 64;
    for rate in [1, 7, 500, 100_000] {
        let mut pacer = Pacer::new(at(0));
        let batches: Vec<u64> = (1..=64).map(|number| pacer.take_due_count(rate, at(0) + tick * number)).collect();
        assert_eq!(batches.iter().sum::<u64>(), u64::from(rate));
        assert_eq!(batches.into_iter().max(), Some(rate.div_ceil(64).into()));
        assert_eq!(pacer.take_due_count(rate, at(60)), u64::from(rate));
    }
}

#[test]
fn stuck_sessions_are_tried_at_least_every_30_seconds() {
    let mut backoff = Backoff::default();
    backoff.record_failure(at(0));
    assert!(!backoff.is_stuck() && !backoff.is_due(at(0)) && backoff.is_due(at(1)));
    (0..100).for_each(|_| backoff.record_failure(at(0)));
    assert!(backoff.is_stuck() && !backoff.is_due(at(29)) && backoff.is_due(at(30)));
}

#[test]
fn options_are_read_from_texts_and_from_their_own_json() {
    let fields = json!({"wait_takeover": " 5", "migrate_to": "b@h, a@h b@h", "redirect_to": "a:1 b:1"});
    let options: EvacuationOptions = parse(&fields).unwrap();
    assert_eq!((options.timing.wait_takeover, options.migrate_to.join("+")), (5, "a@h+b@h".into()));
    for options in [options, EvacuationOptions::default()] {
        assert_eq!(parse(&json!(options)), Ok(options));
    }
}

#[test]
fn an_invalid_option_is_named() {
    let invalid = json!({
        "conn_evict_rate": [0, -1, 1.5, "NaN", "5s", 1e10, true],
        "rel_conn_threshold": [1, "inf", "1,1"],
        "nodes": ["", [1], {}],
        "redirect_to": ["a\0", 7, "a".repeat(2_000)],
        "speed": [1],
    });
    for (name, values) in invalid.as_object().unwrap() {
        for fields in values.as_array().unwrap().iter().map(|value| json!({name: value})) {
            let errors =
                [parse::<EvacuationOptions>(&fields).unwrap_err(), parse::<RebalanceOptions>(&fields).unwrap_err()];
            assert!(errors.iter().all(|error| error.starts_with(&format!("invalid {name}: "))), "{errors:?}");
        }
    }
}
