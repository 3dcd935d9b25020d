//! Exchanges a code for tokens. Providers differ in how they want the client secret, and do not tell what a client is registered for.

use base64::prelude::{BASE64_STANDARD, Engine};
use openidconnect::url::{Url, form_urlencoded};
use serde_json::Value;

use crate::attempt::Attempt;
use crate::failure::{Failure, shortened};
use crate::transport::Transport;

/// The fields of the answer that a login needs.
pub(crate) struct Tokens {
    pub id_token: String,
    pub access_token: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SecretForm {
    /// RFC 6749, 2.3.1.
    Basic,
    /// For a provider that does not decode the id and the secret.
    UnencodedBasic,
    Body,
}

/// Tries the forms in turn, while the provider refuses the client. Such a refusal does not use up the code.
pub(crate) async fn exchange(
    transport: &Transport,
    endpoint: &Url,
    offers_basic: bool,
    attempt: &Attempt<'_>,
    code: &str,
) -> Result<Tokens, Failure> {
    let (settings, verifier) = (attempt.settings, attempt.verifier());
    let secret = settings.client_secret.as_ref().map(|secret| secret.reveal());
    let plain = [settings.client_id.as_str(), secret.unwrap_or_default()];
    let encoded = plain.map(|text| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes())));
    let mut forms = match settings.client_auth_method.as_str() {
        _ if secret.is_none() => vec![SecretForm::Body],
        "client_secret_post" => vec![SecretForm::Body],
        "client_secret_basic" => vec![SecretForm::Basic, SecretForm::UnencodedBasic],
        _ if offers_basic => vec![SecretForm::Basic, SecretForm::UnencodedBasic, SecretForm::Body],
        _ => vec![SecretForm::Body, SecretForm::Basic, SecretForm::UnencodedBasic],
    };
    forms.retain(|form| *form != SecretForm::UnencodedBasic || encoded != plain);
    let mut errors = Vec::new();
    for form in forms {
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("code_verifier", verifier.secret()),
            ("redirect_uri", &settings.redirect_url),
        ];
        let login = match form {
            SecretForm::Basic => Some(encoded.join(":")),
            SecretForm::UnencodedBasic => Some(plain.join(":")),
            SecretForm::Body => None,
        };
        if login.is_none() {
            fields.extend([("client_id", plain[0])].into_iter().chain(secret.map(|it| ("client_secret", it))));
        }
        let (login, body) = (
            login.map(|it| BASE64_STANDARD.encode(it)),
            form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish(),
        );
        let (status, answer) = transport
            .post_form(endpoint, login.as_deref(), body)
            .await
            .map_err(|why| Failure::Provider(shortened(&why)))?;
        if status == 200 && answer["error"].is_null() {
            return read_tokens(&answer);
        }
        let hidden = [code, verifier.secret(), plain[1], &encoded[1], login.as_deref().unwrap_or_default()];
        errors.push(describe_error(status, &answer, &hidden));
        if status == 400 && !["invalid_client", "unauthorized_client"].iter().any(|it| answer["error"] == *it) {
            break;
        }
    }
    let has_tried_several = errors.len() > 1;
    errors.dedup();
    let advice = if has_tried_several {
        ". Check the client id and the secret, or set dashboard.sso.client_auth_method"
    } else {
        ""
    };
    Err(Failure::Refused(errors.join("; ") + advice))
}

fn read_tokens(answer: &Value) -> Result<Tokens, Failure> {
    let id_token =
        answer["id_token"].as_str().ok_or_else(|| Failure::Provider("it has sent no ID token".to_owned()))?;
    Ok(Tokens {
        id_token: id_token.to_owned(),
        access_token: answer["access_token"].as_str().unwrap_or_default().to_owned(),
    })
}

/// The provider's description may quote the request, so the `hidden` texts are taken out.
fn describe_error(status: u16, answer: &Value, hidden: &[&str]) -> String {
    let error = answer["error"].as_str().map_or_else(|| format!("HTTP {status}"), str::to_owned);
    let text =
        answer["error_description"].as_str().map_or(error.clone(), |description| format!("{error} ({description})"));
    shortened(&hidden.iter().filter(|it| !it.is_empty()).fold(text, |text, it| text.replace(it, "***")))
}
