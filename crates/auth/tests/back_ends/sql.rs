//! Authentication and ACL by real databases.

mod mysql;
mod pgsql;

use auth::{BackEnd, ClientProfile};
use model::access::Operation;

use crate::requests::{authorize, back_end, client, fault_of, is_expected, login};

/// Checks the answer to a client with the password `p`. `queries`: `auth_query` and `super_query`.
async fn check_login(plugin: &str, mut lines: String, queries: [&str; 2], client: &ClientProfile, expected: &str) {
    let prefix = plugin.replace("emqx_auth_", "auth.");
    for (key, query) in ["auth_query", "super_query"].iter().zip(queries).filter(|(_, query)| !query.is_empty()) {
        lines += &format!("{prefix}.{key} = {query}\n");
    }
    let database = back_end(plugin, &lines);
    assert!(!database.has_acl());
    for _ in 0..2 {
        let answer = login(&*database, client, Some("p")).await;
        assert!(is_expected(&answer, expected), "{queries:?}: {answer}");
    }
}

/// Checks the ACL entries that come with the tables of 4.4.
async fn check_acl_of_4_4(database: &dyn BackEnd) {
    assert!(database.has_acl());
    let mut dashboard = client("dashboard");
    dashboard.peer = "10.0.0.1:1".parse().expect("an address");
    let (mut far, near) = (dashboard.clone(), client("u"));
    far.username = Some("u".into());
    let mut nameless = far.clone();
    nameless.username = None;
    for (who, operation, topic, expected) in [
        (&far, Operation::PUBLISH, "a/b", "allow"),
        (&far, Operation::SUBSCRIBE, "$SYS/x", "deny"),
        (&far, Operation::SUBSCRIBE, "#", "deny"),
        (&far, Operation::SUBSCRIBE, "a/b", "none"),
        (&nameless, Operation::SUBSCRIBE, "$SYS/x", "deny"),
        (&near, Operation::PUBLISH, "$SYS/x", "allow"),
        (&dashboard, Operation::SUBSCRIBE, "$SYS/x", "allow"),
        (&dashboard, Operation::PUBLISH, "$SYS/x", "none"),
    ] {
        let answer = authorize(database, who, operation, topic).await;
        assert_eq!(answer, expected, "{:?} {operation:?} {topic}", who.username);
    }
}

/// Checks whom the error of each `auth_query` concerns.
async fn check_kinds_of_faults(plugin: &str, lines: &str, cases: &[(&str, &str)]) {
    let prefix = plugin.replace("emqx_auth_", "auth.");
    for (query, expected) in cases {
        let database = back_end(plugin, &format!("{lines}{prefix}.auth_query = {query}\n"));
        for _ in 0..2 {
            assert_eq!(fault_of(&*database, "u").await, *expected, "{query}");
        }
    }
}

/// Checks the answer of each `acl_query` to the user `7`, who has a UUID as client id and publishes to `a`.
async fn check_acl(plugin: &str, lines: &str, cases: &[(&str, &str)]) {
    let prefix = plugin.replace("emqx_auth_", "auth.");
    let who = ClientProfile { client_id: "6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b".into(), ..client("7") };
    for (query, expected) in cases {
        let database = back_end(plugin, &format!("{lines}{prefix}.acl_query = {query}\n"));
        for _ in 0..2 {
            let answer = authorize(&*database, &who, Operation::PUBLISH, "a").await;
            assert!(answer == *expected || expected.contains(' ') && answer.contains(expected), "{query}: {answer}");
        }
    }
}
