use management::manifest::run;

use super::*;

/// Reads a directory with these files. The error has a line for each fault, without the directory.
fn read_files(files: &[(&str, &[u8])]) -> Result<Value, String> {
    let directory = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    let lines = |faults: Vec<Fault>| Vec::from_iter(faults.iter().map(Fault::to_string)).join("\n");
    let manifest = Files::read(directory.path(), None, Secrets::Read).and_then(|mut files| {
        let body = files.take_body(&json!({"name": "set"}));
        let mut manifest = body.parse::<Value>().unwrap()["manifest"].take();
        manifest.as_object_mut().unwrap().retain(|_, section| *section != json!({}));
        let problems = run::check(run::parse(&body.into()).unwrap()).problems;
        if problems.is_empty() { Ok(manifest) } else { Err(files.locate(problems)) }
    });
    manifest.map_err(|faults| lines(faults).replace(&format!("{}/", directory.path().display()), ""))
}

fn read(text: &str) -> Result<Value, String> {
    read_files(&[("a.yaml", text.as_bytes())])
}

#[test]
fn a_text_stays_as_it_is_written() {
    for password in ["007", "no", "1e3", "0x1F", "1.10", "true", "2027-01-04", "12:30", "1_000"] {
        let manifest = read(&format!(
            "users:\n- username: 42\n  password: {password}\n  is_superuser: no\nresources:\n- id: r\n  type: backend_pgsql\n  \
             config:\n    server: db\n    database: d\n    username: u\n    password: {password}"
        ));
        let manifest = manifest.unwrap();
        assert_eq!(manifest["users"], json!([{"username": "42", "password": password, "is_superuser": false}]));
        assert_eq!(manifest["resources"][0]["config"]["password"].to_string().trim_matches('"'), password);
    }
}

