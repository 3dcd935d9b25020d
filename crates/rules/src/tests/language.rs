//! Clauses, operators, paths, errors and warnings.

use super::*;

#[test]
fn arithmetic_keeps_integers_exact() {
    check_values(
        r#"
        20 - 6 - 2 * -3 => 20
        (20 - 6) * 2 => 28
        9--4 => 13
        9 / 3 => 3.0
        -9 div 4 => -2
        4294967296 * 4294967296 - 1 => 18446744073709551615
        -9223372036854775808 div -1 => 9223372036854775808
        payload.name + '@' + clientid => "pump@gw"
        payload.code + 1 => !cannot join a text and an integer
        payload.volt div 1 => !expected an integer, found a decimal
        qos / (qos - 2) => !SELECT: division by zero
        1.0e200 * 1.0e200 => !not a finite number
    "#,
    );
}

#[test]
fn conditions_convert_and_order_as_emqx_does() {
    let table = r#"
        payload.code > 9 AND payload.code < '9' => true
        payload.name > 9 => !WHERE: a text is not a number
        payload.none > 9 AND payload.none = 'null' AND payload.on = 'true' => true
        payload.gone < 9 OR payload.gone >= 9 => false
        payload.gone != 9 AND payload.gone <= nothing => true
        18014398509481985 > 18014398509481984.0 => true
        payload.gps < payload.list AND payload.list < '' AND payload.list = [4, 5.0, 6] => true
        qos IN (2.0, '2') => false
        (qos + 1) * 2 IN (5, 6) => true
        qos = 2 OR 1 / 0 = 1 AND qos = 0 => true
        NOT qos = 2 AND qos = 0 => false
        NOT payload.rpm => false
        topic =~ '+/3' AND NOT topic =~ '#/3' => true
        payload.on => !write `x = true`
        qos NOT IN (7) => !IN cannot be negated
        upper(topic) => !neither true nor false
    "#;
    check(table, |condition| match outcome(&format!("SELECT qos FROM t WHERE {condition}"), PAYLOAD) {
        error if error.starts_with('!') => error,
        results => (results != "none").to_string(),
    });
}

#[test]
fn paths_ranges_and_cases_pick_values() {
    check_values(
        r#"
        [payload.list[1], payload.list[-1], payload.list[at]] => [4,6,5]
        [payload.list[0], payload.list[-4], payload.rpm.x] => ["undefined","undefined","undefined"]
        payload.'inner'."x"[1] => 7
        payload.list[-2..9] => [5,6]
        payload.gps[1..1] => !expected an array
        [-1..1] => [-1,0,1]
        [9..2] => !backwards
        metadata.rule_id => "rule:1"
        CASE qos WHEN 2.0 THEN 'decimal' WHEN 2 THEN 'integer' END => "integer"
        (CASE WHEN qos = 0 THEN 1 / 0 WHEN qos IN (1) THEN 1 END) => "undefined"
        abs(1 - CASE WHEN upper(topic) THEN 0 ELSE 5 END) => 4
    "#,
    );
}

#[test]
fn fields_see_earlier_aliases_and_build_nested_results() {
    let table = r#"
        select qos q, q + 1 as q, q as r from t where r = 3 => {"r":3,"q":3}
        SELECT payload.gps.lat, payload.rpm FROM t WHERE payload.on = true => {"payload":{"rpm":900,"gps":{"lat":48}}}
        SELECT 0 AS payload.gps.lat, payload.gps AS g FROM t WHERE payload.gps.lat = 48 => {"payload":{"gps":{"lat":0}},"g":{"lon":11,"lat":0}}
        SELECT payload.list AS l, 3 AS l[0], 7 AS l[-0], 0 AS l[2], 0 AS l[8] FROM t => {"l":[3,0,5,6,7]}
        SELECT payload.list AS l, l[qos] AS l FROM t => {"l":5}
        SELECT 'a/b' AS topic, topic(1) AS x FROM t WHERE topic(1) = 'plant' => {"x":"a","topic":"a/b"}
        SELECT '[8]' AS payload, payload[1] AS x FROM t WHERE payload[1] = 8 => {"x":8,"payload":"[8]"}
        SELECT 'word', qos + 1 FROM t => {"word":"word","_v_2":3}
        SELECT 1 / 0 AS x FROM t WHERE qos = 0 => !SELECT: division
        FOREACH payload.list DO item, qos INCASE item != 5 FROM t => {"qos":2,"item":4} {"qos":2,"item":6}
        FOREACH payload.name AS n, payload.cells AS c DO n, c.v INCASE c.v > 0 FROM t => {"n":"pump","c":{"v":1}} {"n":"pump","c":{"v":2}}
        FOREACH payload.list AS x DO x FROM t WHERE length(x) > 3 => none
        FOREACH payload.gps FROM t => none
        FOREACH payload.cells DO item.v + 1 AS v FROM t => !DO: expected a number, found a missing value
    "#;
    check(table, |sql| outcome(sql, PAYLOAD));
}

