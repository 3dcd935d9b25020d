//! Declared queues, as workers and operators use them.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::client::{Level, prop};
use crate::metrics::scrape;
use crate::tenants::{ctl, platform};

const JOBS: &str = "$share/print/jobs/#";
const QUOTA_EXCEEDED: u8 = 0x97;

fn with_queue(count: usize, options: &str) -> Vec<Node> {
    let nodes = quorum(count);
    ctl(&nodes[0], &format!("queues create print jobs/# {options}"))
        .has("Workers subscribe to $share/print/jobs/#")
        .ok();
    nodes
}

fn state(node: &Node) -> Value {
    platform(node, "GET /api/v4/queues/print", "")["data"].take()
}

#[track_caller]
fn counts(node: &Node, field: &str, count: u64) {
    until(&format!("{field} is {count}"), || state(node)[field] == count);
}

fn give(node: &Node, numbers: RangeInclusive<u32>) {
    assert!(node.client("employer").publish_burst("jobs/a", numbers).iter().all(|code| *code < 0x80));
}

/// A worker that acknowledges nothing by itself.
fn worker(node: &Node, id: &str) -> Client {
    let mut client = device(node, id);
    client.acknowledge_by_hand();
    client.subscribe(JOBS, 1);
    client
}

fn letters(node: &Node) -> Vec<Value> {
    node.json(&["queues", "dead-letters", "print"])["messages"].as_array().unwrap().clone()
}

fn does(worker: &mut Client) -> u32 {
    let job = worker.message();
    worker.ack(0x40, job.id);
    job.text().parse().unwrap()
}

fn refuses(worker: &mut Client, code: u8) -> String {
    let job = worker.message();
    let [high, low] = job.id.to_be_bytes();
    worker.send_raw(&[0x40, 3, high, low, code]);
    job.text()
}

#[test]
fn a_job_that_the_acl_denies_goes_to_another_worker_or_is_a_dead_letter() {
    let node = &quorum_with(1, |node| node.set("acl_read_check", "delivery"))[0];
    ctl(node, "queues create print jobs/#").ok();
    ctl(node, "acl add clientid barred jobs/a sub deny").ok();
    let _barred = worker(node, "barred");
    give(node, 1..=1);
    counts(node, "dead_letters", 1);
    assert_eq!(
        (&letters(node)[0]["cause"], &state(node)["working"]),
        (&json!("the ACL denies it to all workers"), &json!(0))
    );
    let mut allowed = worker(node, "allowed");
    give(node, 2..=9);
    let mut done = [0; 8].map(|_| does(&mut allowed));
    done.sort_unstable();
    assert_eq!((done, &state(node)["dead_letters"]), ([2, 3, 4, 5, 6, 7, 8, 9], &json!(1)));
}

#[test]
fn jobs_wait_for_the_first_worker_through_a_restart_and_a_full_queue_refuses() {
    let mut nodes = with_queue(1, "--max-jobs 5");
    let mut employer = nodes[0].client("employer");
    (1..=5).for_each(|number| employer.publish("jobs/a", &number.to_string(), 1));
    until("the queue is full", || state(&nodes[0])["is_full"] == true);
    assert_eq!(employer.publish_with("jobs/a", "6", 1, false, vec![]), QUOTA_EXCEEDED);
    employer.publish("other", "is not refused", 1);
    nodes[0].kill();
    nodes[0].start();
    counts(&nodes[0], "waiting", 5);
    let mut old = nodes[0].connect("old").level(Level::V311).keep().open();
    old.subscribe(JOBS, 1);
    assert_eq!(Vec::from_iter((0..5).map(|_| old.message().text())), ["1", "2", "3", "4", "5"]);
    until("the queue takes jobs again", || state(&nodes[0])["is_full"] == false);
    give(&nodes[0], 7..=7);
    assert_eq!(old.message().text(), "7");
}

#[test]
fn a_stuck_worker_loses_its_jobs_and_a_slow_one_keeps_them() {
    let nodes = with_queue(3, "--ack-timeout 2s --prefetch 8");
    let mut stuck = worker(&nodes[1], "stuck");
    give(&nodes[0], 1..=8);
    stuck.message();
    counts(&nodes[0], "working", 8);
    let mut slow = worker(&nodes[2], "slow");
    stuck.ended();
    let mut done = Vec::new();
    while done.len() < 8 {
        let job = slow.message();
        // The work on all jobs takes twice the time-out.
        std::thread::sleep(Duration::from_millis(500));
        slow.ack(0x40, job.id);
        done.push(job.text().parse::<u32>().unwrap());
    }
    slow.ping();
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter(1..=8));
    counts(&nodes[0], "working", 0);
    assert_eq!([&state(&nodes[1])["waiting"], &state(&nodes[1])["dead_letters"]], [0, 0]);
}

