//! Decides which settings an import writes, and checks that the node would run with exactly those.

use std::collections::BTreeSet;

use config::secrets::is_secret;
use config::text_file::{self, Comments};
use config::{Origin, SHIPPED_COOKIE, Settings};
use mosquitto::{Conversion, Setting};

use super::super::installation::Installation;
use super::etc::{self, WantedSettings};
use super::report::Report;
use super::trial::Trial;
use crate::run;

/// The beginnings of the keys about the host, the cluster and their operation. Their values stay, as no client notices them.
const KEPT_KEYS: &str = "node. cluster. rpc. log. dashboard. management. backup. alarm. os_mon. vm_mon. sysmon. prometheus. \
    opentelemetry. telemetry. crl_cache_ broker.sys_ plugins. modules.loaded_file mqtt.session_replicas mqtt.session_groups \
    mqtt.session_alone_after mqtt.session_move_rate mqtt.session_quorum_wait";

/// The plugins and modules that may stay on, because they neither admit a client nor change a message.
const KEPT_PLUGINS: &str = "emqx_management emqx_dashboard emqx_modules emqx_recon emqx_retainer emqx_rule_engine \
    emqx_telemetry emqx_prometheus emqx_auth_mnesia emqx_psk_file emqx_mod_acl_internal emqx_mod_presence emqx_mod_trace \
    emqx_mod_topic_metrics emqx_mod_slow_subs";

/// Secrets that everybody knows. Each opens a way to all messages that Mosquitto did not have.
const SHIPPED_SECRETS: [(&str, &str); 3] = [
    ("node.cookie", SHIPPED_COOKIE),
    ("dashboard.default_user.password", "public"),
    ("management.default_application.secret", "public"),
];

/// Returns the settings of the conversion, and those that make this node as closed as Mosquitto was.
pub(super) fn wanted_settings(
    install: &Installation,
    conversion: &Conversion,
    before: &Settings,
    report: &mut Report,
) -> WantedSettings {
    let own = |value: &str| Setting { value: value.to_owned(), origin: None };
    let mut wanted = WantedSettings::new();
    for (key, Setting { value, origin }) in &conversion.settings {
        if !etc::can_hold(key, value) {
            let text = format!("the setting {key} cannot hold a line break, $(…), or blanks around its value");
            report.refuse(origin.as_ref(), text);
        }
        wanted.insert(key.clone(), Setting { value: value.clone(), origin: origin.clone() });
    }
    for (name, is_on) in &conversion.plugins {
        wanted.insert(format!("plugins.preset.{name}"), own(if *is_on { "on" } else { "off" }));
    }
    for (key, shipped) in SHIPPED_SECRETS {
        if before.values.text(key).map_or(key == "node.cookie", |value| value == shipped) {
            let file = install.root.join(etc::secret_file(key));
            // The secret of an earlier import stays, because other nodes may have it already.
            let earlier = text_file::read(&file, Comments::None).ok().filter(|text| !text.trim().is_empty());
            let secret = earlier.unwrap_or_else(|| format!("{:032x}", u128::from_ne_bytes(platform::random::bytes())));
            wanted.insert(key.to_owned(), own(secret.trim()));
            report
                .node_notes
                .push(format!("{key} gets a random value in place of the shipped one: {}", file.display()));
        }
    }
    let addresses = conversion.settings.iter().filter(|(key, _)| is_listener_address(key));
    let ports: BTreeSet<&str> = addresses.filter_map(|(_, setting)| setting.value.rsplit(':').next()).collect();
    for listener in &before.management.listeners {
        let (scheme, service) = listener.name.split_once(':').unwrap_or_default();
        let (key, port) = (format!("{service}.listener.{scheme}"), listener.address.port());
        if ports.contains(port.to_string().as_str()) {
            report.node_notes.push(format!("{key} is switched off, as Mosquitto has its port {port}. Give it another"));
            wanted.insert(key, own(""));
        } else if before.values.is_as_shipped(&key)
            && matches!(before.values.entry(&key), Some((_, Origin::Line { .. })))
        {
            // These ports serve metrics without a login.
            let file = config::file_of_setting(&key).unwrap_or_default();
            report
                .node_notes
                .push(format!("{key} becomes 127.0.0.1:{port}. To admit other hosts, change it in {file}"));
            wanted.insert(key, own(&format!("127.0.0.1:{port}")));
        }
    }
    wanted
}

/// True for a key such as `listener.tcp.NAME`.
pub(super) fn is_listener_address(key: &str) -> bool {
    key.starts_with("listener.") && key.split('.').count() == 3
}

/// Reports the operator's own lines that the import would replace.
pub(super) fn report_lost_settings(before: &Settings, wanted: &WantedSettings, report: &mut Report) {
    let files = &before.layers.files;
    for (key, value) in files.iter().filter(|(key, _)| etc::is_replaced(key, wanted) && !files.is_as_shipped(key)) {
        let is_wanted = wanted.get(key).is_some_and(|setting| setting.value == value);
        let is_shipped = SHIPPED_SECRETS.contains(&(key, value));
        if let Some((_, origin)) = files.entry(key).filter(|_| !is_wanted && !is_shipped) {
            report.obstacles.push(format!("{origin}: your value of {key} would be lost. {}", remedy(origin)));
        }
    }
}

