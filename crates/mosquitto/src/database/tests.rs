//! The samples were written by Mosquitto 1.6.15, 2.0.11 and 2.1.2: see `samples/make.py`.

use broker::ImportedSession;
use mqtt::topic::matches;
use mqtt::{Epoch, Message, Property};

use super::file::Contents;
use super::filters::FilterTree;
use super::*;
use crate::budget::Budget;
use crate::conf::testing::{install, texts};

pub(super) const SAMPLES: [&[u8]; 3] =
    [include_bytes!("samples/1.6.db"), include_bytes!("samples/2.0.db"), include_bytes!("samples/2.1.db")];
/// A time shortly after the samples were made.
pub(super) const NOW: Epoch = Epoch(1_798_680_800_000);
pub(super) const LISTENERS: &str = "listener 1883\nlistener 1884\nmount_point site/\n";
const HEADER_BYTES: usize = 23;

pub(super) fn read_conf(text: &str) -> Conf {
    Conf::read(&install(&[("mosquitto.conf", text)]).path().join("mosquitto.conf"), &mut Conversion::default())
}

pub(super) fn convert_with(conf: &Conf, bytes: &[u8], now: Epoch) -> Conversion {
    let mut out = Conversion::default();
    convert_bytes(conf, bytes, &Place { file: "mosquitto.db".into(), line: None }, now, &mut out);
    out
}

fn converted(bytes: &[u8]) -> Conversion {
    convert_with(&read_conf(LISTENERS), bytes, NOW)
}

/// Returns a database of Mosquitto 1.5 or earlier, with a retained message that is also queued.
pub(super) fn old_database(version: u8, time_bytes: usize) -> Vec<u8> {
    let key: &[u8] = &[9, 0, 0, 0, 0, 0, 0, 0];
    let source: &[u8] = if version == 4 { b"\0\x01u\x07\x5b" } else { b"" };
    let chunks: [(u8, &[&[u8]]); 6] = [
        (1, &[&[1, 8], key]),
        (2, &[key, b"\0\x01p", source, &[0; 4], b"\0\x01t\x01\x01\0\0\0\x02on"]),
        (6, &[b"\0\x01c\0\x01", &[0; 8][..if version == 2 { 0 } else { time_bytes }]]),
        (3, &[b"\0\x01c", key, &[0, 1, 1, 0, 1, 11, 0]]),
        (5, &[b"\0\x01c\0\x01t\x01"]),
        (4, &[key]),
    ];
    let mut bytes = [&SAMPLES[0][..HEADER_BYTES - 1], &[version]].concat();
    for (kind, parts) in chunks {
        bytes.extend([0, kind, 0, 0, 0, parts.concat().len() as u8]);
        bytes.extend(parts.concat());
    }
    bytes
}

/// Returns the sample of 2.1 after `change` has seen the kind and the bytes of each chunk.
fn changed(mut change: impl FnMut(u8, &mut Vec<u8>)) -> Vec<u8> {
    let (header, mut rest) = SAMPLES[2].split_at(HEADER_BYTES);
    let mut bytes = header.to_vec();
    while let Some((&[.., kind, _, _, high, low], after)) = rest.split_first_chunk::<8>() {
        let (chunk, after) = after.split_at(u16::from_be_bytes([high, low]).into());
        let mut chunk = chunk.to_vec();
        change(kind, &mut chunk);
        bytes.extend([0, 0, 0, kind].into_iter().chain((chunk.len() as u32).to_be_bytes()).chain(chunk));
        rest = after;
    }
    bytes
}

fn session<'a>(out: &'a Conversion, id: &str) -> &'a ImportedSession {
    out.sessions.iter().find(|session| session.client_id == id).unwrap()
}

fn payload(message: &Message) -> &str {
    std::str::from_utf8(message.payload()).unwrap()
}

/// Returns payload, QoS, retain flag and subscription identifier of each queued message.
fn queue<'a>(out: &'a Conversion, id: &str) -> Vec<(&'a str, u8, bool, u32)> {
    let queued = session(out, id).queued.iter();
    queued
        .map(|(message, options)| (payload(message), options.qos, options.retain_as_published, options.identifier))
        .collect()
}

fn window<'a>(out: &'a Conversion, id: &str) -> Vec<(u16, Option<&'a str>)> {
    session(out, id).inflight.iter().map(|entry| (entry.packet_id(), entry.message().map(payload))).collect()
}

fn retained(out: &Conversion) -> Vec<&str> {
    out.data.retained.iter().map(payload).collect()
}

