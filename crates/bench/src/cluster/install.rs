//! Writes the files of one node, and builds the command that starts it.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::broker::{Broker, Kind};
use super::emqx44::Installation;
use super::peers;
use super::setup::{Needs, Profile, Setup};
use crate::Fallible;
use crate::daemon::Daemon;
use crate::disk::{copy_tree, place_program};
use crate::ports::Ports;

/// `secret` is the same for all nodes of a cluster.
pub(super) fn node(broker: &Broker, setup: Setup<'_>, all: &[Daemon], index: usize, secret: &str) -> Fallible<Command> {
    let node = &all[index];
    for part in ["bin", "etc/plugins", "data", "log"] {
        fs::create_dir_all(node.home.join(part))?;
    }
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    node.write("cert.pem", &rcgen::CertificateParams::new(["localhost".to_owned()])?.self_signed(&key)?.pem())?;
    node.write("key.pem", &key.serialize_pem())?;
    node.write("passwords", &peers::passwords())?;
    node.write("acl", peers::MOSQUITTO_ACL)?;

    let is_emqx = matches!(broker.kind, Kind::FlockMq | Kind::Emqx44);
    let program = if is_emqx { node.home.join("bin/emqx") } else { broker.program.clone() };
    let mut command = wrapped(&program, setup, index);
    match broker.kind {
        Kind::FlockMq => ours(broker, setup, node, secret)?,
        Kind::Emqx44 => Installation::open(&broker.program)?.install(node, setup, secret, &mut command)?,
        Kind::Mosquitto => node.write("broker.conf", &peers::mosquitto(node, setup))?,
        Kind::FlashMq => node.write("broker.conf", &peers::flashmq(node, setup))?,
        Kind::Nats => node.write("broker.conf", &peers::nats(node, all))?,
        Kind::Relay => {}
    }
    match broker.kind {
        _ if is_emqx => command.arg("foreground"),
        Kind::Relay => command.args(["relay", "-p", &node.ports.plain.to_string()]),
        _ => command.arg("-c").arg(node.home.join("broker.conf")),
    };
    Ok(command)
}

/// Returns a command that runs a program under callgrind, or on its cores.
fn wrapped(program: &Path, setup: Setup<'_>, index: usize) -> Command {
    let cores = setup.cores_of(index);
    let [wrapper, options @ ..] = match &cores {
        _ if setup.is_counted => ["valgrind", "--tool=callgrind", "--callgrind-out-file=callgrind"],
        Some(cores) => ["taskset", "-c", cores],
        None => return Command::new(program),
    };
    let mut command = Command::new(wrapper);
    command.args(options).arg(program);
    command
}

/// The last line for a key wins.
fn ours(broker: &Broker, setup: Setup<'_>, node: &Daemon, secret: &str) -> Fallible<()> {
    place_program(&broker.program, &node.home.join("bin/emqx"))?;
    for name in ["bin/emqx_ctl", "bin/flockmq"] {
        std::os::unix::fs::symlink("emqx", node.home.join(name))?;
    }
    if setup.profile != Profile::Bare {
        let etc = broker.program.ancestors().nth(2).ok_or("the program is in no installation")?.join("etc");
        copy_tree(&etc, &node.home.join("etc")).map_err(|e| format!("{}: {e}", etc.display()))?;
    }
    node.write("etc/login.key", secret)?;
    let mut lines = peers::emqx_node(node, setup, secret) + "node.dist_use_interface = 127.0.0.1\n";
    if setup.profile == Profile::Shipped {
        lines += &shipped(node)?;
    } else {
        node.write("etc/emqx.conf", &peers::emqx_limits(node))?;
        lines += "cluster.autoheal = on\nmqtt.session_durability = quorum\n";
    }
    if setup.profile == Profile::Compared {
        lines += "zone.external.enable_acl = on\nacl_file = etc/acl.conf\n";
    }
    match setup.needs {
        Needs::Memory => lines += "mqtt.session_durability = memory\n",
        Needs::Login => node.append("etc/plugins/emqx_auth_mnesia.conf", &peers::emqx_users())?,
        Needs::ReadCheck => {
            lines += "acl_read_check = delivery\n";
            node.write("etc/acl.conf", peers::OUR_ACL)?;
        }
        _ => {}
    }
    node.append("etc/emqx.conf", &lines)?;
    for line in setup.settings.lines().chain(broker.overrides.lines()) {
        let file = if line.starts_with("auth.mnesia.") { "etc/plugins/emqx_auth_mnesia.conf" } else { "etc/emqx.conf" };
        node.append(file, &format!("{line}\n"))?;
    }
    for (plugin, port) in [("management", node.ports.api), ("dashboard", 0)] {
        node.append(
            &format!("etc/plugins/emqx_{plugin}.conf"),
            &format!("{plugin}.listener.http = 127.0.0.1:{port}\n"),
        )?;
    }
    Ok(())
}

/// Moves the other shipped listeners to loopback. The number of threads does not depend on the host, and the default limit of the
/// connect rate would only delay the start of a load.
fn shipped(node: &Daemon) -> Fallible<String> {
    let Ports { plain: internal, web, .. } = Ports::free()?;
    let mut lines = format!(
        "node.data_dir = data\n\
         node.shards = 2\n\
         listener.tcp.external.max_conn_rate = 100000\n\
         listener.wss.external = 127.0.0.1:{web}\n"
    );
    // Release 0.6 ships a further listener.
    if fs::read_to_string(node.home.join("etc/emqx.conf"))?.contains("\nlistener.tcp.internal ") {
        lines += &format!("listener.tcp.internal = 127.0.0.1:{internal}\n");
    }
    Ok(lines)
}
