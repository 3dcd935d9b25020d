//! No statement or payload exhausts the stack, the memory or the time of a node.

use super::*;
use crate::fault::DEPTH_MAX;

fn nested(open: &str, inside: &str, close: &str, depth: usize) -> String {
    [&open.repeat(depth), inside, &close.repeat(depth)].concat()
}

#[test]
fn growth_ends_with_a_fault() {
    check_values(
        r"
        [1..9223372036854775807] => !limit of memory
        pad('', 9223372036854775807, 'both', 'xyz') => !limit of memory
        sprintf('~99999999999s', '') => !limit of memory
        replace(pad('', 99999), ' ', pad('', 99999)) => !limit of memory
        regex_replace(pad('', 99999), '.+', pad('', 9999, 'both', '&')) => !limit of memory
        gunzip(regex_replace(gzip(pad('', 999999)), '(?s).+', pad('', 999, 'both', '&'))) => !limit of memory
        regex_match(pad('', 99), '( +)+\1x') => !limit of steps
        regex_match('', '((x{999}){999}){999}') => !too large
        bitsl(1, 99999999999) => !bits
        int(pad('', 99999, 'both', '9')) => !bits
        map_put(pad('', 9999, 'both', '.'), 1, map_new()) => !nested deeper
    ",
    );
    let repeated = r"
        'x' AS x | x + x AS x => !limit of memory
        3 AS x | x * x AS x => !bits
        pad('', 9999) AS x | [x, x] AS x => !limit of memory
        1 AS x | [x] AS x => !nested deeper
        1 AS x | x AS x.y => !nested deeper
    ";
    check(repeated, |case| {
        let (first, next) = case.split_once(" | ").unwrap();
        outcome(&format!("SELECT {first}, {} FROM t", [next; 200].join(", ")), "")
    });
    assert!(outcome("FOREACH [1..200000] DO item FROM t", "").contains("limit of steps"));
    assert!(outcome("FOREACH [1..1000] FROM t", vec![b'x'; 1 << 20]).contains("limit of memory"));
}

#[test]
fn large_ordinary_work_fits_the_limits() {
    let payload = format!(r#"{{"data": {{"rows": [{}], "site": 1}}}}"#, vec![r#"{"v": 1}"#; 20_000].join(","));
    let results = outcome("FOREACH payload.data.rows DO item.v + payload.data.site AS v FROM t", payload);
    assert_eq!(results.matches(r#"{"v":2}"#).count(), 20_000);
    let long = format!("SELECT 0{} AS v FROM t WHERE {}qos = 2", "+1".repeat(9000), "qos = 0 OR ".repeat(9000));
    assert_eq!(outcome(&long, ""), r#"{"v":9000}"#);
}

#[test]
fn the_deepest_nesting_fits_half_of_a_default_stack() {
    let deepest = || {
        let payload = nested(r#"{"a":"#, "1", "}", DEPTH_MAX);
        let uses_value = "strlen(sprintf('~p', term_decode(term_encode(json_decode(json_encode(payload.a))))))";
        let uses_pattern = format!("int(regex_match('a', '' + '{}'))", nested("(?=", "a", ")*+", 32));
        let forms =
            [("(", ")"), ("-", ""), ("abs(", "+1)"), ("abs(CASE WHEN ", "+1 = 0 AND 1 = 1 OR 1 = 1 THEN 1 END)")];
        for (open, close) in forms {
            for inside in [uses_value, &uses_pattern] {
                let mut outcomes = (1..70).rev().map(|depth| value_of(&nested(open, inside, close, depth), &payload));
                let accepted = outcomes.find(|it| !it.contains("levels of nesting")).unwrap();
                assert!(accepted.parse::<i64>().is_ok(), "{accepted}");
            }
        }
        for open in ["(", "-", "[", "a[", "f(", "a.", "NOT "] {
            assert!(
                outcome(&format!("SELECT a FROM t WHERE {}", open.repeat(9999)), "").contains("at most 64"),
                "{open}"
            );
        }
        assert!(value_of("payload.a", "[".repeat(99_999)).contains("nested deeper"));
        assert!(value_of("regex_match('', payload)", "(".repeat(9999)).contains("too deeply"));
        assert!(value_of("term_decode(payload)", [vec![131], [104, 1].repeat(99_999)].concat()).starts_with('!'));
        assert_eq!(Value::decode(&[vec![1], b"[\x01\0\0\0".repeat(99_999)].concat()), None);
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(deepest).unwrap().join().unwrap();
}
