//! The jobs of declared queues. A second replica loads an image before each entry, and has to reach the same state.

use ::streams::declaration::{Declaration, Pacing, QueueTerms, Terms};
use ::streams::log::{Change, Failure, Form};
use model::routing::groups::group_tag;

use super::*;
use crate::relays::formats::RelayRecipients;
use crate::request::DeclaredRequest;

const KEY: &str = "$share/q/#";

fn node(number: u8) -> NodeKey {
    NodeKey::from_uuid([number; 16])
}

pub(super) fn terms() -> QueueTerms {
    QueueTerms { ack_timeout_secs: 60, max_deliveries: 5, max_bytes: 1 << 30, ..QueueTerms::default() }
}

fn with_prefetch(prefetch: u16) -> QueueTerms {
    QueueTerms { pacing: Pacing { prefetch, ..Pacing::default() }, ..terms() }
}

struct Shop {
    all: Sessions,
    at: EntryInfo,
    node: NodeKey,
    has_twin: bool,
    steps: u64,
}

impl Shop {
    fn new(machine_version: u8, terms: QueueTerms) -> Shop {
        let at = EntryInfo { machine_version, ..EntryInfo::default() };
        let mut shop = Shop { all: Sessions::new(1, 0), at, node: node(1), has_twin: true, steps: 0 };
        shop.declare(terms);
        shop
    }

    fn entry(&mut self, bytes: &[u8]) {
        self.at.index += 1;
        let (at, mut twin) = (self.at, self.has_twin.then(|| copy_of(&self.all, 1)));
        for sessions in twin.iter_mut().chain([&mut self.all]) {
            sessions.set_budget(u64::MAX);
            sessions.begin(at);
            assert!(sessions.apply(self.node, at.index, JournaledBytes { bytes, address: at.index << 10 }, at));
            assert!(sessions.finish(at));
        }
        self.steps += u64::MAX - self.all.budget;
        let state = |of: &Sessions| (of.image().into_comparable_pieces(), of.due_at());
        assert!(twin.is_none_or(|twin| state(&twin) == state(&self.all)), "entry {}", at.index);
    }

    fn ask(&mut self, declared: Option<DeclaredRequest<'_>>, request: Option<Request<'_>>) {
        let mut bytes = Vec::new();
        declared.into_iter().for_each(|it| Extension::Declared(it).encode_into(&mut bytes));
        request.inspect(|it| codec::put(&mut bytes, it));
        self.entry(&bytes);
    }

    fn wait(&mut self, ms: u64) {
        (self.at.time, self.at.unix) = (self.at.time + ms, self.at.unix + ms);
        self.entry(&[]);
    }

    fn declare(&mut self, terms: QueueTerms) {
        let (name, filter, changed_at) = ("q".into(), "#".into(), self.at.index);
        let new = Declaration { name, filter, terms: Terms::Queue(terms), created_at: 0, changed_at };
        self.ask(Some(DeclaredRequest::Change(Change::Declare(new), Default::default(), terms.pacing)), None);
    }

    fn connect(&mut self, id: &str, clean_start: bool) {
        let rules = SessionRules { expiry: 9_999, queue_max: 0, keeps_qos0: true, upgrades_qos: false };
        let (address, terms) =
            (ConnAddress { shard: 0, slot: 0, serial: 1 }, SessionParameters { id, rules, facts: Raw(&[]) });
        self.ask(None, Some(Request::Attach(AttachRequest { address, terms, clean_start, creates: true, will: None })));
    }

    fn handle(&self, id: &str) -> AttachmentToken {
        let slot = self.all.table.find(id).unwrap_or(u32::MAX);
        match self.all.table.pages.get(slot).map(|it| it.presence) {
            Some(SessionPresence::Attached { attachment, .. }) => AttachmentToken { slot, attachment },
            _ => AttachmentToken { slot, attachment: 0 },
        }
    }

    fn update(&mut self, id: &str, change: SessionUpdate<'_>) {
        self.ask(None, Some(Request::Session(self.handle(id), change)));
    }

    fn join(&mut self, id: &str) {
        self.connect(id, false);
        self.update(id, SessionUpdate::Subscribe(Subscription { filter: KEY.into(), options: 2, is_exclusive: false }));
    }

