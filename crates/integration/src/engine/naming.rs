//! Readable names of rules and actions for alarm texts, because a generated id tells an operator nothing.

use crate::catalog;
use crate::definition::{Action, Rule};
use crate::delivery::AlarmSubject;

const DESCRIPTION_CHARS_MAX: usize = 60;

/// Names an action, as in `action 2 (Data to Redis, cache) of rule readings`. A user-chosen id replaces the number.
pub(super) fn action_alarm_subject(rule: &Rule, action: &Action) -> AlarmSubject {
    let name = action_position_text(&rule.actions, &action.id)
        .filter(|_| !action.has_user_chosen_id())
        .unwrap_or(action.id.clone());
    let kind = catalog::action_type(&action.name).map_or(&*action.name, |kind| kind.title[0]);
    let resource = action.resource().map(|id| format!(", {id}")).unwrap_or_default();
    let title = format!("action {name} ({kind}{resource}) of rule {}", rule_display_name(rule));
    AlarmSubject { rule: rule.id.clone(), title }
}

pub(super) fn sql_failure_alarm_subject(rule: &Rule) -> AlarmSubject {
    AlarmSubject { rule: rule.id.clone(), title: format!("the SQL of rule {}", rule_display_name(rule)) }
}

/// Names a rule by its id. If the id is generated, the description of the rule is appended.
fn rule_display_name(rule: &Rule) -> String {
    let description: String =
        rule.description.chars().take_while(|it| !it.is_control()).take(DESCRIPTION_CHARS_MAX).collect();
    if rule.id.starts_with("rule:") && !description.is_empty() {
        format!("{} \"{description}\"", rule.id)
    } else {
        rule.id.clone()
    }
}

/// The position of an action in its rule. For example, `2.1` is the first fallback of the second action.
fn action_position_text(actions: &[Action], id: &str) -> Option<String> {
    actions.iter().zip(1..).find_map(|(action, number)| {
        if action.id == id {
            return Some(format!("{number}"));
        }
        Some(format!("{number}.{}", action_position_text(&action.fallbacks, id)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_has_the_words_of_the_author_and_no_generated_id_of_an_action() {
        let action = |id: &str, fallbacks| {
            let params = serde_json::from_str(r#"{"$resource": "db"}"#).unwrap();
            Action { id: id.into(), name: "data_to_redis".into(), params, fallbacks }
        };
        let actions = vec![action("store", vec![]), action("", vec![action("", vec![])])];
        let mut rule = Rule { id: "rule:1f".into(), description: "Ovens\nand more".into(), actions, ..Rule::default() };
        rule.assign_action_ids(None);
        assert_eq!(
            Vec::from_iter(rule.all_actions().map(|action| action_alarm_subject(&rule, action).title)),
            ["store", "2", "2.1"].map(|name| format!("action {name} (Data to Redis, db) of rule rule:1f \"Ovens\""))
        );
    }
}
