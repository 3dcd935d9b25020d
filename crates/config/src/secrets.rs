//! Values as operators see them: without secrets.

use crate::value::split_credentials;

/// Text in place of a secret.
pub const HIDDEN: &str = "******";

/// Returns whether a key's name suggests that its value is a secret. So new secret keys are hidden automatically.
pub fn is_secret(key: &str) -> bool {
    const SECRETS: [&str; 8] =
        ["password", "passcode", "secret", "cookie", "token", "header", "credential", "rule_engine.definitions"];
    const HARMLESS: [&str; 8] = [
        "password_hash",
        "password_field",
        "password.attributetype",
        "new_passwords",
        "frame.max_headers",
        "frame.max_header_length",
        "proxy_address_header",
        "proxy_port_header",
    ];
    let key = field_of_source(key).unwrap_or(key);
    SECRETS.iter().any(|word| key.contains(word)) && !HARMLESS.iter().any(|end| key.ends_with(end))
}

/// Returns the part of a key behind the name of a named source. That name says nothing about the value.
fn field_of_source(key: &str) -> Option<&str> {
    let rest = key.strip_prefix("auth.source.").or_else(|| key.strip_prefix("acl.source."))?;
    Some(rest.split_once('.')?.1)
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

/// Returns a value for display. Hides secrets, also in parameter lists and URL queries, and removes credentials from URLs.
pub fn redacted_value(key: &str, value: &str) -> String {
    // The body of a request and the filter of a query may hold API keys, under any name.
    if (is_secret(key) || matches!(field_of_source(key), Some("body" | "filter"))) && !value.is_empty() {
        return HIDDEN.to_owned();
    }
    // The fixed parameters of a web service are usually API keys, under any name, so hide all of them.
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
    urls.map(|url| hide_in_query(&without_login(&url.join(",")))).collect::<Vec<_>>().join(",")
}

/// Like [`redacted_value`], for logs and for readers who are no administrators. Also hides the parts that may be secrets
/// although nothing says so: the path and query of a URL, and the constants of a selector.
pub fn concealed_value(key: &str, value: &str) -> String {
    match redacted_value(key, value) {
        shown if key.contains("_query.selector") => hide_in_list(&shown, ',', |_| true),
        shown if key.ends_with("url") => concealed_url(&shown),
        shown => conceal_urls(&shown),
    }
}

/// Returns only the scheme, host and port of a URL. Many web services have their key in the path.
pub fn concealed_url(url: &str) -> String {
    let url = without_login(url);
    match split_at_path(&url) {
        (_, "" | "/") => url,
        (origin, _) => format!("{origin}/{HIDDEN}"),
    }
}

/// Applies [`concealed_url`] to each URL of a web service in a text.
pub fn conceal_urls(text: &str) -> String {
    let (mut shown, mut rest) = (String::new(), text);
    while let Some(mark) = rest.find("://") {
        let start = rest[..mark].trim_end_matches(|it: char| it.is_ascii_alphabetic()).len();
        let word = rest[start..].split(|it: char| it.is_whitespace() || it == '"').next().unwrap_or_default();
        let url = word.split(",http").next().unwrap_or_default().trim_end_matches([',', '.', ':', ';', ')', '\'', '`']);
        let is_web = ["http", "https"].iter().any(|scheme| rest[start..mark].eq_ignore_ascii_case(scheme));
        shown += &rest[..start];
        shown += &if is_web { concealed_url(url) } else { url.to_owned() };
        rest = &rest[start + url.len()..];
    }
    shown + rest
}

fn split_at_path(url: &str) -> (&str, &str) {
    let start = url.find("://").map_or(0, |at| at + "://".len());
    url.split_at(url[start..].find(['/', '?', '#']).map_or(url.len(), |end| start + end))
}

/// An `@` behind a slash belongs to the path if a host precedes it. Otherwise it ends a password that has a slash. If it can be
/// either, each side of it can be a secret.
fn without_login(url: &str) -> String {
    let (origin, path) = split_at_path(url);
    let origin = split_credentials(origin).0;
    let (scheme, authority) = origin.split_at(origin.rfind('/').map_or(0, |at| at + 1));
    let (host, port) = authority.split_once(':').unwrap_or((authority, "0"));
    let has_port = port.parse::<u16>().is_ok();
    if !path.contains('@') || host.starts_with('[') || (has_port && (host.contains('.') || host == "localhost")) {
        origin + path
    } else if has_port {
        format!("{scheme}{HIDDEN}")
    } else {
        split_credentials(url).0
    }
}

fn hide_in_query(url: &str) -> String {
    let Some((address, query)) = url.split_once('?') else { return url.to_owned() };
    let is_hidden = |name: &str| is_secret_name(name) || is_secret(&name.to_lowercase());
    format!("{address}?{}", hide_in_list(query, '&', is_hidden))
}

/// Hides the values of `name=value` pairs, except placeholders such as `%c`. An item without `=` continues the previous
/// value.
fn hide_in_list(list: &str, separator: char, is_hidden: impl Fn(&str) -> bool) -> String {
    let is_placeholder = |value: &str| {
        matches!(value.trim().as_bytes(), [b'%', letter] if letter.is_ascii_alphabetic()) || is_one_placeholder(value)
    };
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

/// Returns whether a text is nothing but a placeholder such as `${password}`, and so no secret.
pub fn is_one_placeholder(text: &str) -> bool {
    let name = text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    name.is_some_and(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)))
}

/// Hides the secrets of `value` in a message that may quote the whole value or one of its list items.
pub(crate) fn hide_secrets_in_message(message: &str, key: &str, value: &str) -> String {
    value.split(',').map(str::trim).fold(message.replace(value, &concealed_value(key, value)), |text, item| {
        text.replace(item, &concealed_value(key, item))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_server_of_a_url_is_shown() {
        for (text, expected) in [
            ("https://joe:s3@h.example/T1/s3@s3?x=s3", "https://h.example/******"),
            ("http://joe:s3/s3@h", "http://h"),
            ("http://hooks:80/s3@s3", "http://******"),
            ("http://[::1]:80/s3@s3", "http://[::1]:80/******"),
            ("http://a:1/,http://b:2?s3", "http://a:1/,http://b:2/******"),
            ("ü (HTTP://h/s3): file:///etc/a, :// http://", "ü (HTTP://h/******): file:///etc/a, :// http://"),
        ] {
            assert_eq!(conceal_urls(text), expected);
        }
        assert_eq!(concealed_value("auth.mongo.auth_query.selector", "u=%u,site=s3"), "u=%u,site=******");
    }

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
            assert_eq!(redacted_value(key, value), expected);
        }
    }
}
