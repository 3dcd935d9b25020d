//! Reads the lines of `mosquitto.conf` and of its included files, and finds the section of each.

use std::cell::Cell;
use std::collections::HashMap;
use std::path::Path;

use config::text_file::{self, Comments};

use super::options::{self, Scope};
use super::{Block, Conf, Line, Listener, Plugin, Section, files};
use crate::budget::Budget;
use crate::conversion::{Conversion, Place};
use crate::version::Version;

/// The number of faults after which reading ends. A file with more is no configuration.
const FAULTS_MAX: usize = 20;
/// Maximum number of listeners, of bridges and of plugins.
const SECTIONS_MAX: usize = 1_000;
const DEFAULT_PORT: u16 = 1883;

impl Conf {
    /// Reads the main file and its included files. The result is complete only if `out` has no faults.
    pub fn read(path: &Path, out: &mut Conversion) -> Conf {
        let conf = Conf {
            place: Place { file: path.to_owned(), line: None },
            global: Section::default(),
            listeners: Vec::new(),
            bridges: Vec::new(),
            plugins: Vec::new(),
            has_per_listener_settings: false,
            version: Version::Unknown,
            file_bytes: Budget::new(files::NAMED_BYTES_MAX, "the named files are larger than 128 MB together"),
            file_entries: Budget::new(
                files::NAMED_ENTRIES_MAX,
                "the named files have more than 2,000,000 lines or JSON objects",
            ),
        };
        let mut parser = Parser {
            conf,
            out,
            default: Section::default(),
            plugin_users: Vec::new(),
            plugin_names: HashMap::new(),
            has_access_option: false,
            bytes: Budget::new(files::CONF_BYTES_MAX, "the configuration is larger than 4 MB with its included files"),
            options: Budget::new(20_000, "the configuration has more than 20,000 options"),
            files: Budget::new(2_000, "the configuration has more than 2,000 files"),
            directories: Budget::new(100, "the configuration includes more than 100 directories"),
        };
        parser.read_file(path, Position::default());
        parser.finish()
    }
}

struct Parser<'a> {
    conf: Conf,
    out: &'a mut Conversion,
    /// The options of the default listener, with `port` and `bind_address`.
    default: Section,
    /// The users of each plugin of `conf`.
    plugin_users: Vec<Vec<PluginUser>>,
    /// The indexes of the plugins of `plugin_load`.
    plugin_names: HashMap<String, usize>,
    has_access_option: bool,
    bytes: Budget,
    options: Budget,
    files: Budget,
    directories: Budget,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PluginUser {
    All,
    DefaultListener,
    Listener(usize),
}

/// The sections that are open in one file. Mosquitto begins each included file without any.
#[derive(Default)]
struct Position {
    is_included: bool,
    /// `None` is the default listener.
    listener: Option<usize>,
    /// True after a `port` or `bind_address` behind a `listener`. Only Mosquitto 2.1 then returns to the default listener.
    is_listener_ambiguous: bool,
    bridge: Option<usize>,
    plugin: Option<usize>,
}

