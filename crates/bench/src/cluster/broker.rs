//! The programs that can be started: our releases, other brokers, and a minimal relay.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::emqx44::Installation;
use crate::Fallible;

/// Debian's path of the program. It is only in root's PATH.
const MOSQUITTO: &str = "/usr/sbin/mosquitto";
const OUR_VERSION: &str = env!("CARGO_PKG_VERSION");

pub(crate) struct Broker {
    pub kind: Kind,
    /// Name in the report.
    pub name: String,
    /// Version, as the program reports it.
    pub version: String,
    /// For EMQ X, the directory of its installation.
    pub program: PathBuf,
    /// The last lines of each `emqx.conf`.
    pub overrides: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    FlockMq,
    Mosquitto,
    FlashMq,
    Nats,
    Emqx44,
    /// The relay of `relay.rs`, which shows the upper limit.
    Relay,
}

impl Broker {
    /// Our program `emqx`, or its installation.
    pub fn ours(path: &Path) -> Fallible<Broker> {
        let path = fs::canonicalize(path).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok(Broker::new(Kind::FlockMq, "FlockMQ", OUR_VERSION, if path.is_dir() { path.join("bin/emqx") } else { path }))
    }

    /// `mosquitto`, `flashmq`, `nats-server` or `relay`, or `NAME=PROGRAM` for a program that is not in the PATH.
    /// `earlier=RELEASE` is another release of ours, and `emqx44=DIR` an installation of EMQ X 4.4.
    pub fn peer(word: &str) -> Fallible<Broker> {
        let (name, path) = word.split_once('=').map_or((word, None), |(name, at)| (name, Some(at)));
        let asked = |kind, title, option, usual: &str| {
            // A node runs in a directory of its own.
            let program = path.map_or(Ok(usual.into()), std::path::absolute)?;
            Ok(Broker::new(kind, title, &version_of(&program, option)?, program))
        };
        match name {
            "mosquitto" if Path::new(MOSQUITTO).exists() => asked(Kind::Mosquitto, "Mosquitto", "-h", MOSQUITTO),
            "mosquitto" => asked(Kind::Mosquitto, "Mosquitto", "-h", name),
            "flashmq" => asked(Kind::FlashMq, "FlashMQ", "--version", name),
            "nats-server" => asked(Kind::Nats, "NATS", "-v", name),
            "earlier" => {
                let release = path.ok_or("earlier needs the directory of a release: earlier=RELEASE")?;
                Ok(Broker { name: "Earlier".into(), ..Broker::ours(Path::new(release))? })
            }
            "emqx44" => {
                let root = path.ok_or("emqx44 needs the directory of an installation: emqx44=DIR")?;
                let installation = Installation::open(Path::new(root))?;
                Ok(Broker::new(Kind::Emqx44, "EMQ X", &installation.version, installation.root))
            }
            "relay" => Ok(Broker::new(Kind::Relay, "Relay", OUR_VERSION, std::env::current_exe()?)),
            _ => Err(format!(
                "no peer {name} is known; there are: mosquitto, flashmq, nats-server, emqx44, relay, earlier"
            )
            .into()),
        }
    }

    fn new(kind: Kind, name: &str, version: &str, program: PathBuf) -> Broker {
        Broker { kind, name: name.to_owned(), version: version.to_owned(), program, overrides: String::new() }
    }
}

/// Returns the first word with a leading digit in the output of a program.
fn version_of(program: &Path, option: &str) -> Fallible<String> {
    let said = Command::new(program).arg(option).output();
    let said = said.map_err(|e| format!("{}: {e} (install it, or name it with NAME=PROGRAM)", program.display()))?;
    let text = String::from_utf8_lossy(&said.stdout).into_owned();
    let mut words = text.split_whitespace().map(|word| word.trim_start_matches('v'));
    let number = words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
    Ok(number.unwrap_or("of unknown version").to_owned())
}
