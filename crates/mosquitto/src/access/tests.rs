//! Converts small installations, and asks the result as a node would.

mod dynamic_security;
mod logins;
mod model;
mod rules;

use auth::{Kind, Lists, User};
use broker::access::Operation;

use super::ConvertedAcl;
use crate::Conversion;
use crate::conf::testing::texts;

/// `mosquitto_passwd` of 1.6, 2.0 and 2.1 has written this file. The password of each user is `pw-` and its name.
const PASSWORDS: &str = include_str!("tests/passwords.txt");
const OPEN: &str = "listener 1883\nallow_anonymous true\n";

fn hash_of(name: &str) -> &'static str {
    PASSWORDS.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap()
}

fn user(out: &Conversion, group: &str, name: &str) -> Option<User> {
    assert_eq!(texts(&out.faults), "");
    let mut lists = Lists::default();
    for record in &out.data.more_records {
        assert!(Lists::is_valid_record(&record.key, &record.value));
        lists.apply(&record.key, Some(&record.value));
    }
    lists.user_in(group, Kind::Username, name)
}

/// Asserts lines of the form `PORT CLIENTID USER OPERATION yes|no TOPIC`. The user `-` is an anonymous client.
#[track_caller]
fn assert_verdicts(out: &Conversion, lines: &str) {
    assert_eq!(texts(&out.faults), "");
    let acl = ConvertedAcl::new(out);
    for line in lines.lines().map(str::trim) {
        let [port, id, user, operation, verdict, topic] = line.splitn(6, ' ').collect::<Vec<_>>()[..] else { panic!() };
        let operation = match operation {
            "write" => Operation::PUBLISH,
            "read" => Operation::RECEIVE,
            _ => Operation::SUBSCRIBE,
        };
        let names = (id, Some(user).filter(|user| *user != "-"));
        assert_eq!(acl.allows(&format!("port{port}"), names, operation, topic), verdict == "yes", "{line}");
    }
}
