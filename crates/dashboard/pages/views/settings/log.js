/** The log of this node. */

import { may, request, segment } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { choices } from "../../parts/filters.js";
import { Card, Facts, State } from "../../parts/page.js";
import { t } from "../../words.js";

/** @typedef {{ primary_level: string, handlers: { id: string, level: string, destination: string }[] }} LogState */

/** The levels with their meanings, the one that writes most first. */
const levels = () => ({
  debug: t("debug: everything, for a short search only"),
  info: t("info: also what goes well"),
  notice: t("notice"),
  warning: t("warning: as shipped"),
  error: t("error"),
  critical: t("critical"),
  alert: t("alert"),
  emergency: t("emergency"),
});

/** @param {{ log: import("../../answer.js").Live<LogState> }} props */
export function Log({ log }) {
  const state = log.data;
  const button =
    state && may("administrator") && html`<button onClick=${() => askLevel(state, log.reload)}>${t("Change the level")}</button>`;
  return html`
    <${Card} title=${t("Log")} note=${t("of this node")} actions=${button} wide>
      <${State} of=${log} />
      ${
        state &&
        html`<${Facts}
          rows=${[
            [t("Level"), html`<b>${state.primary_level}</b>`],
            ...state.handlers.map((one) => [
              one.id === "file" ? t("File") : t("Console"),
              html`${one.id === "file" && html`<code>${one.destination}</code> `}${t("{level} and more serious", { level: one.level })}`,
            ]),
          ]}
        />`
      }
    <//>
  `;
}

/** @param {LogState} state @param {() => void} then */
function askLevel({ primary_level: level, handlers }, then) {
  const places = { "": t("everywhere"), ...Object.fromEntries(handlers.map((one) => [one.id, one.destination])) };
  ask({
    title: t("Change the level of the log"),
    text: t("The log has messages of this level and of more serious ones. The change lasts until the node restarts."),
    fields: [
      { name: "level", label: t("Level"), type: "select", value: level, choices: choices(levels()) },
      { name: "id", label: t("Where"), type: "select", value: "", choices: choices(places) },
    ],
    yes: t("Change"),
    action: async ({ level, id }) => {
      await request("PUT", id ? `log/handlers/${segment(id)}` : "log/level", { body: { level } });
      note(t("The level of the log is {level}.", { level }));
      then();
    },
  });
}
