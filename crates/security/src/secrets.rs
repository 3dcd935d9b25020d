//! Shipped passwords and certificates that are still in use.

use std::path::PathBuf;

use auth::AccountKind;
use config::{BackEndSettings, Settings};
use net::tls::installation::{AUTHORITY, read_certificate_info};

use crate::findings::Merged;
use crate::report::Finding;
use crate::{Setup, ports};

/// The end of the issuer of the certificates that EMQ X ships together with their keys.
const EMQX_AUTHORITY: &str = "O=EMQ, CN=RootCA";

pub(crate) fn findings(Setup { settings, public_accounts, .. }: Setup<'_>) -> Vec<Finding> {
    let passwords = public_accounts.iter().filter_map(|(kind, name)| default_password(settings, *kind, name));
    jwt_secret(settings).into_iter().chain(passwords).chain(test_certificates(settings)).collect()
}

fn jwt_secret(settings: &Settings) -> Option<Finding> {
    let source = settings.back_ends.all.iter().find(|source| source.name == "jwt")?;
    let Ok(BackEndSettings::Jwt(jwt)) = source.settings() else { return None };
    if !jwt.has_key() {
        let remedy = "set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks";
        return Some(Finding::new("unused_source", Vec::new(), "jwt is not in effect, as it has no key", remedy));
    }
    Some(Finding::new("default_password", Vec::new(), jwt.exposure()?, "change auth.jwt.secret"))
}

/// The finding about a cluster of release 0.6 that still uses the shipped cookie.
pub fn unfinished_upgrade() -> Finding {
    let text =
        "The cluster has no secret of its own until its upgrade ends. Everybody who reaches its port can join it";
    let remedy = "upgrade all members, and start or force-leave the absent ones";
    Finding::new("unfinished_upgrade", vec!["cluster".to_owned()], text, remedy)
}

fn default_password(settings: &Settings, kind: AccountKind, name: &str) -> Option<Finding> {
    let (management, is_user) = (&settings.management, kind == AccountKind::User);
    let listeners =
        management.listeners.iter().filter(|it| it.for_users == is_user || (it.for_users && management.api_v5));
    let ports: Vec<String> = listeners.map(|listener| listener.name.clone()).collect();
    let (account, remedy) = match kind {
        AccountKind::User => ("dashboard user", format!("flockmq admins passwd {name} PASSWORD")),
        AccountKind::Application if management.has_first_application && management.first_application.name == name => {
            ("API application", "change management.default_application.secret".to_owned())
        }
        AccountKind::Application => ("API application", format!("flockmq mgmt delete {name}")),
    };
    let text = format!(
        "The {account} `{name}` has the default password. It works for all programs of this host, also for a proxy that adds no header"
    );
    (!ports.is_empty()).then(|| Finding::new("default_password", ports, text, remedy))
}

/// Returns the ports that have a certificate file, each with that file and with whether it is a test certificate.
fn certificates(settings: &Settings) -> impl Iterator<Item = (String, PathBuf, bool)> {
    let mut files: Vec<(String, PathBuf)> = Vec::new();
    files.extend(
        settings
            .all_listeners()
            .filter_map(|it| Some((it.full_name(), it.tls.as_ref()?.certificates.first()?.0.clone()))),
    );
    let http = settings.management.listeners.iter();
    files.extend(http.filter_map(|it| Some((it.name.clone(), it.tls.as_ref()?.certfile.clone()))));
    files.extend(ports::cluster_tls(settings).and_then(|tls| Some(("cluster".to_owned(), tls.server.certfile?))));
    files.into_iter().filter(|(_, file)| file.is_file()).map(|(port, file)| {
        let issuer = read_certificate_info(&port, &file).map(|certificate| certificate.issuer).unwrap_or_default();
        (port, file, issuer.ends_with(AUTHORITY) || issuer.ends_with(EMQX_AUTHORITY))
    })
}

pub(crate) fn has_own_certificate(settings: &Settings) -> bool {
    certificates(settings).any(|(.., is_test)| !is_test)
}

fn test_certificates(settings: &Settings) -> Vec<Finding> {
    let mut all = Merged::default();
    for (port, file, _) in certificates(settings).filter(|(.., is_test)| *is_test) {
        let text = format!("{} is a test certificate", ports::shown(settings, &file));
        all.add("test_certificate", &port, text, "replace it by one that your clients trust");
    }
    all.into_findings()
}
