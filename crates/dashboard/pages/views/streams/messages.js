/** The messages of streams and the dead letters of queues, in lists. */

import { request } from "../../api.js";
import { time } from "../../format.js";
import { html } from "../../html.js";
import { ask } from "../../parts/dialog.js";
import { Facts } from "../../parts/page.js";
import { t } from "../../words.js";
import { preview, Value } from "../tree/value.js";

/** @typedef {import("../tree/live.js").Sample & { topic: string, ts?: number, id?: string }} Stored */

/** A list reads so many bytes of each payload. */
export const PAYLOAD_BYTES = 4096;
/** Milliseconds between two reads of a history that has no end. */
export const FOLLOW_EVERY = 2000;

/** A message of a stream or a dead letter, as the topic tree has messages. @param {any} one @returns {Stored} */
export const asSample = (one) => ({
  ...one,
  // A position in the future is no time.
  at: one.ts && one.ts / 1000 <= Date.now() ? one.ts / 1000 : one.publish_at,
  publisher: one.from_clientid,
});

/**
 * `queryOf` returns the query of a page that begins with a message.
 * @template {Stored} Row @param {string} path @param {(one: Row) => Record<string, string | number | undefined>} queryOf
 * @returns {import("../../parts/table.js").Column<Row>}
 */
export function payloadColumn(path, queryOf) {
  const fetchWhole = async (/** @type {Row} */ one) => {
    const [found] = (await request("GET", path, { query: { ...queryOf(one), limit: 1 } })).data.messages;
    if (!found || found.ts !== one.ts || found.id !== one.id) throw new Error(t("It does not exist any more."));
    return { ...asSample(found), at: one.at };
  };
  const show = (/** @type {Row} */ one) =>
    ask({
      title: one.topic,
      text: html`<${Value} sample=${one} fetchWhole=${() => fetchWhole(one)}>
        <${Facts} rows=${[[t("Published at"), time(one.at)], [t("Publisher"), one.publisher || t("the node")]]} />
      <//>`,
      yes: t("Close"),
    });
  return {
    title: t("Payload"),
    cell: (one) => html`<button onClick=${() => show(one)}>${t("Show")}</button> <span class="code">${preview(one)}</span>`,
  };
}
