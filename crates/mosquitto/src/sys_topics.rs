//! The topics under `$SYS/broker/`, which Mosquitto publishes unless `sys_interval` is 0.

use crate::conf::Conf;
use crate::conversion::Conversion;

const KEY: &str = "broker.sys_summary_interval";

pub(crate) fn convert(conf: &Conf, out: &mut Conversion) {
    let Some(line) = conf.global.take("sys_interval") else { return out.set(KEY, "10s", None) };
    match line.number(out) {
        Some(seconds @ 1..=65_535) => out.set(KEY, format!("{seconds}s"), Some(&line.place)),
        Some(0) | None => {}
        Some(_) => out.refuse(&line.place, "sys_interval must be between 0 and 65535"),
    }
}

#[cfg(test)]
mod tests {
    use super::KEY;
    use crate::conf::testing::{convert_conf, setting, texts};

    #[test]
    fn the_interval_is_taken_with_its_default() {
        for (line, interval) in [("", Some("10s")), ("sys_interval 60\n", Some("60s")), ("sys_interval 0\n", None)] {
            assert_eq!(setting(&convert_conf(&format!("listener 1883\n{line}")), KEY), interval);
        }
        assert!(texts(&convert_conf("sys_interval 65536\n").faults).contains(":1: sys_interval must be"));
    }
}
