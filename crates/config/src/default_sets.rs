//! The defaults of a plugin that count only together: its standard queries.
//!
//! A file with a query of its own gets none of the others, so that a table of its own cannot make superusers by accident. A variable
//! or a value of the cluster replaces or removes a single one, as it does with a line.

use crate::groups::find_declaration;
use crate::problem::Origin;
use crate::values::Values;

const SETS: [&[&str]; 6] = [
    &["auth.http.auth_req.url", "auth.http.acl_req.url"],
    &["auth.mongo.auth_query.selector", "auth.mongo.super_query.selector", "auth.mongo.acl_query.selector"],
    &["auth.mysql.auth_query", "auth.mysql.super_query", "auth.mysql.acl_query"],
    &["auth.pgsql.auth_query", "auth.pgsql.super_query", "auth.pgsql.acl_query"],
    &["auth.redis.auth_cmd", "auth.redis.super_cmd", "auth.redis.acl_cmd"],
    &["exhook.server.default.url"],
];

/// Adds the set of a plugin to the values of the files, unless they have a part of it.
pub(crate) fn add(plugin: &str, files: &mut Values) {
    for set in SETS {
        let rows: Vec<_> =
            set.iter().filter_map(|key| find_declaration(key).filter(|(group, _)| *group == plugin)).collect();
        let is_part = |key: &str| rows.iter().any(|(_, row)| row.matches(key) || key.starts_with(row.key));
        if !files.iter().any(|(key, _)| is_part(key)) {
            let defaults = set.iter().zip(&rows).filter_map(|(key, (_, row))| Some((*key, row.default?)));
            files.entries.extend(defaults.map(|(key, text)| (key.to_owned(), (text.to_owned(), Origin::Default))));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::{BackEndSettings, Environment, Settings, shipped};

    fn load(files: &[(&str, &str)], variables: &[(&str, &str)]) -> Settings {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(root.path().join("etc/plugins")).expect("made");
        for (path, text) in [("etc/emqx.conf", "")].iter().chain(files) {
            fs::write(root.path().join(path), text).expect("written");
        }
        crate::load(root.path(), &Environment::from_pairs(variables.iter().copied())).expect("valid")
    }

    #[test]
    fn the_shipped_files_of_plugins_have_only_listeners() {
        let files = Vec::from_iter(shipped::FILES.iter().copied().filter(|(path, _)| path.contains("plugins")));
        let (shipped, missing) = (load(&files, &[]), load(&[], &[]));
        let parts = [".listener", ".bind.", ".dtls.", "mqtt.sn.port", "lwm2m.opts."];
        for key in shipped.values.differing_keys(&missing.values) {
            assert!(parts.iter().any(|part| key.contains(part)), "{key}");
        }
        assert_eq!(shipped.values.without_effect(), []);
    }

    #[test]
    fn the_standard_queries_count_unless_the_file_has_one() {
        let queries = |text: &str, variables: &[(&str, &str)]| {
            let variables = [&[("EMQX_PLUGINS__ENABLED", "emqx_auth_mysql")], variables].concat();
            let settings = load(&[("etc/plugins/emqx_auth_mysql.conf", text)], &variables);
            let Ok(BackEndSettings::Mysql(sql)) = settings.back_ends.all[0].settings() else { panic!("no MySQL") };
            [sql.auth_query, sql.super_query, sql.acl_query].map(|query| query.is_some())
        };
        assert_eq!(queries("auth.mysql.server = db:3306", &[]), [true; 3]);
        assert_eq!(queries("", &[("EMQX_AUTH__MYSQL__AUTH_QUERY", "select 1")]), [true; 3]);
        assert_eq!(queries("", &[("EMQX_AUTH__MYSQL__SUPER_QUERY", "")]), [true, false, true]);
        assert_eq!(queries("auth.mysql.auth_query = select 1", &[]), [true, false, false]);
    }
}
