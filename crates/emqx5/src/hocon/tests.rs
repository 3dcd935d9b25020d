use std::fs;

use serde_json::{Value as Json, json};

use super::*;

fn read(text: &str) -> Json {
    parse(text, "f").unwrap_or_else(|problem| panic!("{text}: {problem}")).to_json()
}

#[test]
fn each_form_of_assignment_is_read() {
    let nested = json!({"a": {"b": 1, "c": true}});
    for text in [
        "a.b = 1, a.c: true",
        "a { b = 1 c = true }",
        "a = {b:1,}\n# x\na { c = true } // y",
        r#"{"a": {"b": 1, "c": true}}"#,
    ] {
        assert_eq!(read(text), nested, "{text}");
    }
    for (text, expected) in [
        ("emqx@127.0.0.1", json!("emqx@127.0.0.1")),
        ("hmac-based \"x y\" z", json!("hmac-basedx yz")),
        ("[10s, 1MB, 80%, 1h30m, -0.5, 007, null]", json!(["10s", "1MB", "80%", "1h30m", -0.5, 7, null])),
        (r#""${PW} \"\\\n \d""#, json!("${PW} \"\\\n \\d")),
        ("\"\"\"a \"b\" \\n\n c\"\"\"", json!("a \"b\" \\n\n c")),
        ("\"\"\"~\n    a\n\n      \"b\"~\"\"\"", json!("a\n\n  \"b\"")),
        ("\"\"\"~\n    a\n  \"\"\"", json!("a\n")),
        ("[{a = 1}\n{a = 2}] [{a = 3} {b = 4}]", json!([{"a": 1}, {"a": 2}, {"a": 3, "b": 4}])),
        ("{\"a.b\" = 1}", json!({"a.b": 1})),
        ("\n{a = 1}", json!({"a": 1})),
    ] {
        assert_eq!(read(&format!("k = {text}\nnext = 1")), json!({"k": expected, "next": 1}), "{text}");
    }
    assert_eq!(read("a = [{x = 1}, 2]\na.1.y = 3\nb = [1]\nb = [2]"), json!({"a": [{"x": 1, "y": 3}, 2], "b": [2]}));
    assert_eq!(read(""), json!({}));
}

#[test]
fn a_substitution_copies_a_key_of_the_same_text() {
    let text = "c = ${b} {z = 2}\nb = ${a}\na.y = 1\nd = 1\nd = ${?HOME}\nl = [1]\nm = ${l} [${d}]";
    let read = read(text);
    assert_eq!((&read["c"], &read["d"]), (&json!({"y": 1, "z": 2}), &json!(1)));
    assert_eq!(read["m"], json!([1, 1]));
}

#[test]
fn an_error_has_its_line_and_no_text_of_the_file() {
    let doubling: String = (0..7).map(|n| format!("k{} = [{}]\n", n + 1, format!("${{k{n}}},").repeat(50))).collect();
    for (text, line, cause) in [
        ("a = 1\nb {\n c = s3cret\n", 2, "not closed"),
        ("a = [s3cret,\n", 1, "not closed"),
        ("\n\na = \"s3cret\nb = 1", 3, "closing quote"),
        ("a = 1\nbind = 0.0.0.0:1883", 2, "needs double quotes"),
        ("a = 's3cret'", 1, "straight double quotes"),
        ("a =\nb = 1", 1, "no value"),
        ("a = 1\n}", 2, "closing brace"),
        ("a = ${S3CRET}", 1, "Variables are not put in"),
        ("l = [1]\nl = ${l} [2]", 2, "refer to themselves"),
        ("include \"s3cret\"", 1, "only the files of a node"),
        (&"a {".repeat(100_000), 1, "too deeply"),
        (&format!("a = {}", "[".repeat(100_000)), 1, "too deeply"),
        (&format!("{}a = 1", "a.".repeat(100_000)), 1, "too deeply"),
    ] {
        let message = parse(text, "f").unwrap_err().to_string();
        assert!(message.starts_with(&format!("f line {line}: ")) && message.contains(cause), "{text:.40}: {message}");
        assert!(!message.to_lowercase().contains("s3cret"), "{message}");
    }
    assert!(parse(&format!("k0 = [1]\n{doubling}"), "f").is_err_and(|problem| problem.text.contains("16 MB")));
}

#[test]
fn a_variable_is_hocon_or_plain_text() {
    for (text, expected) in [
        ("\"deny\"", json!("deny")),
        ("abc#def", json!("abc")),
        ("123456", json!(123_456)),
        ("[a@b, c@d]", json!(["a@b", "c@d"])),
        (r#"{"k": "v"}"#, json!({"k": "v"})),
    ] {
        assert_eq!(parse_variable("V", text).to_json(), expected, "{text}");
    }
    for plain in [
        "",
        "127.0.0.1:5432",
        "db:5432",
        "http://a/b",
        "a@b,c@d",
        "YWJj==",
        "1abc",
        "a!b",
        "abc,",
        "${username}/",
        "[{b",
        "a=b",
    ] {
        assert_eq!(parse_variable("V", plain).to_json(), json!(plain));
    }
}

#[test]
fn a_file_is_the_same_however_it_was_saved() {
    let text = "a {\n\tb = \"caf\u{e9}\"\u{a0}# x\n\tc = \"\"\"~\n  y\n  z~\"\"\"\n}";
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for bytes in [text.as_bytes().to_vec(), windows.clone().into_bytes(), utf16(&windows)] {
        assert_eq!(parse_bytes(&bytes, "f").unwrap().to_json(), json!({"a": {"b": "caf\u{e9}", "c": "y\nz"}}));
    }
    assert!(parse_bytes(&utf16(text), "f").is_err_and(|problem| problem.text.ends_with("Save the file as UTF-8")));
}

#[test]
fn an_include_is_looked_for_beside_its_file_and_then_in_the_data() {
    let dir = tempfile::tempdir().unwrap();
    for (file, text) in [("etc/a", "x = 1\ny = 1"), ("configs/b", "\nz = 1"), ("etc/circle", "include circle")] {
        fs::create_dir_all(dir.path().join(file).parent().unwrap()).unwrap();
        fs::write(dir.path().join(file), text).unwrap();
    }
    let read = |text| parse_file(text, dir.path(), Path::new("etc/main"), Path::new("configs"));
    let tree = read("x = 0\ninclude \"a\"\ny = 2\ninclude \"missing\"\nin { include required(\"b\") }").unwrap();
    assert_eq!(tree.to_json(), json!({"x": 1, "y": 2, "in": {"z": 1}}));
    assert_eq!(tree.member("in").unwrap().member("z").unwrap().origin.to_string(), "configs/b line 2");
    assert!(read("include required(\"missing\")").unwrap_err().text.contains("does not exist"));
    assert!(read("include circle").unwrap_err().text.contains("include each other"));
}

#[test]
fn the_writer_has_the_layout_of_emqx_and_keeps_all_values() {
    let flapping =
        json!({"flapping_detect": {"enable": false, "max_count": 15, "window_time": "1m", "ban_time": "5m"}});
    let expected =
        "flapping_detect {\n  ban_time = \"5m\"\n  enable = false\n  max_count = 15\n  window_time = \"1m\"\n}\n";
    assert_eq!(write(flapping.as_object().unwrap()), expected);
    let all = json!({"a.b": [{"include": "true"}, {}, [1, 1.5, 1e10], [], "x \"y\"\n\\", "", null], "1": {"c": "d@e"}});
    assert_eq!(read(&write(all.as_object().unwrap())), all);
}

fn numbered(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect()
}

#[test]
fn a_small_text_that_needs_much_work_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    for n in 0..12 {
        fs::write(dir.path().join(format!("f{n}")), format!("include f{}\n", n + 1).repeat(10)).unwrap();
    }
    fs::File::create(dir.path().join("huge")).unwrap().set_len(1 << 32).unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(dir.path().join("socket")).unwrap();
    for (text, cause) in [
        (numbered(10_001, |n| format!("a.k{n} = 1\n")), "10,000 members"),
        (format!("a = {}", numbered(10_001, |n| format!("{{k{n} = 1}}"))), "10,000 members"),
        (format!("a = [{}]", "1,".repeat(250_000)), "500,000 words"),
        (format!("{}a = 1\n", "a.".repeat(60)).repeat(9_000), "500,000 words"),
        (format!("{} = [{}]", "a".repeat(40_000), "1,".repeat(1_000)), "32 MB together"),
        ("include f0".to_owned(), "1,000 includes"),
        (format!("include \"{}f11\"", "./".repeat(200)), "255 bytes"),
        ("include huge".to_owned(), "larger than 16 MB"),
        ("include socket".to_owned(), "no regular file"),
    ] {
        let problem = parse_file(&text, dir.path(), Path::new("main"), Path::new("")).map(drop).unwrap_err();
        assert!(problem.text.contains(cause), "{text:.40}: {problem}");
    }
}

#[test]
fn the_members_of_a_wide_object_merge_and_keep_their_order() {
    let text = numbered(10_000, |n| format!("k{n}.a = {n}\n")) + &numbered(10_000, |n| format!("k{n}.b = 1\n"));
    let mut tree = parse(&text, "f").unwrap();
    tree.remove("k0");
    assert_eq!(tree.members().len(), 9_999);
    for (n, (name, _)) in (1..).zip(tree.members()) {
        assert_eq!(tree.member(name).unwrap().to_json(), json!({"a": n, "b": 1}));
    }
}
