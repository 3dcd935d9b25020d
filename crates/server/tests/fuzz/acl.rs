//! Fuzzing of ACL files, of their placeholders, and of the expressions for client attributes.

use auth::expression::{ClientFacts, derive};
use broker::access::rules::filter_covers;
use broker::access::{AclSubject, Operation, Verdict};
use config::Zone;
use config::expression::Expression;

use crate::harness::{Random, fuzz};

fn text(random: &mut Random, samples: &[&str]) -> String {
    let samples: Vec<Vec<u8>> = samples.iter().map(|sample| (*sample).into()).collect();
    String::from_utf8_lossy(&random.bytes(&samples, b"${}%/+#'\"()[],\\^?!9\xc3")).into_owned()
}

#[test]
fn acl_files_are_read_or_refused_and_no_name_allows_a_wildcard() {
    let file = r#"{allow, {'or', [{user, {re, "^(?!a)[^]b]\\p{L}+"}}, {client_attr, "a", "b"}]}, all, ["x${username}/%c/${$}"]}."#;
    fuzz("acl files", 3_000, |random| {
        let (name, topic) = (text(random, &["ann", "+", "a/#"]), text(random, &["xann/c/$", "t/+/in", "t/ann/in"]));
        let who = AclSubject::new("c", Some(&name), ([127, 0, 0, 1], 1).into());
        if let Ok(file) = auth::acl_file::parse(&text(random, &[file])) {
            file.rules.first_match(&who, Operation::SUBSCRIBE, &topic);
        }
        let is_allowed = filter_covers("t/${username}/in", &topic, &who, Verdict::Allow);
        assert!(!is_allowed || (!topic.contains(['+', '#']) && topic.split('/').count() == 3), "{name} {topic}");
        let mount = broker::fill_mountpoint("${username}/", &who);
        assert!(mount.iter().all(|mount| !mount.contains(['+', '#']) && mount.matches('/').count() == 1), "{name}");
    });
}

#[test]
fn expressions_are_evaluated_or_refused() {
    let samples = [
        "iif(regex_match(username, '^a'), nth(1, tokens(username, '-')), coalesce([cn, pad(clientid, 9, 'both', 'x')]))",
        r"concat([regex_replace(username, '(.)', '\g{1}&'), unescape(username), substr(username, 1, 2), sprintf_s(username, [1])])",
        "join_to_string('-', [hash_to_range(username, -1, 9), hexstr2bin(username), find(username, 'a'), replace(username, '', 'a')])",
    ];
    fuzz("expressions", 3_000, |random| {
        let name = text(random, &["acme-ann", r"\x41~s", "4a"]);
        let client = ClientFacts {
            client_id: "c",
            username: Some(&name),
            common_name: None,
            subject: None,
            server_name: None,
            peer: [127, 0, 0, 1].into(),
            listener_port: 1,
            listener: "",
            protocol: "mqtt",
            user_properties: &[],
        };
        derive(
            &client,
            &Zone { clientid_override: Expression::parse(&text(random, &samples)).ok(), ..Zone::default() },
        );
    });
}