    fn give(&mut self, count: u32, qos: QoS) {
        for turn in 0..count {
            let (mut frame, publication, reach) = (Vec::new(), PublicationId(0), FrameRecipients::Everyone);
            let head = FrameHeader { publication, reach, retained: None, is_burst: false, is_ordered: false };
            frame::write_header(&mut frame, head);
            frame::append_selected_member(&mut frame, "q", "#", MemberSelector::Index(turn));
            let message = body(&mut Rng::new(self.at.index)).0;
            frame.extend_from_slice(MessageRef { qos, expiry: None, ..message.view() }.to_message().as_bytes());
            self.ask(None, Some(Request::Publish { by: Publisher::Any, frame: Raw(&frame) }));
        }
    }

    fn jobs(&self, id: &str) -> Vec<QueueItem> {
        self.all.table.find(id).map_or(Vec::new(), |slot| self.all.table[slot].queue().iter(0).collect())
    }

    fn loads<const N: usize>(&self, ids: [&str; N]) -> [usize; N] {
        ids.map(|id| self.jobs(id).len())
    }

    /// Acknowledges the job with this index, if there is one. A code other than 0 refuses it.
    fn answer(&mut self, id: &str, at: usize, code: u8) {
        let Some(number) = self.jobs(id).get(at).map(|job| packet_id(job.position)) else { return };
        let refusal = (code > 0).then(|| DeclaredRequest::Rejected(self.handle(id), number, Failure::Refused(code)));
        self.ask(refusal, Some(Request::Session(self.handle(id), SessionUpdate::Taken(number))));
    }

    fn crash(&mut self, id: &str) {
        let (handle, detach) = (self.handle(id), SessionUpdate::Detach { sent: u64::MAX, expiry: 9_999, will: None });
        self.ask(Some(DeclaredRequest::Abandoned(handle, u64::MAX)), Some(Request::Session(handle, detach)));
    }

    fn progress(&self, id: &str) -> Option<u64> {
        Some(self.all.timed_progress(&self.all.table[self.all.table.find(id)?])?.0)
    }

    fn time_out(&mut self, id: &str, progress: u64) {
        self.ask(Some(DeclaredRequest::TimedOut { node: self.node, handle: self.handle(id), progress }), None);
    }

    /// The numbers of waiting jobs, of those with workers, and of dead letters.
    fn counts(&self) -> [u64; 3] {
        let status = &self.all.statuses(self.all.find_declared("\0queue q"), (0, 0))[0];
        [status.waiting.count, status.working, status.head.count]
    }

    fn letters(&self) -> Vec<Form> {
        self.jobs("\0queue q").iter().map(QueueItem::form).collect()
    }
}

#[test]
fn a_job_goes_to_the_worker_with_the_fewest_within_its_limit() {
    let (mut shop, ids) = (Shop::new(6, with_prefetch(3)), ["a", "b", "c"]);
    shop.give(4, QoS::AtLeastOnce);
    ids.into_iter().for_each(|id| shop.join(id));
    assert_eq!(shop.loads(ids), [3, 1, 0]);
    shop.give(3, QoS::AtLeastOnce);
    assert_eq!(shop.loads(ids), [3, 2, 2]);
    shop.give(5, QoS::AtLeastOnce);
    assert_eq!(shop.counts(), [3, 9, 0]);
    shop.declare(with_prefetch(9));
    assert_eq!(shop.loads(ids), [4, 4, 4]);
}

#[test]
fn without_a_limit_a_slow_worker_has_two_jobs_and_a_fast_one_many() {
    let mut shop = Shop::new(6, terms());
    shop.give(300, QoS::AtLeastOnce);
    ["slow", "fast"].into_iter().for_each(|id| shop.join(id));
    for _ in 0..3 {
        shop.answer("slow", 0, 0);
        shop.wait(1_000);
    }
    (0..50).for_each(|_| shop.answer("fast", 0, 0));
    assert_eq!(shop.loads(["slow", "fast"]), [2, 100]);
}

