//! Opens back ends from settings as a node does it, and asks them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use auth::{BackEnd, ClientProfile, LoginAnswer};
use connectors::Fault;
use model::access::{Operation, QoS, Verdict};

/// Returns the examples of a language in a section of `docs/guide/back-ends.md`.
pub fn documented(section: &str, language: &str) -> String {
    let page = std::fs::read_to_string("../../docs/guide/back-ends.md").expect("reads the page");
    let section = page.split("\n## ").find(|text| text.starts_with(section)).expect("the page has this section");
    let blocks = section.split("\n```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.collect::<Vec<_>>().join("\n") + "\n"
}

/// Opens the back end of a plugin with these lines in its file.
pub fn back_end(plugin: &str, lines: &str) -> Arc<dyn BackEnd> {
    try_back_end(plugin, lines).unwrap_or_else(|why| panic!("{why}"))
}

/// Does the same, and returns the message that stops the start.
pub fn try_back_end(plugin: &str, lines: &str) -> Result<Arc<dyn BackEnd>, String> {
    let root = tempfile::tempdir().expect("a directory");
    let write = |path: &str, text: &str| {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("creates a directory");
        std::fs::write(path, text).expect("writes a file");
    };
    write("etc/emqx.conf", "");
    write("data/loaded_plugins", &format!("{{{plugin}, true}}.\n"));
    write(&format!("etc/plugins/{plugin}.conf"), lines);
    let settings = config::load(root.path(), &config::Environment::default()).map_err(|why| why.to_string())?;
    Ok(auth::open_back_ends(&settings)?.remove(0))
}

/// Returns a client with this user name.
pub fn client(username: &str) -> ClientProfile {
    let names = ClientProfile::new("c1".into(), Some(username.into()), "127.0.0.1:1".parse().expect("an address"));
    ClientProfile { listener_port: 1883, ..names }
}

/// Asks for a login and returns the answer in a word: `in`, `superuser`, `unknown`, the denial, or `fault: REASON`.
pub async fn login(back_end: &dyn BackEnd, client: &ClientProfile, password: Option<&str>) -> String {
    match back_end.login(client, password.map(str::as_bytes)).await {
        Ok(LoginAnswer::Allow(grant)) if grant.is_superuser => "superuser".into(),
        Ok(LoginAnswer::Allow(_)) => "in".into(),
        Ok(LoginAnswer::Unknown) => "unknown".into(),
        Ok(LoginAnswer::Deny(denial)) => format!("{denial:?}"),
        Err(fault) => format!("fault: {}", fault.reason()),
    }
}

/// Asks for a login that must fail, and returns whom the fault concerns: `server`, `query` or `client`.
pub async fn fault_of(back_end: &dyn BackEnd, username: &str) -> &'static str {
    match back_end.login(&client(username), Some(b"p")).await {
        Err(Fault::NoAnswer(_)) => "server",
        Err(Fault::BadQuery(_)) => "query",
        Err(Fault::BadAnswer(_)) => "client",
        Ok(answer) => panic!("{username}: {answer:?}"),
    }
}

/// Asks for an ACL entry and returns the answer in a word: `allow`, `deny`, `none` or `fault: REASON`.
pub async fn authorize(back_end: &dyn BackEnd, client: &ClientProfile, operation: Operation, topic: &str) -> String {
    match back_end.authorize(client, operation, topic).await {
        Ok(Some(Verdict::Allow)) => "allow".into(),
        Ok(Some(Verdict::Deny)) => "deny".into(),
        Ok(None) => "none".into(),
        Err(fault) => format!("fault: {}", fault.reason()),
    }
}

/// Checks a back end in which the user `five` may publish to `five/ID` with QoS 0 and 1 and without the retain flag, and subscribe it
/// with QoS 2. `otherwise`: its answer about other operations. The ACL entry of `five-bad` has QoS 3.
pub async fn check_qos_and_retain(back_end: &dyn BackEnd, otherwise: &str) {
    let publish = |qos, retain| Operation::Publish { qos, retain };
    for (operation, topic, expected) in [
        (publish(QoS::AtMostOnce, false), "five/c1", "allow"),
        (publish(QoS::AtLeastOnce, false), "five/c1", "allow"),
        (publish(QoS::AtLeastOnce, false), "five/c2", otherwise),
        (publish(QoS::AtLeastOnce, true), "five/c1", otherwise),
        (publish(QoS::ExactlyOnce, false), "five/c1", otherwise),
        (Operation::Subscribe { qos: QoS::ExactlyOnce }, "five/c1", "allow"),
        (Operation::Subscribe { qos: QoS::AtLeastOnce }, "five/c1", otherwise),
    ] {
        assert_eq!(authorize(back_end, &client("five"), operation, topic).await, expected, "{operation:?} {topic}");
    }
    let fault = authorize(back_end, &client("five-bad"), Operation::PUBLISH, "five/c1").await;
    assert!(is_expected(&fault, "qos is 3, not 0, 1, 2"), "{fault}");
}

/// Returns whether an answer of [`login`] is the expected one. A fault needs to contain the text only.
pub fn is_expected(answer: &str, expected: &str) -> bool {
    const WORDS: [&str; 4] = ["in", "superuser", "unknown", "NotAuthorized"];
    match answer.strip_prefix("fault: ") {
        Some(why) => !WORDS.contains(&expected) && why.contains(expected),
        None => answer == expected,
    }
}

/// Waits for a condition while the other tasks of the test run.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !holds().await {
        assert!(Instant::now() < end, "{what} did not come in 60 s");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Logs in with a back end that has a short time limit. A busy machine may exceed it, so time-outs, and only those, are repeated.
pub async fn login_in_time(back_end: &dyn BackEnd, client: &ClientProfile, password: Option<&str>) -> String {
    let mut answer = String::new();
    eventually("an answer in time", async || {
        answer = login(back_end, client, password).await;
        !["no answer in", "no answer within", "no connection in"].iter().any(|text| answer.contains(text))
    })
    .await;
    answer
}

/// Checks that a time limit ends a request. After a stall of this process the request is polled first, so the check holds.
pub async fn within<T>(seconds: u64, request: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(seconds), request).await.expect("the time limit of the settings applies")
}