#[test]
fn each_version_gives_the_same_sessions() {
    for out in SAMPLES.map(converted) {
        assert_eq!((texts(&out.faults), out.sessions.len()), (String::new(), 6));
        let plain = session(&out, "plain");
        let filters: Vec<_> = plain.subscriptions.iter().map(|(filter, options)| (&**filter, options.qos)).collect();
        assert_eq!(filters, [("a/#", 1), ("/x//+", 2), ("$SYS/none", 0)]);
        assert_eq!((plain.username.as_deref(), plain.expiry_secs), (Some("joe"), None));
        assert!(plain.has_known_login);
        assert_eq!((&*plain.listener, &*plain.zone, &*plain.mountpoint), ("mqtt:tcp:port1883", "port1883", ""));
        assert_eq!(
            queue(&out, "plain"),
            ["one", "same", "same", "fleeting", "unreleased"].map(|text| (text, 1, false, 0))
        );
        assert_ne!(plain.queued[1].0, plain.queued[2].0);

        let modern = session(&out, "modern");
        let options = broker::Options { qos: 2, no_local: true, retain_as_published: true, identifier: 7 };
        assert_eq!((&modern.subscriptions, &modern.username), (&vec![("a/+".to_owned(), options)], &None));
        assert_eq!(queue(&out, "modern")[..2], [("one", 2, true, 7), ("same", 1, false, 7)]);
        assert_eq!(queue(&out, "modern")[4..], [("unreleased", 2, true, 7)]);
        assert!((540..550).contains(&session(&out, "brief").expiry_secs.unwrap()));

        let tenant = session(&out, "tenant");
        assert_eq!(
            (&*tenant.zone, &*tenant.mountpoint, &*tenant.subscriptions[0].0),
            ("port1884", "site/", "site/t/#")
        );
        assert_eq!(window(&out, "slow"), [(1, None), (2, Some("sent2")), (3, Some("sent1"))]);
        assert_eq!(queue(&out, "slow"), [("queued", 2, false, 0)]);
        assert_eq!(session(&out, "sender").awaiting_rel, [77]);
    }
}

#[test]
fn retained_messages_keep_their_properties_and_their_expiry() {
    for out in SAMPLES.map(converted) {
        assert_eq!(retained(&out), ["one", "fleeting", "unreleased"]);
        let one = out.data.retained[0].view();
        assert_eq!((one.topic, one.qos as u8, one.retain, one.publisher), ("a/1", 2, true, &b"publisher"[..]));
        assert!(one.properties.iter().map(|property| property.id()).eq([1, 3, 8, 9, 38]));
        assert!(one.properties.iter().any(|property| matches!(property, Property::ResponseTopic("reply"))));
        assert!((540..550).contains(&out.data.retained[1].view().seconds_left(NOW).unwrap()));
    }
}

#[test]
fn expired_sessions_and_messages_are_left_out() {
    let out = convert_with(&read_conf(LISTENERS), SAMPLES[1], Epoch(NOW.0 + 600_000));
    assert_eq!((out.sessions.len(), queue(&out, "plain").len(), retained(&out)), (5, 4, vec!["one", "unreleased"]));
    assert!(texts(&out.notes).contains("sessions that have expired are left out: 1"));
}

#[test]
fn an_expired_qos_2_message_in_flight_leaves_its_pubrel() {
    let out = converted(&changed(|kind, chunk| {
        if kind == 2 {
            chunk[8..16].copy_from_slice(&1u64.to_le_bytes());
        }
    }));
    assert_eq!((window(&out, "slow"), queue(&out, "slow")), (vec![(1, None), (2, None)], vec![]));
}

#[test]
fn the_end_of_a_session_without_expiry_counts_only_with_persistent_client_expiration() {
    let bytes = changed(|kind, chunk| {
        if kind == 6 {
            chunk[..8].copy_from_slice(&(NOW.0 / 1_000 + 50).to_le_bytes());
        }
    });
    let limited = read_conf("persistent_client_expiration 1d\nlistener 1883\n");
    assert_eq!(session(&convert_with(&limited, &bytes, NOW), "plain").expiry_secs, Some(50));
    assert_eq!(session(&converted(&bytes), "plain").expiry_secs, None);
}

#[test]
fn the_byte_order_and_the_padding_of_the_host_make_no_difference() {
    let other_host = changed(|kind, chunk| match kind {
        1 => chunk.truncate(12),
        2 => chunk[8..16].reverse(),
        6 => {
            chunk[..8].reverse();
            chunk.drain(20..24);
        }
        _ => {}
    });
    assert_eq!(Contents::read(&other_host).unwrap(), Contents::read(SAMPLES[2]).unwrap());
}

