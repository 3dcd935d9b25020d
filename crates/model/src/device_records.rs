//! The topics of the records of devices, to which only the nodes publish (decisions/rules.md#last-seen-devices-and-replays).

use mqtt::tenant;

use crate::delayed;

/// The client id follows as one level.
pub const PREFIX: &str = "$SYS/devices/";

/// True if a message to this topic would become a record, also inside a tenant or after a delay.
pub fn is_record_topic(mut topic: &str) -> bool {
    while let Some(rest) = tenant::split(topic).map(|(_, rest)| rest).or_else(|| delayed::target_topic(topic)) {
        topic = rest;
    }
    topic.starts_with(PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_prefix_hides_the_topic_of_a_record() {
        for prefix in ["", "$tenants/a/", "$delayed/5/", "$tenants/a/$delayed/5/", "$delayed/5/$tenants/a/$delayed/1/"]
        {
            assert!(is_record_topic(&format!("{prefix}$SYS/devices/x")), "{prefix}");
            assert!(!is_record_topic(&format!("{prefix}own/$SYS/devices/x")), "{prefix}");
        }
    }
}
