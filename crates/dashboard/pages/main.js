/** The dashboard: navigation, login and the current page. */

import { account, request, roleName, scope, visited } from "./api.js";
import { html } from "./html.js";
import { KnownPassword, Login } from "./login.js";
import { closeDialogs, Dialogs, note } from "./parts/dialog.js";
import { Preferences } from "./parts/preferences.js";
import { translations } from "./reported.js";
import { href, route, useRoute } from "./route.js";
import { finishLogin } from "./sso.js";
import { store, useStore } from "./store.js";
import { render, useEffect, useRef } from "./vendor/preact.js";
import { Visit } from "./views/tenants.js";
import { findView, groups } from "./views.js";
import { language, t } from "./words.js";

/** True if there is space for the navigation beside the page. */
const wide = store(false);
const media = matchMedia("(min-width: 801px)");
media.addEventListener("change", () => wide.set(media.matches));
wide.set(media.matches);

// A dialog would send its request with the tenant and the login of the next page.
let owner = "";
for (const source of [route, visited, account]) {
  source.watch(() => {
    const next = JSON.stringify([route.value.parts, scope(), account.value?.username]);
    if (next !== owner) closeDialogs();
    owner = next;
  });
}

async function logout() {
  try {
    await request("DELETE", "auth");
  } catch (error) {
    const { status, message } = /** @type {import("./api.js").ApiError} */ (error);
    if (status !== 401) return note(`${t("You are still logged in.")} ${message}`, { isError: true });
  }
  account.set(null);
}

function Dashboard() {
  document.documentElement.lang = useStore(language);
  useStore(translations);
  const who = useStore(account);
  useEffect(() => {
    finishLogin()
      .then(() => request("GET", "auth"))
      .then(
        (answer) => account.set(answer.data),
        () => account.set(null),
      );
  }, []);
  if (who === undefined) return null;
  if (who === null) return html`<${Login} /><${Dialogs} />`;
  return html`<${Shell} who=${who} /><${Dialogs} />`;
}

/** @param {{ who: import("./api.js").Account }} props */
function Shell({ who }) {
  useStore(visited);
  const parts = useRoute().parts;
  // The back button of the browser leads from inside a tenant to its page.
  if (visited.value && parts[0] === "tenants") visited.set("");
  const view = findView(parts);
  const isWide = useStore(wide);
  const menu = useRef(/** @type {HTMLDetailsElement | null} */ (null));
  useEffect(() => {
    if (menu.current) menu.current.open = isWide;
  }, [view, isWide]);
  const place = parts.join("/");
  const last = useRef(place);
  useEffect(() => {
    if (last.current === place) return;
    last.current = place;
    scrollTo(0, 0);
    // The link that led here may be gone, and the focus with it.
    if (document.activeElement === document.body) document.querySelector("h1")?.focus();
  }, [place]);
  const link = (/** @type {import("./views.js").View} */ one) =>
    html`<a href=${href(one.path ? [one.path] : [])} aria-current=${one === view ? "page" : undefined}>${one.title()}</a>`;
  return html`
    <a class="skip" href="#main" onClick=${skip}>${t("Skip to the content")}</a>
    <aside>
      <details ref=${menu} open=${isWide}>
        <summary><img src="./static/icon.svg" alt="" /> FlockMQ <span class="here">${view.title()}</span></summary>
        <nav aria-label=${t("Pages")}>
          ${groups().map(
            (group) => html`<div role="group" aria-label=${group.title()}>
              <span aria-hidden="true">${group.title()}</span>${group.views.map(link)}
            </div>`,
          )}
        </nav>
        <footer>
          <span title=${roleName(who.role)}>${who.username}${who.tenant && ` · ${who.tenant}`}</span>
          <button onClick=${logout}>${t("Log out")}</button>
          <${Preferences} />
        </footer>
      </details>
    </aside>
    <main id="main" tabindex="-1">
      <${KnownPassword} /><${Visit} /><${view.page} key=${`${scope()}/${view.path}`} parts=${parts.slice(1)} />
    </main>
  `;
}

/** The address belongs to the pages, so that a plain link cannot lead to an element. @param {Event} event */
function skip(event) {
  event.preventDefault();
  document.getElementById("main")?.focus();
}

render(html`<${Dashboard} />`, document.body);
