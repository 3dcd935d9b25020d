//! The output of a run: its changes, the secrets, and the next commands.

use std::path::Path;

use net::tls::installation::read_certificate_info;

use super::etc::local_address;
use super::files::{CA_CERT, CA_KEY, STATE};
use super::host::Host;
use super::issuer::{FOR_CLIENTS, FOR_NODES};
use super::options::Options;
use super::state::State;

/// The effect of a run on one installation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Created,
    Renewed,
    Kept,
}

pub(super) fn text(dir: &Path, state: &State, changes: &[(&Host, Change)], remarks: &[String]) -> String {
    // scp would take a relative path with a colon for a host.
    let dir = &std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let with = |wanted: Change| changes.iter().filter(move |(_, change)| *change == wanted).map(|(host, _)| *host);
    let mut lines: Vec<String> = changes.iter().map(|(host, change)| change_line(&host.root(dir), *change)).collect();
    lines.extend_from_slice(remarks);
    if !state.has_printed_secrets {
        lines.extend(first_report(dir, state, changes));
    } else if let Some(new) = with(Change::Created).next() {
        lines.push(match state.earlier_hosts(new).join(",") {
            earlier if earlier.is_empty() => "\nThe nodes find each other by themselves.".into(),
            earlier => format!(
                "\nA new node joins by itself, and gets the users and the values of `conf set` from the cluster.\n\
                 For that one of {earlier} has to run. If all of them are lost, move the new directories away, and repeat this \
                 command with --drop-hosts {earlier}. Nodes that run already need `emqx_ctl cluster join`."
            ),
        });
        lines.push("If you have edited files on the other hosts, repeat that in its etc. Then start it:".into());
        lines.extend(with(Change::Created).map(|host| start_command(dir, host)));
    } else if with(Change::Renewed).next().is_none() {
        lines.push(
            "\nNothing has changed in the installations. --renew renews the certificates, and a new name in --hosts adds a host.".into(),
        );
    }
    if with(Change::Renewed).next().is_some() {
        lines.push("\nA running node uses new files in its etc/certs within 10 s. It needs no restart.".into());
        for host in with(Change::Renewed).filter(|host| host.loopback().is_none()) {
            let certs = quoted(&host.root(dir).join("etc/certs"));
            lines.push(format!("  scp {certs}/{{,node-}}{{cert,key}}.pem {}", scp_target(host, "emqx/etc/certs/")));
        }
    }
    lines.join("\n")
}

/// The lines about the hosts and names that earlier runs have left.
pub(super) fn remarks(options: &Options, state: &State) -> Vec<String> {
    let line = |title: &str, all: &[Host]| {
        (!all.is_empty()).then(|| format!("{title}: {}", Vec::from_iter(all.iter().map(Host::as_str)).join(", ")))
    };
    let dropped = [options.dropped_hosts.clone(), options.dropped_names.clone()].concat();
    let unused = Vec::from_iter(options.names.iter().filter(|name| !state.names.contains(name)).cloned());
    let lines = [
        line("Further names in each new certificate", &state.names),
        line("Dropped for later runs", &dropped),
        line("NOT added, as that needs --renew or a new host", &unused),
    ];
    lines.into_iter().flatten().collect()
}

fn change_line(root: &Path, change: Change) -> String {
    let verb = match change {
        Change::Created => "Wrote",
        Change::Renewed => "Renewed",
        Change::Kept => "Kept",
    };
    let [clients, nodes] = [FOR_CLIENTS.cert, FOR_NODES.cert].map(|path| {
        let end = read_certificate_info("", &root.join(path)).map(|it| platform::format::local_time(it.not_after));
        end.map_or("no valid file".to_owned(), |end| format!("until {}", end.split(' ').next().unwrap_or_default()))
    });
    format!("{verb} {} (certificate for clients: {clients}; for nodes: {nodes})", root.display())
}

fn first_report(dir: &Path, state: &State, changes: &[(&Host, Change)]) -> Vec<String> {
    let Some((first, _)) = changes.first() else { return Vec::new() };
    let private = if dir.join(CA_KEY).exists() { format!("{CA_KEY} and {STATE}") } else { STATE.to_owned() };
    let mut lines = vec![
        "\nSave these secrets. They are not printed again.".to_owned(),
        format!("  Dashboard password of admin: {}", state.secrets.dashboard),
        format!("  HTTP API secret of admin:    {}", state.secrets.api),
        format!("  Cookie of the nodes:         {}", state.secrets.cookie),
        format!("Keep {private} of {} secret and off the nodes, for new hosts and renewals.", dir.display()),
        "\nStart the nodes, check them, and add a user:".to_owned(),
    ];
    lines.extend(changes.iter().map(|(host, _)| start_command(dir, host)));
    let ctl = match first.loopback() {
        Some(_) => quoted(&first.root(dir).join("bin/emqx_ctl")),
        None => format!("ssh {first} emqx/bin/emqx_ctl"),
    };
    lines.push(format!("  {ctl} security --strict\n  {ctl} users add NAME --generate"));
    lines.push("\nClients connect to port 8883 with TLS. Each user has the topics users/NAME/#.".to_owned());
    if !state.has_given_certificates {
        lines.push(format!("They verify the nodes with {}.", dir.join(CA_CERT).display()));
    }
    lines.push(format!("The dashboard is at http://{} on the machine of a node.", local_address(first, 18083)));
    lines
}

fn start_command(dir: &Path, host: &Host) -> String {
    let root = quoted(&host.root(dir));
    match host.loopback() {
        Some(_) => format!("  {root}/bin/emqx start"),
        // With an existing directory, scp would copy below it, and the old installation would start.
        None => format!(
            "  ssh {host} mkdir -m 700 emqx && scp -r {root}/* {} && ssh {host} emqx/bin/emqx start",
            scp_target(host, "emqx/")
        ),
    }
}

fn scp_target(host: &Host, path: &str) -> String {
    if host.is_ipv6() { format!("'[{host}]:{path}'") } else { format!("{host}:{path}") }
}

/// Returns a path as one word of a shell.
pub(super) fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|it| it.is_alphanumeric() || "/._-:".contains(it));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
