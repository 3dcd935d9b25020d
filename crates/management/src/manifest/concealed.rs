//! The parameters that a manifest has given by a variable or file. Their names stay with the definition, so that a dump masks them.

use std::collections::BTreeSet;

use config::secrets::HIDDEN;
use integration::definition::Annotations;
use integration::form::Params;
use serde_json::{Value, json};

const ANNOTATION: &str = "concealed1";

pub fn names_in(annotations: &Annotations) -> BTreeSet<String> {
    annotations.get(ANNOTATION).and_then(|names| serde_json::from_value(names.clone()).ok()).unwrap_or_default()
}

/// Returns the annotations of a definition with these names in place of the earlier ones.
pub fn annotate(earlier: Option<&Annotations>, names: &BTreeSet<String>) -> Annotations {
    let mut all = earlier.cloned().unwrap_or_default();
    all.remove(ANNOTATION);
    all.extend((!names.is_empty()).then(|| (ANNOTATION.to_owned(), json!(names))));
    all
}

fn text_of<'a>(params: &'a mut Params, name: &str, is_header: bool) -> Option<&'a mut Value> {
    let value = if is_header { params.0.get_mut("headers")?.get_mut(name) } else { params.0.get_mut(name) };
    value.filter(|it| it.is_string())
}

fn places(names: &BTreeSet<String>) -> impl Iterator<Item = (&str, bool)> {
    names.iter().flat_map(|name| [(name.as_str(), false), (name.as_str(), true)])
}

pub fn mask(params: &mut Params, names: &BTreeSet<String>) {
    for (name, is_header) in places(names) {
        text_of(params, name, is_header).into_iter().for_each(|text| *text = HIDDEN.into());
    }
}

/// Replaces the masks of [`mask`] by the stored values. The other masks are those of the REST API.
pub fn restore(params: &mut Params, stored: &Params, names: &BTreeSet<String>) {
    let mut stored = stored.clone();
    for (name, is_header) in places(names) {
        let masked = text_of(params, name, is_header).filter(|text| **text == HIDDEN);
        masked.zip(text_of(&mut stored, name, is_header)).into_iter().for_each(|(text, old)| *text = old.take());
    }
}
