//! Tests of the decision, with methods whose answers are fixed.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use super::*;
use crate::access_control::AccessControl;
use crate::login_source::LoginSource;
use crate::method::{CheckOutcome, Comparison, Method};
use crate::worker_pool::LoginAttempt;

type FixedAnswer = fn() -> CheckOutcome;

/// A method with a fixed answer.
struct Fixed(FixedAnswer);

impl Method for Fixed {
    fn check(&self, _: &LoginRequest<'_>, _: &Zone) -> CheckOutcome {
        (self.0)()
    }
}

fn access(answers: &[FixedAnswer]) -> Sources {
    let method = |answer: &FixedAnswer| LoginSource::users("fixed", Arc::new(Fixed(*answer)));
    Sources { methods: answers.iter().map(method).collect(), refuses_on_error: true, ..Sources::default() }
}

pub fn request(password: Option<&[u8]>) -> LoginRequest<'_> {
    let names = LoginRequest::new("c", Some("u"), ([127, 0, 0, 1], 1).into());
    LoginRequest { password, is_local: true, listener: "mqtt:tcp:external", listener_port: 1883, ..names }
}

fn zone(allow_anonymous: AnonymousPolicy) -> Zone {
    Zone { allow_anonymous, ..Zone::default() }
}

/// Decides with all slow checks done. Returns their number too.
fn decide(sources: &Sources, request: &LoginRequest<'_>, zone: &Zone) -> (Result<(), Denial>, usize) {
    let access = AccessControl::new(Sources::default());
    let (mut earlier, mut slow) = (None, 0);
    loop {
        match sources.decide(request, zone, earlier) {
            Decision::Allow(_) => return (Ok(()), slow),
            Decision::Deny(reason) => return (Err(reason), slow),
            Decision::Later(check) => {
                let (connection, (sender, answer)) = (Arc::new(()), mpsc::channel());
                let done = move |answer| sender.send(answer).expect("the test waits");
                let attempt = LoginAttempt::new(request.peer, request.client_id, request.username);
                assert!(access.start_check(check, attempt, Arc::downgrade(&connection), done));
                earlier = Some(answer.recv_timeout(Duration::from_secs(30)).expect("an answer"));
                slow += 1;
            }
        }
    }
}

fn unknown() -> CheckOutcome {
    CheckOutcome::Done(Answer::Unknown)
}

fn unknown_later() -> CheckOutcome {
    CheckOutcome::Slow(Box::new(|callback| callback(Answer::Unknown)), Comparison::default())
}

fn allow() -> CheckOutcome {
    CheckOutcome::Done(Answer::Allow(None))
}

fn allow_later() -> CheckOutcome {
    CheckOutcome::Slow(
        Box::new(|callback| drop(std::thread::spawn(|| callback(Answer::Allow(None))))),
        Comparison::default(),
    )
}

fn failed() -> CheckOutcome {
    CheckOutcome::Asked(Box::new(|callback| callback(Answer::Failed("down".into()))))
}

fn deny() -> CheckOutcome {
    CheckOutcome::Done(Answer::Deny(Denial::BadUserNameOrPassword))
}

#[test]
fn the_first_method_that_knows_the_client_decides() {
    let rows: [(&[FixedAnswer], Result<(), Denial>, usize); 5] = [
        (&[unknown, allow, deny], Ok(()), 0),
        (&[unknown, deny, allow], Err(Denial::BadUserNameOrPassword), 0),
        (&[unknown_later, unknown, allow_later, deny], Ok(()), 2),
        (&[unknown_later, deny, allow], Err(Denial::BadUserNameOrPassword), 1),
        (&[allow_later, deny], Ok(()), 1),
    ];
    for (number, (methods, decision, slow)) in rows.into_iter().enumerate() {
        let request = request(Some(b"x"));
        assert_eq!(decide(&access(methods), &request, &zone(AnonymousPolicy::Deny)), (decision, slow), "row {number}");
    }
}

#[test]
fn a_provisional_answer_counts_unless_a_later_method_decides_or_fails() {
    let yes: FixedAnswer = || CheckOutcome::Done(Answer::Provisional(true));
    let no: FixedAnswer = || CheckOutcome::Done(Answer::Provisional(false));
    let rows: [([FixedAnswer; 2], bool); 6] = [
        ([yes, unknown_later], true),
        ([no, unknown_later], false),
        ([no, allow], true),
        ([yes, deny], false),
        ([yes, failed], false),
        ([failed, yes], false),
    ];
    for (number, (methods, enters)) in rows.into_iter().enumerate() {
        for zone in [AnonymousPolicy::Allow, AnonymousPolicy::Deny].map(zone) {
            assert_eq!(decide(&access(&methods), &request(Some(b"x")), &zone).0.is_ok(), enters, "row {number}");
        }
    }
}

