//! Tests with tables that are written here in the notation of Erlang, and with a backup of a real node.

use std::fs;
use std::path::Path;

use auth::{AccountKind, Action, Kind, Lists, Role, passwords};
use config::erlang_term::{Term, parse};
use config::{Environment, Settings};
use emqx4::ImportedData;
use mqtt::Epoch;

use super::archive::{Archive, unpack};
use super::files::{self, Placed};
use super::*;

pub(super) const BACKUP: &[u8] = include_bytes!("../../../../tests/it/emqx5/installations/backup.tar.gz");
/// A minute after that backup.
pub(super) const NOW: Epoch = Epoch(1_798_515_800_000);

pub(super) fn pack(members: &[(&str, &[u8])]) -> Vec<u8> {
    archive::pack(Vec::new(), "b", 1, members.iter().map(|(name, bytes)| (*name, bytes.len() as u64, *bytes))).unwrap()
}

fn read_archive(mut bytes: &[u8]) -> Result<Archive, String> {
    Archive::read(&mut bytes, &mut std::io::sink())
}

fn gather(all: &mut ImportedData) -> impl FnMut(ImportedData) {
    move |mut part| {
        all.retained.append(&mut part.retained);
        all.delayed.append(&mut part.delayed);
        all.add_missing_from(part);
    }
}

/// Returns the rows of a backup, and none for an archive of our own.
pub(super) fn read_backup(mut bytes: &[u8], settings: &Settings, now: Epoch) -> Result<ImportedData, String> {
    let (mut copy, mut all) = (Vec::new(), ImportedData::default());
    if let Archive::Backup(backup) = Archive::read(&mut bytes, &mut copy)? {
        backup.with_certificate_paths(&|_| String::new());
        backup.read_tables(&mut std::io::Cursor::new(copy), settings, now, &mut gather(&mut all))?;
    }
    Ok(all)
}

const CHAINS: &str = r#"
node { cookie = c, data_dir = data }
authentication = [{mechanism = password_based, backend = built_in_database, password_hash_algorithm {name = sha256, salt_position = suffix}}]
listeners.tcp.default.authentication = [
  {mechanism = password_based, backend = built_in_database, user_id_type = clientid, password_hash_algorithm {name = plain, salt_position = disable}}
]"#;

pub(super) fn settings(root: &Path) -> Settings {
    fs::create_dir_all(root.join("etc")).unwrap();
    fs::write(root.join("etc/emqx.conf"), CHAINS).unwrap();
    config::load(root, &crate::select_mode(Environment::from_pairs([("EMQX_COMPAT", "5")])).unwrap()).unwrap()
}

fn encode(term: &Term, out: &mut Vec<u8>) {
    let mut head = |tag: u8, count: usize| out.extend([&[tag][..], &(count as u32).to_be_bytes()].concat());
    match term {
        Term::Atom(name) => out.extend([&[119, name.len() as u8], name.as_bytes()].concat()),
        Term::Text(text) => out.extend([&[107, 0, text.len() as u8], text.as_bytes()].concat()),
        Term::Integer(number) => out.extend([&[110, 8, 0][..], &number.to_le_bytes()].concat()),
        Term::Float(_) => unreachable!("no table has one"),
        Term::Binary(bytes) => {
            head(109, bytes.len());
            out.extend(bytes);
        }
        Term::Tuple(parts) => {
            head(105, parts.len());
            parts.iter().for_each(|part| encode(part, out));
        }
        Term::List(parts) => {
            head(108, parts.len());
            parts.iter().for_each(|part| encode(part, out));
            out.push(106);
        }
        Term::Map(pairs) => {
            head(116, pairs.len());
            pairs.iter().flat_map(|(key, value)| [key, value]).for_each(|part| encode(part, out));
        }
    }
}

