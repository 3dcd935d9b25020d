//! Edge cases of functions. The test of the reference runs the example of each function.

use super::*;

#[test]
fn binary_data_is_read_by_bits() {
    check_values(
        r#"
        subbits(hexstr2bin('ABCD'), 1, 12, 'integer', 'unsigned', 'little') => 3243
        subbits(hexstr2bin('C100'), 1, 16, 'float', 'signed', 'big') => -2.5
        subbits(hexstr2bin('0000C03F'), 1, 32, 'float', 'signed', 'little') => 1.5
        subbits(hexstr2bin('7FC00000'), 1, 32, 'float', 'signed', 'big') => !not a finite number
        subbits(subbits(hexstr2bin('0FF0'), 4, 7, 'bits', 'signed', 'big'), 64) => 63
        subbits('x', 9, 1) => "undefined"
        bitsr(bitsl(-5, 200), 199) => -10
        substr('ID' + hexstr2bin('41FF'), 0, 2) => "ID"
        gunzip(subbits(gzip(payload), 1, 200, 'bits', 'signed', 'big')) => !gunzip
        term_decode(term_encode(json_decode(payload))) = json_decode(payload) => true
    "#,
    );
}

#[test]
fn texts_are_cut_and_formatted() {
    check_values(
        r#"
        split('--x--', '--', 'notrim') => ["","x",""]
        split('x', '-', 'middle') => !argument 3 must be 'notrim' or
        substr('🇩🇪🇫🇷', 1) => "🇫🇷"
        pad('x', 4, 'both', '·') => "·x··"
        str([79, 75]) => "OK"
        float2str(9.996, 2) => "10.0"
        int('12.') => !not a number
        sprintf('~6.2f|~-4s|~.2s|~3b|~~', 9.996, 'x', 'long', 4096) => " 10.00|x   |lo|***|~"
        sprintf('~.3e ~g ~.2# ~*c', 99960.0, 0.5, -5, 3, 45) => "1.00e+5 0.500000 -2#101 ---"
        sprintf('~p ~w', ['x', 2000.0], 'x') => "[<<\"x\">>,2.0e3] <<120>>"
        sprintf('~s ~s', 'x') => !fewer values
    "#,
    );
}

#[test]
fn missing_and_empty_values_are_told_apart() {
    check_values(
        r#"
        coalesce(payload.none, 1) => null
        coalesce([payload.other]) => "undefined"
        coalesce_ne([], 0) => 0
        is_empty(payload.gps) => false
        is_empty('x') => !is_empty
        map_values(payload.gps) => [48,11]
        regex_extract('b', '(a)?(b)(c)?') => ["","b"]
        regex_extract('x', '(a)') => []
        hexstr2bin('4F', '0x') => !the prefix is missing
        hash('md4', '') => !argument 1 must be
        unescape('\x20AC\\\') => "€\\\\"
        unescape('\q') => !invalid escape
        unescape('\xD800') => !invalid escape
        subbits(hexstr2bin('FF'), 1, 8, 'integer', 'signed') => -1
    "#,
    );
}

#[test]
fn regular_expressions_follow_pcre() {
    check_values(
        r#"
        regex_replace('<a><b>', '<.+?>', '[&]') => "[<a>][<b>]"
        regex_replace('xaay', 'a*', '-') => "-x--y-"
        regex_replace('1234567', '(?<=\d)(?=(\d{3})+$)', ',') => "1,234,567"
        regex_replace('no No go', '(?i)\b(?<w>\w+) \k<w>', '\1\9\&') => "no& go"
        regex_replace('a{b]-', '{|[]-]', '') => "ab"
        regex_replace('ab1', '(?x) [[:^digit:]] {2} # letters', '') => "1"
        regex_match('on' + hexstr2bin('0A'), '^\x6f\156$') => true
        regex_replace('aB1', '(?i)[[:^lower:]]', '-') => "aB-"
        regex_replace('aBcC', '(?i)[\p{Lu}c]', '-') => "a---"
        regex_match('aaa', '^a++a') => false
        regex_match('a.b', '^(?!x)(a|)*\Q.\Eb') => true
        regex_match('pump', '^' + payload.name) => true
        regex_match(pad('', 500, 'leading', 'a'), '(a+)+b') => false
        regex_match(pad('', 20000), '.*x') => false
        regex_match('', '(?<=a+)') => !no fixed length
        regex_match('', '(?R)') => !unsupported
        regex_match('', '*a') => !nothing to repeat
    "#,
    );
}

#[test]
fn dates_know_leap_years_and_zones() {
    check_values(
        r#"
        date_to_unix_ts('second', '%Y%m%d', '20280301') - date_to_unix_ts('second', '%Y%m%d', '20280228') => 172800
        date_to_unix_ts('millisecond', '%Y%m%d %H.%3N%z', '19700101 01.250+0100') => 250
        date_to_unix_ts('second', '%Y%m%d', '20281301') => !does not fit
        format_date('millisecond', 'local', '%H %6N %::z', 5) => "02 005000 +02:00:00"
        rfc3339_to_unix_ts('1970-01-01T00:00:01.5-00:01', 'millisecond') => 61500
        rfc3339_to_unix_ts('2100-02-29T00:00:00Z') => !RFC 3339
        unix_ts_to_rfc3339(1720000000000) => !check its unit
    "#,
    );
    let wrong_days = "FOREACH [-26000..48000] AS d DO d INCASE rfc3339_to_unix_ts(unix_ts_to_rfc3339(d * 86400)) != d * 86400 FROM t";
    assert_eq!(outcome(wrong_days, ""), "none");
}

#[test]
fn memories_are_separate_and_bounded() {
    let table = r#"
        SELECT kv_store_put(1, 5) AS x, proc_dict_get(1) AS x, kv_store_get(1.0, 0) AS y FROM t => {"y":0,"x":"undefined"}
        FOREACH [1..99] INCASE NOT kv_store_put(item, 0) FROM t => !would exceed 1000 bytes
        FOREACH [1..99] INCASE NOT kv_store_put(0, item) FROM t => none
        FOREACH [1..99] INCASE kv_store_put(item, 0) != kv_store_del(item) FROM t => none
    "#;
    check(table, |sql| outcome(sql, ""));
}