fn remedy(origin: &Origin) -> &'static str {
    match origin {
        Origin::Variable(_) => "Unset the variable, also for the start",
        _ => "Remove the line; you can set it again after the import",
    }
}

/// Loads the new settings and checks their files, as a start does.
pub(super) fn try_start(trial: &Trial, wanted: &WantedSettings, conversion: &Conversion, report: &mut Report) {
    let shown = |text: &str| trial.with_real_paths(text);
    let settings = match trial.load() {
        Ok(settings) => settings,
        Err(problems) => {
            for problem in problems.0 {
                match problem.key.as_ref().and_then(|key| wanted.get_key_value(key)) {
                    Some((key, setting)) if !matches!(problem.origin, Some(Origin::Variable(_))) => {
                        // The message of the loader may quote the value.
                        let cause = if is_secret(key) { String::new() } else { format!(": {}", shown(&problem.text)) };
                        report.refuse(
                            setting.origin.as_ref(),
                            format!("the resulting setting {key} is not valid{cause}"),
                        );
                    }
                    _ => report.obstacles.push(shown(&problem.to_string())),
                }
            }
            return;
        }
    };
    report_other_values(&settings, wanted, report);
    report_other_plugins(&settings, conversion, report);
    let mut faults: Vec<String> =
        integration::bridge::Bridges::validate_settings(&settings).filter_map(Result::err).collect();
    let mut notes = settings.warnings.clone();
    match run::check_start_files(&settings) {
        Ok(found) => {
            notes.extend(found.warnings.into_iter().filter(|warning| !faults.contains(warning)));
            faults.extend(found.closed.into_iter().chain(found.skipped_keys));
        }
        Err(why) => faults.extend(why.lines().map(str::to_owned)),
    }
    faults.iter().for_each(|why| report.refuse(None, shown(why)));
    notes.extend(security::examine_files(&settings).iter().flat_map(security::Report::warnings));
    report.node_notes.extend(notes.iter().map(|note| shown(note)));
    let describe = |it: &config::Listener| format!("{} on {}", it.full_name(), it.address);
    report.listeners = settings.listeners.iter().map(describe).collect();
}

/// Reports the variables and lines that would make the node behave otherwise than Mosquitto.
fn report_other_values(settings: &Settings, wanted: &WantedSettings, report: &mut Report) {
    let values = &settings.values;
    let is_kept = |key: &str| KEPT_KEYS.split_whitespace().any(|start| key.starts_with(start));
    for (key, value) in values.iter() {
        let Some((_, origin)) = values.entry(key) else { continue };
        let what = match wanted.get(key) {
            Some(setting) if setting.value == value => continue,
            Some(_) if is_listener_address(key) && matches!(origin, Origin::Variable(_)) => {
                report.node_notes.push(format!("{origin} moves {key} to {value}"));
                continue;
            }
            Some(_) => "overrides what the import sets",
            None if is_kept(key) || (values.is_as_shipped(key) && !etc::is_replaced(key, wanted)) => continue,
            None => "would make clients see another behaviour than with Mosquitto",
        };
        report.obstacles.push(format!("{origin}: {key} {what}. {}", remedy(origin)));
    }
    for (key, _) in wanted.iter().filter(|(key, setting)| !setting.value.is_empty() && values.entry(key).is_none()) {
        report
            .obstacles
            .push(format!("An empty EMQX_ variable removes the imported setting {key}. Unset the variable"));
    }
}

/// Reports the plugins and modules that a list in the data directory, a setting or a variable switches the wrong way.
fn report_other_plugins(settings: &Settings, conversion: &Conversion, report: &mut Report) {
    let modules = &settings.modules;
    let enabled = modules.plugins.enabled_names().chain(modules.loaded.enabled_names());
    let names: BTreeSet<&str> = enabled.chain(conversion.plugins.keys().copied()).chain(["emqx_retainer"]).collect();
    for name in names {
        let is_module = name.starts_with("emqx_mod_");
        let (list, file, variable) = if is_module {
            (&modules.loaded, &modules.module_file, "EMQX_LOADED_MODULES")
        } else {
            (&modules.plugins, &modules.plugin_file, "EMQX_LOADED_PLUGINS")
        };
        let is_wanted = conversion.plugins.get(name).copied();
        let is_wanted = is_wanted.unwrap_or_else(|| KEPT_PLUGINS.split_whitespace().any(|kept| kept == name));
        if list.is_on(name) != is_wanted {
            let state = if is_wanted { "on" } else { "off" };
            let shown = &file.shown;
            report.obstacles.push(format!("{name} must be {state}. Remove it from {shown}, {variable} and plugins.*"));
        }
    }
}
