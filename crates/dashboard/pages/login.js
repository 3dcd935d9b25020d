/** The login, and a new password after the first one. */

import { useAnswer } from "./answer.js";
import { account, request } from "./api.js";
import { html } from "./html.js";
import { ask, Input, note, valuesOf } from "./parts/dialog.js";
import { Preferences } from "./parts/preferences.js";
import { beginLogin, failure, failureText, isHere } from "./sso.js";
import { store, useStore } from "./store.js";
import { useState } from "./vendor/preact.js";
import { t } from "./words.js";

/** The password of EMQ X. Everybody knows it, so that the node takes it only from its own host. */
const KNOWN_PASSWORD = "public";

/** True after a login with the known password, until there is a new one or it is put off. */
const isKnown = store(false);

export function Login() {
  const [state, setState] = useState({ isBusy: false, error: "" });
  const submit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    setState({ isBusy: true, error: "" });
    try {
      const body = valuesOf(/** @type {HTMLFormElement} */ (event.target));
      const answer = await request("POST", "auth", { body });
      isKnown.set(body.password === KNOWN_PASSWORD);
      account.set(answer.data);
    } catch (error) {
      setState({ isBusy: false, error: /** @type {Error} */ (error).message });
    }
  };
  return html`
    <main class="login">
      <form class="card" onSubmit=${submit}>
        <h1><img src="./static/icon.svg" alt="" /> FlockMQ</h1>
        <${SsoLogin} />
        <${Input} field=${{ name: "username", label: t("User name"), required: true }} />
        <${Input} field=${{ name: "password", label: t("Password"), type: "password", required: true }} />
        ${state.error && html`<p class="message bad" role="alert">${state.error}</p>`}
        <button class="main" disabled=${state.isBusy}>${t("Log in")}</button>
        <small>${t("On the host of a node, this command shows the first password of admin: flockmq admins password")}</small>
        <footer><${Preferences} /></footer>
      </form>
    </main>
  `;
}

/** The button for single sign-on, if that is on, and its last failure. */
function SsoLogin() {
  /** @type {import("./answer.js").Live<{ redirect_url: string } | null>} */
  const offer = useAnswer("sso/login", {}, { every: 0 });
  const [url, word] = [offer.data?.redirect_url, useStore(failure)];
  const [isBusy, setBusy] = useState(false);
  const begin = () => {
    setBusy(true);
    beginLogin().finally(() => setBusy(false));
  };
  const entrance = (/** @type {string} */ url) =>
    isHere(url)
      ? html`<button type="button" class="main" disabled=${isBusy} onClick=${begin}>${t("Log in with SSO")}</button>`
      : html`<a href=${url}>${t("Single sign-on is at {url}", { url })}</a>`;
  return html`
    <div class="sso">
      ${url && entrance(url)}
      ${word ? html`<p class="message bad" role="alert">${failureText(word)}</p>` : null}
      ${url && html`<small>${t("Or use a local account:")}</small>`}
    </div>
  `;
}

/** Asks for a new password after a login with the known one. */
export function KnownPassword() {
  const name = account.value?.username ?? "";
  if (!useStore(isKnown)) return null;
  return html`
    <div class="message warn banner" role="status">
      <span>${t("Your password is one that everybody knows.")}</span>
      <button onClick=${() => askPassword(name, KNOWN_PASSWORD)}>${t("Set a new password")}</button>
      <button onClick=${() => isKnown.set(false)}>${t("Later")}</button>
    </div>
  `;
}

/** Asks for the new password of a user of the dashboard. @param {string} username @param {string} [known] The old password, if it is known. */
export function askPassword(username, known) {
  const isOwn = username === account.value?.username;
  /** @type {import("./parts/dialog.js").Field} */
  const old = {
    name: "old",
    label: t("Old password"),
    type: "password",
    required: true,
    note: t("Forgotten? On the host of a node: flockmq admins passwd {username} NEW", { username }),
  };
  const rule = t("8 to 64 characters, of two kinds out of letters, digits and signs.");
  ask({
    title: t("New password of {username}", { username }),
    fields: [
      ...(isOwn && !known ? [old] : []),
      { name: "password", label: t("New password"), type: "password", required: true, note: rule },
      { name: "again", label: t("The new password again"), type: "password", required: true },
    ],
    yes: t("Set the password"),
    action: async ({ old = known, password, again }) => {
      if (password !== again) throw new Error(t("The two new passwords differ."));
      await request("PUT", `change_pwd/${username}`, { body: { old_pwd: old, new_pwd: password } });
      // A new password ends the sessions of its user.
      if (isOwn) await request("POST", "auth", { body: { username, password } });
      if (isOwn) isKnown.set(false);
      note(t("{username} has a new password.", { username }));
    },
  });
}