#[test]
fn a_failed_job_pauses_ever_longer_and_holds_up_no_other() {
    for refuses in [false, true] {
        let mut shop = Shop::new(6, terms());
        shop.join("a");
        shop.give(1, QoS::AtMostOnce);
        let fail = |shop: &mut Shop| {
            if refuses {
                shop.answer("a", 0, 0x80)
            } else {
                shop.crash("a")
            }
            shop.join("a");
        };
        for pause in [1_000, 5_000, 30_000, 30_000] {
            fail(&mut shop);
            assert_eq!(shop.all.due_at(), Some(shop.at.time + pause));
            shop.give(1, QoS::AtLeastOnce);
            assert_eq!(shop.counts(), [1, 1, 0]);
            shop.answer("a", 0, 0);
            shop.wait(pause - 1);
            assert_eq!(shop.counts(), [1, 0, 0]);
            shop.wait(1);
            assert_eq!(shop.counts(), [0, 1, 0]);
        }
        fail(&mut shop);
        let cause = if refuses { Failure::Refused(0x80) } else { Failure::Disconnected };
        assert_eq!((shop.counts(), shop.letters()), ([0, 0, 1], vec![Form::DeadLetter(cause, 5)]));
    }
}

#[test]
fn other_pauses_end_the_present_ones() {
    let mut shop = Shop::new(6, terms());
    shop.join("a");
    shop.give(1, QoS::AtLeastOnce);
    shop.answer("a", 0, 0x80);
    shop.declare(with_prefetch(7));
    assert_eq!(shop.counts(), [1, 0, 0]);
    shop.declare(QueueTerms { pacing: Pacing { prefetch: 7, retry_secs: [2; _] }, ..terms() });
    assert_eq!(shop.counts(), [0, 1, 0]);
}

#[test]
fn a_refusal_is_final_if_it_blames_the_job_or_the_queue_has_no_pauses() {
    let at_once = QueueTerms { pacing: Pacing { prefetch: 0, retry_secs: [0; _] }, ..terms() };
    for (version, terms, code) in [(6, terms(), 0x99), (6, at_once, 0x80), (5, terms(), 0x80)] {
        let mut shop = Shop::new(version, terms);
        shop.join("a");
        shop.give(1, QoS::AtLeastOnce);
        shop.answer("a", 0, code);
        assert_eq!(shop.counts(), [0, 0, 1]);
    }
}

#[test]
fn a_job_with_qos_2_fails_once_in_a_pause_and_counts_while_its_worker_is_absent() {
    let mut shop = Shop::new(6, terms());
    shop.join("a");
    shop.give(1, QoS::ExactlyOnce);
    for tenths in 0..=660 {
        assert_eq!(shop.counts(), [0, 1, 0], "after {tenths}");
        shop.connect("a", false);
        shop.crash("a");
        shop.wait(100);
    }
    assert_eq!(shop.counts(), [0, 0, 1]);
}

#[test]
fn a_job_stays_with_its_queue_after_an_unsubscribe() {
    type End = (fn(&mut Shop), [u64; 3]);
    let ends: [End; 6] = [
        (|shop| shop.answer("a", 0, 0), [0, 0, 0]),
        (|shop| shop.answer("a", 0, 0x80), [1, 0, 0]),
        (|shop| shop.answer("a", 0, 0x99), [0, 0, 1]),
        (|shop| shop.crash("a"), [1, 0, 0]),
        (|shop| shop.connect("a", true), [1, 0, 0]),
        (|shop| shop.time_out("a", shop.progress("a").unwrap()), [1, 0, 0]),
    ];
    for (end, counts) in ends {
        let mut shop = Shop::new(6, terms());
        shop.join("a");
        shop.give(1, QoS::AtLeastOnce);
        shop.update("a", SessionUpdate::Unsubscribe(KEY));
        assert_eq!(shop.counts(), [0, 1, 0]);
        end(&mut shop);
        assert_eq!(shop.counts(), counts);
    }
}

#[test]
fn only_the_acknowledgement_of_the_oldest_job_is_progress() {
    for (acknowledged, counts) in [(0, [0, 1, 0]), (1, [1, 0, 0])] {
        let mut shop = Shop::new(6, terms());
        shop.join("a");
        shop.give(2, QoS::AtLeastOnce);
        let progress = shop.progress("a").unwrap();
        shop.answer("a", acknowledged, 0);
        shop.time_out("a", progress);
        assert_eq!(shop.counts(), counts);
    }
}

#[test]
fn a_move_to_another_node_condemns_no_job_by_itself() {
    for (to, letters) in [(1, 1), (2, 0)] {
        let mut shop = Shop::new(6, QueueTerms { max_deliveries: 1, ..terms() });
        shop.join("a");
        shop.give(1, QoS::AtLeastOnce);
        shop.node = node(to);
        shop.connect("a", false);
        assert_eq!(shop.counts()[2], letters);
        shop.wait(1_000);
        shop.node = node(1);
        shop.connect("a", false);
        assert_eq!(shop.counts(), [0, 0, 1]);
    }
}

