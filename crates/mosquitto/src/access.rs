//! Logins and the ACL: password files, ACL files, dynamic security, and names from certificates and pre-shared keys.
//!
//! A configuration does not tell its version. Where the versions differ, the stricter one counts, and a note says so.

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

pub(crate) fn convert(conf: &Conf, now: Epoch, out: &mut Conversion) {
    let providers = Providers::read(conf, now, out);
    logins::convert(conf, &providers, out);
    permissions::convert(conf, &providers, now, out);
    out.plugins.extend([("emqx_auth_mnesia", true), ("emqx_mod_acl_internal", true)]);
}
