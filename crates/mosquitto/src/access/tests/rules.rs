use super::{OPEN, assert_verdicts};
use crate::conf::testing::{assert_finding, assert_settings, convert, convert_from};
use crate::{Conversion, Version};

fn with_acl(options: &str, text: &str) -> Conversion {
    convert_from(Version::Before2_1, &[("mosquitto.conf", &format!("{OPEN}acl_file acl\n{options}")), ("acl", text)])
}

#[test]
fn an_acl_file_keeps_its_meaning() {
    let text = "topic read public/#\r\n  # comment\r\nuser  ann b \r\ntopic x\r\nuser ann\ntopic #\ntopic deny secret/#\n\
                topic $SYS/#\npattern deny shared/locked\npattern shared/#\npattern write dev/id-%c/%u";
    let out = with_acl("", text);
    assert_settings(&out, "acl_read_check = delivery\nacl_nomatch = deny");
    let verdicts = "1883 c - read yes public/a\n1883 c - write no public/a\n1883 c bob read no public/a
        1883 c ann read no secret/a\n1883 c ann write yes shared/locked\n1883 c bob write no shared/locked
        1883 c ann read yes $SYS/a\n1883 c ann write no $SYS/a\n1883 c ann write yes $SYS/broker/connection/b/state
        1883 c ann read no $other\n1883 c bob read yes shared/a\n1883 c+ bob read no shared/a\n1883 c+ ann read yes a
        1883 c bob write yes dev/id-c/bob\n1883 c - write no dev/id-c/\n1883 a/b bob write no dev/id-a/b/bob";
    assert_verdicts(&out, verdicts);
}

#[test]
fn the_file_for_listeners_without_an_acl_causes_no_warning() {
    let out = convert(&[("mosquitto.conf", OPEN)]);
    let text = str::from_utf8(&out.files[crate::access::permissions::FILE].bytes).unwrap();
    assert_eq!(auth::acl_file::parse(text).unwrap().warnings, [""; 0]);
}

#[test]
fn the_text_of_names_and_topics_stays_text() {
    let rules = "topic ${username}/#\ntopic %c\ntopic read eq x\ntopic \"]}.\\n%\u{a0}\u{e9}\n";
    let out = with_acl("", &format!("{rules}user u\n{rules}"));
    for user in ["-", "u"] {
        let verdicts = "1883 c U read yes ${username}/a\n1883 c U read no u/a\n1883 c U read yes %c\n1883 c U read no c
            1883 c U read yes eq x\n1883 c U read no x\n1883 c U read yes \"]}.\\n%\u{a0}\u{e9}";
        assert_verdicts(&out, &verdicts.replace('U', user));
    }
    assert_finding(&with_acl("", "topic deny eq x/#").faults, "acl: the rule for \"eq x/#\" cannot be converted");
}

#[test]
fn a_line_that_mosquitto_refuses_stops_the_import() {
    for line in ["topic a b", "topic\tread a", "topic", "user", "topic a/#/b", "ann:s3cret", "\u{feff}topic a"] {
        assert_finding(&with_acl("", &format!("topic a\n{line}")).faults, "acl:2: the ");
    }
}

#[test]
fn rules_lose_the_mount_point_of_their_listener() {
    let out = with_acl("mount_point site/1/", "topic deny +/1/secret\ntopic read site/#\ntopic write site/2/#");
    assert_verdicts(&out, "1883 c - read yes a\n1883 c - read no secret\n1883 c - write no site/2/a");
    assert_finding(&with_acl("mount_point site", "topic #").faults, "only for a mount_point that ends with /");
    assert_finding(&with_acl("mount_point site/", "pattern %u/#").faults, "has %c or %u within the mount_point");
}

#[test]
fn a_name_within_a_level_grants_nothing_without_the_version() {
    let from = |version, text| convert_from(version, &[("mosquitto.conf", "acl_file acl"), ("acl", text)]);
    assert_finding(&from(Version::Unknown, "pattern id-%c").faults, "acl:1: %c or %u within a level");
    assert_verdicts(&from(Version::Since2_1, "pattern id-%c"), "1883 c - write no id-c\n1883 c - write yes id-%c");
    let denial = from(Version::Unknown, "pattern #\npattern deny id-%c");
    assert_verdicts(&denial, "1883 c - write no id-c\n1883 c - write no id-%c\n1883 c - write yes id-d");
}

#[test]
fn a_later_zone_gets_the_rules_only_if_it_is_clear_which() {
    for (listeners, verdict, mount) in [
        ("acl_file a\nlistener 2", "yes", "-"),
        ("acl_file a\nmount_point m/", "yes", "m/"),
        ("acl_file a\nmount_point m/\nlistener 2", "no", "-"),
        ("acl_file a\nlistener 2\nacl_file b", "no", "-"),
    ] {
        let conf = format!("per_listener_settings true\nlistener 1\n{listeners}");
        let out = convert(&[("mosquitto.conf", &conf), ("a", "user u\ntopic #"), ("b", "")]);
        assert_verdicts(&out, &format!("1 c u write yes t\n9 c u write {verdict} t\n9 c v write no t"));
        assert_settings(&out, &format!("mqtt.mountpoint = {mount}"));
    }
}
