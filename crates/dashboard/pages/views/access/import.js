/** The import of built-in users from a CSV or JSON file. A check of the file always comes first. */

import { useAnswer } from "../../answer.js";
import { account, request } from "../../api.js";
import { duration, number } from "../../format.js";
import { html } from "../../html.js";
import { note } from "../../parts/dialog.js";
import { base64Of, saveFile } from "../../parts/download.js";
import { Field } from "../../parts/field.js";
import { choices } from "../../parts/filters.js";
import { Card, Facts, State } from "../../parts/page.js";
import { useTenants } from "../../parts/tenant.js";
import { reported } from "../../reported.js";
import { href, useRoute } from "../../route.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { HashField } from "./hash-field.js";
import { groupChoices } from "./users.js";

/**
 * @import { Group } from "./users.js"
 * @typedef {{ total: number, added: number, overwritten: number, kept: number, notes: string[] }} Counts
 * @typedef {{ id: string, body: object, counts: Counts }} Plan A request that has passed the check.
 */

/** Maximum size of a file in MB. In base64 it must fit into a request of that kind of account. */
const FILE_MB_MAX = { platform: 64, tenant: 5 };
const EXAMPLES = {
  "users.csv": "user_id,password,is_superuser\nmeter-1,first-secret,false\nbackend,second-secret,true\n",
  "hashes.csv": "user_id,password_hash,salt,is_superuser\nmeter-1,b6c743545a78…,e378187547bf,false\n",
  "users.json": '[{"user_id": "meter-1", "password": "first-secret"}]\n',
};

export function UserImport() {
  /** @type {import("../../answer.js").Live<Group[]>} */
  const groups = useAnswer("auth_groups", {}, { every: 0 });
  return html`
    <${State} of=${groups} />
    ${groups.data && html`<div class="cards"><${ImportForm} groups=${groups.data} /><${Examples} /></div>`}
  `;
}

/** @param {{ groups: Group[] }} props */
function ImportForm({ groups }) {
  const { group = "", as } = useRoute().query;
  const tenants = useTenants();
  const isOfTenant = Boolean(account.value?.tenant);
  const kindOf = (/** @type {string} */ name) =>
    (!isOfTenant && groups.findLast((one) => one.group === name)?.user_id_type) || "username";
  const [options, setOptions] = useState({ group, as: as ?? kindOf(group), tenant: "", hash: "", overwrite: "false" });
  const [file, setFile] = useState(/** @type {File | undefined} */ (undefined));
  const [state, setState] = useState(/** @type {{ isBusy?: boolean, error?: string, plan?: Plan }} */ ({}));
  const { isBusy, error, plan } = state;
  const set = (/** @type {Partial<typeof options>} */ changes) => {
    setOptions({ ...options, ...changes });
    setState({});
  };
  const bound = (/** @type {keyof typeof options} */ name) => ({
    name,
    value: options[name],
    onChange: (/** @type {string} */ value) => set({ [name]: value }),
  });
  const choose = (/** @type {import("../../parts/field.js").Typed} */ event) => {
    setFile(event.currentTarget.files?.[0]);
    setState({});
  };
  // Browsers report no change if the operator corrects a file and chooses it again.
  const forget = (/** @type {import("../../parts/field.js").Typed} */ event) => {
    event.currentTarget.value = "";
    choose(event);
  };
  const check = async (/** @type {File} */ file) => {
    const n = isOfTenant ? FILE_MB_MAX.tenant : FILE_MB_MAX.platform;
    if (file.size > n * 1e6) throw new Error(t("The file is larger than {n} MB. Split it.", { n }));
    const given = {
      ...options,
      tenant: options.tenant || undefined,
      hash: options.hash || undefined,
      overwrite: options.overwrite === "true",
    };
    // The node gets the bytes, because spreadsheets save in several encodings.
    const body = { ...given, filename: file.name, content_base64: await base64Of(file) };
    const { data } = await request("POST", "auth_import", { body: { ...body, dry_run: true } });
    setState({ plan: { id: String(Math.random()), body, counts: data } });
  };
  const write = async (/** @type {Plan} */ { id, body }) => {
    const { data } = await request("POST", "auth_import", { query: { id }, body });
    const remarks = /** @type {Counts} */ (data).notes.map((text) => reported(text));
    note([t("Imported users: {n}", { n: number(data.added + data.overwritten) }), ...remarks].join(" · "));
    location.assign(href(["authentication", options.as === "clientid" ? "clientids" : "users"], { group: options.group }));
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (!file || isBusy) return;
    setState({ isBusy: true, plan });
    (plan ? write(plan) : check(file)).catch((error) => setState({ error: error.message }));
  };
  const names = groupChoices(groups);
  const hash = groups.find((one) => one.group === options.group && one.user_id_type === options.as)?.new_passwords;
  return html`
    <${Card} title=${t("Import users")} note=${t("All users of the file are imported, or none.")}>
      <form class="plain" onSubmit=${submit}>
        <fieldset class="fields" disabled=${isBusy}>
          <label class="field wide">
            <span>${t("CSV or JSON file")}</span>
            <input name="file" type="file" accept=".csv,.json,.tsv,.txt" required onClick=${forget} onChange=${choose} />
          </label>
          ${
            names.length > 1 &&
            html`<${Field} ...${bound("group")} label=${t("Group of users")} choices=${names}
              onChange=${(/** @type {string} */ group) => set({ group, as: kindOf(group) })} />`
          }
          ${tenants.fields.map(
            ({ label, choices }) => html`<${Field} ...${bound("tenant")} label=${label} choices=${choices}
              help=${t("Without one, the column tenant of the file decides.")} />`,
          )}
          ${!isOfTenant && html`<${Field} ...${bound("as")} label=${t("The names are")} choices=${choices({ username: t("user names"), clientid: t("client ids") })} />`}
          <${Field} ...${bound("overwrite")} label=${t("Users that exist")} choices=${choices({ false: t("stay as they are"), true: t("are replaced") })} />
          <${HashField} ...${bound("hash")} label=${t("Form of the hashes, if the file has any")}
            first=${{ "": `${t("as for new passwords")}${hash ? ` (${hash})` : ""}` }} />
        </fieldset>
        <${State} of=${{ data: null, error: error && reported(error) }} />
        <div class="plan" role="status">${plan && html`<${Checked} counts=${plan.counts} />`}</div>
        <div class="actions">
          ${isBusy && html`<${Progress} id=${plan?.id} />`}
          <button class="main" aria-busy=${isBusy} aria-disabled=${isBusy}>${plan ? t("Import") : t("Check the file")}</button>
        </div>
      </form>
    <//>
  `;
}

