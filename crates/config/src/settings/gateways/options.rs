//! The settings of each protocol. Addresses, zones and TLS are in `listeners.rs`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use crate::reader::{
    Reader, Setting, choice_converter, duration, flag, list, number, optional, path, positive_number, secret, size,
    string,
};
use crate::table::settings;
use crate::value::Secret;
use crate::values::Values;

settings! {
    /// `mqtt.sn.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Sn(reader) @ AtOnce {
        /// Interval at which the gateway broadcasts ADVERTISE.
        advertise_duration: Duration = duration, ["mqtt.sn.advertise_duration": Duration = "15m"];
        /// Id of the gateway in ADVERTISE and GWINFO, from 0 to 255.
        gateway_id: u8 = number, ["mqtt.sn.gateway_id": Integer = "1"];
        /// User name with which all devices log in. MQTT-SN has none of its own.
        username: Option<String> = optional(string), ["mqtt.sn.username": Text];
        /// Password with which all devices log in.
        password: Option<Secret> = optional(secret), ["mqtt.sn.password": Text];
        /// Maximum time until a device has completed its CONNECT.
        idle_timeout: Duration = duration, ["mqtt.sn.idle_timeout": Duration = "30s"];
        /// Accepts messages with QoS -1, which need no CONNECT.
        enable_qos3: bool = flag, ["mqtt.sn.enable_qos3": Flag];
        /// Topic of a predefined topic id, from 1 to 65534. The id 0 is reserved.
        predefined: BTreeMap<u16, String> = read_predefined_topics, ["mqtt.sn.predefined.topic.$id": Text];
        /// Sends REGISTER for the subscribed topics when a device resumes its session.
        subs_resume: bool = flag, ["mqtt.sn.subs_resume": Boolean = "false"];
        /// Limits the bytes for addresses that have not shown that they receive them. Switch it off only in a network without forged
        /// addresses, for devices that answer neither REGISTER nor QoS 1.
        verify_address: bool = flag, ["mqtt.sn.verify_address": Flag = "on"];
    }

    /// `stomp.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Stomp(reader) @ AtOnce {
        /// Passcode of `stomp.default_user.login`. Without this line there is no such user.
        passcode: Secret = secret, ["stomp.default_user.passcode": Text];
        /// Login of a user that needs no entry among the built-in users or in a back end. With `none` there is no such user.
        login: Option<String> = |it| Some(string(it)).filter(|login| login != "none" && !passcode.reveal().is_empty()),
            ["stomp.default_user.login": Text = "guest"];
        /// `true` accepts clients without a login, and `false` refuses them. Without this line `allow_anonymous` of the zone decides.
        allow_anonymous: Option<bool> = read_own_policy, ["stomp.allow_anonymous": Atom];
        /// Maximum number of headers in a frame.
        max_headers: usize = positive_number, ["stomp.frame.max_headers": Integer = "10"];
        /// Maximum length of a header, in bytes.
        max_header_length: usize = positive_number, ["stomp.frame.max_header_length": Integer = "1024"];
        /// Maximum length of a body, in bytes.
        max_body_length: usize = positive_number, ["stomp.frame.max_body_length": Integer = "8192"];
        /// QoS of the messages that its clients publish. With 0 a message can be lost although the gateway has confirmed it.
        publish_qos: u8 = choice_converter([0, 1]), ["stomp.publish_qos": OneOf["0", "1"] = "1"];
    }

    /// `coap.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Coap(reader) @ AtOnce {
        /// QoS of the messages that its clients publish. With 0 a message can be lost although the gateway has confirmed it.
        publish_qos: u8 = choice_converter([0, 1]), ["coap.publish_qos": OneOf["0", "1"] = "1"];
    }

    /// `lwm2m.*`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Lwm2m(reader) @ AtOnce {
        /// Shortest lifetime that a device may register with.
        lifetime_min: Duration = duration, ["lwm2m.lifetime_min": Seconds = "1s"];
        /// Longest lifetime that a device may register with.
        lifetime_max: Duration = |it| read_lifetime_max(it, lifetime_min), ["lwm2m.lifetime_max": Seconds = "86400s"];
        /// Seconds after its last contact in which a device in queue mode gets commands at once.
        qmode_time_window: Duration = |it| Duration::from_secs(number::<u32>(it).into()), ["lwm2m.qmode_time_window": Integer = "0"];
        /// Objects that the gateway observes after a registration: `off`, `on` for all, or paths such as `/3/0,/3303/0`.
        auto_observe: AutoObserve = auto_observe, ["lwm2m.auto_observe": Text = "off"];
        /// Prefix of the five topics of a device; `%e` stands for its endpoint name, `%a` for its IP address. The default
        /// precedes only topics without `%e`.
        mountpoint: String = |it| it.written.map(|_| topic_name(it)).unwrap_or_default(), ["lwm2m.mountpoint": Text = "lwm2m/%e/"];
        /// Topic filter of the commands for a device.
        command: String = |it| below_default_mountpoint(reader, topic_filter(it)), ["lwm2m.topics.command": Text = "dn/#"];
        /// Topic of the answers to commands.
        response: String = |it| below_default_mountpoint(reader, topic_name(it)), ["lwm2m.topics.response": Text = "up/resp"];
        /// Topic of notifications.
        notify: String = |it| below_default_mountpoint(reader, topic_name(it)), ["lwm2m.topics.notify": Text = "up/notify"];
        /// Topic of registrations.
        register: String = |it| below_default_mountpoint(reader, topic_name(it)), ["lwm2m.topics.register": Text = "up/resp"];
        /// Topic of the updates of a registration.
        update: String = |it| below_default_mountpoint(reader, topic_name(it)), ["lwm2m.topics.update": Text = "up/resp"];
        /// Updates that are published: those with a list of objects, or all.
        update_msg_publish_condition: UpdateCondition = choice_converter([UpdateCondition::ContainsObjectList, UpdateCondition::Always]),
            ["lwm2m.update_msg_publish_condition": OneOf["contains_object_list", "always"] = "contains_object_list"];
        /// Directory of OMA object definitions, which give resources their types. The objects 0 to 7 are built in.
        xml_dir: PathBuf = path, ["lwm2m.xml_dir": File = "etc/lwm2m_xml"];
        /// QoS of the messages that its clients publish. With 0 a message can be lost although the gateway has confirmed it.
        publish_qos: u8 = choice_converter([0, 1]), ["lwm2m.publish_qos": OneOf["0", "1"] = "1"];
        /// Compares the endpoint name of a device with its PSK identity or the common name of its certificate. `on` refuses a
        /// mismatch, and `warn` raises an alarm. `auto` means `on`.
        check_identity: IdentityCheck = choice_converter([IdentityCheck::On, IdentityCheck::Warn, IdentityCheck::Off, IdentityCheck::On]),
            ["lwm2m.check_identity": OneOf["on", "warn", "off", "auto"] = "on"];
        /// Memory on each node for the stored registrations of the whole cluster. Further registrations end with their gateway.
        /// 0 stores none.
        max_stored_bytes: usize = size, ["lwm2m.max_stored_bytes": ByteSize = "512MB"];
    }
}

