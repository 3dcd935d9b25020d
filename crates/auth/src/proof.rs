//! Tells which names of a client its login has proved (decisions/access.md#client-attributes-and-placeholders). A source proves only the names that
//! it looks at.

use std::sync::Arc;

use config::{NamedSource, Settings, SourceType, Zone};
use model::access::Grant;
use serde_json::Value;

use crate::back_end::ClientProfile;
use crate::method::{Answer, CheckOutcome, LoginRequest, Method};

/// A back end whose request for a login lacks the user name.
#[derive(Clone, Copy)]
pub(crate) struct WithoutUsername {
    has_client_id: bool,
}

/// Returns `Some` if the request of a plugin lacks the user name.
pub(crate) fn of_plugin(name: &str, settings: &Settings) -> Option<WithoutUsername> {
    let prefix = format!("auth.{name}.auth_");
    // The parts without a line have their defaults. The list hides secrets, so it gives only the keys.
    let keys = settings.values.list_settings().into_iter().map(|it| it.key).filter(|key| key.starts_with(&prefix));
    let request = Vec::from_iter(keys.filter_map(|key| settings.effective_value(&key)));
    let has = |placeholder| request.iter().any(|text| text.contains(placeholder));
    (!request.is_empty() && !has("%u")).then(|| WithoutUsername { has_client_id: has("%c") })
}

/// Like [`of_plugin`], for a named source with a server. A request that a secret file holds counts as one with the user name.
pub(crate) fn of_named(source: &NamedSource) -> Option<WithoutUsername> {
    let mut request = source.fields();
    request.remove("password");
    let has = |placeholder| request.values().any(|text| text.contains(placeholder));
    let has_username = source.kind == SourceType::Jwt || has("${username}") || has("file://");
    (!has_username).then(|| WithoutUsername { has_client_id: has("${clientid}") })
}

/// Notes the names that a valid token proves: those in its usual claims, and those that a setting has compared with a claim.
pub(crate) fn of_token(grant: Grant, claims: &Value, client: &ClientProfile, compared: ComparedNames) -> Grant {
    let has = |claim, name: &str| claims["sub"] == name || claims[claim] == name;
    let has_proved_client_id = compared.client_id || has("clientid", &client.client_id);
    let is_proved =
        |name: &str| compared.username || has("username", name) || (has_proved_client_id && name == client.client_id);
    let has_unproved_username = client.username.as_deref().is_some_and(|name| !is_proved(name));
    Grant { has_proved_client_id, has_unproved_username, ..grant }
}

/// The names that the settings of a source compare with a token. A user name that is the token itself counts too.
#[derive(Clone, Copy)]
pub(crate) struct ComparedNames {
    pub username: bool,
    pub client_id: bool,
}

impl WithoutUsername {
    /// Asks the back end, and notes in its answer which names that proves.
    pub fn check(self, method: &dyn Method, request: &LoginRequest<'_>, zone: &Zone) -> CheckOutcome {
        let has_proved_client_id = self.has_client_id;
        let is_proved = |name: &&str| {
            request.certificate_username == Some(*name) || (has_proved_client_id && *name == request.client_id)
        };
        // The query for superusers must not find the name either.
        let username = request.username.filter(is_proved);
        let has_unproved_username = username != request.username;
        let mark = move |answer| match answer {
            Answer::Allow(grant) => {
                let grant = Arc::unwrap_or_clone(grant.unwrap_or_default());
                Answer::Allow(Some(Arc::new(Grant { has_proved_client_id, has_unproved_username, ..grant })))
            }
            other => other,
        };
        match method.check(&LoginRequest { username, ..*request }, zone) {
            CheckOutcome::Done(answer) => CheckOutcome::Done(mark(answer)),
            CheckOutcome::Asked(work) | CheckOutcome::Slow(work, _) => {
                CheckOutcome::Asked(Box::new(move |done| work(Box::new(move |answer| done(mark(answer))))))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::authentication::tests::request;
    use crate::login_source::LoginSource;

    #[test]
    fn a_token_proves_the_names_in_its_claims() {
        for (claims, username, compares_username, expected) in [
            (json!({}), Some("u"), false, (true, false)),
            (json!({}), None, false, (false, false)),
            (json!({}), Some("u"), true, (false, false)),
            (json!({"sub": "u"}), Some("u"), false, (false, false)),
            (json!({"username": "u", "clientid": "c"}), Some("u"), false, (false, true)),
            (json!({"sub": "other", "iss": "u"}), Some("u"), false, (true, false)),
            (json!({"sub": "c"}), Some("u"), false, (true, true)),
            (json!({"clientid": "c"}), Some("c"), false, (false, true)),
        ] {
            let client = ClientProfile::new("c".into(), username.map(str::to_owned), ([127, 0, 0, 1], 1).into());
            let compared = ComparedNames { username: compares_username, client_id: false };
            let grant = of_token(Grant::default(), &claims, &client, compared);
            assert_eq!((grant.has_unproved_username, grant.has_proved_client_id), expected, "{claims} {username:?}");
        }
    }

    /// Makes a superuser of each client that has a user name.
    struct Trusting;

    impl Method for Trusting {
        fn check(&self, request: &LoginRequest<'_>, _: &Zone) -> CheckOutcome {
            let grant = Grant { is_superuser: request.username.is_some(), ..Grant::default() };
            CheckOutcome::Done(Answer::Allow(Some(Arc::new(grant))))
        }
    }

    #[test]
    fn a_plugin_gets_the_user_name_if_its_request_has_it_by_a_line_or_by_default() {
        for (lines, gets_it) in [("", true), ("auth.http.auth_req.params = id=%c", false)] {
            let root = tempfile::tempdir().unwrap();
            std::fs::create_dir_all(root.path().join("etc/plugins")).unwrap();
            std::fs::write(root.path().join("etc/emqx.conf"), "").unwrap();
            let file = format!("auth.http.auth_req.url = http://127.0.0.1/login\n{lines}");
            std::fs::write(root.path().join("etc/plugins/emqx_auth_http.conf"), file).unwrap();
            let settings = config::load(root.path(), &config::Environment::default()).unwrap();
            let asked = LoginRequest { username: Some("boss"), ..request(None) };
            let source = LoginSource::back_end("http", Arc::new(Trusting), of_plugin("http", &settings));
            let outcome = source.check(&asked, &Zone::default(), true);
            let CheckOutcome::Done(Answer::Allow(Some(grant))) = outcome else { panic!("it is admitted") };
            assert_eq!(grant.is_superuser, gets_it, "{lines}");
        }
    }

    #[test]
    fn a_back_end_that_looks_up_the_client_id_never_sees_another_name() {
        let source = LoginSource::back_end("http", Arc::new(Trusting), Some(WithoutUsername { has_client_id: true }));
        for (name, is_proved) in [("boss", false), ("c", true)] {
            let outcome = source.check(&LoginRequest { username: Some(name), ..request(None) }, &Zone::default(), true);
            let CheckOutcome::Done(Answer::Allow(Some(grant))) = outcome else { panic!("it is admitted") };
            assert_eq!((grant.is_superuser, grant.has_unproved_username), (is_proved, !is_proved));
            assert!(grant.has_proved_client_id);
        }
    }
}