#[test]
fn a_star_gives_all_columns_and_the_rule_id() {
    let all = outcome("SELECT *, 2 AS payload.b FROM t", r#"{"a":1}"#);
    assert!(EventType::MessagePublish.columns().iter().all(|column| all.contains(column.name())), "{all}");
    assert!(all.contains(r#""payload":{"b":2,"a":1}"#) && all.contains(r#""metadata":{"rule_id":"rule:1"}"#), "{all}");
    let each = outcome("FOREACH payload[1] FROM t", "[[9],0]");
    assert!(each.contains(r#""payload":"[[9],0]""#) && each.contains(r#""item":9"#), "{each}");
    assert!(Column::ALL.is_sorted_by_key(|column| column.name()));
}

#[test]
fn the_whole_payload_must_be_json() {
    let table = r#"
        {"k": 1, "\u006b": 2} => 2
        {"k": [1E2, -0.25, 1e21, 1e-7, 36893488147419103232]} => [100.0,-0.25,1e+21,1e-7,36893488147419103232]
        {"k": "\ud83c\udf21\/\u001f°"} => "🌡/\u001F°"
        "{\"k\": 3}" => 3
        [] => "undefined"
        {"k": 1} x => !payload: invalid JSON at byte 10
        {"k": 1, "z": [1,]} => !invalid JSON
        {"k": 1, "z": "\ud83c"} => !invalid JSON
        {"k": 1, "z": 1e999} => !invalid JSON
    "#;
    check(table, |payload| value_of("payload.k", payload));
    assert!(value_of("payload.k", b"{\"k\":\"\xFF\"}").contains("invalid JSON"));
    assert_eq!(value_of("payload", b"a\xFF"), "\"a\u{FFFD}\"");
    assert!(outcome("SELECT 1 AS payload.k FROM t", "on").contains("invalid JSON"));
}

#[test]
fn a_syntax_error_names_line_column_and_expectation() {
    let table = r#"
        UPDATE t => !line 1, column 1: expected SELECT or FOREACH, found `UPDATE`
        SELECT -- all\n  '°C' AS u,, x FROM t => !line 2, column 13: expected an expression, found `,`
        SELECT topic => !column 13: expected a comma or FROM, found the end
        SELECT topic FROM "t => !expected a topic in quotes, found a quote that is not closed
        SELECT payload.then FROM t => !expected a key (in quotes
        SELECT topic FROM t WHERE 0 < qos < 2 => !expected AND, OR or the end, found `<`
        SELECT topic FROM t WHERE topic like 'a%' => !use regex_match
        SELECT topic FROM t -- done => !a comment cannot be on the last line
        SELECT 2 * CASE qos WHEN 1 THEN 1 END FROM t => !CASE must be a whole field
        FOREACH [-1] FROM t => !a constant without a sign
    "#;
    check(table, |sql| outcome(&sql.replace("\\n", "\n"), ""));
}

#[test]
fn traps_give_warnings() {
    let table = r#"
        SELECT qos FROM t WHERE username = "bob" => !line 1, column 36: "bob" is a column
        SELECT payload.t AS t FROM t WHERE 30 < t => !JSON null
        SELECT payload.t AS t FROM t WHERE is_num(t) AND t > 30 => none
        SELECT qos FROM t WHERE qos > 0 AND payload.t < 30 => none
        SELECT qos FROM t WHERE payload.t != NULL => !use is_null
        SELECT qos FROM t WHERE payload.t > '30' => !compared by their bytes
        SELECT payload.unit-name AS u FROM t => !subtraction
        SELECT payload.list[0] FROM t => !count from 1
        SELECT payload.list[qos] FROM t => !within the payload
        SELECT topic FROM "$events/client_connected" => !`topic` is neither a column
        SELECT topic, keepalive FROM "$events/client_connected", t => none
        SELECT * FROM "$events/connected" => !not the name of an event
        SELECT * FROM "a/b#" => !not a valid topic filter
        SELECT median(qos) AS m FROM t => !no function `median`
        SELECT Upper(topic) AS m FROM t => !the form upper(text)
        SELECT qos FROM t WHERE regex_match(topic, '(') => !invalid regular expression
        FOREACH payload FROM t => !json_decode(payload)
        FOREACH payload.list DO item AS x INCASE x = 1 FROM t => !`x` is neither
    "#;
    check(table, |sql| {
        Statement::compile(sql).unwrap().warnings().first().map_or("none".into(), |it| format!("!{it}"))
    });
}

#[test]
fn a_test_fills_its_event_with_examples() {
    let table = r#"
        SELECT qos, node, extra FROM "a/+" | {"topic": "a/b", "extra": 1} => {"qos":1,"node":"emqx@127.0.0.1","extra":1}
        SELECT qos FROM "a/+" | {"topic": "b"} => none
        SELECT payload.x AS x FROM a | {"topic": "a", "payload": {"x": 1}} => {"x":1}
        SELECT timestamp FROM "$events/client_connected" | {} => {"timestamp":1720000000000}
        FOREACH [] FROM a | {"topic": "a"} => []
        FOREACH [] FROM a WHERE qos = 0 | {"topic": "a"} => none
        SELECT qos FROM a | [] => !ctx: expected an object
    "#;
    check(table, |case| {
        let (sql, ctx) = case.split_once(" | ").unwrap();
        let answer = Statement::compile(sql).unwrap().test(ctx, &mut TestHost::new());
        answer.map_or_else(|fault| format!("!{fault}"), |json| json.unwrap_or("none".into()))
    });
    for event in EventType::ALL {
        let statement = Statement::compile(event.sql_example()).unwrap();
        let result = statement.test(&event.test_columns().to_json(), &mut TestHost::new()).unwrap().unwrap();
        assert!(statement.warnings().is_empty() && !result.contains("undefined"), "{result}");
    }
}

#[test]
fn the_binary_form_of_values_is_stable() {
    let (value, mut bytes) =
        (Value::object([("k", Value::array([Value::Missing, "x".into(), Value::Int(1)]))]), Vec::new());
    value.encode(&mut bytes);
    assert_eq!(bytes, b"\x01{\x01\0\0\0\x01\0\0\0k[\x03\0\0\0?s\x01\0\0\0xi\x01\0\0\0\0\0\0\0");
    assert_eq!(Value::decode(&bytes), Some(value));
    assert!((0..bytes.len()).all(|end| Value::decode(&bytes[..end]).is_none()));
}