impl Parser<'_> {
    fn read_text(&self, path: &Path) -> Result<String, String> {
        self.files.spend(1)?;
        let bytes = files::read_regular_file(path, files::CONF_BYTES_MAX).map_err(|why| why.to_string())?;
        self.bytes.spend(bytes.len())?;
        text_file::decode_keeping_line_ends(&bytes, Comments::Lines)
    }

    fn read_file(&mut self, path: &Path, mut position: Position) {
        if self.out.faults.len() >= FAULTS_MAX {
            return;
        }
        let text = match self.read_text(path) {
            Ok(text) => text,
            Err(why) => {
                return self.out.refuse(&Place { file: path.to_owned(), line: None }, format!("cannot be read: {why}"));
            }
        };
        for (number, text) in (1..).zip(text.split('\n').map(str::trim_ascii)) {
            if self.out.faults.len() >= FAULTS_MAX {
                return;
            }
            let place = Place { file: path.to_owned(), line: Some(number) };
            if let Err(cause) = self.add_line(text, &place, &mut position) {
                self.out.refuse(&place, cause);
            }
        }
    }

    fn add_line(&mut self, text: &str, place: &Place, position: &mut Position) -> Result<(), String> {
        // An editor shows two lines here, and Mosquitto reads one.
        if text.contains('\r') {
            return Err("the line has a carriage return inside; save the file with LF or CRLF line ends".into());
        }
        if text.is_empty() || text.starts_with('#') {
            return Ok(());
        }
        self.options.spend(1)?;
        let (written, value) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        let name = options::current_name(written);
        let (scope, _) = options::find(&name).ok_or_else(|| describe_unknown(written, value))?;
        if text.contains(|it: char| it.is_ascii_control() && it != '\t') {
            return Err("the line has a control character".into());
        }
        if value.is_empty() {
            return Err(format!("{written} has no value"));
        }
        let line =
            Line { place: place.clone(), name, value: value.trim_ascii().to_owned(), is_taken: Cell::new(false) };
        self.has_access_option |= scope == Scope::Access;
        let section = match scope {
            Scope::Structure => return self.add_structure(line, position),
            Scope::Global => &mut self.conf.global,
            Scope::Access if !self.conf.has_per_listener_settings => &mut self.conf.global,
            Scope::Access | Scope::Listener => match position.current_listener()? {
                Some(index) => &mut self.conf.listeners[index].options,
                None => &mut self.default,
            },
            Scope::Bridge => {
                let index = position
                    .bridge
                    .ok_or_else(|| format!("{written} needs a connection line before it in this file"))?;
                &mut self.conf.bridges[index].options
            }
            Scope::Plugin => {
                let index =
                    position.plugin.ok_or_else(|| format!("{written} needs a plugin line before it in this file"))?;
                &mut self.conf.plugins[index].block.options
            }
        };
        section.push(line);
        Ok(())
    }

    fn add_structure(&mut self, line: Line, position: &mut Position) -> Result<(), String> {
        match line.name.as_str() {
            "listener" => {
                self.conf.listeners.push(parse_listener(&line)?);
                (position.listener, position.is_listener_ambiguous) = (Some(self.conf.listeners.len() - 1), false);
            }
            "port" | "bind_address" => {
                position.is_listener_ambiguous = position.listener.is_some();
                self.default.push(line);
            }
            "connection" => {
                line.take();
                position.bridge = Some(self.conf.bridges.len());
                self.conf.bridges.push(Block { head: line, options: Section::default() });
            }
            "include_dir" if position.is_included => {
                self.out.ignore(&line.place, "include_dir: Mosquitto follows it only in the main file");
            }
            "include_dir" => {
                self.directories.spend(1)?;
                for file in self.conf.included_files(&line, self.out) {
                    self.read_file(&file, Position { is_included: true, ..Position::default() });
                }
            }
            "per_listener_settings" => {
                let is_on = line.flag(self.out) == Some(true);
                if is_on && self.has_access_option && !self.conf.has_per_listener_settings {
                    return Err("per_listener_settings must come before all options about access".into());
                }
                if !is_on && self.conf.has_per_listener_settings {
                    return Err("per_listener_settings is true in an earlier line; remove one of the two".into());
                }
                self.conf.has_per_listener_settings = is_on;
            }
            _ => self.add_plugin_line(line, position)?,
        }
        if self.conf.listeners.len().max(self.conf.bridges.len()).max(self.conf.plugins.len()) > SECTIONS_MAX {
            return Err("the configuration has more than 1,000 listeners, bridges or plugins".into());
        }
        Ok(())
    }

    fn add_plugin_line(&mut self, mut line: Line, position: &mut Position) -> Result<(), String> {
        let current =
            position.current_listener().map(|it| it.map_or(PluginUser::DefaultListener, PluginUser::Listener));
        let users = match line.name.as_str() {
            "plugin_use" => {
                let index = *self.plugin_names.get(&line.value).ok_or("no earlier plugin_load has this name")?;
                self.plugin_users[index].push(current?);
                position.plugin = Some(index);
                return Ok(());
            }
            "plugin_load" => {
                let (name, path) = line.value.split_once([' ', '\t']).ok_or("plugin_load needs a name and a path")?;
                if self.plugin_names.contains_key(name) {
                    return Err("an earlier plugin_load has the same name".into());
                }
                self.plugin_names.insert(name.to_owned(), self.conf.plugins.len());
                line.value = path.trim_ascii().to_owned();
                Vec::new()
            }
            "plugin" if self.conf.has_per_listener_settings => vec![current?],
            _ => vec![PluginUser::All],
        };
        self.has_access_option |= line.name == "plugin";
        "plugin".clone_into(&mut line.name);
        position.plugin = Some(self.conf.plugins.len());
        let is_global = users == [PluginUser::All];
        self.plugin_users.push(users);
        self.conf.plugins.push(Plugin {
            block: Block { head: line, options: Section::default() },
            listeners: Vec::new(),
            is_global,
        });
        Ok(())
    }

    fn finish(mut self) -> Conf {
        let default = self.open_default_listener();
        let Parser { mut conf, out, plugin_users, .. } = self;
        // The new index of each listener that speaks MQTT.
        let mut indexes = Vec::new();
        let mut ports: HashMap<u16, usize> = HashMap::new();
        for mut listener in std::mem::take(&mut conf.listeners) {
            let is_http = listener.options.last("protocol").is_some_and(|line| line.word() == "http_api");
            indexes.push((!is_http).then_some(conf.listeners.len()));
            if is_http {
                out.ignore(
                    &listener.place,
                    "listener: the REST API and the dashboard replace the HTTP API of Mosquitto",
                );
                ignore_all(&listener.options, "its listener is not imported", out);
                continue;
            }
            let count = ports.entry(listener.port).or_default();
            *count += 1;
            let name = if listener.port == 0 { "socket".to_owned() } else { format!("port{}", listener.port) };
            listener.zone = if *count == 1 { name } else { format!("{name}_{count}") };
            conf.listeners.push(listener);
        }
        for (plugin, users) in conf.plugins.iter_mut().zip(plugin_users) {
            for user in users {
                match user {
                    PluginUser::All => plugin.listeners.extend(indexes.iter().flatten()),
                    PluginUser::DefaultListener => plugin.listeners.extend(default.and_then(|at| indexes[at])),
                    PluginUser::Listener(at) => plugin.listeners.extend(indexes[at]),
                }
            }
            plugin.listeners.sort_unstable();
            plugin.listeners.dedup();
        }
        conf
    }

    /// Adds the default listener if Mosquitto opens it, and returns its index.
    fn open_default_listener(&mut self) -> Option<usize> {
        let options = std::mem::take(&mut self.default);
        let (port, address) = (options.take("port"), options.take("bind_address"));
        let is_implicit = self.conf.listeners.is_empty() && port.is_none() && address.is_none();
        let cause = port.or(address).or_else(|| options.lines.iter().find(|line| opens_default_listener(line)));
        let mut plugins = self.conf.plugins.iter().zip(&self.plugin_users);
        let plugin = plugins.find(|(_, users)| users.contains(&PluginUser::DefaultListener));
        let cause = cause.or(plugin.map(|(plugin, _)| &plugin.block.head));
        if cause.is_none() && !is_implicit {
            ignore_all(&options, "it comes before the first listener line of its file", self.out);
            return None;
        }
        if let Some(line) = cause.filter(|_| !is_implicit && port.is_none() && address.is_none()) {
            let text = "comes before the first listener line of its file, and so opens port 1883 on all addresses, as in Mosquitto";
            self.out.note(&line.place, format!("{} {text}", line.name));
        }
        let number = port.map_or(Some(DEFAULT_PORT), |line| line.word().parse().ok().filter(|port| *port > 0));
        let place = cause.filter(|_| !is_implicit).map_or(&self.conf.place, |line| &line.place).clone();
        if number.is_none() {
            self.out.refuse(&place, "the port must be a number from 1 to 65535");
        }
        let address = if is_implicit { Some("127.0.0.1".to_owned()) } else { address.map(|line| line.value.clone()) };
        self.conf.listeners.push(Listener { place, zone: String::new(), port: number?, address, is_implicit, options });
        Some(self.conf.listeners.len() - 1)
    }
}

