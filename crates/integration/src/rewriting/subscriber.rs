//! Subscriptions that the server makes for each client that connects.

use broker::{ClientNames, Event, EventKind, Profile, Selector, SelectorScope};
use config::ServerSubscription;
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, QoS};
use node::Observer;

use super::{ModuleObserver, could_widen_filter};

/// The observer that adds the configured subscriptions to each client that connects.
#[derive(Clone)]
pub struct AutoSubscriber(Vec<SubscriptionTemplate>);

impl ModuleObserver for AutoSubscriber {
    const NAME: &str = "emqx_mod_subscription";

    fn new(settings: &config::Rewriting) -> Result<Self, String> {
        settings.subscriptions.iter().map(SubscriptionTemplate::new).collect::<Result<_, _>>().map(AutoSubscriber)
    }
}

impl Observer for AutoSubscriber {
    fn selector(&self) -> Selector {
        Selector::new(self.0.first().map(|_| EventKind::Subscribing).as_slice(), SelectorScope::All)
    }

    fn on_event(&mut self, _: &Event<'_>, _: Epoch) {}

    fn auto_subscriptions(&self, client: Profile<'_>) -> Vec<(String, SubscriptionOptions)> {
        let each = |template: &SubscriptionTemplate| {
            let Some(filter) = template.render_filter(client.into()) else {
                let (client, filter) = (client.id(), &template.text);
                tracing::info!(client, filter, "a subscription is left out: a name is missing or is no topic level");
                return None;
            };
            let only_qos = SubscriptionOptions { qos: template.options.qos, ..Default::default() };
            Some((filter, if client.version().is_v5() { template.options } else { only_qos }))
        };
        self.0.iter().filter_map(each).collect()
    }

    fn may_have_subscribed(&self, filter: &str, to: ClientNames<'_>) -> bool {
        let mut own = self.0.iter().filter_map(|template| template.render_filter(to));
        own.any(|text| ParsedFilter::parse(&text, None).is_some_and(|parsed| parsed.filter() == filter))
    }
}

#[derive(Clone)]
struct SubscriptionTemplate {
    text: String,
    /// The number of levels in `$share/GROUP/` or `$queue/`.
    prefix_levels: usize,
    options: SubscriptionOptions,
}

impl SubscriptionTemplate {
    fn new(settings: &ServerSubscription) -> Result<SubscriptionTemplate, String> {
        fn value_at_index<T: Copy>(number: i64, values: &[T]) -> Option<T> {
            values.get(usize::try_from(number).ok()?).copied()
        }
        let invalid = |what: &str| format!("module.subscription.{}.{what}", settings.id);
        let text = settings.topic.clone();
        let prefix_levels = match ParsedFilter::parse(&text, None) {
            None | Some(ParsedFilter::Exclusive(_)) => {
                return Err(invalid("topic must be a plain or shared topic filter"));
            }
            Some(parsed) => text.matches('/').count() - parsed.filter().matches('/').count(),
        };
        let levels = [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce];
        let handlings = [RetainHandling::Always, RetainHandling::IfNew, RetainHandling::Never];
        let options = SubscriptionOptions {
            qos: value_at_index(settings.qos, &levels).ok_or_else(|| invalid("qos must be 0, 1 or 2"))?,
            no_local: value_at_index(settings.no_local, &[false, true]).ok_or_else(|| invalid("nl must be 0 or 1"))?,
            retain_as_published: value_at_index(settings.retain_as_published, &[false, true])
                .ok_or_else(|| invalid("rap must be 0 or 1"))?,
            retain_handling: value_at_index(settings.retain_handling, &handlings)
                .ok_or_else(|| invalid("rh must be 0, 1 or 2"))?,
        };
        Ok(SubscriptionTemplate { text, prefix_levels, options })
    }

    /// Inserts the client id and user name. Returns `None` if a name is missing, would widen the filter, or makes it too
    /// long.
    fn render_filter(&self, names: ClientNames<'_>) -> Option<String> {
        let levels = self.text.split('/').enumerate().map(|(at, level)| {
            let name = match level {
                "%c" => names.client_id,
                "%u" => names.username,
                _ => return Some(level),
            };
            (!name.is_empty() && !could_widen_filter(name, at.saturating_sub(self.prefix_levels))).then_some(name)
        });
        Some(levels.collect::<Option<Vec<_>>>()?.join("/")).filter(|text| text.len() <= usize::from(u16::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_fills_exactly_one_level() {
        for (topic, client_id, expected) in [
            ("to/%c/x%c/#", "pump", Some("to/pump/x%c/#")),
            ("to/%c", "$pump", Some("to/$pump")),
            ("to/%u", "pump", None),
            ("to/%c", "#", None),
            ("to/%c", "+", None),
            ("to/%c/#", "pump/7", None),
            ("%c/#", "$SYS", None),
            ("$share/g/%c/#", "$SYS", None),
        ] {
            let template =
                SubscriptionTemplate::new(&ServerSubscription { topic: topic.into(), ..Default::default() }).unwrap();
            assert_eq!(template.render_filter(ClientNames { client_id, username: "" }).as_deref(), expected, "{topic}");
        }
    }
}
