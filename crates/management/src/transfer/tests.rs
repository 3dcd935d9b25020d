//! Writes exports, and reads them again.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::Cursor;

use auth::passwords::{self, LegacyHash};
use auth::{Account, AccountKind, AclEntry, AclList, AclRule, Action, Ban, Kind, Latch, Role, User};
use emqx4::{ExportError, ImportedData, Record};
use mqtt::codec::property::on;
use mqtt::{Epoch, Message, MessageRef, Properties, Property, QoS};
use serde_json::{Map, Value, json};

use super::Accounts;
use super::json_file::BATCH;
use super::reader::{ExportReader, OwnSections};
use super::writer::{ExportWriter, Extent};

type Records = BTreeMap<Vec<u8>, Vec<u8>>;

fn records<const N: usize>(all: [(Vec<u8>, Value); N]) -> Records {
    all.into_iter().map(|(key, value)| (key, value.to_string().into_bytes())).collect()
}

/// Returns the text of an export, and the number of its rows.
fn write(records: &Records, own: OwnSections, retained: Vec<Message>) -> (String, usize) {
    let (mut text, rows, records) = (Vec::new(), Cell::new(0), &records.clone().into());
    let (extent, date, on_row) =
        (Extent::Cluster(Accounts::Included), "2020-03-24 18:31:21".to_owned(), &|| rows.update(|n| n + 1));
    let writer = ExportWriter { records, extent, rules: Default::default(), own, date, on_row };
    writer.write(&mut text, &mut retained.into_iter()).unwrap();
    (String::from_utf8(text).unwrap(), rows.get())
}

/// Reads in two passes, as an import does. Returns the records in the order of their writes.
fn read(text: &str) -> Result<(Vec<Record>, Vec<Message>, OwnSections), ExportError> {
    let source = Box::new(Cursor::new(text.to_owned()));
    let (mut reader, data, own) = ExportReader::open(source, Map::new(), &std::env::temp_dir())?;
    let (mut records, mut retained) = (Vec::new(), Vec::new());
    let mut take = |part: ImportedData, rows| {
        assert!(part.others.is_empty() && part.invalid.is_empty() && rows <= BATCH);
        records.extend(part.records(LegacyHash::Sha256));
        retained.extend(part.retained);
        Ok::<_, ExportError>(())
    };
    take(data, 0)?;
    reader.access::<ExportError>(&mut |_, _| Ok(()))?;
    reader.access(&mut take)?;
    reader.retained(&mut take)?;
    Ok((records, retained, own))
}

/// Checks that each record is written once.
fn stored(written: Vec<Record>) -> Records {
    let mut all = Records::new();
    written.into_iter().for_each(|record| assert!(all.insert(record.key, record.value).is_none()));
    all
}

fn rule(topic: &str, created_at: u64) -> AclEntry {
    let (topic, only) = (topic.to_owned(), auth::Restriction::default());
    AclEntry { topic, action: Action::Pub, allow: true, only, created_at, by_platform: false }
}

fn ban() -> Value {
    json!(serde_json::from_value::<Ban>(json!({"by": "by", "reason": "\u{1}\"", "at": 1})).unwrap())
}

fn message(topic: &str) -> Message {
    let mut properties = Vec::new();
    Property::User(("k", "v")).write(&mut properties);
    let (properties, qos) = (Properties::check(&properties, on::PUBLISH).unwrap(), QoS::AtLeastOnce);
    let (payload, created, expiry) = (&[0, 255][..], Epoch(3), Some(60));
    MessageRef { topic, payload, properties, qos, retain: true, created, expiry, publisher: b"pump" }.to_message()
}

