// Checks that the alarms, causes and verdicts which nodes write in Rust have their Chinese in the dashboard.
//
// Usage: node tools/reports.mjs
import { readdirSync, readFileSync } from "node:fs";
import { causes } from "../crates/dashboard/pages/zh/causes.js";
import { reports } from "../crates/dashboard/pages/zh/reports.js";

const crates = new URL("../crates/", import.meta.url);
const read = (/** @type {string} */ file) => readFileSync(new URL(file, crates), "utf8");

/** Beginnings of the paths whose sentences the dashboard shows. Each file that raises an alarm counts too. */
const SOURCES = `
  admin/src/api/doctor admin/src/api/draining admin/src/api/explain admin/src/api/history admin/src/api/settings/
  management/src/access/login_keys auth/src/login_key management/src/access/people sso/src/
  management/src/draining/options management/src/settings/ management/src/auth_sources auth/src/acl_file auth/src/authentication
  auth/src/authorization auth/src/back_end/ auth/src/explain auth/src/lists/bans.rs auth/src/lists/table
  auth/src/lists/user_file auth/src/methods.rs auth/src/methods/answers auth/src/methods/http.rs auth/src/methods/http/named
  auth/src/methods/http/plugin auth/src/methods/jwt.rs auth/src/methods/jwt/key_set auth/src/methods/ldap auth/src/methods/mongo
  auth/src/methods/redis auth/src/methods/sql.rs auth/src/named auth/src/sources
  model/src/drops config/src/cluster_values config/src/difference config/src/pattern config/src/problem
  config/src/value.rs connectors/src/ integration/src/delivery/alarms integration/src/exhook net/src/dial net/src/grpc
  net/src/http/ net/src/listen net/src/tls/certificates net/src/tls/error net/src/tls/pem node/src/acl_file node/src/alarms.rs
  node/src/control/member_ node/src/control/recent_events node/src/doctor.rs node/src/drop_alarms node/src/listeners.rs
  node/src/listeners/change node/src/listeners/crl node/src/listeners/entry node/src/listeners/tls node/src/listeners/upkeep
  node/src/reconfigure node/src/replica/status observe/src/alarms observe/src/message_trace pipeline/src/machine security/src/
  streams/src/catalog.rs
`
  .trim()
  .split(/\s+/);
const RAISES_ALARM = /\.(activate|\w+_alarm|add_to_history)\(|alarms\s*\.update\(/;

/** Texts of these files that need no entry of their own. */
const EXEMPT = [
  // Commands, and the answers of commands that succeed.
  /^(emqx|emqx_ctl|flockmq) |^(DEALLOCATE|DO|SELECT|SET) |successfully\.$|^Listener restarted/,
  // Texts that a connector looks for in the errors of its server.
  /^ERR |^index row$|^in ts|^, with args|^: probably due|^Function not found$|^limit exceeded$/,
  // The measures against a shortage of memory, which only the log file names.
  /^(new clients|all messages) are refused$|^messages of QoS 0 are dropped$|^the largest sessions are ended$/,
  // The head of a file, and the answer to a load balancer.
  /^## |^not available: /,
  // An attribute of a protobuf field, and the issuer of a certificate.
  /^string, string$|^O=EMQ, /,
  // A list of settings, the origin of a rule, and a text that is looked for in the errors of the JSON parser.
  /^type server url |^edited ACL $|^ at line $/,
  // The pages cut off the details of the first, and both forms of the second have an entry.
  /^connection congested|^it was sent\{\}/,
];

/** Comments, characters, strings, calls whose texts only the log has, and brackets. */
const TOKEN =
  /\/\/.*|'(?:[^'\\]|\\.)'|r#".*?"#|"(?:[^"\\]|\\[\s\S])*"|\b(?:(?:trace|debug|info|warn|error|unreachable|panic|\w*assert\w*)!|expect|allow|contains|starts_with)\(|[()]/g;

/** The strings of a Rust file that can reach the API. @param {string} source */
function* stringsOf(source) {
  let skippedDepth = 0;
  for (const [token] of source.matchAll(TOKEN)) {
    if (token === ")") skippedDepth = Math.max(0, skippedDepth - 1);
    else if (/^\w+!?\($/.test(token) || (token === "(" && skippedDepth > 0)) skippedDepth++;
    else if (token[0] === '"' && skippedDepth === 0)
      yield token
        .slice(1, -1)
        .replace(/\\\n\s*/g, "")
        .replace(/\\(["'\\])/g, "$1");
  }
}

/** A text without the names of its placeholders. @param {string} text */
const shape = (text) => text.replace(/\{[^{}]*\}/g, "{}");

const entries = Object.keys({ ...reports, ...causes }).map(shape);
const patterns = entries.map((entry) => new RegExp(`^${entry.replace(/[.*+?^$()|[\]\\]/g, "\\$&").replaceAll("{}", "(.+?)")}$`));
/** The words between the placeholders. @param {string} text */
const piecesOf = (text) => text.split("{}").map((piece) => piece.replace(/^[ .:]+|[ .:]+$/g, ""));
const pieces = new Set(entries.flatMap(piecesOf));
const isSentence = (/** @type {string} */ text) =>
  /\b[a-z]+,? (\{\} )?[a-z]{2}/i.test(text) && !EXEMPT.some((one) => one.test(text));

/** True if a text is an entry, a piece from which the node builds one, or an entry with such values. @param {string} text @returns {boolean} */
const isCovered = (text) =>
  !isSentence(text) ||
  piecesOf(text).every((piece) => pieces.has(piece)) ||
  patterns.some((pattern) => pattern.exec(text)?.slice(1).every(isCovered));

const faults = [];
const files = readdirSync(crates, { recursive: true, encoding: "utf8" }).filter(
  (file) => /\.rs$/.test(file) && !/tests|\/fuzz\.rs$/.test(file),
);
for (const path of SOURCES)
  if (!files.some((file) => file.startsWith(path))) faults.push(`tools/reports.mjs: no file begins with ${path}`);
for (const file of files) {
  // tools/words.mjs checks the descriptions of endpoints. The help texts of metrics are no causes.
  const source = read(file)
    .split(/#\[cfg\(test\)\]\n.*mod \w+ \{/)[0]
    .replace(/^ +[A-Z]+ "\/.*|"\w+\.[\w.]+",\s+(Kind::\w+,\s+)?"[^"]*\."/gm, "");
  if (!SOURCES.some((path) => file.startsWith(path)) && !RAISES_ALARM.test(source)) continue;
  for (const text of new Set(stringsOf(source))) {
    if (!isCovered(shape(text))) faults.push(`crates/${file}: no Chinese for ${JSON.stringify(text)}`);
  }
}

/** The first groups of all matches. There must be some, or the form of the file has changed. @param {string} file @param {RegExp} pattern */
function wordsOf(file, pattern) {
  const words = [...read(file).matchAll(pattern)].map((match) => match[1]);
  if (words.length === 0) faults.push(`tools/reports.mjs: nothing in ${file} matches ${pattern}`);
  return words;
}

const reasons = [
  ...wordsOf("model/src/ending.rs", /Cause::.* => "(\w+)"/g),
  ...wordsOf("mqtt/src/reason.rs", /= 0x[89A]\w, "(\w+)"/g),
];
for (const word of reasons) if (!entries.includes(word)) faults.push(`a reason to end a connection: no Chinese for "${word}"`);

for (const fault of faults) console.error(fault);
if (faults.length > 0) console.error("Add each text to reports.js or causes.js in crates/dashboard/pages/zh.");
process.exitCode = faults.length > 0 ? 1 : 0;