#[test]
fn a_session_without_a_listener_gets_the_mountpoint_of_its_topics() {
    // The clients of version 5 have neither a port nor a user name.
    let mut bytes = changed(|kind, chunk| {
        if kind == 6 {
            chunk.truncate(24 + usize::from(chunk[15]));
            chunk.drain(16..24);
        }
    });
    bytes[HEADER_BYTES - 1] = 5;
    let out = converted(&bytes);
    let places = ["plain", "tenant", "sender"].map(|id| (&*session(&out, id).zone, &*session(&out, id).mountpoint));
    assert_eq!(places, [("port1883", ""), ("port1883", "site/"), ("port1883", "")]);
    assert!(out.sessions.iter().all(|session| !session.has_known_login));
}

#[test]
fn the_versions_before_mqtt_5_are_read() {
    for (version, time_bytes) in [(2, 0), (3, 4), (3, 8), (4, 8)] {
        let out = converted(&old_database(version, time_bytes));
        assert_eq!((queue(&out, "c"), retained(&out)), (vec![("on", 1, false, 0)], vec!["on"]));
        assert_eq!((session(&out, "c").subscriptions.len(), session(&out, "c").expiry_secs), (1, None));
    }
}

#[test]
fn retained_sys_messages_and_filters_with_another_meaning_are_left_out() {
    let out = converted(&changed(|kind, chunk| {
        if kind == 2 && chunk.ends_with(b"a/3fleeting") {
            chunk.truncate(chunk.len() - 11);
            chunk.extend(b"$SYS/3fleeting");
            chunk[27] = 6;
        } else if kind == 5 && chunk.ends_with(b"$SYS/none") {
            chunk.truncate(chunk.len() - 9);
            chunk.extend(b"$queue/a/");
        }
    }));
    assert_eq!((retained(&out), session(&out, "plain").subscriptions.len()), (vec!["one", "unreleased"], 2));
    assert!(texts(&out.notes).contains("mean something else: 1"));
}

#[test]
fn the_local_session_of_a_bridge_is_reported_and_not_imported() {
    let conf = read_conf("listener 1883\nconnection up\naddress 127.0.0.1:1\ntopic a/# out 1\nlocal_clientid plain\n");
    let out = convert_with(&conf, SAMPLES[1], NOW);
    assert!(out.sessions.len() == 5 && out.sessions.iter().all(|session| session.client_id != "plain"));
    assert!(
        out.notes.iter().any(|note| note.text.contains("bridge") && note.text.contains('5')),
        "{}",
        texts(&out.notes)
    );
}

#[test]
fn a_file_that_ends_within_a_record_is_refused() {
    let (conf, mut ends) = (read_conf(LISTENERS), vec![HEADER_BYTES]);
    changed(|_, chunk| ends.push(ends[ends.len() - 1] + 8 + chunk.len()));
    for length in (15..SAMPLES[2].len()).filter(|length| !ends[1..].contains(length)) {
        let out = convert_with(&conf, &SAMPLES[2][..length], NOW);
        assert!(texts(&out.faults).contains("is truncated") && out.sessions.is_empty(), "{length}");
    }
}

#[test]
fn a_damaged_or_unknown_file_is_refused_with_its_cause() {
    let mut newer = SAMPLES[2].to_vec();
    newer[HEADER_BYTES - 1] = 7;
    for (bytes, cause) in [
        (b"SQLite format 3\0".to_vec(), "not a database of Mosquitto"),
        (newer, "has version 7"),
        ([SAMPLES[2], &[0; 64]].concat(), "is damaged"),
        (changed(|kind, chunk| chunk.extend((kind == 5).then_some(0))), "is damaged"),
        (
            changed(|kind, chunk| chunk.iter_mut().skip(30).take(usize::from(kind == 2)).for_each(|qos| *qos = 3)),
            "at byte 47",
        ),
    ] {
        let faults = texts(&converted(&bytes).faults);
        assert!(faults.contains("mosquitto.db") && faults.contains(cause), "{faults}");
    }
}

#[test]
fn a_file_of_an_autosave_gets_a_note() {
    let mut bytes = SAMPLES[1].to_vec();
    assert!(!texts(&converted(&bytes).notes).contains("while it ran"));
    bytes[HEADER_BYTES + 16] = 0;
    assert!(texts(&converted(&bytes).notes).contains("while it ran"));
}

#[test]
fn the_settings_say_whether_and_where_the_database_is_read() {
    let dir = install(&[("empty.db", "")]);
    fs::write(dir.path().join("old-a.db"), SAMPLES[0]).unwrap();
    let run = |lines: &str| {
        let (path, mut out) = (dir.path().join("mosquitto.conf"), Conversion::default());
        fs::write(&path, lines.replace("DIR", dir.path().to_str().unwrap())).unwrap();
        convert(&Conf::read(&path, &mut out), NOW, &mut out);
        (out.sessions.len(), texts(&out.faults), texts(&out.notes))
    };
    assert_eq!(run("persistence true\npersistence_location DIR\npersistence_file old-a.db").0, 6);
    assert_eq!(run("persistence true\npersistence_location DIR/old-\npersistence_file a.db").0, 6);
    assert_eq!(run("persistence_file DIR/old-a.db").0, 0);
    assert!(run("persistence true\npersistence_location DIR").2.contains("there is no "));
    assert!(run("persistence true\npersistence_file DIR/empty.db").2.contains("is empty"));
    assert!(run("persistence true\npersistence_file DIR").1.contains("cannot be read"));
    assert!(run("plugin /usr/lib/mosquitto_persist_sqlite.so\nplugin_opt_sync full").1.contains("SIGHUP"));
}

