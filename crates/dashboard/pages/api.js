/** Requests to the HTTP API of the node. */

import { askConsent, note } from "./parts/dialog.js";
import { translated } from "./reported.js";
import { store } from "./store.js";
import { t } from "./words.js";

/**
 * An answer of the API.
 * @template T
 * @typedef {{ data: T, meta?: { page: number, limit: number, count: number, hasnext: boolean, silent?: string[] },
 *   warnings?: string[] }} Answer
 */

/** @typedef {{ username: string, role: string, tenant?: string | null }} Account */

/** The account that has logged in. `undefined` until the node has been asked, `null` without a login. */
export const account = store(/** @type {Account | null | undefined} */ (undefined));

/** The tenant that an account of the platform has entered, or an empty text. It lasts for one login in one tab. */
export const visited = store(sessionStorage.getItem("tenant") ?? "");
visited.watch(() => sessionStorage.setItem("tenant", visited.value));
account.watch(() => (!account.value || account.value.tenant) && visited.set(""));

/** The tenant whose pages are shown. It is empty on the pages of the platform. */
export const scope = () => account.value?.tenant || visited.value;

/** The address of a request. @param {string} path @param {Record<string, string | number | boolean | undefined>} [query] */
export function urlOf(path, query = {}) {
  const isOwnLogin = path === "auth" || path === `change_pwd/${account.value?.username}`;
  const all = Object.entries({ ...query, _tenant: isOwnLogin ? "" : visited.value || query._tenant });
  const given = all.filter(([, value]) => value !== undefined && value !== "");
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return `api/v4/${path}${text && "?"}${text}`;
}

/** Proxies refuse addresses of 8 kB, so a longer query goes into the body. */
const URL_LENGTH_MAX = 4_000;

/** The paths whose changes may succeed only in part, such as a user that no listener asks for. */
const WARNING_PATHS = /^(auth_|acl|banned|streams|queues)/;

/** A request that failed. Its message is for operators. */
export class ApiError extends Error {
  /** @param {string} message @param {number} status @param {Record<string, any>} [answer] */
  constructor(message, status, answer = {}) {
    super(message);
    this.status = status;
    this.answer = answer;
  }
}

/**
 * Sends a request. Path parameters have to be encoded: see `segment`. If the request would delete waiting data, the operator is
 * asked first. So a page sets the parameter `yes` only if it has shown the number itself.
 * @param {string} method
 * @param {string} path Without `/api/v4/`.
 * @param {{ query?: Record<string, string | number | boolean | undefined>, body?: unknown, signal?: AbortSignal, hasCode?: boolean,
 *   isExact?: boolean, isPrivate?: boolean }} [options]
 *   `hasCode` is false for the few answers that have no `code` if they are good. With `isExact`, `JSON.stringify` writes the
 *   numbers of the answer as the node did. `isPrivate` keeps the query of a GET out of the logs of proxies.
 * @returns {Promise<Answer<any>>}
 */
export async function request(
  method,
  path,
  { query = {}, body, signal, hasCode = true, isExact = false, isPrivate = false } = {},
) {
  /** @type {Response} */
  let response;
  try {
    const isLong = method === "GET" && (isPrivate || urlOf(path, query).length > URL_LENGTH_MAX);
    response = await fetch(urlOf(path, isLong ? {} : query), {
      method: isLong ? "POST" : method,
      signal,
      headers: { "x-requested-with": "dashboard", ...(isLong && { "x-http-method-override": "GET" }) },
      body: body instanceof Blob ? body : JSON.stringify(isLong ? query : body),
    });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError(t("The node does not answer."), 0);
  }
  const answer = await response.text();
  if (response.status === 401 && path !== "auth") account.set(null);
  /** @type {any} */
  let json;
  try {
    json = JSON.parse(answer, isExact ? exactNumber : undefined);
  } catch {
    // The node has no error pages in HTML.
    if (response.headers.get("content-type")?.startsWith("text/html"))
      throw new ApiError(proxyFailure(response.status), response.status);
    throw new ApiError(sentence(answer || `HTTP ${response.status}`), response.status);
  }
  if (method !== "GET" && WARNING_PATHS.test(path))
    for (const text of json.warnings ?? []) note(translated(text), { isError: true });
  if (json.code === 0 || (!hasCode && !json.message)) return json;
  if (Array.isArray(json.needs_yes) && !query.yes) {
    if (!(await askConsent(json.needs_yes.map(translated)))) throw new ApiError(t("Nothing has changed."), response.status);
    return request(method, path, { query: { ...query, yes: true }, body, signal, hasCode, isExact });
  }
  // Some refusals have a word as code, and no sentence.
  throw new ApiError(
    sentence(json.code === "unsupported_version" ? json.code : (json.cause ?? json.message ?? answer)),
    response.status,
    json,
  );
}

