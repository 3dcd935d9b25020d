/** The layout of the form of each type of source. The node says which fields exist; a field that is not named here is folded. */

import { t } from "../../words.js";

/**
 * @import { Purpose } from "./sources.js"
 * @typedef {{ name: string, kind: string, choices: string[], default: string | null, description: string, required: boolean,
 *   secret: boolean }} SourceField
 * @typedef {{ purpose: Purpose, type: string, fields: SourceField[] }} SourceType
 * @typedef {Record<string, string>} Values
 */

const DATABASE = "server database username password";

/** The fields that are always shown, in this order. @type {Record<string, string>} */
const USUAL = {
  built_in: "user_id new_passwords max_rules",
  file: "file",
  http: "url method body headers",
  jwt: "from secret base64 pubkey public_key jwks_url claims",
  ldap: "server username password base_dn search_filter bind_as_user",
  mongo: `${DATABASE} topology replica_set collection password_hash filter`,
  mysql: `${DATABASE} password_hash query`,
  pgsql: `${DATABASE} password_hash query`,
  redis: `${DATABASE} topology sentinel password_hash command`,
  scram: "algorithm group",
};

/** The fields of each way to check the signature of a token. @type {Record<string, string[]>} */
export const KEY_FIELDS = { secret: ["secret", "base64"], public: ["pubkey", "public_key"], jwks: ["jwks_url"] };

/** The fields with room for several lines. A setting has only one, so they are joined. */
export const LONG = ["query", "body", "headers", "filter", "claims", "public_key", "rules"];

/** The fields of a form by their sections. @param {SourceType} type @param {Values} values @param {string} keyKind */
export function sectionsOf({ type, fields }, values, keyKind) {
  const unneeded = [
    ...Object.entries(KEY_FIELDS).flatMap(([kind, names]) => (kind === keyKind ? [] : names)),
    ...(values.topology === "sentinel" ? [] : ["sentinel"]),
    ...(values.topology === "rs" ? [] : ["replica_set"]),
  ];
  const shown = fields.filter(
    ({ name }) => !["type", "enable", "position", "listener"].includes(name) && (values[name] || !unneeded.includes(name)),
  );
  const usual = (USUAL[type] ?? "").split(" ").flatMap((name) => shown.filter((field) => field.name === name));
  const tls = shown.filter((field) => field.name.startsWith("ssl"));
  return { usual, tls, advanced: shown.filter((field) => !usual.includes(field) && !tls.includes(field)) };
}

/** @param {string} name */
export const labelOf = (name) =>
  ({
    acl_claim_name: t("Claim with the ACL"),
    algorithm: t("Hash function"),
    all_attribute: t("Attribute for both actions"),
    auth_source: t("Database of the account"),
    base64: t("Secret in base64"),
    base_dn: t("Base DN"),
    bind_as_user: t("Bind as the client"),
    bind_password: t("Password of the bind"),
    body: t("Request body"),
    bootstrap_file: t("File with first users"),
    bootstrap_type: t("Content of that file"),
    claims: t("Required claims"),
    collection: t("Collection"),
    command: t("Command"),
    connect_timeout: t("Connection timeout"),
    database: t("Database"),
    disconnect_after_expire: t("Disconnect at expiry"),
    file: t("File on each node"),
    filter: t("Filter of the documents"),
    from: t("The token is in"),
    group: t("Group of users"),
    hash_attribute: t("Attribute of the hash"),
    headers: t("Headers"),
    iteration_count: t("Iterations"),
    jwks_url: t("URL of the key set"),
    limit: t("Maximum documents"),
    max_rules: t("Maximum rules in a list"),
    method: t("Method"),
    new_passwords: t("Hash of new passwords"),
    password: t("Password"),
    password_field: t("Field of the hash"),
    password_hash: t("Password hash"),
    pool_size: t("Maximum connections"),
    prefer_secondary: t("Prefer secondaries"),
    pubkey: t("Key file on each node"),
    public_key: t("Or the public key itself"),
    publish_attribute: t("Attribute for publishing"),
    query: t("SQL query"),
    refresh_interval: t("Refresh interval"),
    replica_set: t("Replica set"),
    rule_attribute: t("Attribute of the rules"),
    rules: t("Rules"),
    salt_field: t("Field of the salt"),
    search_filter: t("Search filter"),
    secret: t("Secret"),
    sentinel: t("Name of the master"),
    server: t("Server"),
    skip: t("Skipped documents"),
    srv_record: t("SRV record"),
    ssl: "TLS",
    "ssl.cacertfile": t("CA file on each node"),
    "ssl.certfile": t("Certificate file on each node"),
    "ssl.keyfile": t("Key file on each node"),
    "ssl.server_name_indication": t("Server name"),
    "ssl.verify": t("Verify the server"),
    subscribe_attribute: t("Attribute for subscribing"),
    superuser_attribute: t("Attribute of the superuser flag"),
    superuser_field: t("Field of the superuser flag"),
    timeout: t("Request timeout"),
    topology: t("Topology"),
    url: "URL",
    user_id: t("Find users by"),
    username: t("User name"),
  })[name] ?? name;