#[test]
fn files_as_people_save_them_give_the_same_manifest() {
    let clean =
        "# Geräte\nsettings:\n  zone.external.max_inflight: 64\nusers:\n  - {username: pümp😀, password_file: s/p}\n";
    let expected =
        json!({"settings": {"zone.external.max_inflight": "64"}, "users": [{"username": "pümp😀", "password": "p w"}]});
    let utf16 =
        |text: &str| [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let json = "{\n\t\"settings\":{\"zone.external.max_inflight\":64},\n\t\"users\": [{\"username\":\"p\\u00fcmp\\ud83d\\ude00\",\"password_file\":\"s\\/p\"}]\n}";
    let forms = [
        format!("\u{feff}{clean}").into_bytes(),
        clean.replace('\n', "\r\n").into_bytes(),
        clean.replace('\n', " \r").into_bytes(),
        format!("---\n{}...\n---\n", clean.replace("users:", "---\nusers:")).into_bytes(),
        [b"# Ger\xe4te\n", clean.trim_end().as_bytes(), b" # Pump\xe9"].concat(),
        utf16(clean),
        json.into(),
    ];
    for (form, secret) in
        forms.iter().zip([&b"p w"[..], b"p w\n", b"\xef\xbb\xbfp w\r\n", &utf16("p w\r\n")].into_iter().cycle())
    {
        assert_eq!(read_files(&[("a.yaml", form), ("s/p", secret), (".git/x.json", b"?")]), Ok(expected.clone()));
    }
}

#[test]
fn a_mistake_has_its_line_and_no_secret() {
    for (text, expected) in [
        ("user:\n- {username: a}", "1: there is no field user; did you mean users?"),
        ("users:\n- {username: a, password:s3cret}", "2: a field has no value"),
        ("users:\n- {username: a, password: x,s3cret}", "2: a field has no value"),
        ("users:\n- username: a\n  password: !s3cret", "3: a text that begins with ! needs quotes"),
        ("users:\n- username: a\n  password: *s3cret", "3: it is no valid YAML"),
        ("users:\n- username: a\n  password: &s3cret", "3: password has no value"),
        ("users:\n- username: a\n  password_env: $s3cret", "3: it needs the name"),
        ("users:\n- username: a\n  password_env: NO_SUCH_VARIABLE", "3: the variable NO_SUCH_VARIABLE: it is not set"),
        ("users:\n- username: a\n  password_hash: s3cret", "3: password_hash is no hash"),
        ("users:\n- username: a\n  tenant:\n", "3: tenant has no value"),
        ("users:\n- username: a\n\n- username: a", "4: a is declared twice; the first is in a.yaml:2"),
        ("users:\n- username: “a”", "2: it has typographic quotes"),
        ("acl:\n- {topic: ‘cmd/#’, action: pub, access: deny}", "2: it has typographic quotes"),
        ("users:\n- username:\u{a0}a\n", "2: it has a no-break space"),
        ("users:\n- username: a\u{a0}\n", "2: it has a no-break space"),
        ("{\n  // the users\n  \"users\": []\n}", "2: JSON has no comments"),
        ("{\"users\": [\n/* none */]}", "2: JSON has no comments"),
        ("users:\n- username: !!binary YQ==", "2: a tag such as !!binary is not read"),
        ("bans:\n- {as: clientid, who: a, until: 20300131}", "2: until: "),
        ("acl:\n- {username: null, topic: a, action: pub, access: allow}", "2: username and clientid have no value"),
        ("users:\n- {username: a, password: null}", "2: password has no value"),
        ("users:\n- username: a\n  username: b", "3: username is given twice"),
        ("users:\n\t- username: a", "2: it is no valid YAML"),
        ("users:\n<<<<<<< HEAD\n- a\n=======\n- b: [\n", "2: it has the markers of a conflict"),
        ("acl:\n- {username: , topic: a, action: pub, access: allow}", "2: username has no value"),
        ("acl:\n- {topic: a, action: publish, access: allow}", "2: action must be one of"),
        ("acl:\n- access: allow\n  action: pub\n  topic: a/#/b", "4: a/#/b is no topic filter"),
        ("api_keys:\n- {app_id: ci, secret: s3cret}", "2: role is missing; it is one of viewer"),
        ("tenants:\n- name: a\n  limits: {max_conections: 5}", "3: there is no field max_conections; did you mean"),
        ("settings:\n  log.level: info\n  zone.external.max_inflite: 5", "3: there is no setting"),
        ("settings:\n  zone:\n    external: 5", "2: a setting is one line"),
        ("rules:\n- id: r\n  actions: []\n  rawsql: SELECT * FORM \"t\"", "4: "),
        (
            "resources:\n- id: r\n  type: web_hook\n  config:\n    url: http://a\n    pool_size: many",
            "6: pool_size must be",
        ),
    ] {
        let said = read(text).unwrap_err();
        assert!(said.starts_with(&format!("a.yaml:{expected}")) && !said.contains("s3cret"), "{text}\n{said}");
    }
}

/// Each place of a secret. `@` stands for its field.
const PLACES: [(&str, &str); 8] = [
    ("password", "users:\n- username: a\n  @"),
    ("password", "accounts:\n- username: a\n  role: viewer\n  @"),
    ("secret", "api_keys:\n- app_id: a\n  role: viewer\n  @"),
    ("auth.jwt.secret", "settings:\n  @"),
    (
        "password",
        "resources:\n- id: r\n  type: backend_pgsql\n  config:\n    server: s\n    database: d\n    username: u\n    @",
    ),
    ("x-api-key", "resources:\n- id: r\n  type: web_hook\n  config:\n    url: http://a\n    headers:\n      @"),
    (
        "authorization",
        "rules:\n- id: r\n  rawsql: SELECT * FROM \"t\"\n  actions:\n  - name: data_to_webserver\n    params:\n      \
         $resource: r\n      headers:\n        @",
    ),
    ("web.hook.headers.authorization", "settings:\n  @"),
];

#[test]
fn a_placeholder_is_refused_in_each_place_and_no_advice_leads_to_it() {
    let values = [
        "${PW}",
        "'${PW}'",
        "$PW",
        "%PW%",
        "{{ pw }}",
        "'{{ pw }}'",
        "{PW}",
        "${{ secrets.PW }}",
        "<password>",
        "!secret pw",
        "'!secret pw'",
        "!!binary cHc=",
        "ENC[AES256_GCM,data:a]",
        "'s3cret-pw1 '",
        "\"s3cret-pw1\\n\"",
    ];
    for ((field, text), value) in PLACES.iter().flat_map(|place| values.map(|value| (place, value))) {
        let said = read(&text.replace('@', &format!("{field}: {value}"))).unwrap_err();
        let is_helpful = said.contains("_env") && said.contains("_file") && !said.contains("quotes");
        assert!(said.starts_with("a.yaml:") && is_helpful && !said.contains("s3cret"), "{field}: {value}\n{said}");
    }
    for text in ["users: [{username: a, password: ${PW}}]", "users:\n- username: a\n  password: |\n    pw\n"] {
        assert!(read(text).is_err_and(|said| said.contains("password_env") && !said.contains("quotes")), "{text}");
    }
    let contents: [&[u8]; 6] = [
        b"${PW}\n",
        b"s3cret-pw1 \r\n",
        b"-----BEGIN PGP MESSAGE-----\n\nhQ\n-----END PGP MESSAGE-----\n",
        b"age-encryption.org/v1\n-> X25519 a\n\xff\x01",
        b"\0GITCRYPT\0ab",
        b"\x85\x01\x0c\x03\xff",
    ];
    for ((field, text), content) in PLACES.iter().flat_map(|place| contents.map(|content| (place, content))) {
        let said = read_files(&[("a.yaml", text.replace('@', &format!("{field}_file: s")).as_bytes()), ("s", content)]);
        assert!(
            said.is_err_and(|said| said.contains("the plain secret") && !said.contains("s3cret")),
            "{field} {content:?}"
        );
    }
}

#[test]
fn real_secrets_and_the_explicit_form_pass_in_each_place() {
    for (field, text) in PLACES {
        for value in [": pa$$word-1", ": {literal: '${PASSWORD_1}'}", ": {literal_file: s}", "_file: real"] {
            let text = text.replace('@', &format!("{field}{value}"));
            let files = [("a.yaml", text.as_bytes()), ("s", b"<password-1>\n"), ("real", b"$2b$12$abc-1\r\n")];
            assert_eq!(read_files(&files).err(), None, "{text}");
        }
    }
    let text = "users: [{username: a, password: {literal_file: s}}]";
    let manifest = read_files(&[("a.yaml", text.as_bytes()), ("s", b" pw \n")]).unwrap();
    assert_eq!(manifest["users"][0]["password"], json!({"literal": " pw "}));
    assert_eq!(read(&PLACES[6].1.replace('@', "authorization: Bearer ${payload.token}")).err(), None);
    assert_eq!(read("settings: {auth.jwt.secret: 'file:///run/secrets/jwt'}").err(), None);
}

#[test]
fn the_secrets_of_a_set_have_a_total_limit() {
    let users = String::from_iter((0..100).map(|n| format!("- {{username: u{n}, password_file: s}}\n")));
    let said = read_files(&[("a.yaml", format!("users:\n{users}").as_bytes()), ("s", &[b'x'; 500_000])]).unwrap_err();
    assert_eq!(said, "a.yaml:69: with the file s the secrets have over 32 MB");
}

#[test]
fn an_entry_in_two_files_is_refused_with_both_places() {
    let rule = |name: &str| format!("acl:\n- {{{name}topic: t, action: pub, access: deny}}\n");
    let both = |a: &str, b: &str| read_files(&[("a.yaml", a.as_bytes()), ("old/a.yaml", format!("\n{b}").as_bytes())]);
    for (name, shown) in [("username: u, ", "u"), ("clientid: c, tenant: acme, ", "c"), ("", "everybody")] {
        let said = both(&rule(name), &rule(name)).unwrap_err();
        assert!(said.starts_with(&format!("old/a.yaml:3: {shown} also has ACL rules in a.yaml:2")), "{said}");
        assert_eq!(read(&format!("{0}---\n{0}", rule(name))).err(), None);
    }
    for other in ["username: v, ", "clientid: u, ", "username: u, tenant: acme, ", ""] {
        assert_eq!(both(&rule("username: u, "), &rule(other)).err(), None);
    }
    let many = String::from_iter((0..3_000).map(|n| format!("- username: u{n}\n")));
    let said = both(&format!("users:\n{many}"), "users: [{username: u2999}]").unwrap_err();
    assert_eq!(said, "old/a.yaml:2: u2999 is declared twice; the first is in a.yaml:3001");
}

#[test]
fn all_spellings_of_flags_numbers_and_null_are_read() {
    let text = "settings: {allow_anonymous: False, zone.external.max_inflight: 64.0, auth.jwt.secret: True}\n\
        tenants: [{name: a, limits: {max_connections: 5000.0}}]\n\
        streams: [{name: s, filter: t, max_bytes: 5000000.0}]\n\
        users: [{username: “a” or b, clientid: null, tenant: null}]\n\
        resources: [{id: r, type: backend_pgsql, config: {server: s, database: d, username: u, password: True, ssl: False, pool_size: 4.0}}]";
    let manifest = read(text).unwrap();
    let settings = json!({"allow_anonymous": "false", "zone.external.max_inflight": "64", "auth.jwt.secret": "True"});
    assert_eq!((&manifest["settings"], &manifest["users"]), (&settings, &json!([{"username": "“a” or b"}])));
    assert_eq!(manifest["tenants"][0]["limits"], json!({"max_connections": 5000}));
    assert_eq!(manifest["streams"][0]["max_bytes"], "5000000");
    let config = &manifest["resources"][0]["config"];
    assert_eq!([&config["password"], &config["ssl"], &config["pool_size"]], [&json!("True"), &json!(false), &json!(4)]);
}

#[test]
fn the_limits_of_a_cluster_are_checked_without_one() {
    for (section, count, line, expected) in [
        ("settings", 10_001, "  zone.z#.max_inflight: 1", "10000 values"),
        ("tenants", 100_001, "- {name: t#}", "100000 tenants"),
        ("bans", 1_001, "- {as: clientid_re, who: a#}", "1000 bans"),
        ("streams", 1_001, "- {name: s#, filter: t/#}", "1000"),
        ("queues", 1_001, "- {name: q#, filter: t/#}", "1000"),
        ("schemas", 1_001, "- {name: s#, files: {a.proto: 'syntax = \"proto3\"; message M {}'}}", "1000"),
    ] {
        let lines = String::from_iter((0..count).map(|n| line.replace('#', &n.to_string()) + "\n"));
        let said = read(&format!("{section}:\n{lines}")).map(drop).unwrap_err();
        assert!(said.replace(',', "").contains(expected), "{said}");
    }
}

#[test]
fn a_check_refuses_the_logins_that_a_cluster_would() {
    let directory = tempfile::tempdir().unwrap();
    let problems = |text: &str| {
        let path = directory.path().join("a.yaml");
        fs::write(&path, text).unwrap();
        let body = Files::read(&path, None, Secrets::Skip).unwrap().take_body(&json!({"name": "set"}));
        run::check(run::parse(&body.into()).unwrap()).problems.len()
    };
    assert_eq!(problems("accounts: [{username: ops@acme, role: viewer, password_env: A}]"), 1);
    assert_eq!(problems("accounts: [{username: ops, role: viewer, password: a}]"), 1);
    assert_eq!(problems("api_keys: [{app_id: ci@acme, role: viewer, secret_file: a}]"), 1);
    assert_eq!(problems("accounts: [{username: ops, role: viewer, password_env: A}]"), 0);
    assert_eq!(
        problems("users: [{username: a, password_hash_env: A}, {username: b, password_env: B, scram: true}]"),
        0
    );
}

#[test]
fn aliases_work_within_limits() {
    let merged =
        read("x-device: &device {tenant: acme, password: a}\nusers:\n- {<<: *device, username: u, password: b}");
    assert_eq!(merged.unwrap()["users"], json!([{"username": "u", "password": "b", "tenant": "acme"}]));
    let listed =
        read("x-all: &all [{username: a}]\nusers: *all\n---\n<<: {users: [&b {username: b}, {<<: *b, username: c}]}");
    assert_eq!(listed.unwrap()["users"], json!([{"username": "a"}, {"username": "b"}, {"username": "c"}]));
    let level = |n: usize| format!("x-{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(9));
    let bomb = format!("x-0: &a0 lol\n{}", String::from_iter((1..12).map(level)));
    assert!(read(&bomb).unwrap_err().contains("with their aliases"));
    let chain = String::from_iter((1..99).map(|n| format!("x-{n}: &a{n} [*a{}]\n", n - 1)));
    assert!(read(&format!("x-0: &a0 lol\n{chain}")).unwrap_err().contains("levels deep"));
    assert!(read(&"- ".repeat(100_000)).unwrap_err().contains("levels deep"));
    assert!(read(&"[".repeat(100_000)).is_err() && read("x-a: &a [*a]").is_err());
}

#[test]
fn each_written_text_is_read_again() {
    const PARTS: [&str; 24] = [
        "a", "no", "null", "7", "07", " ", ": ", " #", "'", "\"", "\\", "\n", "\t", "\u{85}", "\u{feff}", "😀", "${x}",
        ",", "-", "*", "~", "[", "\0", "<<",
    ];
    for text in PARTS.iter().flat_map(|a| PARTS.map(|b| format!("{a}{b}"))).chain(PARTS.map(str::to_owned)) {
        let manifest = json!({
            "bans": [{"as": "clientid", "who": "a", "reason": text}],
            "rules": [{"id": "r", "rawsql": "SELECT * FROM \"t\"", "actions": [{"name": "inspect", "params": {"n": 7, "x": {&text: [text]}}}]}],
        });
        let json = manifest.to_string();
        for as_json in [false, true] {
            let mut dump = Vec::new();
            write_dump(serde_json::from_str(&json).unwrap(), as_json, &mut dump).unwrap();
            assert_eq!(read_files(&[("a.yaml", &dump)]).as_ref(), Ok(&manifest), "{text:?}");
        }
    }
}

#[test]
fn the_reference_has_the_published_schema() {
    crate::tests::check_reference_page("manifest.schema.json", &format!("{:#}\n", published_schema()));
}
