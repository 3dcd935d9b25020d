//! Values as operators see them: without secrets.

use crate::value::without_login;

/// Text in place of a secret.
pub const HIDDEN: &str = "******";

/// Returns true if the name of a key says that its value may be a secret. So new keys are hidden without a further line.
pub fn is_secret(key: &str) -> bool {
    const SECRETS: [&str; 7] = ["password", "passcode", "secret", "cookie", "token", "header", "credential"];
    const HARMLESS: [&str; 8] = [
        "password_hash",
        "password_field",
        "password.attributetype",
        "mnesia.new_passwords",
        "frame.max_headers",
        "frame.max_header_length",
        "proxy_address_header",
        "proxy_port_header",
    ];
    SECRETS.iter().any(|word| key.contains(word)) && !HARMLESS.iter().any(|end| key.ends_with(end))
}

/// Returns true if the name of a header or parameter, which users choose, says that its value may be a secret.
pub fn is_secret_name(name: &str) -> bool {
    const PARTS: [&str; 13] = [
        "auth",
        "bearer",
        "cookie",
        "credential",
        "hmac",
        "jwt",
        "key",
        "pass",
        "pwd",
        "secret",
        "sessionid",
        "signature",
        "token",
    ];
    // `p` is the password of InfluxDB 1, and `code` the key of an Azure function.
    const WHOLE: [&str; 3] = ["code", "p", "pw"];
    let name = name.trim().to_ascii_lowercase();
    let letters = name.replace(['-', '_'], "");
    PARTS.iter().any(|part| letters.contains(part))
        || WHOLE.contains(&name.as_str())
        || name.starts_with("sig")
        || name.ends_with("sig")
}

/// Hides a secret, also in a list of parameters and in the query of a URL, and removes user names and passwords from the URLs of a list.
pub fn shown(key: &str, value: &str) -> String {
    if is_secret(key) && !value.is_empty() {
        return HIDDEN.to_owned();
    }
    // The fixed parameters of a web service are mostly its keys, under any name.
    if key.ends_with(".params") {
        return hide_in_list(value, ',', |_| true);
    }
    if key.contains("_query.selector") {
        return hide_in_list(value, ',', is_secret_name);
    }
    if !value.contains("://") && !key.ends_with("url") {
        return value.to_owned();
    }
    // A password may contain a comma, so only a scheme begins the next URL.
    let parts: Vec<&str> = value.split(',').collect();
    let urls = parts.chunk_by(|_, next| !next.contains("://"));
    urls.map(|url| hide_in_query(&without_login(&url.join(",")).0)).collect::<Vec<_>>().join(",")
}

fn hide_in_query(url: &str) -> String {
    let Some((address, query)) = url.split_once('?') else { return url.to_owned() };
    let is_hidden = |name: &str| is_secret_name(name) || is_secret(&name.to_lowercase());
    format!("{address}?{}", hide_in_list(query, '&', is_hidden))
}

/// Hides the values of `name=value` pairs, except placeholders such as `%c`. An item without a name is the rest of the value before it.
fn hide_in_list(list: &str, separator: char, is_hidden: impl Fn(&str) -> bool) -> String {
    let is_placeholder =
        |value: &str| matches!(value.trim().as_bytes(), [b'%', letter] if letter.is_ascii_alphabetic());
    let (mut items, mut is_in_secret) = (Vec::new(), false);
    for item in list.split(separator) {
        match item.split_once('=') {
            Some((name, value)) => {
                is_in_secret = is_hidden(name) && !is_placeholder(value);
                items.push(if is_in_secret { format!("{name}={HIDDEN}") } else { item.to_owned() });
            }
            None if is_in_secret => {}
            None => items.push(item.to_owned()),
        }
    }
    items.join(&separator.to_string())
}

/// Hides the secrets of a value in a message that may quote it, or an item of it.
pub(crate) fn hide_in(message: &str, key: &str, value: &str) -> String {
    value
        .split(',')
        .map(str::trim)
        .fold(message.replace(value, &shown(key, value)), |text, item| text.replace(item, &shown(key, item)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_parameters_is_shown_without_its_secrets() {
        for (key, value, expected) in [
            (
                "auth.http.auth_req.params",
                "id=%c, password=%P,apikey=s3,app=s3",
                "id=%c, password=%P,apikey=******,app=******",
            ),
            ("auth.http.acl_req.params", "t=%t,to=http://s3,x=s3,s3", "t=%t,to=******,x=******"),
            (
                "auth.mongo.auth_query.selector",
                "username=%u, site=7, site_key=s3",
                "username=%u, site=7, site_key=******",
            ),
            (
                "web.hook.url",
                "http://h/?db=1&p=s3&X-Auth=s3&code=s3",
                "http://h/?db=1&p=******&X-Auth=******&code=******",
            ),
            ("web.hook.headers.x_site", "s3", HIDDEN),
            ("stomp.frame.max_headers", "10", "10"),
        ] {
            assert_eq!(shown(key, value), expected);
        }
    }
}
