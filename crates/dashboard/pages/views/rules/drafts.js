/** Unsaved rules and the samples of tests, while other pages are shown. They may have secrets, so they are only in memory. */

import { account } from "../../api.js";
import { html } from "../../html.js";
import { href } from "../../route.js";
import { t } from "../../words.js";

/**
 * @import { Draft } from "./data.js"
 * @typedef {{ draft: Draft, base: string }} Unsaved `base` is the stored rule from which the changes began, as JSON.
 */

/** By the id of the rule, which is empty for a new one. @type {Map<string, Unsaved>} */
export const drafts = new Map();
/** @type {Map<string, import("./tester.js").Typed>} */
export const samples = new Map();

/** The user whom they belong to. They outlast the end of a login, until another user logs in. */
let owner = account.value?.username;
account.watch(() => {
  if (!account.value || account.value.username === owner) return;
  owner = account.value.username;
  drafts.clear();
  samples.clear();
});

// The browser asks before a reload or a closed tab loses them.
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

/** Links to the editors that have unsaved changes. */
export const UnsavedRules = () => html`
  <div class="state">
    ${[...drafts.keys()].map(
      (id) => html`<p class="message warn" role="status">
        ${id ? t("The rule {id} has unsaved changes.", { id }) : t("A new rule is not saved yet.")}${" "}
        <a href=${href(["rules", "edit", id])}>${t("Continue editing")}</a>
      </p>`,
    )}
  </div>
`;
