use std::fs;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use observe::metrics::Snapshot;
use parking_lot::Mutex;

use super::file::HistoryFile;
use super::sampler::Sampler;
use super::*;

/// The end of a tick, counted from a full hour.
fn at(tick: u32) -> u64 {
    1_800_000_000_000 + u64::from(tick) * TICK_MS
}

fn run(history: &mut LoadHistory, ticks: RangeInclusive<u32>, value: f32) {
    ticks.for_each(|tick| history.add_own_sample([value; SERIES.len()], at(tick)));
}

fn node(name: &str, ticks: RangeInclusive<u32>, value: f32) -> LoadHistory {
    let mut history = LoadHistory::new(name.into());
    run(&mut history, ticks, value);
    history
}

#[test]
fn rates_are_per_second_and_a_pause_has_no_values() {
    let start = Instant::now();
    let (mut history, mut sampler) = (LoadHistory::new("a".into()), Sampler::new(start));
    for (tick, messages, worked) in [(1, 100, 0), (2, 100, 1), (5, 700, 1)] {
        let mut snapshot = Snapshot::default();
        (snapshot.stats.messages_received, snapshot.traffic.bytes_sent) = (messages, 10 * messages);
        snapshot.latency.observe(Duration::from_millis(2), messages);
        let values = sampler.sample(&snapshot, Duration::from_secs(worked), start + Duration::from_secs(10) * tick);
        history.add_own_sample(values, at(tick) + 100);
    }
    let all = history.own_samples_since(0, at(5));
    assert_eq!((all.step, all.end), (10_000, at(5)));
    assert_eq!(serde_json::json!(all)["series"]["received"].to_string(), "[10.0,0.0,null,null,20.0]");
    assert_eq!(all.series["bytes_out"].last(), Some(&Some(200.0)));
    let has_delivery: Vec<bool> = all.series["delivery_ms_p99"].iter().map(Option::is_some).collect();
    assert_eq!(has_delivery, [true, false, false, false, true]);
    assert!(all.series["cpu"][1] > Some(0.0) && all.series.values().all(|values| values.len() == 5));
    for (since, count) in [(at(2), 3), (at(2) + 100, 3), (at(5), 0), (u64::MAX, 0)] {
        assert_eq!(history.own_samples_since(since, at(5)).series["cpu"].len(), count, "{since}");
    }
}

#[test]
fn older_steps_are_longer_and_a_week_has_a_fixed_size() {
    let mut history = node("a", 1..=100, 7.0);
    assert_eq!(history.read(None, 0, at(100))[0].step, TICK_MS, "a short history has all details");
    let now = WEEK.span() + 1_007;
    run(&mut history, 101..=now, 7.0);
    for (hours, step, count) in [(1, 10_000, 360), (6, 300_000, 73), (24, 300_000, 288), (168, 1_800_000, 336)] {
        let read = history.read(None, at(now) - hours * 3_600_000, at(now + 1) - 6_000).remove(0);
        assert_eq!((read.step, &read.series["sent"]), (step, &vec![Some(7.0); count]));
    }
    assert!(history.nodes["a"].bytes() < 75_000);
    assert!(serde_json::to_vec(&history.timeline("a")).unwrap().len() < crate::query::REPLY_BYTES_MAX / 2);
}

#[test]
fn a_node_and_its_replacement_add_up_and_the_dead_one_stays_for_a_week() {
    let mut history = node("new", 46..=180, 100.0);
    history.add_peer_samples("old", &node("old", 1..=45, 100.0).own_samples_since(0, at(45)), at(180));
    let later = 6 * DAY.span();
    run(&mut history, later..=later, 1.0);
    let first = |name: &str| history.read(None, 0, at(later)).iter().map(|it| it.series[name][0]).collect::<Vec<_>>();
    assert_eq!(first("connections"), [Some(75.0), Some(25.0)]);
    assert_eq!(first("delivery_ms_p99"), [Some(100.0); 2]);
    assert_eq!(history.read(Some("old"), 0, at(later))[0].series["memory"], [Some(100.0)]);
    let last = history.latest().remove(1);
    assert_eq!((last.end, last.series["connections"][0]), (at(45), Some(100.0)));
    assert!(history.nodes["old"].bytes() < 500);
    history.add_own_sample([1.0; SERIES.len()], at(WEEK.span() + 1));
    assert_eq!(history.latest().len(), 1);
}

