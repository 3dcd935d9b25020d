use auth::passwords::verify;

use super::{OPEN, PASSWORDS, assert_verdicts, hash_of, user};
use crate::Conversion;
use crate::conf::testing::{CERTIFICATE, assert_finding, assert_settings, convert, convert_conf, texts};

fn with_passwords(text: &str) -> Conversion {
    convert(&[("mosquitto.conf", "listener 1883\npassword_file p"), ("p", text)])
}

#[test]
fn the_hashes_of_all_versions_keep_their_passwords() {
    let out = with_passwords(&format!("# a: comment\r\n\r\n{}", PASSWORDS.replace('\n', " \r\n").replace(':', " :\t")));
    for name in ["old", "mid", "new", "new6"] {
        let hash = user(&out, "", name).unwrap().hash;
        assert!(verify(&hash, format!("pw-{name}").as_bytes()) && !verify(&hash, b"pw-"), "{name}");
    }
    let of_go_auth =
        with_passwords("a:PBKDF2$sha256$3$MDEyMzQ1Njc4OWFiY2RlZg==$p6BNsVh7s4B2CbFZYAtwjhZyDerK2a2uvUnyPdkLU/k=");
    assert!(verify(&user(&of_go_auth, "", "a").unwrap().hash, b"secret"));
    let argon2 = auth::passwords::hash(b"secret").unwrap();
    assert_eq!(user(&with_passwords(&format!("a:{argon2}")), "", "a").unwrap().hash, argon2);
}

#[test]
fn a_damaged_password_stops_the_import_and_is_not_shown() {
    let (mid, old) = (hash_of("mid"), hash_of("old"));
    for (line, cause) in [
        ("a:s3cret".to_owned(), "the password is no hash of Mosquitto"),
        (format!("a:{}", &mid[..60]), "the password hash is damaged"),
        (format!("a:{}", mid.replace("$101$", "$0$")), "the password hash is damaged"),
        (format!("a:{}", mid.replace("$101$", "$2000000000$")), "the password hash has too many iterations"),
        (format!("first:{old}"), "the user has another password"),
    ] {
        let out = with_passwords(&format!("first:{mid}\n{line}"));
        assert_finding(&out.faults, &format!("p:2: {cause}"));
        assert!(!texts(&out.faults).contains(line.split_once(':').unwrap().1));
    }
    let out = with_passwords(&format!("\u{feff}a:{mid}\ns3cret\nb:\n"));
    assert!(user(&out, "", "a").is_none() && user(&out, "", "b").is_none());
    assert_eq!(texts(&out.without_effect).matches("admits nobody by this line").count(), 3);
}

#[test]
fn anonymous_clients_get_in_only_where_every_version_admits_them() {
    for (conf, policy) in [
        ("", "true"),
        ("password_file p", "false"),
        ("listener 1883", "false"),
        (OPEN, "true"),
        ("listener 1883\nallow_anonymous true\npassword_file p", "without_username"),
        ("allow_anonymous true\nlistener 1883\nlistener_allow_anonymous false", "false"),
    ] {
        let expected = format!(
            "allow_anonymous = {policy}
            zone.port1883.allow_anonymous = -
            zone.port1883.bypass_auth_plugins = -"
        );
        assert_settings(&convert(&[("mosquitto.conf", conf), ("p", PASSWORDS)]), &expected);
    }
}

#[test]
fn a_name_in_the_files_of_two_listeners_is_two_users() {
    let conf = "per_listener_settings true\nlistener 1\npassword_file small\nacl_file a\n\
                listener 2\npassword_file p\nacl_file b\nlistener 3\nallow_anonymous true";
    let out = convert(&[
        ("mosquitto.conf", conf),
        ("small", &format!("mid:{}", hash_of("old"))),
        ("p", PASSWORDS),
        ("a", "user mid\ntopic a\npattern pa"),
        ("b", "topic guest\nuser mid\ntopic b\nuser new\ntopic b"),
    ]);
    assert_settings(&out, "zone.port1.user_group = port1\nzone.port2.user_group = -\nzone.port3.user_group = port3");
    assert_settings(&out, "acl_read_check = delivery\nzone.port3.acl_read_check = auto");
    assert_settings(&out, "allow_anonymous = false\nzone.port2.allow_anonymous = -\nzone.port3.allow_anonymous = true");
    assert!(verify(&user(&out, "port1", "mid").unwrap().hash, b"pw-old") && user(&out, "port1", "new").is_none());
    assert!(verify(&user(&out, "", "mid").unwrap().hash, b"pw-mid"));
    let verdicts = "1 c mid write yes a\n1 c mid write no b\n1 c new read yes pa\n1 c - read no guest
        2 c mid write no a\n2 c mid write yes b\n2 c mid read no pa\n2 c - read yes guest
        3 c mid write yes x\n3 c - read yes $SYS/x\n3 c - write no $SYS/x\n4 c mid write yes b\n4 c mid write no a";
    assert_verdicts(&out, verdicts);
}

#[test]
fn certificates_and_keys_replace_passwords() {
    let tls = "listener 1\ncafile c\ncertfile c\nkeyfile c\nallow_anonymous true\npassword_file p\n";
    let with = |conf: &str| convert(&[("mosquitto.conf", conf), ("c", CERTIFICATE), ("p", PASSWORDS), ("k", "id:0a")]);
    for (option, part) in [("use_identity_as_username", "cn"), ("use_subject_as_username", "rfc2253")] {
        let expected = format!(
            "listener.ssl.port1.peer_cert_as_username = {part}
            listener.ssl.port1.certificate_is_login = true
            allow_anonymous = false
            zone.port1.bypass_auth_plugins = true"
        );
        assert_settings(&with(&format!("{tls}require_certificate true\n{option} true")), &expected);
        assert_finding(&with(&format!("{tls}{option} true")).faults, "admits nobody without `require_certificate");
    }
    let psk = with("listener 1\npsk_hint h\npsk_file k\nuse_identity_as_username true");
    assert_settings(&psk, "listener.ssl.port1.psk_is_login = true");
    let plain = with("listener 1\npassword_file p\nuse_identity_as_username true");
    assert_settings(&plain, "zone.port1.bypass_auth_plugins = -");
}

#[test]
fn only_the_plugins_of_mosquitto_are_converted() {
    let plugins = "plugin /usr/lib/mosquitto_password_file.so\nplugin_opt_password_file p\n\
                   plugin /usr/lib/mosquitto_acl_file.so\nplugin_opt_acl_file a\n";
    let files = [("p", PASSWORDS), ("a", "pattern %u/x-%c"), ("other", "")];
    let with = |more: &str| convert(&[&[("mosquitto.conf", &*format!("{OPEN}{plugins}{more}"))], &files[..]].concat());
    assert!(user(&with(""), "", "mid").is_some());
    assert_verdicts(&with(""), "1883 c mid write yes mid/x-%c\n1883 c mid write no mid/x-c");
    assert_finding(&with("password_file other").faults, "mosquitto.conf:7: a listener also takes its passwords from");
    assert_finding(&with("acl_file other").faults, "mosquitto.conf:7: a listener also takes its ACL from");
    let foreign = convert_conf("auth_plugin /usr/lib/go-auth.so\nauth_opt_pg_password s3cret");
    assert_finding(&foreign.faults, "mosquitto.conf:1: the plugin /usr/lib/go-auth.so cannot be converted");
    assert!(!texts(&foreign.faults).contains("s3cret"));
}