/// Returns a disk_log with these terms, which was begun at `seconds`.
fn log(seconds: u64, terms: &str) -> Vec<u8> {
    let mut file = vec![1, 2, 3, 4, 99, 88, 77, 11];
    for term in parse(&format!("{{log_header,trans_log,\"4.3\",\"4.20\",n,{{0,{seconds},0}}}}. {terms}")).unwrap() {
        let mut bytes = vec![131];
        encode(&term, &mut bytes);
        file.extend([&(bytes.len() as u32).to_be_bytes()[..], b"bWLA", &bytes].concat());
    }
    file
}

fn write_database(root: &Path, node: &str, files: &[(&str, Vec<u8>)]) {
    let dir = root.join("mnesia").join(node);
    fs::create_dir_all(&dir).unwrap();
    for (name, bytes) in [("emqx_admin.DCD", log(1, ""))].iter().chain(files) {
        fs::write(dir.join(name), bytes).unwrap();
    }
}

fn read(files: &[(&str, Vec<u8>)]) -> Result<(DatabaseContent, ImportedData), String> {
    let root = tempfile::tempdir().unwrap();
    write_database(root.path(), "a@h", files);
    let (database, mut all) = (OldDatabase::find(root.path(), "a@h").unwrap().unwrap(), ImportedData::default());
    let content = database.read(&settings(root.path()), NOW, &mut gather(&mut all))?;
    Ok((content, all))
}

fn lists(data: &ImportedData) -> Lists {
    let mut lists = Lists::default();
    data.more_records.iter().for_each(|record| drop(lists.apply(&record.key, Some(&record.value))));
    lists
}

fn rules(lists: &Lists, kind: Kind, name: &str) -> Vec<String> {
    let line = |it: &auth::AclEntry| format!("{} {:?} {} {}", it.allow, it.action, it.topic, it.only);
    lists.acl_entries_of_name(kind, name).map(line).collect()
}

#[test]
fn the_backup_of_a_real_node_is_read_whole() {
    let root = tempfile::tempdir().unwrap();
    let data = read_backup(BACKUP, &settings(root.path()), NOW).unwrap();
    let lists = lists(&data);
    for (name, password) in [("pump-7", "secret"), ("root", "root-secret"), ("a/b ü", "other-secret")] {
        let user = lists.user(Kind::Username, name).unwrap();
        assert!(passwords::verify(&user.hash, password.as_bytes()) && user.is_superuser == (name == "root"), "{name}");
    }
    let of_pump = ["false Pub plant/valve ", "true PubSub plant/${username}/# ", "true Sub eq plant/# qos0,qos1"];
    assert_eq!(rules(&lists, Kind::Username, "pump-7"), of_pump);
    assert_eq!(rules(&lists, Kind::ClientId, "c1"), ["true Pub c/${clientid} qos1,retained"]);
    let banned: Vec<_> = lists.bans(0).into_iter().map(|(_, who, _)| who).collect();
    assert_eq!(banned, ["bad-1", "bad-2", "192.0.2.7", "198.51.100.0/24", "^test-"]);
    let key = lists.account(AccountKind::Application, "327232b67c88cba8").unwrap();
    assert_eq!(
        (key.name.as_str(), key.description.as_str(), key.expires_at),
        ("grafana", "boards", Some(2_051_222_400))
    );
    assert!(passwords::verify(&lists.account(AccountKind::User, "second").unwrap().hash, b"second-secret1"));
    assert_eq!(data.retained.iter().map(|it| it.view().expiry).collect::<Vec<_>>(), [None, Some(86_400)]);
    assert!(data.others.is_empty() && data.invalid.is_empty());
    let later = read_backup(BACKUP, &settings(root.path()), Epoch(2_051_222_400_000)).unwrap();
    assert_eq!((later.retained.len(), self::lists(&later).bans(0).len()), (1, 3), "ended entries are left out");
}

