use super::*;

const COLUMNS: Columns<'static, 2> = [&["user_id", "username"], &["password"]];

fn cells(bytes: &[u8]) -> Result<Vec<[String; 2]>, String> {
    let table = read(bytes, COLUMNS).map_err(|error| error.in_file("f"))?;
    Ok(table.rows.into_iter().map(|row| row.cells).collect())
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let plain = "user_id,password\njörg,5€\n007,x\n";
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let mut files = vec![
        utf16(&format!("\u{feff}{}", plain.replace(',', "\t").replace('\n', "\r\n")), u16::to_le_bytes),
        utf16(&format!("\u{feff}{plain}"), u16::to_be_bytes),
        "user_id;password\r\njörg;5€\r\n007;x\r\n\x1a".into(),
    ];
    files.extend(
        [
            plain,
            "\u{feff}user_id,password\rjörg,5€\r007,x",
            "sep=:\nuser_id:password\njörg:5€\n007:x\n",
            "The user_id and password of each device;;\n\nPassword;Note;User ID\n5€;\"a;\nb\";jörg\n;;\nx;;007;;\n",
            "\"username\", \"password\"\n \"jörg\" , 5€ \n\nusername,password\n\"007\",\"x\"\n",
            "user_id  password\njörg 5€\n007   x\n",
            "username,user_id,password\nother,jörg,5€\nother,007,x\n",
            r#" [{"user_id": "jörg", "password": "5€", "tags": []}, {"password": "x", "userId": "007"}]"#,
        ]
        .map(Vec::from),
    );
    let expected = vec![["jörg", "5€"].map(String::from), ["007", "x"].map(String::from)];
    for file in files {
        assert_eq!(cells(&file).as_ref(), Ok(&expected), "{}", String::from_utf8_lossy(&file));
    }
}

#[test]
fn quotes_keep_blanks_separators_and_quotes() {
    let rows = cells(b"user_id,password\na,\" x,\"\"y\"\" \"\nb,5\"\nc\n").expect("a table");
    assert_eq!(rows, [["a", " x,\"y\" "], ["b", "5\""], ["c", ""]]);
}

#[test]
fn an_error_names_the_line_and_quotes_no_cell() {
    for (file, start) in [
        (&b"a,secret\n"[..], "f, line 1: no head line names the column user_id or username"),
        (b"Fleet\nuser_id,pasword\na,secret\n", "f, line 2: no head line names the column password"),
        (b"user_id,password,Password\n", "f, line 1: there are two columns password"),
        (b"user_id,password\n\"a\nb\",c\nd,secret,e\n", "f, line 4: it has more than 2 cells"),
        (b"user_id,password\n\na,\"secret\nb,c\n", "f, line 3: a quote is not closed"),
        (b"user_id,password\na,\"a\"secret\n", "f, line 2: a quote is not closed, or has text beside it"),
        (b"user_id,password\na,\"secret\nb,\"secret\nc,d\n", "f, line 2: a quote is not closed"),
        (b"user_id,password\na,\"secret\nb,\"secret\"\n", "f, line 2: a quote is not closed"),
        (b"user_id,password\na,\"secret", "f, line 2: a quote is not closed"),
        (b"user_id,password\na,\"secret\"\"", "f, line 2: a quote is not closed"),
        (b"user_id,password,note\na, \"secret,secret\"\n", "f, line 2: a quote is not closed"),
        (
            b"sep=;\r\nFleet\r\n\r\nuser_id;password\r\n\r\n;\r\n\r\na;secret;c\r\n",
            "f, line 8: it has more than 2 cells",
        ),
        (b"user_id;password\r\nj\xf6rg;secret\r\n", "f: line 2 is not UTF-8 text. Save the file as UTF-8"),
        (b"u\0s\0e\0r\0", "f: line 1 is not UTF-8 text. Save the file as UTF-8"),
        (b"user_id,password\n\xc3\xb6,a\n\xf6,secret\n", "f: line 3 is not UTF-8"),
        (b"[\n{\"user_id\": \"a\"},\n\"secret\"]", "f, line 3: item 2: it is no object"),
        (b"[{\"user_id\": \"a\",\n\"password\": secret}]", "f, line 2: invalid JSON"),
        (b"[{\"password\": [\"secret\"]}]", "f, line 1: item 1: password must be a text"),
        (b"{\"password\": \"secret\"}", "f: JSON must be a list"),
        (
            b"PK\x03\x04\x14\0",
            "f: line 1 is not UTF-8 text. Save the file as UTF-8. In Excel that is the type CSV UTF-8",
        ),
    ] {
        let message = cells(file).expect_err(start);
        assert!(message.starts_with(start) && !message.contains("secret"), "{message}");
    }
}

#[test]
fn a_small_file_that_needs_much_work_is_refused() {
    for (file, cause) in [
        (format!("[{{\"tags\": [{}1]}}]", "1,".repeat(ITEM_BYTES_MAX)), "item 1: it is larger than 1 MB"),
        (format!("[{}{{}}]", "{},".repeat(ROWS_MAX + 5)), "a file may have 1000000 rows"),
        (format!("user_id,password{}a,b", "\n".repeat(LINES_MAX)), "a file may have 1000000 rows"),
        (format!("user_id,password\n{}", (",".repeat(10_000) + "\n").repeat(2_000)), "20000000 cells"),
        (format!("{}\nuser_id,password", "-".repeat(HEAD_BYTES_MAX)), "no head line"),
    ] {
        assert!(cells(file.as_bytes()).is_err_and(|why| why.contains(cause)), "{cause}");
    }
}
