//! Checks everything that a start reads, without starting the node: for `emqx check_conf`, and before a restart.

use std::io::ErrorKind;

use config::gateways::Options;
use config::text_file::{self, Comments};
use config::{BackEnds, Settings, SourcePurpose};

use super::settings::bus_settings;
use net::tls;
use node::listeners::UnusableListeners;

/// The results of checking the files that a start reads, if no fault would prevent the start.
pub struct StartCheckResults {
    /// Settings and rules that probably do not mean what they say, a line each.
    pub warnings: Vec<String>,
    /// Listeners that would stay closed, a line each.
    pub closed: Vec<String>,
    /// Invalid lines in the file of pre-shared keys, a line each.
    pub skipped_keys: Vec<String>,
    /// A sentence on the order in which authentication and ACL sources are asked, if external back ends are among them.
    pub login: Option<String>,
}

/// Checks the files that a start reads besides the settings. Changes nothing.
///
/// # Errors
/// All faults, a line each, if any of them would keep the node from starting.
pub fn check_start_files(settings: &Settings) -> Result<StartCheckResults, String> {
    tls::install_provider();
    let UnusableListeners { fatal: mut wrong, closed } = UnusableListeners::from_settings(settings);
    if let Err(why) = bus_settings(settings).check_certificates() {
        wrong.push(format!("TLS between nodes cannot be used: {why}"));
    }
    wrong.extend(auth::check_plugins(settings).err());
    wrong.extend(auth::open_back_ends(settings).err());
    wrong.extend(check_encodings(settings).err());
    let mut warnings = Vec::new();
    // Without the line and the file, the node starts with the shipped rules.
    let acl_file = auth::acl_file(settings).filter(|file| file.exists() || settings.values.text("acl_file").is_some());
    match acl_file.map(|file| auth::read_rules(&file)) {
        None => {}
        Some(Ok(file)) => warnings = file.warnings,
        Some(Err(why)) => wrong.push(why),
    }
    match auth::check_named_sources(settings) {
        Ok(more) => warnings.extend(more),
        Err(why) => wrong.push(why),
    }
    warnings.extend(auth::login_key_warning(settings));
    warnings.extend(integration::bridge::Bridges::validate_settings(settings).filter_map(Result::err));
    if wrong.is_empty() {
        Ok(StartCheckResults {
            warnings,
            closed,
            skipped_keys: skipped_keys(settings),
            login: describe_auth_order(settings),
        })
    } else {
        Err([wrong, closed].concat().join("\n"))
    }
}

/// Refuses a file in another encoding among those whose other faults only make a log line. The node would run without all of it.
pub(super) fn check_encodings(settings: &Settings) -> Result<(), String> {
    let sources = settings.back_ends.built_in(SourcePurpose::Login).filter(|(source, _)| source.is_enabled);
    let logins = sources.flat_map(|(_, users)| &users.bootstrap_file).chain(&settings.management.bootstrap_apps_file);
    let mut files = Vec::from_iter(logins.map(|file| (file.clone(), Comments::None)));
    for gateway in &settings.gateways {
        if let Options::Lwm2m(options) = &gateway.options {
            files.extend(gateways::xml_files(&options.xml_dir).into_iter().flatten().map(|file| (file, Comments::Xml)));
        }
    }
    // Reading a pipe might never end.
    files.iter().filter(|(file, _)| file.is_file()).try_for_each(|(file, comments)| {
        match text_file::read(file, *comments) {
            Err(why) if why.kind() == ErrorKind::InvalidData => {
                Err(format!("{} cannot be read: {why}", file.display()))
            }
            _ => Ok(()),
        }
    })
}

fn skipped_keys(settings: &Settings) -> Vec<String> {
    // All listeners have the same file of pre-shared keys, so checking the first is enough.
    let Some(psk) = settings.all_listeners().find_map(|it| it.tls.as_ref()?.psk.as_ref()) else {
        return Vec::new();
    };
    let faults = tls::psk::PreSharedKeys::read(psk).map(|keys| keys.faults).unwrap_or_default();
    faults.iter().map(|fault| format!("The node skips this key: {}: {fault}", psk.file.display())).collect()
}

fn describe_auth_order(settings: &Settings) -> Option<String> {
    let BackEnds { all, auth_order, acl_order, refuses_on_error, .. } = &settings.back_ends;
    let after_errors = if *refuses_on_error {
        "deny: if one of them fails, clients that no other one lets in are refused"
    } else {
        "ignore: one that fails counts as if it did not know the client"
    };
    (!all.is_empty()).then(|| {
        format!(
            "Authentication is by {}, the ACL by {}. auth.on_error is {after_errors}.",
            auth_order.join(", "),
            acl_order.join(", ")
        )
    })
}
