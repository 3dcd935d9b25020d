/** The records that a receiver has refused, and the messages on which the SQL of a rule has failed. */

import { may, request } from "../../api.js";
import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { timeColumn } from "../../parts/columns.js";
import { ask, note } from "../../parts/dialog.js";
import { Rows, useList } from "../../parts/list.js";
import { Card, Facts } from "../../parts/page.js";
import { indented } from "../../parts/payload.js";
import { translated } from "../../reported.js";
import { t } from "../../words.js";

/** @typedef {{ node: string, action?: string, time: number, error: string, target: string, payload: string }} DeadLetter */

const LETTERS_PER_PAGE = 10;

/** @param {string} text */
const beginning = (text) => html`<span class="code">${text.replace(/^(.{44}).+/su, "$1…")}</span>`;

/**
 * @param {{ path: string, count: number, queued: number, originOf?: (letter: DeadLetter) => string | undefined, onDone: () => void }} props
 *   `queued` is the number of waiting records. `originOf` names the part of a rule that has a letter.
 */
export function DeadLetters({ path, count, queued, originOf, onDone }) {
  const found = useList(path, {}, { limit: LETTERS_PER_PAGE });
  const action = (/** @type {string} */ method, /** @type {string} */ to) => () =>
    request(method, to).then(found.reload).then(onDone);
  const resend = () =>
    ask({
      title: t("Resend all dead letters?"),
      text: t("They are sent as they are, so they may arrive after newer data."),
      yes: t("Resend all"),
      action: async () => {
        const { data } = await request("POST", `${path}/resend`);
        if (data?.warning) note(data.warning, { isError: true });
        await Promise.resolve(found.reload()).then(onDone);
      },
    });
  const skip = () =>
    ask({
      title: t("Turn the oldest waiting record into a dead letter?"),
      text: t(
        "This frees the records behind a record that the receiver never takes. It does not help while the receiver is down. An action with best effort and fallbacks passes the record to them instead.",
      ),
      yes: t("Skip"),
      isDanger: true,
      action: async () => {
        const { data } = await request("POST", `${path}/skip`);
        note(
          data.count > 0 ? t("The record is skipped, unless its running attempt delivers it.") : t("No record waits any more."),
        );
        found.reload();
        onDone();
      },
    });
  const remove = () =>
    ask({ title: t("Delete all dead letters?"), yes: t("Delete all"), isDanger: true, action: action("DELETE", path) });
  /** @type {import("../../parts/table.js").Column<DeadLetter>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.time),
    {
      title: t("Target"),
      by: (one) => one.target,
      cell: (one) => html`${beginning(one.target)}<p class="note">${originOf?.(one)}</p>`,
    },
    { title: t("Cause"), cell: (one) => translated(one.error) },
    { title: t("Payload"), by: (one) => one.payload, cell: (one) => beginning(one.payload) },
    { title: "", cell: (one) => html`<button onClick=${() => show(one, originOf?.(one))}>${t("Show")}</button>` },
  ];
  const listed = found.meta?.count ?? 0;
  const about =
    listed > 0 && listed < count
      ? t("The list has {n} of {all}. The buttons act on all of them.", { n: number(listed), all: number(count) })
      : t("Records that a receiver has rejected, and messages on which the SQL has failed.");
  const buttons = html`
    ${queued > 0 && html`<button onClick=${skip}>${t("Skip the oldest waiting record")}</button>`}
    ${Boolean(found.data?.length) && html`<button onClick=${resend}>${t("Resend all")}</button><button class="danger" onClick=${remove}>${t("Delete all")}</button>`}
  `;
  return html`
    <${Card} title=${t("Dead letters")} note=${about} actions=${may("operator") && buttons}>
      <${Rows} of=${found} caption=${t("Dead letters")} columns=${columns} name="dead-letters" />
    <//>
  `;
}

/** @param {DeadLetter} letter @param {string} [origin] */
function show(letter, origin = letter.action) {
  const rows = [
    [t("Time"), time(letter.time)],
    [t("Node"), letter.node],
    [t("Failed in"), origin],
    [t("Target"), letter.target],
    [t("Cause"), translated(letter.error)],
  ].filter(([, value]) => value);
  ask({
    title: t("Dead letter"),
    text: html`<${Facts} rows=${rows} /><pre tabindex="0">${indented(letter.payload)}</pre>`,
    yes: t("Close"),
  });
}
