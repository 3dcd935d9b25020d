//! Tests with a directory of Mnesia that is written here, in the notation of Erlang. `tests/install/moving.sh` uses a real one.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use auth::{Action, Kind};
use config::erlang_term::{Term, parse};
use mqtt::{Epoch, Property, QoS};

use super::*;

/// Encodes a term as Erlang does.
fn encode(term: &Term, out: &mut Vec<u8>) {
    let sized = |out: &mut Vec<u8>, tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend((bytes.len() as u32).to_be_bytes());
        out.extend(bytes);
    };
    let counted = |out: &mut Vec<u8>, tag: u8, parts: &[Term]| {
        out.push(tag);
        out.extend((parts.len() as u32).to_be_bytes());
        parts.iter().for_each(|part| encode(part, out));
    };
    match term {
        Term::Atom(name) => {
            out.extend([119, name.len() as u8]);
            out.extend(name.as_bytes());
        }
        Term::Integer(number) => {
            out.extend([110, 8, u8::from(*number < 0)]);
            out.extend(number.unsigned_abs().to_le_bytes());
        }
        Term::Float(number) => {
            out.push(70);
            out.extend(number.to_be_bytes());
        }
        Term::Text(text) => {
            out.push(107);
            out.extend((text.len() as u16).to_be_bytes());
            out.extend(text.as_bytes());
        }
        Term::Binary(bytes) => sized(out, 109, bytes),
        Term::List(parts) if parts.is_empty() => out.push(106),
        Term::List(parts) => {
            counted(out, 108, parts);
            out.push(106);
        }
        Term::Tuple(parts) => counted(out, 105, parts),
        Term::Map(pairs) => {
            out.push(116);
            out.extend((pairs.len() as u32).to_be_bytes());
            pairs.iter().for_each(|(key, value)| {
                encode(key, out);
                encode(value, out);
            });
        }
    }
}

/// Returns a file of disk_log with these terms.
fn log(terms: &str) -> Vec<u8> {
    let mut file = [[1, 2, 3, 4], [99, 88, 77, 11]].concat();
    let header = "{log_header,dcd_log,\"1.0\",\"4.20\",'emqx@127.0.0.1',{1,2,3}}.";
    for term in parse(&format!("{header}{terms}")).unwrap() {
        let mut bytes = vec![131];
        encode(&term, &mut bytes);
        file.extend((bytes.len() as u32).to_be_bytes());
        file.extend(b"bWLA");
        file.extend(bytes);
    }
    file
}

