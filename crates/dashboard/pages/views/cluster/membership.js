/** Confirmations before a change of the cluster. They say what would be lost. */

import { request } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { Facts } from "../../parts/page.js";
import { translated } from "../../reported.js";
import { t } from "../../words.js";

/** @typedef {{ clients: number, sessions: number, messages: number, delayed: number, retained?: number, records?: number }} Loss Members keep retained messages of one that leaves. */

/** Everything that a node gives up when it joins or leaves. @param {{ loss: Loss }} props */
const Losses = ({ loss }) => html`
  <${Facts}
    rows=${[
      [t("Clients disconnected"), number(loss.clients)],
      [t("Sessions deleted"), number(loss.sessions)],
      [t("Waiting messages"), number(loss.messages)],
      [t("Delayed messages deleted"), number(loss.delayed)],
      ...(loss.retained === undefined ? [] : [[t("Retained messages deleted"), number(loss.retained)]]),
      ...(loss.records ? [[t("Waiting records of rules"), number(loss.records)]] : []),
    ]}
  />
`;

/** @param {string} node @returns {Promise<Loss>} */
const lossOf = async (node) => (await request("GET", "cluster/losses", { query: { node } })).data;

const HandOver = () =>
  html`<p>${t("First it hands over the sessions and records that another node takes. These are not lost.")}</p>`;

/** Sends the change, and tells its result. @param {string} path @param {object} body @param {string} done @param {() => void} then */
async function send(path, body, done, then) {
  const { data } = await request("POST", path, { body });
  const untold = (data?.untold_nodes ?? []).join(", ");
  note(data?.result === "ignored" ? t("There was nothing to do.") : done);
  if (untold)
    note(t("Not told yet: {nodes}. Until then this node counts as stopped there.", { nodes: untold }), { isError: true });
  if (data?.dropped_records) note(t("Dropped records of rules: {count}", { count: data.dropped_records }), { isError: true });
  for (const loss of data?.lost ?? []) note(translated(loss), { isError: true });
  then();
}

/** @param {string} own @param {() => void} then */
export function askJoin(own, then) {
  ask({
    title: t("Join another cluster"),
    text: t("{node} becomes a member of the cluster of another node. You see first what it would lose.", { node: own }),
    fields: [{ name: "node", label: t("A node of that cluster"), note: t("For example emqx@10.0.0.5"), required: true }],
    yes: t("Continue"),
    action: async ({ node }) => {
      const { data } = await request("POST", "cluster/join", { body: { node, dry_run: true } });
      if (data.result === "ignored") throw new Error(t("That is this node."));
      ask({
        title: t("Join {node}?", data),
        text: html`
          ${data.leaves.length > 0 && html`<p>${t("{node} leaves the cluster with {others}.", { node: own, others: data.leaves.join(", ") })}</p>`}
          <${Losses} loss=${data} />
          ${(data.unsent ?? []).map((/** @type {string} */ line) => html`<p>${translated(line)}</p>`)}
          <p>${t("The users, bans and ACL rules of the cluster replace those of this node.")}</p>
          <p>${t("A copy of the deleted data remains in {path} on the node.", { path: data.backup })}</p>
        `,
        yes: t("Join and delete this data"),
        isDanger: true,
        action: () => send("cluster/join", { node }, t("{node} has joined.", { node: own }), then),
      });
    },
  });
}

/** @param {string} own @param {() => void} then */
export async function askLeave(own, then) {
  const loss = await lossOf(own).catch(() => undefined);
  ask({
    title: t("Leave the cluster?"),
    text: html`
      <p>${t("{node} goes on alone and empty, with the users of its configuration. The other nodes keep retained messages, users, bans and ACL rules.", { node: own })}</p>
      ${loss && html`<${Losses} loss=${loss} /><${HandOver} />`}
    `,
    yes: t("Leave the cluster"),
    isDanger: true,
    action: () => send("cluster/leave", {}, t("{node} has left the cluster.", { node: own }), then),
  });
}

/** @param {string[]} others @param {string[]} running @param {() => void} then */
export function askRemove(others, running, then) {
  ask({
    title: t("Remove a node"),
    text: t("For a node that is gone for good. A node that is only stopped returns by itself when it starts."),
    fields: [
      {
        name: "node",
        label: t("Node"),
        type: "select",
        value: others[0],
        choices: others.map((node) => ({
          value: node,
          label: running.includes(node) ? node : t("{node} (no answer)", { node }),
        })),
      },
    ],
    yes: t("Continue"),
    action: async ({ node }) => {
      const loss = running.includes(node) ? await lossOf(node).catch(() => undefined) : undefined;
      ask({
        title: t("Remove {node}?", { node }),
        text: html`
          ${loss ? html`<${Losses} loss=${loss} /><${HandOver} />` : html`<p>${t("Its sessions, messages and records are lost, unless they are replicated.")}</p>`}
          <p>${t("It can return only as a new member without data.")}</p>
        `,
        yes: t("Remove"),
        isDanger: true,
        action: () => send("cluster/force-leave", { node }, t("{node} was removed.", { node }), then),
      });
    },
  });
}

/** @param {() => void} then */
export const askHeal = (then) =>
  ask({
    title: t("Merge after a split?"),
    text: t(
      "With cluster.autoheal = off the sides of a network split stay apart until you merge them. Otherwise they merge by themselves.",
    ),
    yes: t("Merge"),
    action: () => send("cluster/heal", {}, t("The sides are merging."), then),
  });

/** @param {boolean} enabled @param {() => void} then */
export const askSwitch = (enabled, then) =>
  ask({
    title: enabled ? t("Switch discovery on?") : t("Switch discovery off?"),
    text: enabled
      ? t("If this node is alone, it joins a cluster that it finds. It may then disconnect its clients and delete its own data.")
      : t("This node no longer looks for other nodes. Members stay members."),
    yes: enabled ? t("Switch on") : t("Switch off"),
    action: async () => {
      await request("PUT", "cluster/discovery", { body: { enabled } });
      then();
    },
  });