#[test]
fn a_refusal_counts_as_unsent_until_its_connection_has_used_it() {
    let deny_later = || {
        let deny = |callback: crate::method::Callback| callback(Answer::Deny(Denial::BadUserNameOrPassword));
        CheckOutcome::Slow(Box::new(deny), Comparison::default())
    };
    let (sources, request, zone) = (access(&[deny_later]), request(Some(b"x")), zone(AnonymousPolicy::Deny));
    for is_used in [true, false] {
        let control = AccessControl::new(Sources::default());
        let Decision::Later(check) = sources.decide(&request, &zone, None) else { panic!("the check is slow") };
        let (connection, (sender, answers)) = (Arc::new(()), mpsc::channel());
        let (attempt, done) = (LoginAttempt::new(request.peer, "c", None), move |it| _ = sender.send(it));
        assert!(control.start_check(check, attempt, Arc::downgrade(&connection), done));
        let answer = answers.recv_timeout(Duration::from_secs(30)).expect("an answer");
        if is_used {
            assert!(matches!(sources.decide(&request, &zone, Some(answer)), Decision::Deny(_)));
        } else {
            drop(answer);
        }
        assert_eq!(control.unsent_refusals(), u64::from(!is_used));
    }
}

#[test]
fn an_answer_of_replaced_sources_does_not_count() {
    let earlier = SlowAnswer {
        generation: 0,
        is_asked: true,
        index: 0,
        answer: Answer::Allow(None),
        fallback: Answer::Unknown,
        attempt: None,
    };
    let replaced = Sources { generation: 1, ..access(&[deny]) };
    let decision = replaced.decide(&request(Some(b"x")), &zone(AnonymousPolicy::Deny), Some(earlier));
    assert!(matches!(decision, Decision::Deny(_)));
}

#[test]
fn unknown_clients_connect_only_where_anonymous_clients_may() {
    let none_knows = access(&[unknown, unknown_later]);
    for password in [None, Some(b"x".as_slice())] {
        assert_eq!(decide(&none_knows, &request(password), &zone(AnonymousPolicy::Allow)), (Ok(()), 1));
    }
    let refused = (Err(Denial::BadUserNameOrPassword), 2);
    assert_eq!(
        decide(&none_knows, &request(Some(b"x")), &zone(AnonymousPolicy::Deny)),
        refused,
        "the refusal is delayed"
    );
}

#[test]
fn a_zone_may_admit_anonymous_clients_and_refuse_unknown_names() {
    let zone = Zone { uniform_login_refusal: true, ..zone(AnonymousPolicy::WithoutUsername) };
    for (username, expected) in [(None, Ok(())), (Some(""), Ok(())), (Some("u"), Err(Denial::NotAuthorized))] {
        for password in [None, Some(b"x".as_slice())] {
            let request = LoginRequest { username, ..request(password) };
            assert_eq!(decide(&access(&[unknown]), &request, &zone).0, expected, "{username:?}");
        }
    }
}

#[test]
fn scram_admits_no_user_of_the_default_group_to_the_zone_of_another_group() {
    let known = LoginRequest { is_known: true, ..request(None) };
    let enters = |zone: Zone| decide(&access(&[allow]), &known, &zone).0.is_ok();
    assert!(enters(Zone::default()));
    assert!(!enters(Zone { user_group: "plant".into(), ..Zone::default() }));
}

#[test]
fn a_method_that_fails_refuses_clients_that_no_other_knows() {
    let unavailable = (Err(Denial::ServerUnavailable), 1);
    for anonymous in [AnonymousPolicy::Allow, AnonymousPolicy::Deny] {
        let request = request(Some(b"x"));
        assert_eq!(decide(&access(&[failed, unknown]), &request, &zone(anonymous)), unavailable);
        assert_eq!(decide(&access(&[failed, allow]), &request, &zone(anonymous)), (Ok(()), 1));
        let mut ignoring = access(&[failed, unknown_later]);
        ignoring.refuses_on_error = false;
        let admitted = decide(&ignoring, &request, &zone(anonymous)).0.is_ok();
        assert_eq!(admitted, anonymous == AnonymousPolicy::Allow);
    }
}

#[test]
fn without_a_password_the_reason_does_not_tell_whether_the_user_exists() {
    let refused = (Err(Denial::NotAuthorized), 0);
    for method in [unknown, deny] {
        assert_eq!(decide(&access(&[method]), &request(None), &zone(AnonymousPolicy::Deny)), refused);
    }
}
