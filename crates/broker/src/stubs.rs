//! The methods of [`crate::Effects`] for drivers that lack a feature: tests, the simulation and the instruction counts.

/// Implements the named methods as those of a node that admits everything and has no observers. A real node must not use it.
#[macro_export]
macro_rules! stubs {
    (has_complete_acl) => {
        fn has_complete_acl(&self) -> bool { true }
    };
    (is_banned) => {
        fn is_banned(&self, _: $crate::Profile<'_>) -> bool { false }
    };
    (is_publisher_banned) => {
        fn is_publisher_banned(&self, _: &mqtt::MessageRef<'_>) -> bool { false }
    };
    (is_tenant_deleted_since) => {
        fn is_tenant_deleted_since(&self, _: &str, _: u64) -> bool { false }
    };
    (ask_about_will) => {
        fn ask_about_will(&mut self, _: $crate::access::WillQuery, _: $crate::Profile<'_>, _: Vec<($crate::access::Operation, String)>) {}
    };
    (login_condition) => {
        fn login_condition(&self, _: $crate::ConnId) -> $crate::LoginCondition { $crate::LoginCondition::None }
    };
    (count_login) => {
        fn count_login(&mut self, _: $crate::ConnId, _: u32, _: $crate::SessionChange) {}
    };
    (limited_zone) => {
        fn limited_zone(&mut self, _: &str, zone: std::sync::Arc<$crate::Zone>) -> std::sync::Arc<$crate::Zone> { zone }
    };
    (admit_subscription) => {
        fn admit_subscription(&mut self, _: &str, _: impl FnOnce() -> bool) -> bool { true }
    };
    (log_resume) => {
        fn log_idle_subscription(&mut self, _: &str, _: &str, _: &str) {}
        fn log_resume(&mut self, _: &str, _: Option<&str>, _: &'static str) {}
    };
    (report_cut_off) => {
        fn report_cut_off(&mut self, _: &str, _: $crate::access::Operation, _: &str) {}
    };
    (log_dropped_will) => {
        fn log_dropped_will(&mut self, _: &mqtt::MessageRef<'_>, _: $crate::access::WillDropCause) {}
    };
    (accepts_client_messages) => {
        fn accepts_client_messages(&self) -> bool { true }
    };
    (hold_until_routed) => {
        fn hold_until_routed(&mut self, _: $crate::ConnId) {}
    };
    (try_consume_quota) => {
        fn try_consume_quota(&mut self, _: $crate::ConnId) -> bool { true }
    };
    (announce_owner) => {
        fn announce_owner(&mut self, _: &std::sync::Arc<str>, _: &[u8]) {}
    };
    (rewrite) => {
        fn rewrite(&self, _: $crate::Rewritable<'_>, _: $crate::ClientNames<'_>) -> $crate::Rewritten { Ok(None) }
    };
    (auto_subscriptions) => {
        fn auto_subscriptions(&self, _: $crate::Profile<'_>) -> Vec<(String, mqtt::packet::SubscriptionOptions)> { Vec::new() }
    };
    (is_server_made_filter) => {
        fn is_server_made_filter(&self, _: &str, _: $crate::ClientNames<'_>) -> bool { false }
    };
    (feature_message) => {
        fn feature_message(&mut self, _: u64, _: &mqtt::MessageRef<'_>) {}
    };
    (next_follow_up) => {
        fn next_follow_up(&mut self, _: Option<$crate::ConnId>) -> Option<mqtt::Message> { None }
    };
    (drain_records) => {
        fn drain_records(&mut self, _: impl FnMut(&mut $crate::replica::Records)) {}
    };
    (pass_ticket_to_observers) => {
        fn pass_ticket_to_observers(&mut self, _: $crate::Ticket) {}
    };
    (review) => {
        fn review(&mut self, _: $crate::Profile<'_>, _: &mqtt::MessageRef<'_>, _: impl FnOnce() -> $crate::PostponedMessage) -> bool { false }
    };
    (review_skipped) => {
        fn review_skipped(&mut self, _: Option<$crate::Profile<'_>>, _: &mqtt::MessageRef<'_>) {}
    };
    (pause) => {
        fn pause(&mut self, _: $crate::ConnId) {}
    };
    (hold_back_input) => {
        fn hold_back_input(&mut self, _: $crate::ConnId, _: $crate::AllowedPackets) {}
    };
    (resume) => {
        fn resume(&mut self, _: $crate::ConnId) {}
    };
    (is_being_read) => {
        fn is_being_read(&self, _: $crate::ConnId, _: mqtt::Now) -> bool { true }
    };
    (report_dropped_for_peer) => {
        fn report_dropped_for_peer(&mut self, _: $crate::routing::routes::Destination, _: $crate::DropReason, _: u64) {}
    };
    (holders_changed) => {
        fn holders_changed(&mut self, _: $crate::sessions::handoff::holders::HolderChange) {}
    };
    (claim_client_id) => {
        fn claim_client_id(&mut self, _: &std::sync::Arc<str>, _: Option<$crate::Stamp>) {}
    };
    (release_exclusive) => {
        fn release_exclusive(&mut self, _: &str, _: $crate::Ticket) {}
    };
    (store_delayed) => {
        fn store_delayed(&mut self, _: &mqtt::MessageRef<'_>, _: mqtt::Epoch, _: $crate::Stamp, _: $crate::Ticket) -> bool { false }
    };
    ($first:ident, $($name:ident),+ $(,)?) => {
        $crate::stubs!($first);
        $($crate::stubs!($name);)+
    };
}