/** Examples for empty fields. @param {string} type @returns {Values} */
export const examplesOf = (type) => ({
  url: "https://auth.example.com/mqtt",
  jwks_url: "https://auth.example.com/jwks.json",
  server: `db.example.com:${{ ldap: 389, mongo: 27017, mysql: 3306, pgsql: 5432, redis: 6379 }[type]}`,
  database: type === "redis" ? "0" : "mqtt",
  headers: '{"authorization": "Bearer …"}',
  claims: `{"sub": "\${clientid}"}`,
  public_key: "-----BEGIN PUBLIC KEY-----",
  pubkey: "etc/certs/jwt.pem",
  sentinel: "mymaster",
  ...(type === "ldap" && { username: "cn=broker,dc=example" }),
  base_dn: `uid=\${username},ou=device,dc=example`,
  bootstrap_file: "etc/users.csv",
});

/** @param {string} names */
const bodyWith = (names) => JSON.stringify(Object.fromEntries(names.split(" ").map((name) => [name, `\${${name}}`])), null, 2);

/** The values of a new source, which fit the usual tables. @param {Purpose} purpose @param {string} type @returns {Values} */
export function initialValues(purpose, type) {
  const isLogin = purpose === "auth";
  const table = isLogin ? "mqtt_user" : "mqtt_acl";
  const columns = isLogin ? "password_hash, salt, is_superuser" : "permission, action, topic";
  const sql = { query: `SELECT ${columns}\nFROM ${table}\nWHERE username = \${username}` };
  /** @type {Record<string, Values>} */
  const all = {
    file: { file: "etc/acl.conf" },
    http: { body: bodyWith(isLogin ? "clientid username password" : "clientid username action topic") },
    mongo: { collection: table, filter: bodyWith("username") },
    mysql: sql,
    pgsql: sql,
    redis: { command: isLogin ? `HMGET ${table}:\${username} password_hash salt is_superuser` : `HGETALL ${table}:\${username}` },
  };
  return all[type] ?? {};
}

/** One sentence about each type. @param {Purpose} purpose @param {string} type */
export function summaryOf(purpose, type) {
  const isLogin = purpose === "auth";
  return (
    {
      built_in: isLogin ? t("Users that you add or import here.") : t("Rules that you add here."),
      file: t("Rules in the syntax of acl.conf."),
      http: t("A web service decides."),
      jwt: t("Clients bring a signed token."),
      ldap: t("Entries in your directory."),
      scram: t("Built-in users prove their password without sending it."),
    }[type] ?? (isLogin ? t("Password hashes in your database.") : t("Rules in your database."))
  );
}
