//! Protection against cross-site request forgery (CSRF): a browser adds stored credentials to the requests of any page.
//!
//! Browsers send `Sec-Fetch-Site` only to HTTPS and localhost, and a proxy may replace `Host`. In those cases a request is
//! safe if it needs a CORS preflight, which the node never grants. That is true of everything that an HTML form cannot send.

use axum::http::{HeaderMap, Method};

/// The answer to a request that is refused as cross-site.
pub(crate) const ADVICE: &str =
    "Requests of other web sites are refused. Behind a proxy, let the page send the header X-Requested-With.";

/// True if the request changes something, and a page of another site may have made it.
pub(crate) fn may_be_forged(method: &Method, headers: &HeaderMap) -> bool {
    if [Method::GET, Method::HEAD].contains(method) {
        return false;
    }
    if let Some(site) = header_text(headers, "sec-fetch-site") {
        return !["same-origin", "none"].contains(&site);
    }
    let Some(origin) = origin(headers) else { return false };
    let mut hosts =
        ["host", "x-forwarded-host"].into_iter().filter_map(|name| header_text(headers, name)?.split(',').next());
    !hosts.any(|host| host.eq_ignore_ascii_case(origin)) && !needs_cors_preflight(method, headers)
}

/// Returns host and port from the `Origin` header; `None` if it is missing, as in requests from programs.
pub(super) fn origin(headers: &HeaderMap) -> Option<&str> {
    header_text(headers, "origin").map(|origin| origin.split_once("://").map_or(origin, |(_, host)| host))
}

fn needs_cors_preflight(method: &Method, headers: &HeaderMap) -> bool {
    let media_type = header_text(headers, "content-type").and_then(|value| value.split(';').next());
    let is_json = media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("application/json"));
    // Only the dashboard uses the cookie, and it always sends `X-Requested-With`.
    let relies_on_cookie = super::cookie::session_key(headers).is_some() && !headers.contains_key("authorization");
    headers.contains_key("x-requested-with") || (!relies_on_cookie && (is_json || method != Method::POST))
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn requests_that_a_browser_sends_for_other_sites_are_recognised() {
        let is_foreign = |pairs: &[(&'static str, &'static str)]| {
            let pairs =
                pairs.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
            may_be_forged(&Method::POST, &pairs.collect())
        };
        assert!(!is_foreign(&[("host", "a:8081")]), "a program");
        assert!(!is_foreign(&[("host", "a:8081"), ("origin", "http://a:8081")]));
        assert!(is_foreign(&[("host", "a:8081"), ("origin", "http://evil")]));
        assert!(is_foreign(&[("host", "a"), ("origin", "http://a"), ("sec-fetch-site", "cross-site")]));
    }
}
