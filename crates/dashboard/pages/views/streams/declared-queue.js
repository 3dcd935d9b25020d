/** The dead letters and the waiting jobs of a declared queue. */

import { useAnswer } from "../../answer.js";
import { may, request, segment } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { numberColumn, timeColumn } from "../../parts/columns.js";
import { ask, note } from "../../parts/dialog.js";
import { topicText } from "../../parts/names.js";
import { Card, State } from "../../parts/page.js";
import { buttonColumn, CursorPager, ROWS, Table } from "../../parts/table.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { Messages } from "../queue.js";
import { asSample, PAYLOAD_BYTES, payloadColumn } from "./messages.js";

/** @typedef {import("./messages.js").Stored & { id: string, failed_at: number, cause: string, deliveries: number }} Letter */

/** @param {{ name: string, subscription: string }} props */
export const Jobs = ({ name, subscription }) => html`
  <${DeadLetters} name=${name} />
  <${Messages} title=${t("Waiting jobs")} path=${`shared/${segment(subscription)}/mqueue_messages`} />
`;

/** @param {{ name: string }} props */
function DeadLetters({ name }) {
  const path = `queues/${segment(name)}/dead_letters`;
  // The id of the last letter of each earlier page.
  const [passed, setPassed] = useState(/** @type {string[]} */ ([]));
  /** @type {import("../../answer.js").Live<{ messages: any[], hasnext: boolean }>} */
  const found = useAnswer(path, { after: passed.at(-1), limit: ROWS, truncate: PAYLOAD_BYTES });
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
          query: { id },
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
    payloadColumn(path, (one) => ({ after: rows?.[rows.indexOf(one) - 1]?.id ?? passed.at(-1) })),
    ...buttonColumn(may("operator"), (/** @type {Letter} */ one) => buttons(one.id, t("Resend"), t("Delete"))),
  ];
  return html`
    <${Card} title=${t("Dead letters")} wide actions=${may("operator") && rows?.length ? buttons(undefined, t("Resend all"), t("Delete all")) : null}>
      <${State} of=${found} />
      <${Table} caption=${t("Dead letters")} columns=${columns} rows=${rows} id=${(/** @type {Letter} */ one) => one.id} empty=${t("No job has failed.")} />
      <${CursorPager} passed=${passed} next=${found.data?.hasnext && rows?.at(-1)?.id} onChange=${setPassed} />
    <//>
  `;
}
