//! Logins and the ACL: password files, ACL files, dynamic security, and names from certificates and pre-shared keys.
//!
//! A configuration does not tell its version. Unless the operator names it, the stricter one counts, and the report says so.

mod acl_file;
mod check;
mod dynamic_security;
mod logins;
mod password_file;
mod permissions;
mod providers;
mod rule;
#[cfg(test)]
mod tests;

use mqtt::Epoch;

use crate::conf::Conf;
use crate::conversion::Conversion;
pub(crate) use check::ConvertedAcl;
use providers::Providers;

/// The settings of every import. They also hold for the listeners and gateways that are added later.
const FIXED: [(&str, &str); 4] = [
    ("uniform_login_refusal", "on"),
    ("acl_percent_placeholders", "off"),
    ("broker.refuse_control_topics", "on"),
    ("node.client_cert_purpose", "strict"),
];

pub(crate) fn convert(conf: &Conf, now: Epoch, out: &mut Conversion) {
    FIXED.into_iter().for_each(|(key, value)| out.set(key, value, None));
    let providers = Providers::read(conf, now, out);
    logins::convert(conf, &providers, out);
    permissions::convert(conf, &providers, now, out);
    out.plugins.extend([("emqx_auth_mnesia", true), ("emqx_mod_acl_internal", true)]);
}
