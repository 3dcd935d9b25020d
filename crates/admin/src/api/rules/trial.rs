//! The test of a rule on an example event.

use std::marker::PhantomData;

use integration::definition::Rule;
use integration::engine::ActionPreview;
use management::Admin;
use management::refusal::run_blocking;
use management::rule_engine::secrets;
use rules::SyntaxError;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Value, json};

use crate::rest::schema::{AnswerSchema, envelope_schema, success};
use crate::rest::{Answer, Code, Refusal, Request, Result};

/// Tests a rule on the event in `ctx`. Event and result stay JSON text, because integers may have more than 64 bits.
pub(super) async fn run(admin: &Admin, rule: Rule, request: Request, warnings: Vec<String>) -> Result<Answer> {
    let (engine, rule) = (admin.integration.engine.clone(), secrets::mask_rule_secrets(rule));
    let test = move || {
        let (statement, ctx) = (rule.compile_statement().map_err(syntax_error)?, request.raw_field("ctx"));
        let refusal = match engine.test_rule(&statement, &rule, ctx.as_ref().map_or("{}", |ctx| ctx.get())) {
            Ok(Some((data, mut actions))) => {
                secrets::mask_preview_secrets(&mut actions);
                let rest = json_member_suffix("actions", &actions) + &json_member_suffix("warnings", &warnings);
                return Ok(Answer::Json(format!(r#"{{"code":0,"data":{data}{rest}}}"#).into_bytes()));
            }
            Ok(None) => Refusal::new(Code::NotFound, "no_match", "SQL Not Match"),
            Err(fault) => Refusal::bad_arguments(fault),
        };
        Err(refusal.with_warnings(&warnings))
    };
    run_blocking(test).await?
}

/// Formats `,"name":[…]` for appending to a JSON object. Returns an empty text if the list is empty.
fn json_member_suffix(name: &str, list: &[impl serde::Serialize]) -> String {
    if list.is_empty() { String::new() } else { format!(r#","{name}":{}"#, json!(list)) }
}

pub(super) fn syntax_error(error: SyntaxError) -> Refusal {
    Refusal::bad_arguments(&error).with_field("line", error.line).with_field("column", error.column)
}

/// The OpenAPI answer type of an endpoint that returns either `T` or the result of a rule test.
pub(super) struct AnswerOrTestResult<T>(PhantomData<T>);

impl<T: JsonSchema> AnswerSchema for AnswerOrTestResult<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let data = json!({"anyOf": [schemas.subschema_for::<T>(), {"description": "The result of a test."}]});
        let mut content = envelope_schema(
            json!({"data": data, "actions": schemas.subschema_for::<Vec<ActionPreview>>(), "warnings": schemas.subschema_for::<Vec<String>>(), "meta": {}}),
        );
        success(&mut content)["required"] = json!(["code", "data"]);
        content
    }
}
