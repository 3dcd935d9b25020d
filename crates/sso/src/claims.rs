//! The verified statements of the provider about a person.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

const GOOGLE: &str = "https://accounts.google.com";

/// The claims of one login.
#[derive(Serialize, JsonSchema)]
pub struct Claims {
    pub id_token: Value,
    /// Null if the UserInfo endpoint was not asked.
    pub user_info: Value,
}

impl Claims {
    /// The provider's lasting id of the person.
    pub fn subject(&self) -> &str {
        self.id_token["sub"].as_str().unwrap_or_default()
    }

    /// Returns a claim of the ID token, or else of UserInfo. An e-mail address counts only where it is marked as verified.
    pub(crate) fn find(&self, path: &str) -> Option<&Value> {
        let counts = |it: &&Value| path != "email" || self.has_verified_email(it);
        [&self.id_token, &self.user_info].into_iter().filter(counts).find_map(|document| member_at(document, path))
    }

    /// A private Google account keeps the mark for a company's address after its owner has left. Such an account has no `hd`.
    fn has_verified_email(&self, document: &Value) -> bool {
        let is_gmail = document["email"].as_str().is_some_and(|address| address.ends_with("@gmail.com"));
        let is_marked = document["email_verified"] == true || document["email_verified"] == "true";
        is_marked && (self.id_token["iss"] != GOOGLE || is_gmail || self.id_token["hd"].is_string())
    }

    /// Returns the text of a claim, or of each item if it is a list. Of an object of objects it returns the keys, as Keycloak and Zitadel
    /// send organizations and roles so.
    pub(crate) fn values(&self, path: &str) -> Vec<String> {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            _ => None,
        };
        match self.find(path) {
            Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
            Some(Value::Object(all)) if all.values().all(Value::is_object) => all.keys().cloned().collect(),
            one => one.and_then(text).into_iter().collect(),
        }
    }
}

/// A dot leads into an object or is part of a name, as in `https://example.com/roles`.
fn member_at<'a>(document: &'a Value, path: &str) -> Option<&'a Value> {
    let nested = || path.match_indices('.').find_map(|(at, _)| member_at(document.get(&path[..at])?, &path[at + 1..]));
    document.get(path).filter(|value| !value.is_null()).or_else(nested)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn claims_may_be_nested_lists_or_in_user_info() {
        let claims = Claims {
            id_token: json!({"access": {"mq.example": {"roles": ["a", 7, {}]}}, "https://x.example/r": "b c", "both": []}),
            user_info: json!({"both": "ignored", "staff": true}),
        };
        for (path, expected) in [
            ("access.mq.example.roles", "a|7"),
            ("https://x.example/r", "b c"),
            ("staff", "true"),
            ("both", ""),
            ("access", "mq.example"),
            ("access.mq.example", ""),
            ("access.", ""),
        ] {
            assert_eq!(claims.values(path).join("|"), expected, "{path}");
        }
    }

    #[test]
    fn the_mark_of_one_address_does_not_verify_another() {
        let email = |id_token, user_info| Claims { id_token, user_info }.values("email").concat();
        assert_eq!(email(json!({"email": "a", "email_verified": "true"}), Value::Null), "a");
        assert_eq!(email(json!({"email": "a", "email_verified": false}), json!({"email": "a"})), "");
        assert_eq!(email(json!({"email": "a"}), json!({"email": "b", "email_verified": true})), "b");
        assert_eq!(email(json!({"email_verified": true}), json!({"email": "b"})), "");
    }

    #[test]
    fn google_vouches_only_for_the_addresses_that_it_hosts() {
        let counts = |(email, domain): (&str, Option<&str>)| {
            let id_token = json!({"iss": GOOGLE, "email": email, "email_verified": true, "hd": domain});
            Claims { user_info: id_token.clone(), id_token }.find("email").is_some()
        };
        let people = [("a@gmail.com", None), ("a@example.com", Some("example.com")), ("a@example.com", None)];
        assert_eq!(people.map(counts), [true, true, false]);
    }
}
