/** The first steps in a new cluster: a user, a device, and its message. */

import { useAnswer } from "../../answer.js";
import { request } from "../../api.js";
import { time } from "../../format.js";
import { html } from "../../html.js";
import { timeColumn } from "../../parts/columns.js";
import { Copyable } from "../../parts/copy.js";
import { ask } from "../../parts/dialog.js";
import { clientLink } from "../../parts/names.js";
import { Card } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { translated } from "../../reported.js";
import { href } from "../../route.js";
import { remembered, useStore } from "../../store.js";
import { useEffect, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { preview } from "../tree/value.js";

/** @typedef {{ clientid: string, at: number, reason: string, ip_address: string }} Refused */

/** `open` from the first sight of an empty cluster, until it is `closed`. */
const guide = remembered("first-steps", "");
/** The message is retained, so that the page need not be visible when it comes. */
const TOPIC = "hello";
const EVERY = 2000;
const REFUSED_MAX = 5;

export function FirstSteps() {
  const state = useStore(guide);
  const lists = ["auth_username", "clients"].map((path) => useAnswer(state ? null : path, { _limit: 1 }, { every: 0 }));
  const isEmpty = lists.every((list) => list.meta?.count === 0);
  useEffect(() => void (isEmpty && guide.set("open")), [isEmpty]);
  return html`<div class="state">${state === "open" && html`<${Steps} />`}</div>`;
}

/** One word of a POSIX shell. @param {string} text */
const quoted = (text) => (/^[\w.:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** The options for the plain listener of this node that most hosts reach. @param {import("../listeners.js").ListenerJson[]} listeners */
function addressOf(listeners) {
  const plain = listeners.filter((one) => one.running && one.protocol === "mqtt:tcp");
  const listener = plain.find((one) => !one.identifier.endsWith(":internal")) ?? plain[0];
  const [, bound = "", port = "1883"] = listener?.listen_on.match(/^(?:(.*):)?(\d+)$/) ?? [];
  const host = /^(0\.0\.0\.0|\[?::\]?|)$/.test(bound) ? location.hostname : bound;
  return `-h ${quoted(host.replace(/[[\]]/g, ""))} -p ${port}`;
}

function Steps() {
  const [added, setAdded] = useState(/** @type {Record<string, string>} */ ({}));
  const users = useAnswer("auth_username", { _limit: 1 });
  const listeners = useAnswer("nodes/self/listeners", {}, { every: 0 }).data ?? [];
  const branch = useAnswer("retainer/tree", { prefix: TOPIC, limit: 1 }, { every: EVERY }).data?.branches[0];
  /** @type {Refused[]} */
  const refused = useAnswer("refused_clients", {}, { every: EVERY }).data ?? [];
  const [username, message] = [added.username ?? users.data?.[0]?.username, branch?.topic === TOPIC && branch.message];
  const addUser = () =>
    ask({
      title: t("Add a user"),
      fields: [
        { name: "username", label: t("User name"), required: true, value: "device-1" },
        { name: "password", label: t("Password"), type: "password", required: true },
      ],
      yes: t("Add"),
      action: (body) => request("POST", "auth_username", { body }).then(() => setAdded(body)),
    });
  const login = `-u ${quoted(username ?? "USER")} -P ${quoted(added.password ?? "PASSWORD")}`;
  const command = `mosquitto_pub ${addressOf(listeners)} ${login} -i first-device -q 1 -r -t ${TOPIC} -m 'It works'`;
  /** @type {import("../../parts/table.js").Column<Refused>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.at),
    { title: t("Refused client"), cell: (one) => clientLink(one.clientid) },
    { title: t("Address"), cell: (one) => one.ip_address },
    { title: t("Cause"), cell: (one) => translated(one.reason) },
  ];
  const step = (/** @type {number} */ at) => {
    const current = message ? 3 : username ? 1 : 0;
    return { class: at < current ? "done" : "", "aria-current": at === current ? "step" : undefined };
  };
  return html`
    <${Card} title=${t("First steps")} actions=${html`<button onClick=${() => guide.set("closed")}>${t("Hide")}</button>`} wide>
      <ol class="steps first">
        <li ...${step(0)}>
          ${t("Add a user")}
          <p>${username ? t("{name} can log in now.", { name: username }) : t("Devices on other hosts need a password.")}</p>
          <button class=${username ? "" : "main"} onClick=${addUser}>${t("Add a user")}</button>
        </li>
        <li ...${step(1)}>
          ${t("Connect a device")}
          <${Copyable} label=${t("Command for a terminal")} value=${command} />
        </li>
        <li ...${step(2)}>
          ${t("See its first message")}
          <p role="status">
            ${message ? html`${time(message.at)} ${message.publisher}: <span class="code">${preview(message)}</span>` : t("None has come yet.")}
          </p>
          <a href=${href(["topics", "tree"])}>${t("Topic tree")}</a>
        </li>
      </ol>
      ${refused.length > 0 && html`<${Table} caption=${t("Refused client")} columns=${columns} rows=${refused.slice(0, REFUSED_MAX)} />`}
    <//>
  `;
}
