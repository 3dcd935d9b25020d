//! Installs a release of FlockMQ for one load, and joins its nodes.

use std::path::Path;
use std::process::Command;

use super::home::Home;
use super::running::{Running, await_start};
use super::settings;
use crate::Fallible;
use crate::disk::{copy_tree, place_program};
use crate::ports::node_name;
use crate::scenarios::Needs;

/// Returns the command that starts the node. It has the shipped durability and access rules.
pub(super) fn install(release: &Path, home: &Home, needs: Needs, cookie: &str) -> Fallible<Command> {
    let program = home.path.join("bin/emqx");
    place_program(&release.join("bin/emqx"), &program)?;
    std::os::unix::fs::symlink("emqx", home.path.join("bin/emqx_ctl"))?;
    copy_tree(&release.join("etc"), &home.path.join("etc"))?;
    let mut lines = settings::emqx(home, needs, cookie);
    lines += "node.dist_use_interface = 127.0.0.1\nzone.external.enable_acl = on\nacl_file = etc/acl.conf\n";
    lines += &format!("mqtt.session_durability = {}\n", if needs == Needs::Memory { "memory" } else { "quorum" });
    if needs == Needs::ReadCheck {
        lines += "acl_read_check = delivery\n";
        home.write("etc/acl.conf", settings::OUR_ACL)?;
    }
    home.write("etc/emqx.conf", &lines)?;
    for plugin in ["management", "dashboard"] {
        home.write(&format!("etc/plugins/emqx_{plugin}.conf"), &format!("{plugin}.listener.http = 127.0.0.1:0\n"))?;
    }
    if needs == Needs::Login {
        home.write("etc/plugins/emqx_auth_mnesia.conf", &settings::users())?;
    }
    let mut command = home.command(program);
    command.arg("foreground").current_dir(&home.path);
    Ok(command)
}

/// Joins the nodes, and waits until each knows all others.
pub(super) fn join(nodes: &[Running]) -> Fallible<()> {
    let names: Vec<String> = nodes.iter().map(|node| node_name(node.home.ports)).collect();
    for node in &nodes[1..] {
        control(&node.home, &["cluster", "join", &names[0]])?;
    }
    for node in nodes {
        let knows_all = |status: String| names.iter().all(|name| status.contains(name));
        await_start(|| control(&node.home, &["cluster", "status"]).map(knows_all))
            .map_err(|e| format!("the nodes did not join: {e}"))?;
    }
    Ok(())
}

fn control(home: &Home, words: &[&str]) -> Fallible<String> {
    let output = Command::new(home.path.join("bin/emqx_ctl")).args(words).current_dir(&home.path).output()?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let failed = || format!("emqx_ctl {}: {said}{}", words.join(" "), String::from_utf8_lossy(&output.stderr));
    if output.status.success() { Ok(said) } else { Err(failed().into()) }
}