#[test]
fn a_job_on_which_workers_crash_becomes_a_dead_letter_without_its_neighbours() {
    let nodes = with_queue(1, "--max-deliveries 3");
    give(&nodes[0], 1..=40);
    let (mut done, mut crashes) = (Vec::new(), 0);
    while done.len() < 39 {
        // It reads ahead, so the jobs before the bad one are lost in its crash too.
        let mut own = worker(&nodes[0], "worker");
        let mut taken = Vec::new();
        while done.len() < 39 {
            taken.extend(std::iter::from_fn(|| own.message_within(Duration::from_millis(200))));
            if taken.iter().any(|job| job.text() == "7") {
                crashes += 1;
                break;
            }
            for job in taken.drain(..) {
                own.ack(0x40, job.id);
                done.push(job.text().parse::<u32>().unwrap());
            }
            own.ping();
        }
        assert!(crashes < 12, "{done:?}");
    }
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter((1..=40).filter(|job| *job != 7)));
    while state(&nodes[0])["dead_letters"] == 0 {
        worker(&nodes[0], "worker").message_within(Duration::from_millis(200));
    }
    let letter = &letters(&nodes[0])[0];
    assert_eq!(
        [&letter["payload"], &letter["deliveries"], &letter["cause"]],
        [&json!("7"), &json!(3), &json!("its worker disconnected")]
    );
    until("the alarm is raised", || has_alarm(&nodes[0], "queue_dead_letters/print"));
    until("Prometheus has it", || scrape(&nodes[0]).contains("queue_dead_letters{queue=\"print\"} 1"));
    let listed = nodes[0].flockmq(&["queues", "dead-letters", "print"]);
    assert_eq!(listed.has("its worker disconnected").ok().lines().count(), 2, "a heading and a row: {listed:?}");

    ctl(&nodes[0], "queues dead-letters print resend").has("resent: 1").ok();
    assert_eq!(does(&mut worker(&nodes[0], "mended")), 7);
    until("the alarm ends", || !has_alarm(&nodes[0], "queue_dead_letters/print"));
}

#[test]
fn a_refused_or_too_large_job_is_a_dead_letter_at_once_and_can_be_deleted() {
    let nodes = with_queue(1, "");
    let mut own = nodes[0].connect("worker").expiry(600).prop(prop::PACKET_SIZE_MAX, prop::u32(200)).open();
    own.acknowledge_by_hand();
    own.subscribe(JOBS, 1);
    give(&nodes[0], 1..=1);
    refuses(&mut own, 0x99);
    counts(&nodes[0], "dead_letters", 1);
    nodes[0].client("employer").publish("jobs/a", &"x".repeat(300), 1);
    give(&nodes[0], 2..=2);
    assert_eq!(does(&mut own), 2);
    counts(&nodes[0], "dead_letters", 2);
    let all = letters(&nodes[0]);
    assert_eq!(
        [&all[0]["cause"], &all[1]["cause"]],
        ["its worker refused it with 0x99", "it exceeds the maximum packet size of its worker"]
    );
    ctl(&nodes[0], "queues dead-letters print delete").has("2 dead letters of the queue print are deleted").fails();
    ctl(&nodes[0], "queues delete print").has("2 dead letters of the queue print are deleted").fails();
    let delete = format!("queues dead-letters print delete --id {}", all[0]["id"].as_str().unwrap());
    ctl(&nodes[0], &delete).has("1 dead letter of the queue print is deleted").fails();
    ctl(&nodes[0], &format!("{delete} --yes")).has("deleted: 1").ok();
    ctl(&nodes[0], &delete).has("no dead letter has this id").fails();
    assert_eq!(Vec::from_iter(letters(&nodes[0]).iter().map(|it| it["id"].clone())), [all[1]["id"].clone()]);
}

#[test]
fn with_one_delivery_a_job_is_not_condemned_for_a_later_one() {
    let nodes = with_queue(1, "--max-deliveries 1 --ack-timeout 0 --retry-after 0");
    give(&nodes[0], 1..=2);
    let mut own = worker(&nodes[0], "first");
    assert_eq!([own.message().text(), own.message().text()], ["1", "2"]);
    drop(own);
    counts(&nodes[0], "waiting", 2);
    let mut own = worker(&nodes[0], "second");
    assert_eq!((does(&mut own), own.message().text()), (1, "2".to_owned()));
    drop(own);
    counts(&nodes[0], "dead_letters", 1);
    assert_eq!(letters(&nodes[0])[0]["payload"], "2");
}