/// Writes the database of a node.
fn write_database(dir: &Path) {
    let message = |topic: &str, more: &str| {
        format!(
            "{{message,<<0,5,200,1,2,3,4,5,6,7,8,9,10,11,12,13>>,1,<<\"pump\">>,#{{retain => true}},
              #{{username => undefined, peerhost => {{127,0,0,1}}{more}}},<<\"{topic}\">>,<<\"on\">>,1700000000000}}"
        )
    };
    let properties = ", properties => #{'User-Property' => [{<<\"k\">>,<<\"v\">>},{<<\"k\">>,<<\"w\">>}],
        'Content-Type' => <<\"text\">>, 'Message-Expiry-Interval' => 3600, 'Topic-Alias' => 3}";
    let files = [
        ("schema.DAT", String::new()),
        (
            "emqx_user.DCD",
            "{emqx_user,{username,<<\"joe\">>},<<\"salt1\">>,1}. {emqx_user,{username,<<\"gone\">>},<<\"salt2\">>,2}.
             {emqx_user,{clientid,<<\"joe\">>},<<\"salt3\">>,3}. {emqx_user,<<\"old\">>,<<\"salt4\">>,false}."
                .to_owned(),
        ),
        (
            "emqx_user.DCL",
            "{{emqx_user,{username,<<\"joe\">>}},{emqx_user,{username,<<\"joe\">>},<<\"salt5\">>,5},write}.".to_owned(),
        ),
        (
            "LATEST.LOG",
            "{commit,n,presume_commit,[],[{{emqx_user,{username,<<\"gone\">>}},{emqx_user,{username,<<\"gone\">>}},delete},
              {{emqx_banned,{clientid,<<\"c\">>}},{banned,{clientid,<<\"c\">>},<<\"by\">>,<<\"why\">>,7,8},write}],[],[],[]}."
                .to_owned(),
        ),
        (
            "emqx_acl.DCD",
            "{emqx_acl,emqx_acl2_migration_started,pub,deny,0}. {emqx_acl,{all,<<\"a/#\">>},pubsub,deny,4}.
             {emqx_acl,{all,<<\"b\">>},sub,deny,4}. {emqx_acl,{all,<<\"b\">>},pub,deny,4}."
                .to_owned(),
        ),
        (
            "emqx_acl2.DCD",
            "{emqx_acl2,{username,<<\"joe\">>},[{allow,pub,<<\"x\">>,9},{deny,sub,<<\"x\">>,8}]}. {emqx_acl2,all,[{allow,pub,<<\"a/#\">>,5}]}."
                .to_owned(),
        ),
        (
            "emqx_banned.DCD",
            "{banned,{peerhost,{10,0,0,1}},<<\"user\">>,undefined,1,2}. {banned,{peerhost,{0,0,0,0,0,0,0,1}},<<>>,<<>>,1,infinity}.
             {banned,{peerhost,{10,0,0,999}},<<>>,<<>>,1,2}."
                .to_owned(),
        ),
        (
            "emqx_retainer.DCD",
            format!(
                "{{retained,[<<\"b\">>],{},0}}. {{retained,[<<\"a\">>,''],{},0}}. {{retained,[<<\"$SYS\">>],{},0}}. {{retained,['#'],{},0}}.",
                message("b", properties),
                message("a/", ""),
                message("$SYS/brokers", ""),
                message("#", "")
            ),
        ),
        (
            "emqx_mod_delayed.DCD",
            format!("{{delayed_message,{{1700000060,<<0,5,200,1,2,3,4,5,6,7>>}},{}}}.", message("late", "")),
        ),
        ("emqx_rule.DCD", RULE.to_owned()),
        ("emqx_resource.DCD", r#"{resource,<<"w">>,web_hook,#{<<"verify">> => true},undefined,<<"shop">>}."#.to_owned()),
        ("own_table.DCD", "{own_table,{1,2},x}.".to_owned()),
        ("emqx_telemetry.DCD", "{telemetry,1,<<\"id\">>,true}.".to_owned()),
    ];
    fs::create_dir_all(dir).unwrap();
    for (name, terms) in files {
        fs::write(dir.join(name), log(&terms)).unwrap();
    }
}

fn names<V>(map: &BTreeMap<(Kind, String), V>) -> Vec<(Kind, &str)> {
    map.keys().map(|(kind, name)| (*kind, name.as_str())).collect()
}

const RULE: &str = r#"{rule,<<"rule:1">>,[<<"t">>],<<"SELECT * FROM t">>,false,['*'],[],{},{},stop,
    [{action_instance,<<"a">>,data_to_webserver,[{action_instance,<<"b">>,inspect,[],[{}]}],#{<<"headers">> => [{<<"k">>,<<"v">>}]}}],
    false,7,<<"all">>,refresh_failed_at_bootup}."#;

#[test]
fn rules_and_resources_of_a_database_become_rows_of_an_export() {
    use serde_json::json;
    let dir = tempfile::tempdir().unwrap();
    write_database(&dir.path().join("mnesia/e@h"));
    let rows = Database::find(dir.path(), "e@h").unwrap().unwrap().read_all().rule_rows;
    let fallback = json!({"id": "b", "name": "inspect", "fallbacks": [], "args": {}});
    let rule = json!({
        "id": "rule:1", "rawsql": "SELECT * FROM t", "enabled": true, "on_action_failed": "stop", "created_at": 7, "description": "all",
        "actions": [{"id": "a", "name": "data_to_webserver", "fallbacks": [fallback], "args": {"headers": {"k": "v"}}}],
    });
    let resource =
        json!({"id": "w", "type": "web_hook", "config": {"verify": true}, "created_at": null, "description": "shop"});
    assert_eq!((rows.rules, rows.resources), (vec![rule], vec![resource]));
}

#[test]
fn a_database_is_read_with_its_last_transactions() {
    let dir = tempfile::tempdir().unwrap();
    write_database(&dir.path().join("mnesia/emqx@127.0.0.1"));
    let mut database = Database::find(dir.path(), "renamed@h").unwrap().unwrap();
    let data = database.read_all();
    assert!(database.damaged.is_empty() && database.unreadable.is_empty(), "{database:?}");
    assert_eq!(names(&data.users), [(Kind::ClientId, "joe"), (Kind::Username, "joe")]);
    assert_eq!(data.users[&(Kind::Username, "joe".to_owned())], User { secret: b"salt5".to_vec(), created_at: 5 });

    let acl: Vec<String> = data
        .acl
        .iter()
        .map(|((kind, name, topic, action, _), entry)| {
            assert_eq!((&entry.topic, entry.action), (topic, *action));
            format!("{} {name} {topic} {action:?} {} {}", kind.as_str(), entry.allow, entry.created_at)
        })
        .collect();
    assert_eq!(
        acl,
        [
            "username joe x Pub true 9",
            "username joe x Sub false 8",
            "all  a/# Pub true 5",
            "all  a/# Sub false 4",
            "all  b Pub false 4",
            "all  b Sub false 4"
        ]
    );

    let bans = [(Kind::ClientId, "c"), (Kind::PeerHost, "10.0.0.1"), (Kind::PeerHost, "::1")];
    assert_eq!(names(&data.bans), bans);
    assert_eq!(data.bans[&(Kind::PeerHost, "::1".to_owned())].until, None);
    assert_eq!(data.bans[&(Kind::ClientId, "c".to_owned())].reason, "why");

    let topics: Vec<_> = data.retained.iter().map(|message| message.view().topic).collect();
    assert_eq!(topics, ["a/", "b"]);
    let message = data.retained[1].view();
    assert_eq!((message.payload, message.qos, message.retain), (&b"on"[..], QoS::AtLeastOnce, true));
    assert_eq!(
        (message.created, message.expiry, message.publisher),
        (Epoch(1_700_000_000_000), Some(3600), &b"pump"[..])
    );
    let properties: Vec<_> = message.properties.iter().collect();
    assert_eq!(properties, [Property::User(("k", "v")), Property::User(("k", "w")), Property::ContentType("text")]);

    assert_eq!((data.delayed.len(), data.delayed[0].due), (1, Epoch(1_700_000_060_000)));
    let others: Vec<_> = data.others.iter().map(|(kind, names)| format!("{kind}: {names:?}")).collect();
    assert_eq!(others, ["records of the table own_table: {\"{1,2}\"}"]);
    assert_eq!(data.invalid, ["user old", "ban {peerhost,{10,0,0,999}}", "retained message ['#']"]);
}

/// Returns a file of dets with one term, in the last slot of the last segment.
fn dets(term: &str) -> Vec<u8> {
    let (part, segment, object) = (312 + 4 * 256, 312 + 4 * 256 + 4 * 512, 312 + 4 * 256 + 4 * 512 + 8 * 256);
    let mut file = vec![0; object];
    let mut put = |at: usize, number: usize| file[at..at + 4].copy_from_slice(&(number as u32).to_be_bytes());
    for (at, number) in [(4, 0x00AB_CDEF), (8, 1), (16, 9), (312 + 4 * 255, part), (part + 4 * 511, segment)] {
        put(at, number);
    }
    let mut bytes = vec![131];
    encode(&parse(term).unwrap()[0], &mut bytes);
    put(segment + 8 * 255, bytes.len() + 12);
    put(segment + 8 * 255 + 4, object);
    for number in [bytes.len() + 12, 0x1234_5678, bytes.len() + 4] {
        file.extend((number as u32).to_be_bytes());
    }
    [file, bytes].concat()
}

#[test]
fn a_table_that_is_on_disk_only_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("emqx_user.DAT");
    fs::write(dir.path().join("schema.DAT"), "").unwrap();
    let read = |file: &[u8]| {
        fs::write(&path, file).unwrap();
        let mut database = Database::find(dir.path(), "").unwrap().unwrap();
        (database.read_all().users.len(), database.damaged.len(), database.unreadable.len())
    };
    let mut file = dets("{emqx_user,{username,<<\"joe\">>},<<\"salt1\">>,1}.");
    assert_eq!(read(&file), (1, 0, 0));
    assert_eq!(read(&file[..file.len() - 1]), (0, 0, 1));
    file[11] = 0;
    assert_eq!(read(&file), (1, 1, 0), "it was not closed");
    // All pointers of the header lead to the same part.
    file.copy_within(312 + 4 * 255..312 + 4 * 256, 312);
    assert_eq!(read(&file), (1, 0, 1));
}

#[test]
fn the_database_is_found_by_the_name_of_the_node_if_there_are_several() {
    let dir = tempfile::tempdir().unwrap();
    assert!(Database::find(dir.path(), "a@h").unwrap().is_none());
    for name in ["a@h", "b@h"] {
        write_database(&dir.path().join("mnesia").join(name));
    }
    let found = |dir: &Path, name| Database::find(dir, name).map(|found| found.unwrap().dir);
    assert_eq!(found(dir.path(), "b@h"), Ok(dir.path().join("mnesia/b@h")));
    assert!(found(dir.path(), "c@h").unwrap_err().ends_with("Name one of these directories: a@h, b@h"));
    assert_eq!(found(&dir.path().join("mnesia/a@h"), "c@h"), Ok(dir.path().join("mnesia/a@h")));
}

#[test]
fn users_and_acl_rules_of_emqx_5_are_told_from_those_of_4_4() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("4/mnesia/a@h"), dir.path().join("5/mnesia/a@h"));
    write_database(&old);
    fs::create_dir_all(&new).unwrap();
    let found = |data: &str| Database::find_all(&dir.path().join(data))[0].emqx5_access_tables();
    assert_eq!(found("4"), []);
    for table in ["schema.DAT", "emqx_authn_mnesia.DCD", "emqx_acl.DCD"] {
        fs::write(new.join(table), log("")).unwrap();
    }
    assert_eq!(found("5"), []);
    fs::write(new.join("emqx_acl.DCD"), log("{emqx_acl, 0, []}.")).unwrap();
    fs::write(new.join("emqx_authn_mnesia.DCD"), log("{user_info, {global, joe}, hash, salt, false}.")).unwrap();
    assert_eq!(found("5"), [("emqx_authn_mnesia", "users for authentication"), ("emqx_acl", "ACL rules")]);
}

fn read_export(text: &str) -> Result<ImportedData, ExportError> {
    ImportedData::from_json(&serde_json::from_str(text).unwrap())
}

#[test]
fn exports_of_all_releases_are_read() {
    let new = r#"{"version": "4.4", "rules": [{"id": "rule:1"}], "apps": [{"id": "admin", "secret": "x"}],
        "blacklist": [{"who": {"peerhost": [49, 48, 46, 48, 46, 48, 46, 49]}, "by": "user", "reason": "", "at": 1, "until": 2},
                      {"who": {"peerhost": 7}, "at": 1}],
        "auth_mnesia": [{"login": "joe", "type": "clientid", "password": "c2FsdDE=", "created_at": 5}],
        "acl_mnesia": [{"type": "all", "topic": "t", "action": "pubsub", "access": "deny", "created_at": 6},
                       {"type": "username", "type_value": "joe", "topic": "t", "action": "pub", "access": "allow", "created_at": 7}]}"#;
    let data = read_export(new).unwrap();
    assert_eq!(names(&data.users), [(Kind::ClientId, "joe")]);
    assert_eq!(names(&data.bans), [(Kind::PeerHost, "10.0.0.1")]);
    assert_eq!(data.acl.len(), 3);
    assert!(data.acl[&(Kind::Username, "joe".to_owned(), "t".to_owned(), Action::Pub, Default::default())].allow);
    assert_eq!(data.rule_rows.rules[0]["id"], "rule:1");
    assert_eq!(data.invalid, [r#"ban {"peerhost":7} (field who)"#]);
    let admin = data.accounts[&(AccountKind::Application, "admin".to_owned())].clone().into_account().unwrap();
    assert!(passwords::verify(&admin.hash, b"x") && !admin.enabled && admin.role == Role::Administrator);

    let old = r#"{"version": "4.2", "auth.mnesia.as": "username", "auth_clientid": [{"clientid": "c", "password": "c2FsdDE="}],
        "auth_mnesia": [{"login": "joe", "password": "c2FsdDE=", "is_superuser": false}],
        "acl_mnesia": [{"login": "joe", "topic": "t", "action": "sub", "allow": true}]}"#;
    let data = read_export(old).unwrap();
    assert_eq!(names(&data.users), [(Kind::ClientId, "c"), (Kind::Username, "joe")]);
    assert!(data.acl[&(Kind::Username, "joe".to_owned(), "t".to_owned(), Action::Sub, Default::default())].allow);
    let without_kind = read_export(&old.replace("auth.mnesia.as", "x")).unwrap_err().to_string();
    assert!(without_kind.ends_with(r#"add "auth.mnesia.as": "username" to the file, or "clientid""#));
    assert!(read_export("{}").unwrap_err().to_string().contains("no version"));
    for (version, is_read) in [("4.0", true), ("4.5", true), ("4.0.13", true), ("4.6", false), ("5.0.1", false)] {
        let read = read_export(&format!(r#"{{"version": "{version}"}}"#)).map(drop);
        assert_eq!(read, if is_read { Ok(()) } else { Err(ExportError::Version(version.to_owned())) });
    }
}

#[test]
fn damaged_files_cause_no_panic_and_only_their_damaged_entries_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    write_database(dir.path());
    let path = dir.path().join("emqx_user.DCD");
    let whole = fs::read(&path).unwrap();
    let read = || {
        let mut database = Database::find(dir.path(), "").unwrap().unwrap();
        (database.read_all().users.len(), database)
    };
    // A node that is killed leaves part of an entry.
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    let (users, database) = read();
    assert_eq!((users, database.damaged.len(), database.unreadable.len()), (2, 1, 0), "{database:?}");
    // After a power cut a file may have no contents.
    fs::write(&path, vec![0; whole.len()]).unwrap();
    let (_, database) = read();
    assert!(
        database.unreadable.iter().eq([&format!("{} cannot be read: it is not a log file of Erlang", path.display())])
    );
    // A wrong size must not reserve memory.
    let mut huge = whole.clone();
    huge[8..12].fill(0xFF);
    fs::write(&path, &huge).unwrap();
    assert_eq!(read().0, 2);

    let started = Instant::now();
    let mut state = 7_u64;
    let mut random = |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % below
    };
    for _ in 0..300 {
        for name in ["emqx_user.DCD", "emqx_acl2.DCD", "emqx_retainer.DCD", "LATEST.LOG"] {
            let mut bytes = fs::read(dir.path().join(name)).unwrap();
            for _ in 0..=random(3) {
                let at = random(bytes.len().max(9) - 8) + 8;
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = random(256) as u8;
                }
            }
            fs::write(dir.path().join(name), bytes).unwrap();
        }
        read();
    }
    assert!(started.elapsed() < Duration::from_secs(30));
}
