// Refuses relative links in the tracked Markdown files whose file or heading does not exist, and such citations of decisions in the code.
// Prints FILE:LINE and each dead link.
//
// Usage: node tools/links.mjs
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { unescape } from "node:querystring";
import { fileURLToPath } from "node:url";

/** Keeps only the line breaks of a text, so that the line numbers after it stay right. */
const blank = (text) => text.replace(/[^\n]/g, "");
const withoutFences = (page) => page.replace(/^[ \t]*(`{3,}|~{3,})[^]*?^[ \t]*\1/gm, blank);

/** Returns the anchors that GitHub gives a page: headings in lower case without punctuation, with a number if they repeat. */
function anchors(page) {
  const text = withoutFences(page);
  const found = new Set();
  for (const [, heading] of text.matchAll(/^#{1,6} +(.*?)(?: +#+)? *$/gm)) {
    const words = heading.replace(/\]\([^)]*\)/g, "").toLowerCase();
    const base = words.replace(/[^\p{L}\p{M}\p{Nd}_ -]/gu, "").replaceAll(" ", "-");
    let anchor = base;
    for (let n = 1; found.has(anchor); n++) anchor = `${base}-${n}`;
    found.add(anchor);
  }
  for (const [, id] of text.matchAll(/<a (?:id|name)="([^"]+)"/g)) found.add(id);
  return [...found];
}

/** Returns the relative links outside of code as [line, target]: inline links, images, link definitions and HTML attributes. */
function links(page) {
  const text = withoutFences(page).replace(/(`+)(?:(?!\n\n)[^])+?\1/g, blank);
  return [...text.matchAll(/(?:\]\(|^\[[^\]^\n]+\]: +|\b(?:href|src)=")([^\s")]+)/gm)]
    .map((match) => [text.slice(0, match.index).split("\n").length, match[1]])
    .filter(([, target]) => !/^([a-z][a-z0-9+.-]*:|\/\/)/i.test(target));
}

assert.deepEqual(anchors("# A `b_c`, 4.4\n## 集群：加入\n```\n# no\n```\n# [X](y)\n# X"), ["a-b_c-44", "集群加入", "x", "x-1"]);
assert.deepEqual(links("`[a](no)` [b](https://no)\n```\n[c](no)\n```\n[`d`\ne](f#g)\n[h]: i").flat(), [6, "f#g", 7, "i"]);

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const files = execFileSync("git", ["ls-files", "-z"], { encoding: "utf8" }).split("\0").filter(existsSync);
const pages = new Map(files.filter((file) => file.endsWith(".md")).map((file) => [file, readFileSync(file, "utf8")]));

/** Returns the reason why a link in the file `from` is dead, or null. */
function fault(from, target) {
  const [path, anchor] = target.split("#").map((part) => unescape(part));
  const to = path ? join(path.startsWith("/") ? "." : dirname(from), path).replace(/\/$/, "") : from;
  if (to !== "." && !files.some((file) => file === to || file.startsWith(`${to}/`))) return "no such tracked file";
  return anchor && pages.has(to) && !anchors(pages.get(to)).includes(anchor) ? "no such heading" : null;
}

for (const [file, page] of pages) {
  for (const [line, target] of links(page)) {
    const reason = fault(file, target);
    if (!reason) continue;
    console.log(`${file}:${line}: ${target}: ${reason}`);
    process.exitCode = 1;
  }
}

// Comments cite a decision by its path below docs/dev.
for (const file of files.filter((name) => /\.(rs|sh|toml)$/.test(name))) {
  for (const [target] of readFileSync(file, "utf8").matchAll(/\bdecisions\/[a-z]+\.md(#[\w-]+)?/g)) {
    const reason = fault("docs/dev/README.md", target);
    if (!reason) continue;
    console.log(`${file}: ${target}: ${reason}`);
    process.exitCode = 1;
  }
}