#[test]
fn a_job_that_expires_in_a_relay_queue_is_a_dead_letter() {
    let mut shop = Shop::new(6, terms());
    shop.give(1, QoS::AtLeastOnce);
    let stored = shop.all.take_work_queue(KEY).front().unwrap().stored.unwrap();
    for (key, expiry) in [(KEY, 1), (KEY, 9), ("$share/plain/#", 1)] {
        let message = crate::queues::item::JournalMessage { expiry: Some(expiry), ..stored };
        shop.all.relay(SessionGroup::FIRST, &message.into(), RelayRecipients::inherited(group_tag(key), 0, 0));
    }
    shop.wait(2_000);
    let mut bytes = Vec::new();
    Extension::Expire(shop.all.relay_queue(SessionGroup::FIRST).unwrap().0).encode_into(&mut bytes);
    shop.entry(&bytes);
    assert_eq!((shop.letters(), shop.all.relayed_len()), (vec![Form::DeadLetter(Failure::Expired, 1)], 1));
}

#[test]
fn version_5_has_no_pacing_and_ends_the_pauses() {
    let mut shop = Shop::new(5, with_prefetch(1));
    shop.give(9, QoS::AtMostOnce);
    shop.join("a");
    assert_eq!(Vec::from_iter(shop.jobs("a").iter().map(QueueItem::qos)), [0; 9]);
    assert_eq!(shop.all.declared.queue(KEY).unwrap().1, terms());
    assert!(!shop.all.work.needs_new_version);

    let mut shop = Shop::new(6, terms());
    shop.join("a");
    shop.give(1, QoS::AtLeastOnce);
    shop.crash("a");
    shop.at.machine_version = 5;
    shop.join("a");
    assert_eq!((shop.counts(), shop.all.due_at()), ([0, 1, 0], None));
}

#[test]
fn no_job_is_lost_and_none_waits_beside_an_idle_worker_whatever_happens() {
    for seed in 0..5 {
        let (mut rng, mut shop, mut open) = (Rng::new(seed), Shop::new(6, terms()), 0);
        for _ in 0..300 {
            let id = one_of(&mut rng, &["a", "b", "c", "d"]);
            match rng.below(12) {
                0 | 1 => shop.join(id),
                2 => shop.crash(id),
                3 => shop.connect(id, rng.below(2) == 0),
                4 => shop.update(id, SessionUpdate::Unsubscribe(KEY)),
                5 => shop.wait(rng.below(9_000)),
                6 => shop.declare(with_prefetch(rng.below(4) as u16)),
                7 => shop.answer(id, 1, 0x80),
                8 | 9 => {
                    open -= u64::from(!shop.jobs(id).is_empty());
                    shop.answer(id, 0, 0)
                }
                _ => {
                    open += 2;
                    shop.give(2, one_of(&mut rng, &[QoS::AtMostOnce, QoS::AtLeastOnce]))
                }
            }
            assert_eq!(shop.counts().iter().sum::<u64>(), open, "seed {seed}");
            let has_idle = shop.all.workers(KEY, 0).any(|it| shop.all.table[it.session()].queue().len() == 0);
            assert!(!has_idle || shop.all.next_job(KEY).is_none_or(|job| job.affinity > 0), "seed {seed}");
        }
    }
}

/// The budget has a step for each worker that is looked at.
#[test]
fn ten_times_the_workers_take_at_most_fifteen_times_the_steps() {
    let at_once = QueueTerms { pacing: Pacing { prefetch: 8, retry_secs: [0; _] }, ..terms() };
    for (terms, jobs_each) in [(terms(), 1), (at_once, 10)] {
        let steps = [100, 1_000].map(|count| {
            let mut shop = Shop { has_twin: false, ..Shop::new(6, terms) };
            let ids = Vec::from_iter((0..count).map(|n| format!("worker {n}")));
            ids.iter().for_each(|id| shop.join(id));
            shop.give(count * jobs_each, QoS::AtLeastOnce);
            ids.iter().for_each(|id| shop.crash(id));
            shop.wait(1_000);
            ids.iter().for_each(|id| shop.join(id));
            ids.iter().for_each(|id| shop.answer(id, 0, 0));
            shop.steps
        });
        assert!(steps[1] <= 15 * steps[0], "{steps:?} with {jobs_each} jobs for each");
    }
}