#[test]
fn an_expired_job_is_a_dead_letter_with_and_without_a_worker() {
    let nodes = with_queue(1, "");
    let publish = |text: &str, secs: u32| {
        let expiry = vec![(prop::MESSAGE_EXPIRY, prop::u32(secs))];
        assert_eq!(nodes[0].client("employer").publish_with("jobs/a", text, 1, false, expiry), 0);
    };
    publish("1", 1);
    publish("2", 600);
    counts(&nodes[0], "dead_letters", 1);
    let mut own = worker(&nodes[0], "worker");
    assert_eq!(does(&mut own), 2);
    let first = letters(&nodes[0]).remove(0);
    assert_eq!([&first["payload"], &first["cause"]], ["1", "it has expired"]);
    ctl(&nodes[0], "queues dead-letters print resend").has("expiry interval of their publisher has passed").fails();
    assert_eq!(letters(&nodes[0])[0]["id"], first["id"]);
    publish("3", 600);
    assert_eq!(does(&mut own), 3);
}

#[test]
fn a_job_of_qos_0_outlasts_the_crash_of_its_worker() {
    let nodes = with_queue(1, "");
    let mut first = worker(&nodes[0], "first");
    nodes[0].client("employer").publish("jobs/a", "1", 0);
    assert_eq!(first.message().qos, 1);
    platform(&nodes[0], "POST /api/v4/mqtt/publish", r#"{"topic": "jobs/a", "payload": "2"}"#);
    assert_eq!(first.message().qos, 1);
    drop(first);
    let mut second = worker(&nodes[0], "second");
    assert_eq!(does(&mut second) + does(&mut second), 1 + 2);
}

#[test]
fn a_worker_that_has_unsubscribed_still_answers_for_its_jobs() {
    let nodes = with_queue(1, "--ack-timeout 3s");
    let mut leaver = worker(&nodes[0], "leaver");
    give(&nodes[0], 1..=2);
    let [[high, low], _] = [(); 2].map(|()| leaver.message().id.to_be_bytes());
    leaver.unsubscribe(JOBS);
    leaver.send_raw(&[0x40, 3, high, low, 0x99]);
    counts(&nodes[0], "dead_letters", 1);
    leaver.ended();
    assert_eq!(does(&mut worker(&nodes[0], "other")), 2);
}

#[test]
fn a_takeover_or_a_clean_start_is_a_failure_of_the_job() {
    let nodes = with_queue(3, "--max-deliveries 2 --ack-timeout 0");
    for (number, (node, is_clean)) in (1..).zip([(0, false), (0, true), (1, false)]) {
        let mut hung = vec![worker(&nodes[0], "worker")];
        give(&nodes[0], number..=number);
        for node in [node, 0] {
            assert_eq!(hung.last_mut().unwrap().message().text(), number.to_string());
            if is_clean {
                nodes[node].client("worker").close();
            }
            hung.push(worker(&nodes[node], "worker"));
        }
        counts(&nodes[0], "dead_letters", number.into());
    }
}

#[test]
fn a_busy_worker_loses_a_job_that_it_never_acknowledges() {
    let nodes = with_queue(1, "--ack-timeout 2s --max-deliveries 1");
    let mut own = worker(&nodes[0], "forgetful");
    give(&nodes[0], 1..=1);
    own.message();
    let mut number = 1;
    until("the first job is a dead letter", || {
        number += 1;
        give(&nodes[0], number..=number);
        own.message_within(Duration::from_millis(200)).inspect(|job| own.ack(0x40, job.id));
        state(&nodes[0])["dead_letters"] == 1
    });
    assert_eq!(letters(&nodes[0])[0]["payload"], "1");
}

#[test]
fn five_seconds_of_refusals_make_no_dead_letter() {
    let nodes = with_queue(1, "");
    give(&nodes[0], 1..=20);
    let mut own = worker(&nodes[0], "worker");
    // Each job comes at once and after a second. Its third delivery is five seconds later.
    (0..40).for_each(|_| _ = refuses(&mut own, 0x80));
    counts(&nodes[0], "waiting", 20);
    assert_eq!(nodes[0].json(&["queues", "show", JOBS]).to_string().matches("jobs/a").count(), 20);
    assert_eq!((0..20).map(|_| does(&mut own)).sum::<u32>(), (1..=20).sum::<u32>());
    assert_eq!(state(&nodes[0])["dead_letters"], 0);
}

#[test]
fn the_limit_of_a_worker_and_a_pause_outlast_a_restart() {
    let mut nodes = with_queue(1, "--prefetch 3 --retry-after 1h,1d");
    give(&nodes[0], 1..=9);
    assert_eq!(refuses(&mut worker(&nodes[0], "first"), 0x97), "1");
    counts(&nodes[0], "waiting", 9);
    nodes[0].kill();
    nodes[0].start();
    ctl(&nodes[0], "queues update print --max-jobs 99").ok();
    assert_eq!([&state(&nodes[0])["prefetch"], &state(&nodes[0])["retry_after"]], ["3", "1h,1d"]);
    let mut own = worker(&nodes[0], "second");
    counts(&nodes[0], "working", 3);
    assert!((0..7).all(|_| does(&mut own) > 1));
    ctl(&nodes[0], "queues delete print").has("jobs of the queue print").fails();
}

#[test]
fn in_twelve_groups_the_jobs_of_workers_that_leave_reach_the_last_one() {
    let nodes = quorum_with(1, |node| node.set("mqtt.session_groups", "12"));
    ctl(&nodes[0], "queues create print jobs/# --prefetch 1").ok();
    let mut leavers = ["a", "b", "c"].map(|id| worker(&nodes[0], id));
    let mut employer = nodes[0].client("employer");
    (1..=30).for_each(|number| employer.publish("jobs/a", &number.to_string(), 0));
    counts(&nodes[0], "working", 3);
    for leaver in &mut leavers {
        leaver.unsubscribe(JOBS);
        refuses(leaver, 0x80);
    }
    let mut last = worker(&nodes[0], "last");
    assert_eq!((0..30).map(|_| does(&mut last)).sum::<u32>(), (1..=30).sum::<u32>());
}

#[test]
fn workers_that_could_lose_jobs_need_the_option() {
    let nodes = with_queue(1, "");
    assert!(nodes[0].client("clean").subscribe_code(JOBS, 1, vec![]) >= 0x80);
    assert!(device(&nodes[0], "careless").subscribe_code(JOBS, 0, vec![]) >= 0x80);
    nodes[0].client("clean").subscribe("$share/other/jobs/#", 1);
    give(&nodes[0], 1..=1);
    ctl(&nodes[0], "queues update print --allow-clean").ok();
    assert_eq!(nodes[0].client("clean").subscribe(JOBS, 1).message().text(), "1");
}

#[test]
fn a_deleted_queue_is_an_ordinary_group_and_a_new_one_of_its_name_is_empty() {
    let nodes = with_queue(3, "");
    give(&nodes[1], 1..=3);
    ctl(&nodes[2], "queues delete print").has("--yes").has("3 jobs of the queue print").fails();
    ctl(&nodes[2], "queues delete print --yes").ok();
    assert_eq!(nodes[2].client("employer").publish_with("jobs/a", "nobody", 1, false, vec![]), 0x10);
    ctl(&nodes[2], "queues create print jobs/#").ok();
    give(&nodes[0], 4..=4);
    assert_eq!(does(&mut worker(&nodes[1], "worker")), 4);
}

#[test]
fn bad_input_gets_its_cause_and_changes_nothing() {
    let nodes = with_queue(1, "");
    let before = state(&nodes[0]);
    for (line, cause) in [
        ("create print other/#", "exists already"),
        ("create a/b t", "a name has up to 64"),
        ("create new t/#/x", "must be a topic filter"),
        ("create new $share/g/t", "without $share/"),
        ("create new t --tenant nobody", "there is no tenant nobody"),
        ("update print --ack-timeout 30", "needs a unit"),
        ("update print --ack-timeout 1500ms", "a time of whole seconds"),
        ("update print --ack-timeout 6M", "minutes or months"),
        ("update print --max-deliveries 0", "from 1 to 100"),
        ("update print --prefetch 0", "auto, or from 1 to 1000"),
        ("update print --prefetch 1001", "auto, or from 1 to 1000"),
        ("update print --retry-after 1s,5", "needs a unit"),
        ("update print --retry-after 1s,0,5s", "up to 8 pauses"),
        ("update print --retry-after 1s,1s,1s,1s,1s,1s,1s,1s,1s", "up to 8 pauses"),
        ("update print --max-bytes 5", "from 1MB"),
        ("update other --max-jobs 5", "there is no queue other"),
    ] {
        ctl(&nodes[0], &format!("queues {line}")).has(cause).fails();
    }
    assert_eq!(nodes[0].json(&["queues", "list"]), json!([before]));
}
