use std::fs;

use config::Environment;
use serde_json::json;

use super::*;

fn load(conf: &str) -> Result<(Settings, tempfile::TempDir), String> {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("etc")).unwrap();
    fs::write(root.path().join("etc/emqx.conf"), format!("node {{ cookie = c, data_dir = data }}\n{conf}")).unwrap();
    let environment = crate::select_mode(Environment::from_pairs([("EMQX_COMPAT", "5")])).unwrap();
    Ok((config::load(root.path(), &environment).map_err(|problems| problems.to_string())?, root))
}

const EVERY_TYPE: &str = r#"
authentication = [
  { mechanism = jwt, use_jwks = true, endpoint = "https://h/keys", verify_claims = [{ name = sub, value = "${clientid}" }] }
  { mechanism = password_based, backend = built_in_database, password_hash_algorithm { name = bcrypt, salt_rounds = 12 } }
  { mechanism = password_based, backend = http, method = get, url = "http://h/?key=s3cret", headers { X-Key = s3cret }
    enable_pipelining = 100, ssl { enable = false, ciphers = [], depth = 10 } }
  { mechanism = password_based, backend = mysql, server = "h:1", database = d, password = s3cret, query_timeout = 2s
    query = """
      select password_hash -- the 'hash
      from t where a = '#' and u = ${username} # of the user
    """ }
  { mechanism = password_based, backend = redis, redis_type = sentinel, servers = "a:1, b:2", sentinel = m
    cmd = "HGET u:${username} password", password_hash_algorithm { name = pbkdf2, mac_fun = sha512, iterations = 9 } }
  { mechanism = gssapi, backend = kerberos, enable = false, principal = h }
  { mechanism = password_based, backend = ldap, server = h, username = u, password = s3cret, base_dn = "dc=a"
    method { type = bind, bind_password = "s3cret${password}" } }
  { mechanism = scram, backend = built_in_database, algorithm = sha512 }
]
authorization.sources = [
  { type = mongodb, mongo_type = rs, servers = "a,b", replica_set_name = r, r_mode = slave_ok, database = d, collection = c
    filter { u = "${username}" }, topology { pool_size = 8 }, ssl { enable = true, verify = verify_peer } }
  { type = postgresql, enable = false, server = h, database = d, username = u, query = "select 1" }
  { type = ldap, server = h, base_dn = "dc=a", filter = "(uid=${username})", pool_size = 8 }
  { type = file, path = "${EMQX_ETC_DIR}/acl.conf" }
]
"#;

#[test]
fn each_type_is_translated_and_comes_back_the_same() {
    let (settings, root) = load(EVERY_TYPE).unwrap();
    let keys: Vec<String> =
        settings.back_ends.named.iter().map(|source| source.key().replace(".source.", " ")).collect();
    assert_eq!(
        keys.join(","),
        "auth jwt,auth built_in,auth http,auth mysql,auth redis,auth ldap,auth scram,acl mongo,acl pgsql,acl ldap,acl file"
    );
    for (key, value) in [
        ("auth.source.mysql.query", "select password_hash from t where a = '#' and u = ${username}"),
        ("auth.source.built_in.new_passwords", "bcrypt,10"),
        ("auth.source.redis.password_hash", "pbkdf2,sha512,9,64"),
        ("auth.source.jwt.claims", r#"{"sub":"${clientid}"}"#),
        ("auth.source.jwt.ssl.verify", "false"),
        ("acl.source.mongo.ssl.verify", "true"),
    ] {
        assert_eq!(settings.effective_value(key), Some(value), "{key}");
    }
    assert!(settings.effective_value("acl.source.file.rules").unwrap().ends_with("{allow, all}."));
    assert!(!to_document(&settings).to_string().contains("s3cret"));
    for source in &settings.back_ends.named {
        let (document, chain) = (source_document(source), Chain::global());
        let chain = (source.purpose == SourcePurpose::Login).then_some(&chain);
        let read = |entry: &Entry| read_element(entry, chain).map(Element::into_fields);
        let fields = crate::translate_json(&document, root.path(), read).unwrap().unwrap();
        let mut fields = auth::masking::unmask(fields, &source.fields()).unwrap();
        let mut known = source.fields();
        known.remove("position");
        if source.kind == SourceType::Http {
            assert!(fields.insert("headers".into(), known["headers"].clone()).unwrap().contains("s3cret"));
        }
        assert_eq!(fields, known, "{document}");
    }
}

#[test]
fn protection_that_cannot_be_applied_stops_the_start() {
    let http = "mechanism = password_based, backend = http, method = post, url = \"https://h\"";
    for (conf, cause) in [
        ("authentication = [{ mechanism = password_based, backend = ldap }]".to_owned(), "base_dn: is missing"),
        ("authentication { mechanism = scram, backend = http }".to_owned(), "not available"),
        ("authentication { backend = http }".to_owned(), "mechanism: is missing"),
        ("authorization.sources = [{ type = other }]".to_owned(), "not available"),
        (format!("authentication {{ {http}, ssl.versions = [\"tlsv1.3\"] }}"), "ssl.versions"),
        (format!("authentication {{ {http}, precondition = x }}"), "precondition"),
        (format!("authentication = [{{ {http} }}, {{ {http} }}]"), "already"),
    ] {
        let why = load(&conf).err().unwrap_or_else(|| panic!("{conf} loads"));
        assert!(why.contains(cause) && why.contains("line 2"), "{conf}: {why}");
    }
}

#[test]
fn a_listener_has_its_own_chain_and_its_own_users() {
    let users = "authentication { mechanism = password_based, backend = built_in_database }";
    let (settings, _root) = load(&format!("{users}\nlisteners.tcp.default.{users}")).unwrap();
    let group = |chain| built_in_users(&settings, chain).map(|users| users.group.as_str());
    assert_eq!(["mqtt:global", "tcp:default", "ws:default"].map(group), [Some(""), Some("tcp:default"), None]);
    assert_eq!(Chain::named("mqtt-sn:global").user_group(), "mqtt-sn:global");
    assert_eq!(inline_acl_rules(&json!({"authorization": {"sources": [{"type": "file", "rules": "x"}]}})), Some("x"));
}