macro_rules! default_as_distributed {
    ($($name:ident)*) => {$(
        impl Default for $name {
            /// Returns settings for tests: those of the file of EMQ X 4.4, with its example logins and topics.
            fn default() -> Self {
                Self::read(&Reader::from_values(Values::distributed()))
            }
        }
    )*};
}
default_as_distributed!(Sn Stomp Coap Lwm2m);

/// The objects that the LwM2M gateway observes without a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AutoObserve {
    Off,
    /// All objects that a device registers.
    On,
    /// The registered objects with one of these paths.
    Paths(Vec<String>),
}

/// The reaction to an endpoint name that differs from the name in the DTLS credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdentityCheck {
    On,
    Warn,
    Off,
}

/// The updates of an LwM2M registration that are published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateCondition {
    ContainsObjectList,
    Always,
}

impl Stomp {
    /// Returns true if the default user is that of EMQ X, which everybody knows.
    pub fn has_guest(&self) -> bool {
        self.login.as_deref() == Some("guest") && self.passcode.reveal() == "guest"
    }

    /// Returns whether the gateway itself admits a client; `None` if the node's sources decide.
    pub fn own_verdict(&self, username: Option<&str>, has_right_passcode: bool) -> Option<bool> {
        match username {
            None => self.allow_anonymous,
            Some(_) => (username == self.login.as_deref()).then_some(has_right_passcode),
        }
    }
}

/// Files of earlier releases have `auto`, which means the same as no line.
fn read_own_policy(setting: &Setting) -> Option<bool> {
    let word = setting.text().filter(|word| *word != "auto")?;
    setting.require(["true", "false"].contains(&word), "must be true or false");
    Some(word == "true")
}

fn read_predefined_topics(setting: &Setting) -> BTreeMap<u16, String> {
    let mut topics = BTreeMap::new();
    for (id, line) in setting.instances() {
        match id.parse() {
            Ok(0) => {}
            Ok(u16::MAX) | Err(_) => line.report_invalid("must end with a topic id from 1 to 65534"),
            Ok(id) => _ = topics.insert(id, string(&line)),
        }
    }
    topics
}

fn read_lifetime_max(setting: &Setting, shortest: Duration) -> Duration {
    let longest = duration(setting);
    setting.require(longest >= shortest, "must not be less than lwm2m.lifetime_min");
    longest
}

fn auto_observe(setting: &Setting) -> AutoObserve {
    match setting.text() {
        None | Some("off" | "false") => AutoObserve::Off,
        Some("on" | "true") => AutoObserve::On,
        Some(_) => AutoObserve::Paths(list(setting)),
    }
}

/// Gives each device a topic of its own if no line sets a mount point.
fn below_default_mountpoint(reader: &Reader, topic: String) -> String {
    if topic.contains("%e") || reader.values.text("lwm2m.mountpoint").is_some() {
        topic
    } else {
        format!("lwm2m/%e/{topic}")
    }
}

fn topic_name(setting: &Setting) -> String {
    let topic = string(setting);
    setting.require(!topic.contains(['+', '#']), "must not contain the wildcards + and #");
    topic
}

fn topic_filter(setting: &Setting) -> String {
    let filter = string(setting);
    let is_valid = |(from_end, level): (usize, &str)| {
        level == "+" || (level == "#" && from_end == 0) || !level.contains(['+', '#'])
    };
    setting
        .require(filter.rsplit('/').enumerate().all(is_valid), "+ must be a whole level, and # the whole last level");
    filter
}
