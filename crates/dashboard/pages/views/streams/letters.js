/** The dead letters of a declared queue. */

import { useAnswer } from "../../answer.js";
import { may, request, segment } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { numberColumn, timeColumn } from "../../parts/columns.js";
import { ask, note } from "../../parts/dialog.js";
import { topicText } from "../../parts/names.js";
import { Card, Page, State } from "../../parts/page.js";
import { buttonColumn, ROWS, Table } from "../../parts/table.js";
import { href } from "../../route.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { asSample, PAYLOAD_BYTES, payloadColumn } from "./history.js";

/** @typedef {import("./history.js").Stored & { id: string, failed_at: number, cause: string, deliveries: number }} Letter */

/** @param {{ name: string, tenant?: string }} props */
export function DeadLetters({ name, tenant }) {
  const path = `queues/${segment(name)}/dead_letters`;
  // The id of the last letter of each earlier page.
  const [passed, setPassed] = useState(/** @type {string[]} */ ([]));
  /** @type {import("../../answer.js").Live<{ messages: any[], hasnext: boolean }>} */
  const found = useAnswer(path, { _tenant: tenant, after: passed.at(-1), limit: ROWS, truncate: PAYLOAD_BYTES });
  const rows = /** @type {Letter[] | undefined} */ (found.data?.messages.map(asSample));
  /** @type {(resends: boolean, id?: string) => void} */
  const remove = (resends, id) =>
    ask({
      title: resends ? t("Make the dead letters jobs again?") : t("Delete the dead letters?"),
      text: id ?? t("This concerns all dead letters of {name}.", { name }),
      yes: resends ? t("Resend") : t("Delete"),
      isDanger: !resends,
      action: async () => {
        const { data } = await request(resends ? "POST" : "DELETE", resends ? `${path}/resend` : path, {
          query: { id, _tenant: tenant },
        });
        note(resends ? t("Resent: {n}", { n: number(data.count) }) : t("Deleted: {n}", { n: number(data.count) }));
        setPassed([]);
        found.reload();
      },
    });
  /** @type {(id: string | undefined, resend: string, drop: string) => unknown} */
  const buttons = (id, resend, drop) =>
    html`<button onClick=${() => remove(true, id)}>${resend}</button><button onClick=${() => remove(false, id)}>${drop}</button>`;
  /** @type {import("../../parts/table.js").Column<Letter>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.failed_at),
    { title: t("Topic"), cell: (one) => topicText(one.topic) },
    { title: t("Cause"), cell: (one) => one.cause },
    numberColumn(t("Deliveries of a job"), (one) => one.deliveries),
    payloadColumn(),
    ...buttonColumn(may("operator"), (/** @type {Letter} */ one) => buttons(one.id, t("Resend"), t("Delete"))),
  ];
  const hasNext = Boolean(found.data?.hasnext);
  return html`
    <${Page} title=${name}>
      <p><a href=${href(["streams", "queues"])}>${t("Streams and queues")}</a></p>
      <${Card} title=${t("Dead letters")} wide actions=${may("operator") && rows?.length ? buttons(undefined, t("Resend all"), t("Delete all")) : null}>
        <${State} of=${found} />
        <${Table} caption=${t("Dead letters")} columns=${columns} rows=${rows} id=${(/** @type {Letter} */ one) => one.id} empty=${t("No job has failed.")} />
        ${
          (hasNext || passed.length > 0) &&
          html`<nav class="pager" aria-label=${t("Pages of the list")}>
            <button disabled=${passed.length === 0} onClick=${() => setPassed(passed.slice(0, -1))}>${t("Previous")}</button>
            <button disabled=${!hasNext} onClick=${() => setPassed([...passed, rows?.at(-1)?.id ?? ""])}>${t("Next")}</button>
          </nav>`
        }
      <//>
    <//>
  `;
}
