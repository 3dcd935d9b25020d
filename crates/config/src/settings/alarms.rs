//! Alarms, and the monitoring of the host.

use std::time::Duration;

use crate::reader::{Reader, Setting, duration, list, number};
use crate::table::{NO_ERLANG, Row, rows, settings};
use crate::value::{self, check_between};
use crate::values::Values;

settings! {
    /// `os_mon.*`: limits at which the host causes an alarm. Watermarks are percentages.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct HostAlarms(reader) @ AtOnce {
        /// Interval at which the use of the processors is checked.
        cpu_check_interval: Duration = read_check_interval, ["os_mon.cpu_check_interval": Seconds = "60s"];
        /// Use of the processors at which the alarm `high_cpu_usage` begins.
        cpu_high_watermark: u8 = percent, ["os_mon.cpu_high_watermark": Percent = "80%"];
        /// Use of the processors at which the alarm `high_cpu_usage` ends.
        cpu_low_watermark: u8 = percent, ["os_mon.cpu_low_watermark": Percent = "60%"];
        /// Interval at which the memory of the host, or of the container if it has a limit, is checked.
        mem_check_interval: Duration = read_check_interval, ["os_mon.mem_check_interval": Seconds = "60s"];
        /// Use of this memory above which the alarm `high_system_memory_usage` is active.
        sysmem_high_watermark: u8 = percent, ["os_mon.sysmem_high_watermark": Percent = "70%"];
    }

    /// `alarm.*`: reports of alarms, and the history.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Alarms(reader) @ AtOnce {
        /// Reports of the beginning and the end of an alarm: `log`, `publish` (under `$SYS/brokers/NODE/alarms/`) or both.
        actions: AlarmActions = read_alarm_actions, ["alarm.actions": Text = "log,publish"];
        /// Maximum number of past alarms that a node keeps.
        size_limit: usize = number, ["alarm.size_limit": Integer = "1000" where check_between::<0, 100_000>];
        /// Time for which past alarms are kept.
        validity_period: Duration = duration, ["alarm.validity_period": Seconds = "24h"];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [HostAlarms::rows(), Alarms::rows(), IGNORED.to_vec()].concat()
}

impl Default for Alarms {
    /// Returns the shipped settings.
    fn default() -> Self {
        Self::read(&Reader::from_values(Values::shipped()))
    }
}

/// `alarm.actions`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AlarmActions {
    /// True if alarms are logged.
    pub log: bool,
    /// True if alarms are published under `$SYS`.
    pub publish: bool,
}

fn read_alarm_actions(setting: &Setting) -> AlarmActions {
    let actions = list(setting);
    if let Some(unknown) = actions.iter().find(|action| !["log", "publish"].contains(&action.as_str())) {
        setting.report_invalid(&format!("{unknown} is none of log and publish"));
    }
    let has = |word: &str| actions.iter().any(|action| action == word);
    AlarmActions { log: has("log"), publish: has("publish") }
}

/// Reads a check interval. It is at least one second, even if the setting is shorter.
fn read_check_interval(setting: &Setting) -> Duration {
    duration(setting).max(Duration::from_secs(1))
}

fn percent(setting: &Setting) -> u8 {
    setting.parse(value::percent).unwrap_or_default()
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "sysmon.long_gc": IntegerOrDuration = "0" => NoEffect(NO_ERLANG);
    "sysmon.long_schedule": IntegerOrDuration = "240" => NoEffect(NO_ERLANG);
    "sysmon.large_heap": ByteSize = "8MB" => NoEffect(NO_ERLANG);
    "sysmon.busy_port": Boolean = "false" => NoEffect(NO_ERLANG);
    "sysmon.busy_dist_port": Boolean = "true" => NoEffect(NO_ERLANG);
    "os_mon.memsup_improved_system_memory_data": Boolean = "true" => NoEffect("memory that the system can free always counts as available");
    "os_mon.procmem_high_watermark": Percent = "5%" => NoEffect("node.max_memory limits the memory, with the alarm high_memory_usage");
    "vm_mon.check_interval": Seconds = "30s" => NoEffect(NO_ERLANG);
    "vm_mon.process_high_watermark": Percent = "80%" => NoEffect(NO_ERLANG);
    "vm_mon.process_low_watermark": Percent = "60%" => NoEffect(NO_ERLANG);
};
