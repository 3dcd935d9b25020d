//! The files that decide about access, and the listeners that use each of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use auth::User;
use mqtt::Epoch;

use super::dynamic_security::{NoLogin, WithoutLogin};
use super::password_file::{self, Users};
use super::rule::Acl;
use super::{acl_file, dynamic_security};
use crate::budget::Budget;
use crate::conf::{Conf, Line, Plugin};
use crate::conversion::{Conversion, Place};
use crate::version::Version;

/// The plugins that come with Mosquitto: the name of the library, and the option that names its file.
const PLUGINS: [(&str, &str, Format); 3] = [
    ("mosquitto_dynamic_security", "plugin_opt_config_file", Format::DynamicSecurity(None)),
    ("mosquitto_password_file", "plugin_opt_password_file", Format::Passwords),
    ("mosquitto_acl_file", "plugin_opt_acl_file", Format::Acl(Version::Since2_1)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Passwords,
    Acl(Version),
    /// With the provider of the ACL file that decides what the plugin leaves open.
    DynamicSecurity(Option<usize>),
    /// The users of two other providers, in the order in which Mosquitto asks them.
    Combined(usize, usize),
}

pub(super) struct Providers {
    /// Each file once.
    pub all: Vec<Provider>,
    /// The choice of each listener, in their order.
    pub of_listeners: Vec<Choice>,
    rule_budget: Budget,
}

pub(super) struct Provider {
    pub file: Place,
    format: Format,
    pub users: Option<Users>,
    without_login: WithoutLogin,
    pub acl: Option<Acl>,
}

/// The indexes of a listener's providers.
#[derive(Clone, Copy, Default)]
pub(super) struct Choice {
    pub users: Option<usize>,
    pub acl: Option<usize>,
}

impl Providers {
    pub fn read(conf: &Conf, now: Epoch, out: &mut Conversion) -> Providers {
        let mut uses = Vec::new();
        for plugin in conf.plugins.iter().filter(|plugin| !crate::database::is_persistence_plugin(plugin)) {
            if let Some((line, format)) = file_of_plugin(plugin, out) {
                uses.extend(plugin.listeners.iter().map(|listener| (plugin.is_global, *listener, line, format)));
            }
        }
        for (index, listener) in conf.listeners.iter().enumerate() {
            for (name, format) in [("password_file", Format::Passwords), ("acl_file", Format::Acl(conf.version))] {
                uses.extend(
                    conf.access_options(listener)
                        .take(name)
                        .map(|line| (!conf.has_per_listener_settings, index, line, format)),
                );
            }
        }
        // Mosquitto asks the sources of the whole broker before those of a listener, and plugins before files.
        uses.sort_by_key(|(is_global, ..)| !is_global);
        let of_listeners = vec![Choice::default(); conf.listeners.len()];
        let mut providers = Providers { all: Vec::new(), of_listeners, rule_budget: dynamic_security::rule_budget() };
        // The provider of each line, or `None` once the line is refused.
        let mut loaded = BTreeMap::new();
        let acl_files = uses.iter().enumerate().filter(|(_, (.., format))| matches!(format, Format::Acl(_)));
        let acl_files: BTreeMap<_, _> =
            acl_files.map(|(at, &(_, listener, line, format))| (listener, (at, line, format))).collect();
        for (at, (_, listener, line, mut format)) in uses.into_iter().enumerate() {
            let mut fallback = None;
            if format == Format::DynamicSecurity(None)
                && let Some(&(_, line, acl)) = acl_files.get(&listener).filter(|(later, ..)| *later > at)
            {
                fallback =
                    *loaded.entry((&line.place, None)).or_insert_with(|| providers.load(conf, line, acl, now, out));
                format = Format::DynamicSecurity(fallback);
            }
            let index =
                loaded.entry((&line.place, fallback)).or_insert_with(|| providers.load(conf, line, format, now, out));
            if let Some(Err(cause)) = index.map(|index| providers.assign(conf, listener, index, out)) {
                out.refuse(&line.place, cause);
                *index = None;
            }
        }
        providers
    }

    /// Returns the index of the largest file of users. They become the default group.
    pub fn main_users(&self) -> Option<usize> {
        let used = self.of_listeners.iter().filter_map(|choice| choice.users);
        used.max_by_key(|index| (self.all[*index].users.as_ref().map(Users::len), Reverse(*index)))
    }

    /// Returns the index of the file that a line names, and reads the file if it is new.
    fn load(&mut self, conf: &Conf, line: &Line, format: Format, now: Epoch, out: &mut Conversion) -> Option<usize> {
        let path: PathBuf = conf.path(line);
        if let Some(index) = self.all.iter().position(|known| known.file.file == path && known.format == format) {
            return Some(index);
        }
        let (_, bytes) = conf.read_file(line, out)?;
        let file = Place { file: path, line: None };
        let text = crate::conf::decode(&file, &bytes, out)?;
        let mut without_login = WithoutLogin::new();
        let (users, acl) = match format {
            // Mosquitto follows no byte-order mark, and a line by which it has admitted nobody must admit nobody here.
            Format::Passwords => (Some(password_file::read(&file, &bytes, now, out)), None),
            Format::Acl(version) => (None, Some(acl_file::read(&file, &text, version, out))),
            Format::DynamicSecurity(fallback) => {
                let fallback = fallback.and_then(|index| self.all[index].acl.as_ref());
                let ((users, others), acl) =
                    dynamic_security::read(&file, &text, fallback, conf.version, now, &self.rule_budget, out);
                without_login = others;
                (Some(users), Some(acl))
            }
            Format::Combined(..) => unreachable!("no line names two files"),
        };
        self.all.push(Provider { file, format, users, without_login, acl });
        Some(self.all.len() - 1)
    }

    /// Refuses a second provider of the same kind, except for a password file beside dynamic security, and an ACL file behind it.
    fn assign(&mut self, conf: &Conf, listener: usize, index: usize, out: &mut Conversion) -> Result<(), String> {
        let Choice { users, acl } = self.of_listeners[listener];
        if self.all[index].users.is_some() {
            let first = users.filter(|first| *first != index);
            let both = first.map(|first| self.combine(conf, first, index, out)).transpose()?;
            self.of_listeners[listener].users = both.or(Some(index));
        }
        let is_fallback = acl.is_some_and(|first| self.all[first].format == Format::DynamicSecurity(Some(index)));
        if self.all[index].acl.is_some() && !is_fallback {
            if let Some(other) = acl.filter(|other| *other != index) {
                return Err(self.all[other].conflict("ACL"));
            }
            self.of_listeners[listener].acl = Some(index);
        }
        Ok(())
    }

    /// Returns a provider with the users of a password file and of dynamic security. The first that knows a name decides.
    fn combine(&mut self, conf: &Conf, first: usize, second: usize, out: &mut Conversion) -> Result<usize, String> {
        let format = Format::Combined(first, second);
        if let Some(index) = self.all.iter().position(|known| known.format == format) {
            return Ok(index);
        }
        let (first, second) = (&self.all[first], &self.all[second]);
        let (passwords, dynamic) = match (first.format, second.format) {
            (Format::Passwords, Format::DynamicSecurity(_)) => (first, second),
            (Format::DynamicSecurity(_), Format::Passwords) => (second, first),
            _ => return Err(first.conflict("passwords")),
        };
        let (mut users, mut overridden) = (first.users.clone().unwrap_or_default(), 0);
        for (name, user) in second.users.iter().flatten() {
            match first.without_login.get(name) {
                Some(NoLogin::NoPassword { client_id }) => {
                    users.insert(name.clone(), User { client_id: client_id.clone(), ..user.clone() });
                }
                None if !users.contains_key(name) => drop(users.insert(name.clone(), user.clone())),
                Some(NoLogin::Disabled) | None => overridden += 1,
            }
        }
        conf.file_entries.spend(users.len() + overridden)?;
        conf.file_bytes.spend(users.keys().map(String::len).sum())?;
        if overridden > 0 {
            out.note(
                &second.file,
                format!("users about whom {} decides first, as in Mosquitto: {overridden}", first.file),
            );
        }
        if dynamic.format == Format::DynamicSecurity(None) {
            out.note(
                &passwords.file,
                format!("a user that is not also in {} gets no topics, as in Mosquitto", dynamic.file),
            );
        }
        let file = passwords.file.clone();
        self.all.push(Provider { file, format, users: Some(users), without_login: WithoutLogin::new(), acl: None });
        Ok(self.all.len() - 1)
    }
}

impl Provider {
    fn conflict(&self, kind: &str) -> String {
        format!("a listener also takes its {kind} from {}: keep one of the two", self.file)
    }
}

fn file_of_plugin<'a>(plugin: &'a Plugin, out: &mut Conversion) -> Option<(&'a Line, Format)> {
    let (head, options) = (&plugin.block.head, &plugin.block.options);
    head.take();
    let library = Path::new(&head.value).file_name().and_then(|name| name.to_str()?.split('.').next());
    let Some((_, option, format)) = PLUGINS.into_iter().find(|(name, ..)| library == Some(name)) else {
        options.lines.iter().for_each(Line::take);
        let text = format!(
            "the plugin {} cannot be converted, and may decide about access. Remove its lines, import, and set up a source of \
             authentication or a hook server before the first start",
            head.value
        );
        out.refuse(&head.place, text);
        return None;
    };
    // Mosquitto applies the first option only to plugins of older versions, and the second only while it has no file.
    for line in ["auth_plugin_deny_special_chars", "plugin_opt_password_init_file"].map(|name| options.take(name)) {
        line.into_iter()
            .for_each(|line| out.ignore(&line.place, format!("{} has no effect on this plugin", line.name)));
    }
    let line = options.take(option);
    match line {
        None => out.refuse(&head.place, format!("the plugin has no {option}")),
        Some(_) if plugin.listeners.is_empty() => out.ignore(&head.place, "no listener uses this plugin"),
        Some(_) => {}
    }
    Some((line?, format))
}