/** The sentence for an error page of a proxy. @param {number} status */
const proxyFailure = (status) =>
  [502, 503, 504].includes(status)
    ? t("The node does not answer.")
    : t("A proxy before the node has answered with status {status}.", { status });

/** Keeps `1.0` and long integers, where the browser can. @param {string} _ @param {unknown} value @param {{ source: string }} [read] */
const exactNumber = (_, value, read) =>
  typeof value === "number" && read && read.source !== String(value) ? Reflect.get(JSON, "rawJSON")(read.source) : value;

/** The API answers many mistakes with one word, as EMQ X 4.4 does. @param {string} word */
function sentence(word) {
  const rule = t("A password has 8 to 64 characters, of two kinds out of letters, digits and signs.");
  const names = t("A name has letters, digits, - and _. It starts with a letter or digit.");
  /** @type {Record<string, string>} */
  const sentences = {
    "Not found.": t("This node does not offer this yet. A newer version may."),
    "Username/Password error": t("User name or password is wrong."),
    "Username Already Exist": t("There is a user of that name already."),
    "Username Not Found": t("It does not exist any more."),
    "Cannot delete admin": t("The user admin cannot be removed."),
    "The password length: 8-64": rule,
    "only ascii characters are allowed in the password": rule,
    "The password must contain at least two different kind of characters from groups of letters, numbers, and special characters":
      rule,
    "0 < Length =< 256": names,
    "required: ^[A-Za-z0-9]+[A-Za-z0-9-_]*$": names,
    "Name should be ^[0-9A-Za-z]+[A-Za-z0-9-_]*$": names,
    "Already Exists": t("There is one of that name already."),
    "Not Found": t("It does not exist any more."),
    already_existed: t("There is one of that name already."),
    existed: t("There is one of that name already."),
    noexisted: t("It does not exist any more."),
    bad_topic: t("That is not a valid topic."),
    invalid_topic_name: t("That is not a valid topic."),
    not_found: t("It does not exist any more."),
    channel_not_found: t("It does not exist any more."),
    nodedown: t("That node is not running."),
    no_existent_node: t("That node is not running."),
    bad_filename: t("The name of the file has to end in .json."),
    bad_json: t("The file is damaged: it is not JSON."),
    busy: t("Another backup or import is running. Try again later."),
    too_many_watches: t("Too many pages watch live traffic. Stop one of them, and try again."),
    import_failed: t("The import stopped. The log of the node says why. A part may be imported."),
    unsupported_version: t("The file is of a version that this node does not read."),
    failed: t("The node could not do it. Its log says why."),
    already: t("It is in that state already."),
    already_started: t("It is in that state already."),
    not_started: t("It is in that state already."),
    nothing_to_balance: t("The nodes are balanced within the tolerances."),
    node_down: t("No node answers there. Examine the connection to it."),
    bad_cookie: t("The cookies differ. Set the same node.cookie on both nodes."),
    not_invited: t("That cluster needs an invitation. Run `flockmq cluster invite` with the name of this node there."),
    restored_copy: t("One of the two clusters is a restored copy of the other. Only an empty node can join."),
    already_in_cluster: t("It is a member of this cluster already."),
    name_mismatch: t("Another node answers there, or its name is taken."),
    incompatible_version: `${t("The versions of the two nodes are not compatible.")} ${t("Upgrade all nodes to 0.6 first, or stop all nodes and start them with this version.")}`,
    bad_certificate: t("The TLS settings between the nodes do not match."),
    join_in_progress: t("That node is joining a cluster itself. Try again soon."),
    node_not_in_cluster: t("There is no such member, or this node is alone."),
    "Bad Request": t("The node cannot read the request. It may be larger than 8 MB."),
  };
  const rules = word.match(/^Found rules \[(.*)\] depends on this resource/s)?.[1].replace(/<<|(\/utf8)?>>/g, "");
  const types = word.match(/^a topic needs its message: (.*)/s)?.[1];
  if (types) return t("Enter one of these as the message type: {types}", { types });
  if (rules) return t("Switch these rules off first, as they use the resource: {rules}", { rules });
  return sentences[word] ?? translated(String(word).replace(/^Bad Arguments: /, ""));
}

/**
 * Encodes a name from a user or a device as one segment of a path. Browsers would remove `.` and `..`, and nginx would follow
 * the levels `..` of a name to another location.
 * @param {string} name
 */
export const segment = (name) =>
  String(name)
    .split("/")
    .map((level) => (name === "." || level === ".." ? `=${level}` : encodeURIComponent(level)))
    .join("%2F");

const RANKS = ["viewer", "operator", "administrator"];

/** The name of a role. @param {string} role */
export const roleName = (role) =>
  ({ viewer: t("viewer"), operator: t("operator"), administrator: t("administrator") })[role] ?? role;

/** True if the account may do what needs this role. @param {"viewer" | "operator" | "administrator"} role */
export function may(role) {
  return RANKS.indexOf(account.value?.role ?? "") >= RANKS.indexOf(role);
}
