//! Decides whether a new revocation list replaces the present one. A cache or an attacker may answer with an old list.

use std::cmp::Ordering;

use openssl::asn1::Asn1Time;
use openssl::x509::{X509, X509Crl, X509NameRef};
use x509_parser::num_bigint::BigUint;

use super::ffi::is_delta;

/// Checks that each list is authentic and current, and not older than a present list of its issuer that is still current.
///
/// An issuer that is not among `authorities` may be an intermediate CA that only clients send. Its signature is checked when a client
/// comes, and its list must not take the place of another issuer's.
///
/// # Errors
/// The reason why the present lists stay.
pub fn check_update(new: &[X509Crl], present: &[X509Crl], authorities: &[X509]) -> Result<(), String> {
    check_each(new.iter(), present.iter(), authorities)?;
    check_full_lists_stay(new, present)
}

/// The same for the lists of a file. The lists of new issuers may come at any time, and lists that have not changed may have expired.
///
/// # Errors
/// The reason why the present lists stay.
pub fn check_file_update(new: &[X509Crl], present: &[X509Crl], authorities: &[X509]) -> Result<(), String> {
    let unchanged = Vec::from_iter(present.iter().map(|list| list.to_der().ok()));
    for list in new.iter().filter(|list| !unchanged.contains(&list.to_der().ok())) {
        let earlier = present.iter().filter(|it| has_issuer(it, list.issuer_name()));
        check_each(std::iter::once(list), earlier, authorities)?;
    }
    check_full_lists_stay(new, present)?;
    // The file of another CA would shut out all clients.
    let current =
        Vec::from_iter(present.iter().filter(|list| check_dates(list).is_ok()).map(|list| list.issuer_name()));
    let mut known = authorities.iter().map(|it| it.subject_name()).chain(current.iter().copied());
    let is_foreign = !current.is_empty() && !known.any(|name| new.iter().any(|list| has_issuer(list, name)));
    if is_foreign { Err("it has no list of a CA in cacertfile, or of one that had a list".into()) } else { Ok(()) }
}

/// A delta list in the place of its full list would shut out all clients.
fn check_full_lists_stay(new: &[X509Crl], present: &[X509Crl]) -> Result<(), String> {
    let has_full =
        |lists: &[X509Crl], of: &X509Crl| lists.iter().any(|it| !is_delta(it) && has_issuer(it, of.issuer_name()));
    let is_lost = new.iter().any(|list| has_full(present, list) && !has_full(new, list));
    if is_lost { Err("a delta list needs the full list of its issuer beside it".into()) } else { Ok(()) }
}

pub(super) fn has_issuer(list: &X509Crl, name: &X509NameRef) -> bool {
    list.issuer_name().try_cmp(name).is_ok_and(Ordering::is_eq)
}

fn check_each<'a>(
    new: impl Iterator<Item = &'a X509Crl>,
    present: impl Iterator<Item = &'a X509Crl>,
    authorities: &[X509],
) -> Result<(), String> {
    let present = Vec::from_iter(present.filter(|list| check_dates(list).is_ok()));
    for list in new {
        let issuers = Vec::from_iter(authorities.iter().filter(|it| has_issuer(list, it.subject_name())));
        let has_signed = |issuer: &&X509| issuer.public_key().and_then(|key| list.verify(&key)).unwrap_or(false);
        let mut earlier = present.iter().filter(|it| has_issuer(it, list.issuer_name())).peekable();
        let is_authentic = if issuers.is_empty() {
            present.is_empty() || earlier.peek().is_some()
        } else {
            issuers.iter().any(has_signed)
        };
        if !is_authentic {
            return Err("the issuer has not signed the list".into());
        }
        check_dates(list)?;
        // An issuer may have several lists in one answer, each for a part of its certificates.
        let mut earlier = earlier.filter(|it| is_delta(it) == is_delta(list)).peekable();
        if earlier.peek().is_some() && earlier.all(|it| is_older(list, it)) {
            return Err("the list is older than the present one".into());
        }
    }
    Ok(())
}