/** @param {{ id?: string }} props The check of a file has no id. */
function Progress({ id }) {
  /** @type {import("../../answer.js").Live<{ done: number, total: number, seconds_left: number | null }[]>} */
  const jobs = useAnswer(id ? "auth_import" : null, { id }, { every: 1000 });
  const job = jobs.data?.[0];
  if (!job?.seconds_left) return html`<progress aria-label=${t("Import users")}></progress>`;
  const cancel = () => request("DELETE", "auth_import", { query: { id } }).catch((why) => note(why.message, { isError: true }));
  return html`
    <progress aria-label=${t("Import users")} max=${job.total} value=${job.done}></progress>
    <span>${t("Time left: about {time}", { time: duration(job.seconds_left * 1000) })}</span>
    <button type="button" onClick=${cancel}>${t("Cancel")}</button>
  `;
}

/** @param {{ counts: Counts }} props */
const Checked = ({ counts: { total, added, overwritten, kept, notes } }) => html`
  <p class="message good">${t("The check has passed. Nothing has changed yet.")}</p>
  <${Facts} rows=${[
    [t("Users in the file"), number(total)],
    [t("New users"), number(added)],
    [t("Replaced users"), number(overwritten)],
    [t("Unchanged users"), number(kept)],
  ]} />
  ${notes.map((text) => html`<p class="message warn">${reported(text)}</p>`)}
`;

function Examples() {
  const download = () => saveFile("users.csv", "text/csv", "user_id,password,is_superuser\r\n");
  return html`
    <${Card} title=${t("Examples")} actions=${html`<button onClick=${download}>${t("Download a template")}</button>`}>
      <p class="note">${t("The first line names the columns. Commas, semicolons and tabs work, as spreadsheets save them.")}</p>
      ${Object.entries(EXAMPLES).map(([name, text]) => html`<h3>${name}</h3><pre>${text}</pre>`)}
    <//>
  `;
}