#[test]
fn the_rows_of_earlier_releases_and_of_listeners_are_read_with_their_later_changes() {
    let (hash, id) = (format!("<<\"{}\">>", "x".repeat(36)), format!("<<\"{}\">>", "i".repeat(16)));
    let users = r#"{user_info,{'tcp:default',<<"lamp">>},<<"old">>,<<>>,false}. {user_info,{'ws:gone',<<"left">>},<<"p">>,<<>>,false}.
        {user_info,{'mqtt:global',<<"md5">>},<<"00ff">>,<<>>,false}. {user_info,{'tcp:default',<<"gone">>},<<"p">>,<<>>,false}."#;
    let changed = r#"{{emqx_authn_mnesia,{'tcp:default',<<"lamp">>}},{user_info,{'tcp:default',<<"lamp">>},<<"new">>,<<>>,true},write}."#;
    let deleted =
        r#"{commit,n,presume_commit,[],[{{emqx_authn_mnesia,{'tcp:default',<<"gone">>}},{x,y},delete}],[],[],[]}."#;
    let acl = r##"{emqx_acl,0,[{deny,all,<<"eq #">>},{allow,publish,"a"},{deny,{publish,[{qos,[]}]},<<"never">>},
        {allow,{all,[{qos,1},{retain,false}]},{eq,<<"b">>}}]}."##;
    let keys = format!(
        r#"{{emqx_app,<<"n">>,<<"old">>,{hash},true,<<"text">>,undefined,5}}.
           {{emqx_app,<<"p">>,<<"pub">>,{hash},true,#{{role => <<"publisher">>}},infinity,5}}."#
    );
    let delayed = format!(
        r#"{{delayed_message,{{1700000060,{id}}},60,{{message,{id},1,http_api,#{{}},#{{}},<<"t">>,<<"p">>,1,[]}}}}."#
    );
    let content = read(&[
        ("emqx_authn_mnesia.DCD", log(1, users)),
        ("emqx_authn_mnesia.DCL", log(1, changed)),
        // The node was killed within an entry.
        ("LATEST.LOG", [log(9, deleted), b"\0\0\0\x70bWLA\x83h".to_vec()].concat()),
        ("emqx_acl.DCD", log(1, acl)),
        ("emqx_admin.DCD", log(1, &format!(r#"{{emqx_admin,<<"boss">>,{hash},<<>>,undefined,[]}}."#))),
        ("emqx_app.DCD", log(1, &keys)),
        ("emqx_delayed.DCD", log(1, &delayed)),
        ("emqx_psk.DCD", log(1, r#"{psk_entry,<<"id">>,<<"s3cret">>,x}."#)),
        ("emqx_dashboard_monitor.DCD", log(1, "{emqx_monit,12000,#{}}.")),
    ]);
    let (DatabaseContent { warnings, written_at, .. }, data) = content.unwrap();
    let lists = lists(&data);
    let [("tcp:default", Kind::ClientId, "lamp", lamp)] = &lists.users_of_other_groups().collect::<Vec<_>>()[..] else {
        panic!()
    };
    assert!(lamp.is_superuser && passwords::verify(&lamp.hash, b"new"));
    assert!(
        !passwords::verify(&lists.user(Kind::Username, "md5").unwrap().hash, b""),
        "the user exists, and is locked"
    );
    assert_eq!(rules(&lists, Kind::All, ""), ["false PubSub eq # ", "true Pub a ", "true PubSub eq b qos1,unretained"]);
    assert_eq!(lists.acl_entries_of_name(Kind::All, "").next().unwrap().action, Action::PubSub);
    assert_eq!(lists.account(AccountKind::User, "boss").unwrap().role, Role::Administrator);
    let [old, publisher] = ["old", "pub"].map(|key| lists.account(AccountKind::Application, key).unwrap());
    assert!(old.enabled && old.description == "text" && !publisher.enabled && publisher.role == Role::Viewer);
    assert_eq!((data.delayed[0].due, written_at), (Epoch(1_700_000_060_000), 12_000));
    assert_eq!(data.others.len(), 3, "{:?}", data.others);
    assert!(data.others.contains_key(USERS_WITHOUT_CHAIN) && !format!("{:?}", data.others).contains("s3cret"));
    assert!(warnings.iter().any(|line| line.contains("LATEST.LOG has 10 damaged bytes")), "{warnings:?}");
}

#[test]
fn a_large_table_comes_in_small_parts_with_its_later_changes() {
    let user = |n: u32, password| format!(r#"{{user_info,{{'tcp:default',<<"u{n}">>}},<<"{password}">>,<<>>,false}}"#);
    let change =
        |n, word| format!(r#"{{{{emqx_authn_mnesia,{{'tcp:default',<<"u{n}">>}}}},{},{word}}}."#, user(n, "new"));
    let users: String = (0..12_000).map(|n| user(n, "old") + ".\n").collect();
    for (changes, expected) in [
        (change(1, "delete") + " " + &change(2, "write"), 11_999),
        (change(0, "clear_table") + " " + &change(2, "write"), 1),
    ] {
        let root = tempfile::tempdir().unwrap();
        let files = [("emqx_authn_mnesia.DCD", log(1, &users)), ("emqx_authn_mnesia.DCL", log(1, &changes))];
        write_database(root.path(), "a@h", &files);
        let (database, mut all) = (OldDatabase::find(root.path(), "a@h").unwrap().unwrap(), ImportedData::default());
        let mut take = |part: ImportedData| {
            assert!(part.more_records.len() < 8_000);
            all.add_missing_from(part);
        };
        database.read(&settings(root.path()), NOW, &mut take).unwrap();
        let lists = lists(&all);
        let (.., changed) = lists.users_of_other_groups().find(|(_, _, name, _)| *name == "u2").unwrap();
        assert!(passwords::verify(&changed.hash, b"new"));
        assert_eq!(all.more_records.len(), expected);
    }
}

#[test]
fn a_table_that_protects_is_taken_whole_or_not_at_all() {
    let ban = |who: &str| log(1, &format!("{{banned,{who},<<>>,<<>>,1,infinity}}."));
    let cut = |mut bytes: Vec<u8>| bytes.drain(..bytes.len() - 3).collect::<Vec<_>>();
    for (file, bytes, cause) in [
        (
            "emqx_acl.DCD",
            log(1, r#"{emqx_acl,0,[{deny,later,<<"a">>}]}."#),
            "table emqx_acl: the row 0 cannot be taken: the form of rule 1",
        ),
        ("emqx_banned_rules.DCD", ban(r#"{clientid_re,{x,<<"^(good">>}}"#), "^(good"),
        ("emqx_banned.DCD", cut(ban(r#"{clientid,<<"c">>}"#)), "emqx_banned.DCD has"),
        ("emqx_authn_mnesia.DCD", b"text".to_vec(), "emqx_authn_mnesia.DCD cannot be read"),
        ("LATEST.LOG", vec![0; 99], "LATEST.LOG cannot be read"),
    ] {
        let refusal = read(&[(file, bytes)]).unwrap_err();
        assert!(refusal.contains(cause), "{refusal}");
    }
    let warnings =
        read(&[("emqx_retainer_message.DCD", b"text".to_vec()), ("LATEST.LOG", Vec::new())]).unwrap().0.warnings;
    assert!(warnings.iter().any(|line| line.contains("emqx_retainer_message.DCD cannot be read")));
}

#[test]
fn of_several_databases_that_of_the_node_counts_or_else_the_one_that_ran_last() {
    let root = tempfile::tempdir().unwrap();
    assert!(OldDatabase::find(root.path(), "a@h").unwrap().is_none());
    for (node, seconds) in [("a@h", 1), ("b@h", 3), ("c@h", 2)] {
        write_database(root.path(), node, &[("LATEST.LOG", log(seconds, ""))]);
    }
    fs::create_dir(root.path().join("mnesia/of-4.4@h")).unwrap();
    for (own, chosen) in [("a@h", "a@h"), ("new@h", "b@h"), ("of-4.4@h", "b@h")] {
        let found = OldDatabase::find(root.path(), own).unwrap().unwrap();
        assert_eq!((found.node().as_str(), found.last_run, found.others.len()), (chosen, 3_000, 2));
    }
}

#[test]
fn a_bad_archive_is_refused_with_its_member_and_the_cause() {
    let root = tempfile::tempdir().unwrap();
    let meta: (&str, &[u8]) = ("META.hocon", b"edition = ce, version = \"5.3.2\"");
    let raw = |path: &str, kind| {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(kind);
        header.set_size(0);
        header.set_cksum();
        let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
        archive.append(&header, &[][..]).unwrap();
        archive.into_inner().unwrap().finish().unwrap()
    };
    let mut wrong_sum = BACKUP.to_vec();
    wrong_sum[BACKUP.len() - 6] ^= 1;
    for (bytes, cause) in [
        (BACKUP[..2_000].to_vec(), "the archive cannot be read"),
        (wrong_sum, "the archive cannot be read"),
        (raw("b/../../x", tar::EntryType::Regular), "\"b/../../x\" leads out"),
        (raw("/etc/x", tar::EntryType::Regular), "leads out"),
        (raw("b/cluster.hocon", tar::EntryType::Symlink), "is a link"),
        (raw("x", tar::EntryType::Regular), "is outside the one folder"),
        (pack(&[meta, meta]), "is there twice"),
        (pack(&[]), "it lacks META.hocon"),
        (pack(&[("META.hocon", b"version = \"6.0.0\"")]), "of version 6.0.0"),
        (pack(&[meta, ("cluster.hocon", b"a = 1\nb = ]")]), "cluster.hocon line 2"),
        (pack(&[meta, ("cluster.hocon", b"include \"etc/emqx.conf\"")]), "cluster.hocon line 1"),
        (
            pack(&[meta, ("mnesia/emqx_acl", &[log(1, ""), vec![7]].concat())]),
            "mnesia/emqx_acl: it has 1 damaged bytes",
        ),
    ] {
        let refusal = read_backup(&bytes, &settings(root.path()), NOW).map(drop);
        assert!(refusal.as_ref().is_err_and(|why| why.contains(cause)), "{cause}: {refusal:?}");
    }
    let large = pack(&[("zeros", &vec![0; 2 << 20])]);
    let refusal = unpack(&mut &large[..], 1 << 20, &mut Vec::new()).unwrap_err();
    assert_eq!(refusal.to_string(), "it unpacks to more than 1 MB");
    let own = Archive::write_own(Vec::new(), "a.tar.gz", 1, 2 << 20, &mut &vec![b' '; 2 << 20][..]).unwrap();
    assert!(matches!(read_archive(&own), Ok(Archive::Own)));
    let mut export = Vec::new();
    assert!(unpack(&mut &own[..], 1 << 20, &mut export).is_ok() && export.len() == 2 << 20, "our export has no limit");
}

#[test]
fn a_file_of_the_cluster_never_overwrites_one_of_the_node() {
    let root = tempfile::tempdir().unwrap();
    let (dir, name) = (root.path(), "configs/cluster.hocon");
    let text = b"a = \"/opt/emqx/data/certs/a/key\"\nb = \"certs/../secret\"";
    for (content, placed) in
        [(&text[..], Placed::Created), (b"b", Placed::Replaced), (b"b", Placed::Unchanged), (text, Placed::Replaced)]
    {
        assert_eq!(files::place(dir, name, content), Ok(placed));
        assert_eq!(fs::read(file_in_force(&dir.join(name))).unwrap(), content);
        assert_eq!(fs::read(dir.join(name)).unwrap(), text);
    }
    fs::write(dir.join("secret"), "").unwrap();
    ["certs/a/key", "certs/key.pem"].iter().for_each(|name| drop(files::place(dir, name, b"key")));
    assert!(files::read_own(dir).unwrap().keys().eq(["certs/a/key", name]));
    for name in ["../x", "certs/../../x", "/certs/x", "store/x", "certs/", "cluster_settings.conf"] {
        assert!(files::place(dir, name, b"").is_err(), "{name}");
    }
}