#[test]
fn a_retained_message_is_left_out_if_its_publisher_may_not_write_its_topic() {
    for (lines, expected) in [
        ("", &["one", "fleeting", "unreleased"][..]),
        ("acl_file acl", &["one", "fleeting", "unreleased"]),
        ("acl_file acl\ncheck_retain_source true", &["one", "unreleased"]),
        ("acl_file acl\ncheck_retain_source false", &["one", "fleeting", "unreleased"]),
    ] {
        let conf = format!("allow_anonymous true\npersistence true\n{lines}\nlistener 1883\n");
        let dir = install(&[("mosquitto.conf", &conf), ("acl", "topic read #\ntopic write a/1\ntopic write a/4\n")]);
        fs::write(dir.path().join("mosquitto.db"), SAMPLES[1]).unwrap();
        let out = crate::convert(&dir.path().join("mosquitto.conf"), crate::Version::Unknown, NOW);
        assert_eq!((&*texts(&out.faults), &*retained(&out), queue(&out, "plain").len()), ("", expected, 5));
        assert_eq!(texts(&out.notes).contains("may not write their topics: 1"), expected.len() == 2);
    }
}

#[test]
fn the_filter_tree_agrees_with_the_matching_of_mqtt() {
    let filters = ["#", "+", "+/+", "a", "a/#", "a/+", "a/+/#", "a/b", "/+", "$SYS/#", "+/b", "a//#"];
    let mut tree = FilterTree::new();
    for filter in filters {
        tree.insert(filter, filter);
    }
    for topic in ["a", "a/b", "a/b/c", "a/", "/", "/b", "$SYS", "$SYS/b", "b/$c", "a//"] {
        let found = tree.matching(topic, &Budget::new(1_000, "")).unwrap();
        for filter in filters {
            assert_eq!(
                found.iter().filter(|it| ***it == filter).count(),
                usize::from(matches(filter, topic)),
                "{filter} {topic}"
            );
        }
    }
}

#[test]
fn a_session_that_is_too_large_for_the_raft_log_stops_the_import() {
    let with_payload = |length: usize| {
        let small = old_database(4, 8);
        let position = |part: &[u8]| small.windows(part.len()).position(|window| window == part).unwrap();
        let (chunk, payload) = (position(b"\0\x02\0\0\0"), position(b"\0\0\0\x02on"));
        let [chunk_length, payload_length] =
            [payload + 4 + length - chunk - 6, length].map(|n| (n as u32).to_be_bytes());
        let (head, fields, rest) = (&small[..chunk + 2], &small[chunk + 6..payload], &small[payload + 6..]);
        converted(&[head, &chunk_length, fields, &payload_length, &vec![b'x'; length], rest].concat())
    };
    let fitting = with_payload(11 << 20);
    assert_eq!((texts(&fitting.faults), session(&fitting, "c").message_count()), (String::new(), 1));
    assert!(texts(&with_payload(13 << 20).faults).contains("the session of \"c\" has messages of more than 12 MB"));
}

#[test]
fn a_huge_file_is_refused_before_it_is_loaded() {
    let dir = install(&[]);
    let path = dir.path().join("mosquitto.db");
    for (start, size, cause) in [
        (SAMPLES[2], 1 << 32, "larger than 2 GB"),
        (SAMPLES[2], 1 << 31, "is damaged"),
        (&b"other"[..], 1 << 31, "is no database"),
    ] {
        fs::write(&path, start).unwrap();
        fs::File::options().write(true).open(&path).unwrap().set_len(size).unwrap();
        assert!(read(&path, None).is_err_and(|why| why.to_string().contains(cause)), "{cause}");
    }
}

#[test]
fn the_routing_of_unreleased_messages_has_a_limit() {
    let (mut bytes, filter) = (SAMPLES[2].to_vec(), "/".repeat(65_535));
    for client in b'A'..b'z' {
        let chunk = [&[0, 0, 0, 0, 0, 1, 0xFF, 0xFF, 0, 0, 0, 0, client][..], filter.as_bytes()].concat();
        bytes.extend([0, 0, 0, 5].into_iter().chain((chunk.len() as u32).to_be_bytes()).chain(chunk));
    }
    assert!(texts(&converted(&bytes).faults).contains("too many QoS 2 messages"));
}
