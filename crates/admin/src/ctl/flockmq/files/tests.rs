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
    let files = Files::read(directory.path(), Secrets::Read).and_then(|files| {
        let problems =
            management::manifest::run::check(serde_json::from_value(files.manifest.clone()).unwrap()).problems;
        if problems.is_empty() { Ok(files) } else { Err(files.locate(problems)) }
    });
    files.map(|it| it.manifest).map_err(|faults| lines(faults).replace(&format!("{}/", directory.path().display()), ""))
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
        [b"# Ger\xe4te\n", clean.trim_end().as_bytes()].concat(),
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
        ("users:\n- username: a\n  password_hash: s3cret", "3: it is no hash"),
        ("users:\n- username: a\n  tenant:\n", "3: tenant has no value"),
        ("users:\n- username: a\n\n- username: a", "4: a is declared twice"),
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

#[test]
fn aliases_work_within_limits() {
    let merged =
        read("x-device: &device {tenant: acme, password: a}\nusers:\n- {<<: *device, username: u, password: b}");
    assert_eq!(merged.unwrap()["users"], json!([{"username": "u", "password": "b", "tenant": "acme"}]));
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
        assert_eq!(read(&to_yaml(&manifest)), Ok(manifest), "{text:?}");
    }
}

#[test]
fn the_reference_has_the_published_schema() {
    crate::tests::check_reference_page("manifest.schema.json", &format!("{:#}\n", published_schema()));
}
