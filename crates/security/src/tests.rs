//! Findings for changes of the built-in configuration. `tests/it/security.rs` compares reports with real clients.

use config::Environment;

use super::*;

/// Examines the shipped files, with variables that lack their `EMQX_`.
fn findings(variables: &str) -> Vec<Finding> {
    net::tls::install_provider();
    let root = tempfile::tempdir().unwrap();
    let mut environment = Environment::from_pairs([("EMQX_NODE__COOKIE", "own")]);
    for (name, value) in variables.split(' ').filter_map(|pair| pair.split_once('=')) {
        environment.set(&format!("EMQX_{name}"), value);
    }
    examine_files(&config::load(root.path(), &environment).unwrap()).unwrap().findings
}

#[test]
fn only_probable_mistakes_raise_alarms() {
    let stomp = |more: &str| format!("LOADED_PLUGINS=emqx_stomp ALLOW_ANONYMOUS=false {more}");
    let internal =
        "LISTENER__TCP__INTERNAL=11883 LISTENER__TCP__INTERNAL__ZONE=internal ZONE__INTERNAL__ALLOW_ANONYMOUS=true";
    for (variables, expected) in [
        ("", ""),
        ("NODE__NAME=emqx@10.0.0.1 NODE__COOKIE=emqxsecretcookie", ""),
        ("LOADED_PLUGINS=emqx_stomp", ""),
        ("LOADED_PLUGINS=emqx_stomp ALLOW_ANONYMOUS=true ZONE__EXTERNAL__ALLOW_ANONYMOUS=false", "emqx_stomp"),
        ("LOADED_PLUGINS=emqx_coap ALLOW_ANONYMOUS=true ZONE__EXTERNAL__ALLOW_ANONYMOUS=false", "emqx_coap"),
        (&stomp(""), ""),
        (&stomp("STOMP__ALLOW_ANONYMOUS=true"), "emqx_stomp"),
        (&stomp("STOMP__ALLOW_ANONYMOUS=false"), ""),
        (&stomp("STOMP__ALLOW_ANONYMOUS=auto STOMP__DEFAULT_USER__PASSCODE=guest"), ""),
        (&stomp("STOMP__ALLOW_ANONYMOUS=false STOMP__DEFAULT_USER__PASSCODE=guest"), "emqx_stomp"),
        (&stomp("STOMP__ALLOW_ANONYMOUS=false STOMP__DEFAULT_USER__PASSCODE=p"), ""),
        ("LOADED_PLUGINS=emqx_auth_jwt", ""),
        ("ALLOW_ANONYMOUS=false", ""),
        (&format!("{internal} ALLOW_ANONYMOUS=true"), ""),
        (internal, "internal_zone"),
    ] {
        let alarms: String = findings(variables).into_iter().filter_map(|finding| finding.alarm).collect();
        assert_eq!(alarms.replace(Finding::ALARM, ""), expected, "{variables}");
    }
}

#[test]
fn each_remedy_ends_its_finding() {
    let acl = |rules: &str| format!("ACL__SOURCE__A__TYPE=file ACL__SOURCE__A__RULES={rules}");
    let closed = acl("{deny,all}.");
    let unverified = "LOADED_PLUGINS=emqx_web_hook WEB__HOOK__URL=https://a WEB__HOOK__SSL__VERIFY=false";
    for (id, cause, remedy) in [
        ("anonymous", "ALLOW_ANONYMOUS=true", "ALLOW_ANONYMOUS=auto"),
        ("no_acl", "ENABLE_ACL=off", "ENABLE_ACL=on"),
        ("no_bans", "ENABLE_BAN=off", "ENABLE_BAN=on"),
        ("open_acl", "", "ACL_NOMATCH=deny"),
        ("open_acl", &acl("{deny,all,pubsub,[\"#\"]}."), &closed),
        ("open_acl", &acl("{allow,all,pubsub,[\"$x\"]}."), &acl("{allow,all,pubsub,[\"x\"]}.")),
        ("open_acl", &acl("{allow,all,subscribe,[\"#\"]}.\n{deny,all}."), &closed),
        ("forged_address", "LISTENER__WS__EXTERNAL__PROXY_ADDRESS_HEADER=X-Real-IP", "NODE__TRUSTED_PROXIES=10.0.0.1"),
        ("unused_source", &format!("{closed} ACL__SOURCE__B__TYPE=built_in"), "ACL__SOURCE__B__POSITION=1"),
        ("session_owner", "MQTT__SESSION_OWNER=any", "MQTT__SESSION_OWNER=username"),
        ("default_password", "DASHBOARD__DEFAULT_USER__PASSWORD=public", "DASHBOARD__DEFAULT_USER__PASSWORD="),
        (
            "default_password",
            "MANAGEMENT__DEFAULT_APPLICATION__SECRET=public",
            "MANAGEMENT__DEFAULT_APPLICATION__SECRET=",
        ),
        ("default_password", "LOADED_PLUGINS=emqx_auth_jwt AUTH__JWT__SECRET=emqxsecret", "AUTH__JWT__SECRET=own"),
        ("unverified_server", unverified, "WEB__HOOK__SSL__VERIFY="),
        ("unverified_server", unverified, "WEB__HOOK__URL=http://a"),
        ("unverified_server", unverified, "LOADED_PLUGINS=emqx_retainer"),
    ] {
        let is_found = |variables: &str| findings(variables).iter().any(|finding| finding.id == id);
        assert!(is_found(cause) && !is_found(&format!("{cause} {remedy}")), "{id}: {cause}");
    }
}
