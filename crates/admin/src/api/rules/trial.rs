//! The test of a rule on an example event.

use std::marker::PhantomData;

use integration::definition::Rule;
use integration::engine::ActionPreview;
use rules::{Statement, SyntaxError};
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Value, json};

use crate::rest::refusal::blocking;
use crate::rest::schema::{Reply, enveloped};
use crate::rest::{Answer, Code, Refusal, Request, Result};
use crate::rule_engine::secrets;
use crate::state::Admin;

/// `ctx` and the result stay JSON text, because integers may have more than 64 bits.
pub(super) async fn run(
    admin: &Admin,
    rule: Rule,
    request: Request,
    warnings: Vec<String>,
) -> Result<Answer> {
    let (engine, rule) = (admin.integration.engine.clone(), secrets::hide_in_rule(rule));
    let test = move || {
        let (statement, ctx) =
            (Statement::compile(&rule.rawsql).map_err(syntax_error)?, request.raw_field("ctx"));
        let refusal = match engine.test_rule(&statement, &rule, ctx.as_ref().map_or("{}", |ctx| ctx.get())) {
            Ok(Some((data, mut actions))) => {
                secrets::hide_in_previews(&mut actions);
                let rest = member("actions", &actions) + &member("warnings", &warnings);
                return Ok(Answer::Json(format!(r#"{{"code":0,"data":{data}{rest}}}"#).into_bytes()));
            }
            Ok(None) => Refusal::new(Code::NotFound, "no_match", "SQL Not Match"),
            Err(fault) => Refusal::bad_arguments(fault),
        };
        Err(refusal.with_warnings(&warnings))
    };
    blocking(test).await?
}

/// A further member of a JSON object, unless its list is empty.
fn member(name: &str, list: &[impl serde::Serialize]) -> String {
    if list.is_empty() { String::new() } else { format!(r#","{name}":{}"#, json!(list)) }
}

pub(super) fn syntax_error(error: SyntaxError) -> Refusal {
    Refusal::bad_arguments(&error).with("line", error.line).with("column", error.column)
}

/// The usual answer, or the result of a test.
pub(super) struct OrTested<T>(PhantomData<T>);

impl<T: JsonSchema> Reply for OrTested<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let data = json!({"anyOf": [schemas.subschema_for::<T>(), {"description": "The result of a test."}]});
        let mut content = enveloped(
            json!({"data": data, "actions": schemas.subschema_for::<Vec<ActionPreview>>(), "warnings": schemas.subschema_for::<Vec<String>>(), "meta": {}}),
        );
        content["application/json"]["schema"]["anyOf"][0]["required"] = json!(["code", "data"]);
        content
    }
}
