//! `conf load` adds to the chains.

use serde_json::json;

use super::{BAD_PASSWORD, login, may_publish};
use crate::emqx5::api::Api;
use crate::emqx5::installation::{self, write};
use crate::rules::receiver::Receiver;

#[test]
fn loaded_sources_go_last_and_present_ones_keep_their_places_and_keys() {
    let mut node =
        installation::with_conf("authentication = [{mechanism = password_based, backend = built_in_database}]");
    write(&node, "etc/acl.conf", "{deny, all}.");
    write(&node, "etc/auth-built-in-db-bootstrap.csv", "user_id,password\npump,p");
    let (api, service) = (Api::admin(node.start()), Receiver::start());
    service.answer_with(204);
    let load = |text: &str| {
        write(&node, "more.hocon", text);
        node.ctl(&["conf", "load", "more.hocon"]).ok();
    };
    node.ctl(&["conf", "set", "acl.source.file.position=900"]).ok();
    let web = format!(r#"method = post, url = "{}", headers.x-key = s3"#, service.url);
    load(&format!("authorization.sources = [{{type = http, {web}}}]"));
    load(&format!("authentication = [{{mechanism = password_based, backend = http, {web}}}]"));
    load("authentication = [{mechanism = password_based, backend = http, headers.x-site = north}]");
    let own = json!({"name": "own", "settings": {"type": "built_in"}});
    assert_eq!(api.post("/api/v4/sources/acl", own).json()["code"], 0);
    load(
        r#"authorization.sources = [{type = built_in_database, max_rules = 7}, {type = file, path = "etc/acl.conf"}]"#,
    );

    let sources = api.get("authorization/sources").expect(200)["sources"].take();
    let types: Vec<_> = sources.as_array().unwrap().iter().map(|it| it["type"].as_str().unwrap()).collect();
    assert_eq!((types, &sources[2]["max_rules"]), (vec!["file", "http", "built_in_database"], &json!(7)));
    assert_eq!(login(&node, "pump", "wrong"), BAD_PASSWORD);
    assert!(!may_publish(&mut node.connect("c").login("guest", "x").open(), "t"));
    service.gets(&["x-key: s3", "x-site: north"]);
}