#[test]
fn an_export_comes_back_as_it_was() {
    let joe = User::new(passwords::hash(b"public").unwrap(), 5);
    let viewer = Account {
        hash: joe.hash.clone(),
        role: Role::Viewer,
        name: "Boards".to_owned(),
        description: "d".to_owned(),
        enabled: true,
        expires_at: Some(9),
        created_at: Some(4),
        tenant: None,
    };
    let night =
        Account { name: String::new(), expires_at: None, created_at: None, role: Role::Operator, ..viewer.clone() };
    let mut all = records([
        (User::key(Kind::Username, "joe"), json!(joe)),
        (rule("new", 8).key(Kind::All, ""), json!(rule("new", 8))),
        (rule("old", 7).key(Kind::ClientId, "c"), json!(rule("old", 7))),
        (Ban::key(Kind::PeerHost, "10.0.0.1"), ban()),
        (Account::key(AccountKind::Application, "grafana"), json!(viewer)),
        (Account::key(AccountKind::User, "night"), json!(night)),
        (Latch::Logins.key(), json!({})),
    ]);
    let (text, rows) = write(&all, OwnSections::default(), vec![message("plant/1")]);
    assert_eq!(rows, 8);
    assert!(text.contains(r#""who":{"peerhost":[49,48,46,48,46,48,46,49]}"#), "as in 4.4: {text}");
    assert!(text.find("\"old\"") < text.find("\"new\""), "4.4 takes the last one for the newest: {text}");

    let (written, retained, own) = read(&text).unwrap();
    all.remove(&Latch::Logins.key());
    assert_eq!((stored(written), retained, own.latches), (all, vec![message("plant/1")], vec!["logins".to_owned()]));
}

#[test]
fn an_export_keeps_superusers_groups_acl_lists_and_ban_rules_out_of_the_fields_of_4_4() {
    let user = User::new(passwords::quick_hash("secret"), 5);
    let list = AclList::new(vec![AclRule::from(&rule("b", 0)), AclRule::from(&rule("#", 0))], 7);
    let all = records([
        (User::key(Kind::Username, "root"), json!(User { is_superuser: true, ..user.clone() })),
        (User::key_in("tcp:a", Kind::ClientId, "lamp"), json!(user)),
        (list.record(Kind::All, "").0, json!(list)),
        (rule("later", 8).key(Kind::All, ""), json!(rule("later", 8))),
        (Ban::key(Kind::ClientIdRe, "^test-"), ban()),
    ]);
    let mut with_hidden_rule = records([(rule("hidden", 7).key(Kind::All, ""), json!(rule("hidden", 7)))]);
    with_hidden_rule.extend(all.clone());
    let setting_files = BTreeMap::from([("acl_file".to_owned(), "text".to_owned())]);
    let own = OwnSections { acl_file: Some("{deny, all}.\n".to_owned()), setting_files, ..OwnSections::default() };
    let (text, _) = write(&with_hidden_rule, own, Vec::new());
    let of_4_4 = text.split(super::OWN).next().unwrap();
    assert!(of_4_4.contains("root") && !of_4_4.contains("lamp") && !of_4_4.contains("test-"), "{text}");

    let (written, _, own) = read(&text).unwrap();
    assert_eq!(stored(written), all);
    assert_eq!((own.acl_file.unwrap().as_str(), own.setting_files["acl_file"].as_str()), ("{deny, all}.\n", "text"));
    let refusal = read(&text.replace("^test-", "(")).unwrap_err().to_string();
    assert_eq!(refusal, "the entry 1 of flockmq.ban_rules cannot be read");
}

#[test]
fn long_lists_come_back_whole_in_any_layout() {
    let (mut all, hash, count) = (Records::new(), passwords::quick_hash("secret"), 2 * BATCH as u64 + 1);
    for n in 0..count {
        let (name, user) = (format!("d{n}"), User { is_superuser: n % 2 == 0, ..User::new(hash.clone(), n) });
        all.extend(records([
            (User::key(Kind::Username, &name), json!(user)),
            (rule("t", n).key(Kind::ClientId, &name), json!(rule("t", n))),
            (Ban::key(Kind::ClientId, &name), ban()),
        ]));
    }
    let messages = Vec::from_iter((0..count).map(|n| message(&format!("t/{n}"))));
    let (text, _) = write(&all, OwnSections::default(), messages.clone());
    let fields: Map<String, Value> = serde_json::from_str(&text).unwrap();
    let reversed = serde_json::to_string_pretty(&Value::from_iter(fields.into_iter().rev())).unwrap();
    for text in [&text, &reversed, &json!({"file": text}).to_string(), &json!({"data": {"file": text}}).to_string()] {
        let (written, retained, _) = read(text).unwrap();
        assert!(stored(written) == all && retained == messages);
    }
    assert!(read(&text[..text.len() / 2]).unwrap_err().to_string().contains("not JSON"), "half a file is no export");
}

#[test]
fn the_newer_of_two_acl_rules_counts_wherever_they_stand() {
    let row = |topic: &str, access, at| json!({"type": "all", "topic": topic, "action": "pub", "access": access, "created_at": at});
    let mut rows = vec![row("a", "deny", 9), row("b", "allow", 1)];
    rows.extend((0..BATCH).map(|n| row(&format!("other/{n}"), "deny", 5)));
    rows.extend([row("a", "allow", 2), row("b", "deny", 3)]);
    let (written, ..) = read(&json!({"version": "4.4", "acl_mnesia": rows}).to_string()).unwrap();
    assert!(stored(written).values().all(|value| !serde_json::from_slice::<AclEntry>(value).unwrap().allow));
}
