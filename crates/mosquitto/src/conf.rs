//! `mosquitto.conf` with its included files, sorted into the sections that its lines belong to.

mod files;
pub(crate) mod options;
mod parser;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;

use config::text_file::{self, Comments};

use crate::budget::Budget;
use crate::conversion::{Conversion, Place};
use crate::version::Version;

pub(crate) struct Conf {
    /// The main file.
    pub place: Place,
    /// The options of the whole broker. Without `per_listener_settings` they include those about access.
    pub global: Section,
    /// The listeners in their order, with the default listener if Mosquitto opens it.
    pub listeners: Vec<Listener>,
    pub bridges: Vec<Block>,
    pub plugins: Vec<Plugin>,
    pub has_per_listener_settings: bool,
    pub version: Version,
    /// The limits of all files that lines name, without the included ones and the database.
    pub file_bytes: Budget,
    pub file_entries: Budget,
}

pub(crate) struct Listener {
    pub place: Place,
    /// The name of our listener and of its zone.
    pub zone: String,
    pub port: u16,
    /// An address, a host name, or the path of a Unix socket.
    pub address: Option<String>,
    /// True if no line asks for this listener. Mosquitto 2 then admits anonymous clients, but only those of its own host.
    pub is_implicit: bool,
    pub options: Section,
}

/// A `connection` or `plugin` line with the options that belong to it.
pub(crate) struct Block {
    pub head: Line,
    pub options: Section,
}

pub(crate) struct Plugin {
    pub block: Block,
    /// The indexes of the listeners that use the plugin.
    pub listeners: Vec<usize>,
    /// False if the plugin belongs to single listeners.
    pub is_global: bool,
}

#[derive(Default)]
pub(crate) struct Section {
    pub lines: Vec<Line>,
    /// The indexes of the lines of each option.
    by_name: BTreeMap<String, Vec<usize>>,
}

pub(crate) struct Line {
    pub place: Place,
    /// The name of the option. Of two synonyms it is always the newer one.
    pub name: String,
    /// The rest of the line, without the blanks around it.
    pub value: String,
    is_taken: Cell<bool>,
}

impl Conf {
    /// Returns the section that has the options about access for a listener.
    pub fn access_options<'a>(&'a self, listener: &'a Listener) -> &'a Section {
        if self.has_per_listener_settings { &listener.options } else { &self.global }
    }
}

impl Listener {
    /// Returns the key of our listener, such as `listener.tcp.port1883`.
    pub fn key(&self) -> String {
        format!("listener.{}.{}", self.protocol(), self.zone)
    }

    /// Returns the id of our listener, such as `mqtt:tcp:port1883`.
    pub fn id(&self) -> String {
        format!("mqtt:{}:{}", self.protocol(), self.zone)
    }

    pub fn has_certificate(&self) -> bool {
        self.options.has("certfile")
    }

    pub fn has_psk(&self) -> bool {
        self.options.has("psk_hint")
    }

    pub fn is_websocket(&self) -> bool {
        self.options.last("protocol").is_some_and(|line| line.word() == "websockets")
    }

    fn protocol(&self) -> &'static str {
        match (self.is_websocket(), self.has_certificate() || self.has_psk()) {
            (false, false) => "tcp",
            (false, true) => "ssl",
            (true, false) => "ws",
            (true, true) => "wss",
        }
    }
}

impl Section {
    fn push(&mut self, line: Line) {
        self.by_name.entry(line.name.clone()).or_default().push(self.lines.len());
        self.lines.push(line);
    }

    fn lines_of<'a>(&'a self, name: &str) -> impl DoubleEndedIterator<Item = &'a Line> + use<'a> {
        self.by_name.get(name).into_iter().flatten().map(|at| &self.lines[*at])
    }

    /// Returns the last line of an option, which is the one that counts, and marks all its lines as taken.
    pub fn take(&self, name: &str) -> Option<&Line> {
        self.lines_of(name).for_each(Line::take);
        self.last(name)
    }

    pub fn take_all(&self, name: &str) -> Vec<&Line> {
        self.lines_of(name).inspect(|line| line.take()).collect()
    }

    /// Takes an option, and returns its line if the value is true.
    pub fn take_if_true(&self, name: &str, out: &mut Conversion) -> Option<&Line> {
        self.take(name).filter(|line| line.flag(out) == Some(true))
    }

    /// Takes an option whose value is a number.
    pub fn take_number(&self, name: &str, out: &mut Conversion) -> Option<(i64, &Place)> {
        let line = self.take(name)?;
        Some((line.number(out)?, &line.place))
    }

    pub fn has(&self, name: &str) -> bool {
        self.last(name).is_some()
    }

    /// Returns the line that counts, and does not take it.
    pub fn last(&self, name: &str) -> Option<&Line> {
        self.lines_of(name).next_back()
    }
}

impl Line {
    /// Marks the line as converted or reported.
    pub fn take(&self) {
        self.is_taken.set(true);
    }

    pub fn is_taken(&self) -> bool {
        self.is_taken.get()
    }

    /// Returns the first word of the value. Mosquitto ignores the text behind a flag, a number or a choice.
    pub fn word(&self) -> &str {
        self.value.split_ascii_whitespace().next().unwrap_or_default()
    }

    /// Reads `true` or `false`. Another value stops the import.
    pub fn flag(&self, out: &mut Conversion) -> Option<bool> {
        match self.word() {
            "true" | "1" => Some(true),
            "false" | "0" => Some(false),
            _ => {
                out.refuse(&self.place, format!("{} must be true or false", self.name));
                None
            }
        }
    }

    /// Reads a whole number. Another value stops the import, because Mosquitto 2.0 would read `10MB` as 10.
    pub fn number(&self, out: &mut Conversion) -> Option<i64> {
        let number = self.word().parse().ok();
        if number.is_none() {
            out.refuse(&self.place, format!("{} must be a whole number without a unit", self.name));
        }
        number
    }
}

/// Returns the text of a file that a line names, or refuses the file.
pub(crate) fn decode(file: &Place, bytes: &[u8], out: &mut Conversion) -> Option<String> {
    let text = text_file::decode_keeping_line_ends(bytes, Comments::Lines);
    text.map_err(|why| out.refuse(file, format!("cannot be read: {why}"))).ok()
}
