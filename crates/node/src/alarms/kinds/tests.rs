//! Checks `texts.txt` against the table of alarms, and generates the reference page and the texts of the dashboard from it.

use std::collections::BTreeMap;

use serde_json::json;

use super::*;

const SCRIPT_HEAD: &str = r#"// biome-ignore-all format: generated
/** The texts of the alarms. Generated from `crates/node/src/alarms/kinds/texts.txt` by `make docs`. */

import { t } from "../../words.js";

/**
 * @typedef {{ title: string, text: string, todo: string, more?: Page }} Kind
 * @typedef {{ view: string, title: string }} Page A page that shows more.
 */

/** The kinds by the first part of an alarm's name, the most urgent first. @returns {Record<string, Kind>} */
export const kinds = () => ({
"#;

/// One block of `texts.txt`. The head of that file explains the fields.
#[derive(Default)]
struct Texts {
    name: &'static str,
    section: &'static str,
    title: &'static str,
    meaning: &'static str,
    remedy: &'static str,
    view: Option<(&'static str, &'static str)>,
    details: &'static str,
    cases: Vec<(&'static str, &'static str)>,
}

impl Texts {
    fn all() -> Vec<Texts> {
        include_str!("texts.txt").split("\n\n").skip(1).map(Texts::parse).collect()
    }

    fn parse(block: &'static str) -> Texts {
        let (head, fields) = block.split_once('\n').expect(block);
        let mut texts = Texts { name: head.trim_matches(['[', ']']), ..Texts::default() };
        for line in fields.lines() {
            match line.split_once(": ").expect(line) {
                ("section", value) => texts.section = value,
                ("title", value) => texts.title = value,
                ("meaning", value) => texts.meaning = value,
                ("remedy", value) => texts.remedy = value,
                ("view", value) => texts.view = Some(value.split_once(", ").expect(line)),
                ("details", value) => texts.details = value,
                (case, value) if case.starts_with(&format!("{}/", texts.kind())) => texts.cases.push((case, value)),
                (key, _) => panic!("{head} has the unknown field {key}"),
            }
        }
        let required = [texts.section, texts.title, texts.meaning, texts.remedy];
        assert!(!required.contains(&""), "{head} needs a section, a title, a meaning and a remedy");
        texts
    }

    fn kind(&self) -> &'static str {
        self.name.split('/').next().unwrap_or_default()
    }

    fn table_rows(&self) -> String {
        let Texts { name, title, meaning, remedy, details, .. } = self;
        let meaning = format!("**{title}.** {meaning} {details}");
        let cases: String = self.cases.iter().map(|(case, text)| format!("\n| `{case}` | {text} | |")).collect();
        format!("\n| `{name}` | {} | {remedy} |{cases}", meaning.trim_end())
    }

    /// Each text is a literal in `t()`, where `tools/words.mjs` finds it and checks its Chinese.
    fn script_entry(&self) -> String {
        let texts = [("title", self.title), ("text", self.meaning), ("todo", self.remedy)];
        let texts = texts.map(|(key, text)| format!("    {key}: t({}),\n", json!(text))).concat();
        let link =
            |(view, title): (&str, &str)| format!("    more: {{ view: \"{view}\", title: t({}) }},\n", json!(title));
        format!("  {}: {{\n{texts}{}  }},\n", self.kind(), self.view.map(link).unwrap_or_default())
    }
}

fn reference_page(all: &[Texts]) -> String {
    let mut sections = BTreeMap::<&str, String>::new();
    all.iter().for_each(|texts| sections.entry(texts.section).or_default().push_str(&texts.table_rows()));
    sections.iter().fold(include_str!("reference.md.in").to_owned(), |page, (section, rows)| {
        let marker = format!("{{{section}}}");
        assert!(page.contains(&marker), "reference.md.in lacks {marker}");
        page.replace(&marker, &format!("| alarm | meaning | what to do |\n|---|---|---|{rows}"))
    })
}

#[test]
fn each_alarm_and_each_drop_reason_has_its_texts() {
    let all = Texts::all();
    for kind in AlarmKind::ALL {
        assert_eq!(all.iter().filter(|texts| texts.kind() == kind.name()).count(), 1, "blocks of {kind} in texts.txt");
    }
    assert_eq!(all.len(), AlarmKind::ALL.len(), "texts.txt has an alarm that kinds.rs does not declare");

    let drops = [AlarmKind::MessagesDropped.name(), AlarmKind::MessagesRefused.name()];
    let cases = all.iter().filter(|texts| drops.contains(&texts.kind())).flat_map(|texts| &texts.cases);
    let mut described = Vec::from_iter(cases.map(|(case, _)| *case));
    let mut raised = Vec::from_iter(DropReason::with_alarm().map(DropReason::alarm));
    described.sort_unstable();
    raised.sort_unstable();
    assert_eq!(described, raised);
}

#[test]
fn the_reference_page_and_the_dashboard_have_the_texts_of_all_alarms() {
    let all = Texts::all();
    let entries: String = all.iter().map(Texts::script_entry).collect();
    for (file, text) in [
        ("docs/reference/alarms.md", reference_page(&all)),
        ("crates/dashboard/pages/views/alarms/texts.js", format!("{SCRIPT_HEAD}{entries}}});\n")),
    ] {
        let path = format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&path, &text).expect("the file can be written");
        }
        let written = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(written == text, "{file} is stale: run the test with UPDATE=1");
    }
}