#[test]
fn overlapping_answers_count_once_and_the_peers_have_a_limit() {
    let mut history = node("a", 1..=1, 0.0);
    let answer = |end, values: &[f64]| {
        let series = [("cpu".to_owned(), values.iter().copied().map(Some).collect())].into();
        NodeMonitor { node: "b".into(), step: TICK_MS, end, series }
    };
    for (end, values) in
        [(at(2), &[1.0, 2.0][..]), (at(3) + 10, &[1.0, 2.0, 3.0]), (at(2), &[2.0]), (at(6) + 2_000, &[4.0])]
    {
        history.add_peer_samples("b", &answer(end, values), at(6));
    }
    let copy = history.read(Some("b"), 0, at(6)).remove(0);
    assert_eq!(copy.series["cpu"], [Some(1.0), Some(2.0), Some(3.0), None, None, Some(4.0)]);
    assert_eq!((history.sample_counts(at(6))["b"], copy.series["sessions"][0]), (4, None));
    (1..NODES_MAX).for_each(|n| history.add_peer_samples(&n.to_string(), &answer(u64::MAX, &[f64::MAX]), at(7)));
    assert!(history.nodes.len() == NODES_MAX && !history.nodes.contains_key("b"));
    assert_eq!(history.read(None, 0, at(7)).len(), 1);
}

#[test]
fn copies_with_different_gaps_complete_each_other() {
    let (mut early, mut late) = (node("a", 1..=1_000, 3.0), node("a", 990..=1_010, 3.0));
    early.merge("a", &late.timeline("a"));
    late.merge("a", &early.timeline("a"));
    late.merge("a", &early.timeline("a"));
    let whole = node("a", 1..=1_010, 3.0);
    assert!(early.nodes == whole.nodes && late.nodes == whole.nodes);
}

#[test]
fn steps_go_on_after_the_clock_has_jumped() {
    let mut history = node("a", 1..=400, 1.0);
    history.add_own_sample([1.0; SERIES.len()], 5);
    assert_eq!(history.sample_counts(at(400))["a"], 400, "a start in 1970 deletes no long steps");
    history.add_own_sample([1.0; SERIES.len()], u64::MAX);
    run(&mut history, 900_000..=900_400, 1.0);
    run(&mut history, 401..=402, 2.0);
    assert_eq!(history.own_samples_since(0, at(402)).series["sent"], [Some(2.0); 2]);
}

#[test]
fn the_file_is_compacted_and_outlives_a_torn_line_and_a_failed_write() {
    let dir = tempfile::tempdir().unwrap();
    let (data, away) = (dir.path().join("data"), dir.path().join("away"));
    let path = data.join("load_history.1.jsonl");
    fs::create_dir(&data).unwrap();
    let history = Mutex::new(LoadHistory::new("a".into()));
    let mut file = HistoryFile::load(&data, &history);
    let mut record = |ticks: RangeInclusive<u32>| {
        for tick in ticks {
            run(&mut history.lock(), tick..=tick, 5.0);
            file.save(&history);
        }
    };
    record(1..=4_000);
    assert!(fs::metadata(&path).unwrap().len() < 300_000);
    fs::rename(&data, &away).unwrap();
    record(4_001..=4_002);
    fs::rename(&away, &data).unwrap();
    record(4_003..=4_004);
    fs::write(&path, [&fs::read(&path).unwrap()[..], b"\n[\"a\",[[{\xff"].concat()).unwrap();
    record(4_005..=4_500);
    let restarted = Mutex::new(LoadHistory::new("a".into()));
    HistoryFile::load(&data, &restarted);
    assert!(restarted.lock().nodes == history.lock().nodes);
}
