//! The contenders of a comparison: our release, other brokers, and a minimal relay. Each starts in a new directory, with the same
//! limits.

mod emqx44;
mod home;
mod ours;
mod running;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::scenarios::{Needs, Scenario};
use crate::{Fallible, process};
use home::Home;
pub use running::Running;

/// A broker that can be started for a comparison.
pub struct Contender {
    /// Name in the report.
    pub name: String,
    /// Version, as the program reports it.
    pub version: String,
    kind: Kind,
}

enum Kind {
    /// Directory of our release.
    Ours(PathBuf),
    /// Path of the program.
    Mosquitto(String),
    /// Path of the program.
    FlashMq(String),
    Emqx44(emqx44::Installation),
    /// The relay of `relay.rs`, which shows the upper limit.
    Relay,
}

/// Debian's path of the program. It is only in root's PATH.
pub(crate) const MOSQUITTO: &str = "/usr/sbin/mosquitto";

impl Contender {
    /// Our release in a directory.
    pub fn ours(release: &Path) -> Fallible<Contender> {
        let release = fs::canonicalize(release).map_err(|e| format!("{}: {e}", release.display()))?;
        Ok(Contender { name: "FlockMQ".into(), version: crate_version(), kind: Kind::Ours(release) })
    }

    /// Another contender: `mosquitto`, `flashmq` or `relay`, or `NAME=PROGRAM` for a program that is not in the PATH.
    /// `earlier=RELEASE` is another release of ours, and `emqx44=DIR` an installation of EMQ X 4.4.
    pub fn peer(word: &str) -> Fallible<Contender> {
        let (name, program) = word.split_once('=').map_or((word, None), |(name, at)| (name, Some(at)));
        match name {
            "mosquitto" => {
                let usual = if Path::new(MOSQUITTO).exists() { MOSQUITTO } else { name };
                let program = program.unwrap_or(usual).to_owned();
                let version = version_of(&program, "-h", "apt-get install mosquitto")?;
                Ok(Contender { name: "Mosquitto".into(), version, kind: Kind::Mosquitto(program) })
            }
            "flashmq" => {
                let program = program.unwrap_or(name).to_owned();
                let version = version_of(&program, "--version", "its site has packages")?;
                Ok(Contender { name: "FlashMQ".into(), version, kind: Kind::FlashMq(program) })
            }
            "earlier" => {
                let release = program.ok_or("earlier needs the directory of a release: earlier=RELEASE")?;
                Ok(Contender { name: "Earlier".into(), ..Contender::ours(Path::new(release))? })
            }
            "emqx44" => {
                let root = program.ok_or("emqx44 needs the directory of an installation: emqx44=DIR")?;
                let installation = emqx44::Installation::open(Path::new(root))?;
                Ok(Contender {
                    name: "EMQ X".into(),
                    version: installation.version.clone(),
                    kind: Kind::Emqx44(installation),
                })
            }
            "relay" => Ok(Contender { name: "Relay".into(), version: crate_version(), kind: Kind::Relay }),
            _ => Err(format!("no peer {name} is known; there are: mosquitto, flashmq, emqx44, relay, earlier").into()),
        }
    }

    /// True if the contender can run this load.
    pub fn supports(&self, scenario: &Scenario) -> bool {
        match self.kind {
            Kind::Ours(_) => true,
            Kind::Relay => scenario.suits_relay,
            _ if scenario.needs.nodes() > 1 || scenario.needs == Needs::Quorum || scenario.is_long => false,
            Kind::Mosquitto(_) => scenario.needs != Needs::TwoCores,
            Kind::FlashMq(_) | Kind::Emqx44(_) => scenario.needs != Needs::ReadCheck,
        }
    }

    /// Starts the nodes that a load needs, with their files in `dir`. `spare` is the core of the load generator.
    pub fn start(&self, scenario: &Scenario, dir: &Path, core: &str, spare: &str) -> Fallible<Vec<Running>> {
        let (needs, both, cookie) = (scenario.needs, format!("{core},{spare}"), home::new_cookie()?);
        let mut nodes = Vec::new();
        for index in 0..needs.nodes() {
            let cores = match needs {
                Needs::TwoCores => &both,
                Needs::Hosts if index > 0 => spare,
                _ => core,
            };
            let home = Home::create(dir, cores)?;
            let command = self.install(&home, scenario, &cookie)?;
            nodes.push(Running::spawn(home, command)?);
        }
        // These two open their ports before they serve.
        let banner = if matches!(self.kind, Kind::Ours(_) | Kind::Emqx44(_)) { "is running now" } else { "" };
        nodes.iter_mut().try_for_each(|node| node.await_ready(needs, banner))?;
        if nodes.len() > 1 && matches!(self.kind, Kind::Ours(_)) {
            ours::join(&nodes)?;
        }
        if needs == Needs::Hosts {
            nodes[1..].iter().try_for_each(|node| process::run_all_when_idle(node.pid))?;
        }
        Ok(nodes)
    }

    /// Writes the files of one node, and returns the command that starts it.
    fn install(&self, home: &Home, scenario: &Scenario, cookie: &str) -> Fallible<Command> {
        let (program, settings) = match &self.kind {
            Kind::Mosquitto(program) => {
                home.write("acl", settings::MOSQUITTO_ACL)?;
                (program, settings::mosquitto(home, scenario.needs))
            }
            Kind::FlashMq(program) => (program, settings::flashmq(home, scenario)),
            Kind::Ours(release) => return ours::install(release, home, scenario.needs, cookie),
            Kind::Emqx44(installation) => return installation.install(home, scenario, cookie),
            Kind::Relay => {
                let mut command = home.command(std::env::current_exe()?);
                command.args(["relay", "-p", &home.ports.plain.to_string()]);
                return Ok(command);
            }
        };
        home.write("broker.conf", &settings)?;
        let mut command = home.command(program);
        command.arg("-c").arg(home.path.join("broker.conf"));
        Ok(command)
    }
}

fn crate_version() -> String {
    env!("CARGO_PKG_VERSION").to_owned()
}

/// Returns the first word with a leading digit in the output of a program.
pub(crate) fn version_of(program: &str, option: &str, remedy: &str) -> Fallible<String> {
    let said = Command::new(program).arg(option).output();
    let said = said.map_err(|e| format!("{program}: {e} ({remedy})"))?;
    let text = String::from_utf8_lossy(&said.stdout).into_owned();
    let mut words = text.split_whitespace().map(|word| word.trim_start_matches('v'));
    let number = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
    Ok(number.unwrap_or("of unknown version").to_owned())
}