impl Position {
    fn current_listener(&self) -> Result<Option<usize>, String> {
        if self.is_listener_ambiguous {
            let text = "the line belongs to different listeners in Mosquitto 2.0 and 2.1; move port and bind_address before the first listener line";
            return Err(text.into());
        }
        Ok(self.listener)
    }
}

fn parse_listener(line: &Line) -> Result<Listener, String> {
    let port = line.word().parse().map_err(|_| "the port must be a number from 0 to 65535")?;
    let address = line.value.split_ascii_whitespace().nth(1).filter(|word| !word.starts_with('#')).map(str::to_owned);
    if port == 0 && address.is_none() {
        return Err("a listener with the port 0 needs the path of a Unix socket".into());
    }
    let place = line.place.clone();
    Ok(Listener { place, zone: String::new(), port, address, is_implicit: false, options: Section::default() })
}

/// Returns true if every version of Mosquitto opens the default listener beside the others because of this option of it.
fn opens_default_listener(line: &Line) -> bool {
    match line.name.as_str() {
        "bind_interface" | "cafile" | "capath" | "certfile" | "keyfile" | "ciphers" | "crlfile" | "mount_point"
        | "password_file" | "psk_file" | "psk_hint" | "socket_domain" | "tls_engine" => true,
        "require_certificate" | "use_identity_as_username" | "use_subject_as_username" | "use_username_as_clientid" => {
            matches!(line.word(), "true" | "1")
        }
        "max_connections" => !line.word().starts_with('-'),
        "max_qos" => line.word() != "2",
        "protocol" => line.word() != "mqtt",
        _ => false,
    }
}

fn ignore_all(section: &Section, reason: &str, out: &mut Conversion) {
    for line in &section.lines {
        out.ignore(&line.place, format!("{}: {reason}", line.name));
    }
}

/// Names an unknown option only if it looks like one, because the line may be a password or a key.
fn describe_unknown(name: &str, value: &str) -> String {
    let is_word = name.len() <= 40 && name.bytes().all(|byte| byte.is_ascii_lowercase() || b"_.".contains(&byte));
    let subject = if is_word && !value.is_empty() { name } else { "the line" };
    format!("{subject} is no option of Mosquitto 1.6 to 2.1")
}
