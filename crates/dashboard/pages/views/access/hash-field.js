/** The choice of a password hash. */

import { html } from "../../html.js";
import { Field } from "../../parts/field.js";
import { choices } from "../../parts/filters.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

const OTHER = "other";

/** The usual forms of hashes, by the values of the settings. */
const hashNames = () => ({
  "salt,sha256": t("{hash}, salt before the password", { hash: "SHA-256" }),
  "sha256,salt": t("{hash}, salt after the password", { hash: "SHA-256" }),
  "sha256,unsalted": t("{hash} without salt", { hash: "SHA-256" }),
  "salt,sha512": t("{hash}, salt before the password", { hash: "SHA-512" }),
  "sha512,salt": t("{hash}, salt after the password", { hash: "SHA-512" }),
  bcrypt: "bcrypt",
});

/** @param {{ name: string, label: string, value: string, first?: Record<string, string>, onChange: (value: string) => void }} props */
export function HashField({ name, label, value, first, onChange }) {
  const names = { ...first, ...hashNames() };
  const [isOther, setOther] = useState(!Object.hasOwn(names, value));
  const choose = (/** @type {string} */ next) => {
    setOther(next === OTHER);
    if (next !== OTHER) onChange(next);
  };
  return html`
    <${Field} name=${name} label=${label} value=${isOther ? OTHER : value} onChange=${choose} isWide=${!isOther}
      choices=${choices({ ...names, [OTHER]: t("another one") })} />
    ${
      isOther &&
      html`<${Field} name="other_hash" label=${t("Form of the hash")} value=${value} onChange=${onChange} required
        help=${`${t("For example:")} plain · salt,md5 · sha,salt · bcrypt,10 · pbkdf2,sha256,4096,32`} />`
    }
  `;
}
