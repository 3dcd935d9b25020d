/** Buttons for colours and language. */

import { html } from "../html.js";
import { useStore } from "../store.js";
import { theme } from "../theme.js";
import { language, t } from "../words.js";

const THEMES = { auto: "◐", dark: "☾", light: "☀" };

export function Preferences() {
  const colors = /** @type {keyof typeof THEMES} */ (useStore(theme));
  const names = /** @type {(keyof typeof THEMES)[]} */ (Object.keys(THEMES));
  const next = names[(names.indexOf(colors) + 1) % names.length];
  const labels = { auto: t("as the system"), dark: t("dark"), light: t("light") };
  return html`
    <button title=${t("Colours")} aria-label=${t("Colours: {now}", { now: labels[colors] })} onClick=${() => theme.set(next)}>
      ${THEMES[colors]}
    </button>
    <button lang=${language.value === "zh" ? "en" : "zh"} onClick=${() => language.set(language.value === "zh" ? "en" : "zh")}>
      ${language.value === "zh" ? "English" : "中文"}
    </button>
  `;
}