fn check_dates(list: &X509Crl) -> Result<(), String> {
    let now = Asn1Time::days_from_now(0).map_err(|why| why.to_string())?;
    match list.next_update() {
        _ if list.last_update() > now => Err(format!("the list is not valid before {}", list.last_update())),
        Some(end) if end < now => Err(format!("the list has expired on {end}")),
        _ => Ok(()),
    }
}

/// The number decides, if both lists have one (RFC 5280, 5.2.3).
fn is_older(list: &X509Crl, other: &X509Crl) -> bool {
    let number = |list: &X509Crl| -> Option<BigUint> {
        x509_parser::parse_x509_crl(&list.to_der().ok()?).ok()?.1.crl_number().cloned()
    };
    let by_number = number(list).zip(number(other)).map(|(own, other)| own.cmp(&other));
    by_number.filter(|order| order.is_ne()).map_or(list.last_update() < other.last_update(), Ordering::is_lt)
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
        KeyPair,
    };

    use super::*;

    /// Returns a CA with this name, and its lists with a number and the years of their validity.
    fn authority(name: &str) -> (X509, impl Fn(u64, i32, i32) -> X509Crl) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = X509::from_der(params.self_signed(&key).unwrap().der()).unwrap();
        let issuer = Issuer::new(params, key);
        (certificate, move |number: u64, from, until| {
            let list = CertificateRevocationListParams {
                this_update: rcgen::date_time_ymd(from, 1, 1),
                next_update: rcgen::date_time_ymd(until, 1, 1),
                crl_number: number.into(),
                issuing_distribution_point: None,
                revoked_certs: Vec::new(),
                key_identifier_method: KeyIdMethod::Sha256,
            };
            X509Crl::from_der(list.signed_by(&issuer).unwrap().der()).unwrap()
        })
    }

    #[test]
    fn a_file_may_add_an_issuer_and_keep_an_expired_list_but_not_go_back() {
        let ((ca, list), (_, forged), (_, other)) = (authority("ca"), authority("ca"), authority("other"));
        let expired = other(1, 2020, 2021).to_der().unwrap();
        let with_expired = |list| vec![list, X509Crl::from_der(&expired).unwrap()];
        for (new, refusal) in [
            (with_expired(list(6, 2020, 2200)), ""),
            (vec![list(6, 2020, 2200), other(2, 2020, 2200)], ""),
            (with_expired(list(4, 2020, 2200)), "older"),
            (vec![list(6, 2020, 2021)], "expired"),
            (vec![forged(6, 2020, 2200)], "not signed"),
            (vec![other(2, 2020, 2200)], "no list of a CA"),
        ] {
            let outcome = check_file_update(&new, &with_expired(list(5, 2020, 2200)), std::slice::from_ref(&ca));
            let why = outcome.err().unwrap_or_default();
            assert!(why.contains(refusal) && why.is_empty() == refusal.is_empty(), "{why}, not {refusal}");
        }
    }

    #[test]
    fn a_list_is_taken_only_if_it_is_authentic_current_and_not_older() {
        let ((ca, list), (_, forged), (_, unknown)) = (authority("ca"), authority("ca"), authority("other"));
        let current = || Some(list(5, 2020, 2200));
        for (new, present, refusal) in [
            (list(6, 2019, 2200), current(), ""),
            (list(5, 2020, 2200), current(), ""),
            (list(4, 2021, 2200), current(), "older"),
            (list(4, 2021, 2200), Some(list(5, 2020, 2021)), ""),
            (list(6, 2020, 2021), current(), "expired"),
            (list(6, 2199, 2200), current(), "not valid before"),
            (list(6, 2020, 2021), None, "expired"),
            (forged(6, 2020, 2200), current(), "not signed"),
            (forged(6, 2020, 2200), None, "not signed"),
            (unknown(6, 2020, 2200), current(), "not signed"),
            (unknown(6, 2020, 2200), None, ""),
            (unknown(6, 2020, 2200), Some(unknown(7, 2020, 2200)), "older"),
        ] {
            let why = check_update(&[new], present.as_slice(), std::slice::from_ref(&ca)).err().unwrap_or_default();
            assert!(why.contains(refusal) && why.is_empty() == refusal.is_empty(), "{why}, not {refusal}");
        }
    }
}
