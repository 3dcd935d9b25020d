//! The files that decide about access, and the listeners that use each of them.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use mqtt::Epoch;

use super::password_file::{self, Users};
use super::rule::Acl;
use super::{acl_file, dynamic_security};
use crate::conf::{Conf, Line, Plugin};
use crate::conversion::{Conversion, Place};
use crate::version::Version;

/// The plugins that come with Mosquitto: the name of the library, and the option that names its file.
const PLUGINS: [(&str, &str, Format); 3] = [
    ("mosquitto_dynamic_security", "plugin_opt_config_file", Format::DynamicSecurity),
    ("mosquitto_password_file", "plugin_opt_password_file", Format::Passwords),
    ("mosquitto_acl_file", "plugin_opt_acl_file", Format::Acl(Version::Since2_1)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Passwords,
    Acl(Version),
    DynamicSecurity,
}

pub(super) struct Providers {
    /// Each file once.
    pub all: Vec<Provider>,
    /// The choice of each listener, in their order.
    pub of_listeners: Vec<Choice>,
}

pub(super) struct Provider {
    pub file: Place,
    format: Format,
    pub users: Option<Users>,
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
                uses.extend(plugin.listeners.iter().map(|listener| (*listener, line, format)));
            }
        }
        for (index, listener) in conf.listeners.iter().enumerate() {
            for (name, format) in [("password_file", Format::Passwords), ("acl_file", Format::Acl(conf.version))] {
                uses.extend(conf.access_options(listener).take(name).map(|line| (index, line, format)));
            }
        }
        let mut providers = Providers { all: Vec::new(), of_listeners: vec![Choice::default(); conf.listeners.len()] };
        let mut refused = Vec::new();
        for (listener, line, format) in uses {
            if refused.contains(&&line.place) {
                continue;
            }
            let index = providers.load(conf, line, format, now, out);
            if index.and_then(|index| providers.assign(listener, index, line, out)).is_none() {
                refused.push(&line.place);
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
        let (users, acl) = match format {
            Format::Passwords => (Some(password_file::read(&file, &bytes, now, out)), None),
            Format::Acl(version) => (None, Some(acl_file::read(&file, &bytes, version, out))),
            Format::DynamicSecurity => {
                let (users, acl) = dynamic_security::read(&file, &bytes, conf.version, now, out);
                (Some(users), Some(acl))
            }
        };
        self.all.push(Provider { file, format, users, acl });
        Some(self.all.len() - 1)
    }

    /// Refuses a second provider of the same kind, as the verdict would depend on the order and the version of the plugins.
    fn assign(&mut self, listener: usize, index: usize, line: &Line, out: &mut Conversion) -> Option<()> {
        let (provider, choice) = (&self.all[index], &mut self.of_listeners[listener]);
        let slots = [
            (provider.users.is_some(), &mut choice.users, "passwords"),
            (provider.acl.is_some(), &mut choice.acl, "ACL"),
        ];
        for (_, slot, kind) in slots.into_iter().filter(|(is_provided, ..)| *is_provided) {
            if let Some(other) = slot.replace(index).filter(|other| *other != index) {
                let other = &self.all[other].file;
                out.refuse(&line.place, format!("a listener also takes its {kind} from {other}: keep one of the two"));
                return None;
            }
        }
        Some(())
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
