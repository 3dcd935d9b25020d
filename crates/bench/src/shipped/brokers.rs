//! The brokers that take part in a run, and their settings.

use std::path::PathBuf;
use std::process::Command;

use crate::Fallible;
use crate::disk::ScratchDir;
use crate::durable::{Kind, Options, Setup};
use crate::ports::Ports;

pub(super) const LOGIN_KEY: &str = "node.login_key_file";
pub(super) const SESSION_GROUPS: &str = "mqtt.session_groups";

/// The brokers of a run, in the order of their turns.
pub(super) struct Brokers {
    all: Vec<Broker>,
    /// Sentences for the reader of the table: versions, changed settings, and the reasons for empty cells.
    pub notes: Vec<String>,
}

impl Brokers {
    pub fn find(options: &Options, settings: &[String]) -> Fallible<Brokers> {
        let mut brokers = Brokers { all: Vec::new(), notes: Vec::new() };
        let mut ours = Broker::new(Side::Ours, options.ours.clone());
        for setting in settings {
            let (key, value) = setting.split_once('=').ok_or_else(|| format!("--set {setting}: expected key=value"))?;
            if !ours.check_key(options, key.trim())? {
                return Err(format!("--set {setting}: emqx.conf has no such setting").into());
            }
            ours.overrides += &format!("{} = {}\n", key.trim(), value.trim());
            brokers.notes.push(format!("Ours runs with `{setting}`."));
        }
        brokers.add_build(options, ours)?;
        if let Some(program) = &options.against {
            brokers.add_build(options, Broker::new(Side::Against, program.clone()))?;
        }
        for word in &options.peers {
            brokers.add_peer(word)?;
        }
        for side in [Side::Against, Side::Mosquitto, Side::FlashMq] {
            if !brokers.all.iter().any(|broker| broker.side == side) {
                brokers.notes.push(format!("{} is missing in this run, so its cells are empty.", side.name()));
            }
        }
        Ok(brokers)
    }

    fn add_build(&mut self, options: &Options, mut build: Broker) -> Fallible<()> {
        self.notes.push(format!("{} is {}.", build.side.name(), build.program.display()));
        for key in [LOGIN_KEY, SESSION_GROUPS] {
            if build.check_key(options, key)? {
                build.known_keys.push(key);
            } else {
                self.notes.push(format!("{} does not know `{key}`, and runs without it.", build.side.name()));
            }
        }
        self.all.push(build);
        Ok(())
    }

    fn add_peer(&mut self, word: &str) -> Fallible<()> {
        let side = match word.split('=').next() {
            Some("mosquitto") => Side::Mosquitto,
            Some("flashmq") => Side::FlashMq,
            _ => return Err(format!("no peer {word} is known; there are: mosquitto, flashmq").into()),
        };
        match Setup::of_peer(word) {
            Ok(setups) => {
                self.notes.push(format!("Peer: {}.", setups[0].name));
                self.all.retain(|broker| broker.side != side);
                self.all.push(Broker::new(side, setups[0].program.clone()));
            }
            Err(e) => self.notes.push(format!("{e}.")),
        }
        Ok(())
    }

    /// Returns the builds of FlockMQ.
    pub fn builds(&self) -> impl Iterator<Item = &Broker> {
        self.all.iter().filter(|broker| broker.side.is_build())
    }

    /// Returns the builds of FlockMQ, and this peer if it takes part.
    pub fn builds_and(&self, peer: Side) -> impl Iterator<Item = &Broker> {
        self.all.iter().filter(move |broker| broker.side.is_build() || broker.side == peer)
    }
}

/// The place of a broker in the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Ours,
    Against,
    Mosquitto,
    FlashMq,
}

impl Side {
    pub fn name(self) -> &'static str {
        match self {
            Side::Ours => "Ours",
            Side::Against => "Against",
            Side::Mosquitto => "Mosquitto",
            Side::FlashMq => "FlashMQ",
        }
    }

    /// True for a build of FlockMQ.
    pub fn is_build(self) -> bool {
        matches!(self, Side::Ours | Side::Against)
    }
}

/// A build of FlockMQ, or a peer.
pub(super) struct Broker {
    pub side: Side,
    pub program: PathBuf,
    /// The lines of `--set`.
    overrides: String,
    known_keys: Vec<&'static str>,
}

impl Broker {
    fn new(side: Side, program: PathBuf) -> Broker {
        Broker { side, program, overrides: String::new(), known_keys: Vec::new() }
    }

    /// True if the broker has [`LOGIN_KEY`] or [`SESSION_GROUPS`], which earlier releases lack.
    pub fn knows(&self, key: &'static str) -> bool {
        self.known_keys.contains(&key)
    }

    /// Returns the setup of one node, with more lines of settings. The number of threads does not depend on the host.
    pub fn setup(&self, lines: &str) -> Setup {
        let (kind, threads) = match self.side {
            Side::Ours | Side::Against => (Kind::Quorum, "node.shards = 2\n"),
            Side::Mosquitto => (Kind::Mosquitto, ""),
            Side::FlashMq => (Kind::FlashMq, "thread_count 2\n"),
        };
        Setup {
            name: self.side.name().to_owned(),
            kind,
            nodes: 1,
            program: self.program.clone(),
            settings: format!("{threads}{lines}{}", self.overrides).leak(),
            is_counted: false,
            has_api: false,
            is_shipped: true,
        }
    }

    /// Asks `emqx check_conf` whether a setting exists. Complaints about the value do not matter.
    fn check_key(&self, options: &Options, key: &str) -> Fallible<bool> {
        let home = ScratchDir::create(&options.dir, "check")?;
        let installed = self.setup(&format!("{key} = 1\n")).install(&home.path, Ports::free()?, &[]);
        let start = installed.map_err(|e| format!("the installation of {}: {e}", self.program.display()))?;
        let output = Command::new(start.get_program()).arg("check_conf").current_dir(&home.path).output()?;
        let said = [output.stdout, output.stderr].concat();
        Ok(!String::from_utf8_lossy(&said).contains(&format!("unknown variable: {key}")))
    }
}
