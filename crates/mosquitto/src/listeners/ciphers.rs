//! Evaluates a cipher string of OpenSSL, such as `HIGH:!aNULL:!SHA1`, because our settings take only names of suites.

/// The suites of TLS 1.3 that OpenSSL enables by default.
pub(super) const DEFAULT_13: &str = "TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256";

/// The suites up to TLS 1.2 that a converted listener can have, the best first.
const SUITES: &str = "\
    ECDHE-ECDSA-AES256-GCM-SHA384 ECDHE-RSA-AES256-GCM-SHA384 ECDHE-ECDSA-CHACHA20-POLY1305 ECDHE-RSA-CHACHA20-POLY1305 \
    ECDHE-ECDSA-AES128-GCM-SHA256 ECDHE-RSA-AES128-GCM-SHA256 ECDHE-ECDSA-AES256-CCM ECDHE-ECDSA-AES128-CCM \
    ECDHE-ECDSA-AES256-CCM8 ECDHE-ECDSA-AES128-CCM8 ECDHE-ECDSA-AES256-SHA384 ECDHE-RSA-AES256-SHA384 \
    ECDHE-ECDSA-AES128-SHA256 ECDHE-RSA-AES128-SHA256 ECDHE-ECDSA-AES256-SHA ECDHE-RSA-AES256-SHA \
    ECDHE-ECDSA-AES128-SHA ECDHE-RSA-AES128-SHA \
    AES256-GCM-SHA384 AES128-GCM-SHA256 AES256-SHA256 AES128-SHA256 AES256-SHA AES128-SHA \
    ECDHE-PSK-CHACHA20-POLY1305 ECDHE-PSK-AES256-CBC-SHA384 ECDHE-PSK-AES128-CBC-SHA256 ECDHE-PSK-AES256-CBC-SHA \
    ECDHE-PSK-AES128-CBC-SHA PSK-AES256-GCM-SHA384 PSK-CHACHA20-POLY1305 PSK-AES128-GCM-SHA256 PSK-AES256-CCM \
    PSK-AES128-CCM PSK-AES256-CCM8 PSK-AES128-CCM8 PSK-AES256-CBC-SHA384 PSK-AES128-CBC-SHA256 PSK-AES256-CBC-SHA \
    PSK-AES128-CBC-SHA";

/// Returns the members of [`SUITES`] that a cipher string enables, in its order.
pub(super) fn select(rules: &str) -> Vec<&'static str> {
    let (mut enabled, mut banned) = (Vec::new(), Vec::new());
    for rule in rules.split([':', ',', ';', ' ']) {
        let words = rule.strip_prefix(['!', '-', '+']).unwrap_or(rule);
        let matches = |suite: &&str| words.split('+').all(|word| is_in_class(suite, word));
        let matching: Vec<&str> = SUITES.split(' ').filter(matches).collect();
        match rule.chars().next() {
            Some('!') => banned.extend(matching),
            Some('-') => enabled.retain(|suite| !matching.contains(suite)),
            Some('+') => enabled.sort_by_key(|suite| matching.contains(suite)),
            _ => {
                let added: Vec<&str> = matching.into_iter().filter(|suite| !enabled.contains(suite)).collect();
                enabled.extend(added);
            }
        }
    }
    enabled.retain(|suite| !banned.contains(suite));
    enabled
}

/// Returns true if `word` is the name of a suite, or of a class that has it. All other classes have none of [`SUITES`].
fn is_in_class(suite: &str, word: &str) -> bool {
    let has = |part: &str| suite.contains(part);
    let (is_psk, is_ephemeral) = (has("PSK"), has("ECDHE"));
    let is_cbc = !has("GCM") && !has("CCM") && !has("CHACHA20");
    let is_sha1 = suite.ends_with("-SHA");
    match word {
        "ALL" | "HIGH" => true,
        "DEFAULT" => !has("CCM"),
        "COMPLEMENTOFDEFAULT" | "AESCCM" => has("CCM"),
        "AESCCM8" => has("CCM8"),
        "ECDHE" | "EECDH" | "ECDH" | "kECDHE" | "kEECDH" => is_ephemeral && !is_psk,
        "RSA" | "kRSA" => !is_ephemeral && !is_psk,
        "aRSA" => !has("ECDSA") && !is_psk,
        "ECDSA" | "aECDSA" => has("ECDSA"),
        "PSK" | "aPSK" => is_psk,
        "kPSK" => is_psk && !is_ephemeral,
        "kECDHEPSK" => is_psk && is_ephemeral,
        "AES" | "AES128" | "AES256" | "CHACHA20" => has(word),
        "FIPS" => has("AES") && !has("CCM"),
        "AESGCM" => has("GCM"),
        "CBC" => is_cbc,
        "SHA" | "SHA1" => is_sha1,
        "SHA256" | "SHA384" => is_cbc && has(word),
        "SSLv3" => is_sha1 && !is_ephemeral,
        "TLSv1" | "TLSv1.0" => is_cbc && if is_sha1 { is_ephemeral } else { is_psk },
        "TLSv1.2" => !is_cbc || !(is_sha1 || is_psk),
        name => name == suite,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cipher_string_adds_removes_and_reorders_suites() {
        let cases = [
            ("AES128-SHA:DHE-RSA-AES128-SHA,AES256-SHA", "AES128-SHA AES256-SHA"),
            ("EECDH+AESGCM+aRSA:@STRENGTH", "ECDHE-RSA-AES256-GCM-SHA384 ECDHE-RSA-AES128-GCM-SHA256"),
            ("!SHA1:kRSA:!AES256:-SHA256:AES128-SHA", "AES128-GCM-SHA256"),
            ("RSA+SHA1:+AES256", "AES128-SHA AES256-SHA"),
            ("DEFAULT:!ECDHE:!RSA:!TLSv1:!SSLv3:!AES:!kPSK", "ECDHE-PSK-CHACHA20-POLY1305"),
            ("RC4:unknown::", ""),
        ];
        for (rules, expected) in cases {
            assert_eq!(select(rules).join(" "), expected, "{rules}");
        }
    }
}
