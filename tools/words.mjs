// Checks the Chinese of the dashboard: each text of the pages has one, with the same placeholders, and none is left over.
//
// Usage: node tools/words.mjs
import { readdirSync, readFileSync } from "node:fs";
import { chinese } from "../crates/dashboard/pages/words.zh.js";
import { causes } from "../crates/dashboard/pages/zh/causes.js";
import { descriptions } from "../crates/dashboard/pages/zh/descriptions.js";
import { reports } from "../crates/dashboard/pages/zh/reports.js";

const pages = new URL("../crates/dashboard/pages/", import.meta.url);
const files = readdirSync(pages, { recursive: true }).filter((file) => file.endsWith(".js") && !/^vendor\b|^words\.js$/.test(file));

const faults = [];
const used = new Set();
for (const file of files) {
  const source = readFileSync(new URL(file, pages), "utf8");
  for (const { 1: literal, index } of source.matchAll(/(?<![\w$.])t\(\s*("(?:[^"\\]|\\.)*"(?=\s*[,)]))?/g)) {
    const at = `${file}:${source.slice(0, index).split("\n").length}`;
    if (!literal) faults.push(`${at}: t() needs a text in double quotes, so that this check finds it`);
    else if (!Object.hasOwn(chinese, JSON.parse(literal))) faults.push(`${at}: no Chinese for ${literal}`);
    if (literal) used.add(JSON.parse(literal));
  }
}

const placeholders = (text) => (text.match(/\{\+?\w+\}/g) ?? []).sort().join(" ");
for (const [english, translated] of Object.entries(chinese)) {
  if (!used.has(english)) faults.push(`Chinese that no page uses: ${JSON.stringify(english)}`);
  if (placeholders(english) !== placeholders(translated)) faults.push(`placeholders differ: ${JSON.stringify(english)}`);
}

for (const [english, translated] of Object.entries({ ...reports, ...causes })) {
  if (placeholders(english) !== placeholders(translated)) faults.push(`placeholders differ: ${JSON.stringify(english)}`);
}

// The pages show a description without Chinese in English, so that is only a note.
const reference = (name) => readFileSync(new URL(`../docs/reference/${name}.md`, import.meta.url), "utf8").split("## Settings without")[0];
const rows = (reference("settings") + reference("rest-api")).matchAll(/^\| (?:[A-Z]+ \| )?`.* \| (.+) \|$/gm);
for (const english of new Set([...rows].map((row) => row[1].replaceAll("\\|", "|")))) {
  const hasPattern = Object.hasOwn(reports, english.replace(/`[^`]+`/, "`{key}`"));
  if (!hasPattern && !Object.hasOwn(descriptions, english)) console.log(`note: zh/descriptions.js lacks ${JSON.stringify(english)}`);
}

for (const fault of faults) console.error(fault);
if (used.size === 0) console.error("the pages have no texts");
process.exitCode = faults.length > 0 || used.size === 0 ? 1 : 0;
