// @ts-check
// Finds import cycles among the source files of each crate, and fails if one has more than FILES_MAX files.
// A file imports the file that defines a name which it uses. `mod` lines, re-exports and tests are no imports.
//
// Usage: node tools/cycles.mjs [SRC_DIRECTORY...]
import { readdirSync, readFileSync } from "node:fs";

const FILES_MAX = 7;

/**
 * @typedef {object} Module
 * @property {string} file
 * @property {string[][]} paths The paths that its code uses.
 * @property {Map<string, string[]>} names The path behind each name that a `use` declares.
 */
/** @typedef {Map<string, Module>} Crate Modules by path, such as `crate::shard::worker`. */

const crates = readdirSync("crates").map((name) => `crates/${name}/src`);
for (const directory of process.argv.length > 2 ? process.argv.slice(2) : crates) {
  const imports = importGraph(readCrate(directory));
  for (const cycle of cycles(imports).filter((files) => files.length > FILES_MAX)) {
    console.log(`${directory}: ${cycle.length} files import each other; the limit is ${FILES_MAX}`);
    for (const file of cycle) {
      console.log(`  ${file} -> ${cycle.filter((other) => imports.get(file)?.has(other)).join(" ")}`);
    }
    process.exitCode = 1;
  }
}

/** @param {string} directory @returns {Crate} */
function readCrate(directory) {
  const files = readdirSync(directory, { recursive: true, encoding: "utf8" });
  const sources = files.filter((file) => file.endsWith(".rs") && !/(^|\/)tests(\b|_)/.test(file));
  return new Map(
    sources.sort().map((file) => {
      const path = `crate/${file}`.replace(/(\/lib|\/mod)?\.rs$/, "").replaceAll("/", "::");
      return [path, parse(file, readFileSync(`${directory}/${file}`, "utf8"))];
    }),
  );
}

/** @param {string} file @param {string} text @returns {Module} */
function parse(file, text) {
  /** @type {Module} */
  const module = { file, paths: [], names: new Map() };
  const source = text.replace(/^#\[cfg\(test\)\]\n.*mod \w+ \{[\s\S]*?^\}/gm, "").replace(/^\s*\/\/.*/gm, "");
  const declaration = /^\s*(pub\S* )?use ([^;]+);/gm;
  const code = source.replace(declaration, "");
  const words = new Set(code.match(/\w+/g));
  for (const [, isReexport, tree] of source.matchAll(declaration)) {
    for (const leaf of flatten(tree)) {
      const [written, alias] = leaf.split(" as ");
      const path = written.replace(/::self$/, "").split("::");
      const name = alias ?? path[path.length - 1];
      module.names.set(name, path);
      if (!isReexport || words.has(name)) module.paths.push(path);
    }
  }
  for (const [path] of code.matchAll(/(?<![\w:$])\w+(::\w+)+/g)) module.paths.push(path.split("::"));
  return module;
}

/** Expands `a::{b, c}` to `a::b` and `a::c`. @param {string} tree @returns {string[]} */
function flatten(tree) {
  /** @param {string} list @returns {string[]} */
  const items = (list) => list.split(",").flatMap((item) => item.trim() || []);
  const flatter = tree.replace(/([\w:]*)\{([^{}]*)\}/, (_, prefix, list) =>
    items(list)
      .map((item) => prefix + item)
      .join(),
  );
  return flatter === tree ? items(tree) : flatten(flatter);
}

/**
 * Returns the module that defines a path. A path into another crate gives the module that names that crate.
 * @param {Crate} crate @param {string} from @param {string[]} path @returns {string}
 */
function resolve(crate, from, [name, ...rest]) {
  if (name === "crate") return resolve(crate, "crate", rest);
  if (name === "self") return resolve(crate, from, rest);
  if (name === "super") return resolve(crate, from.replace(/::\w+$/, ""), rest);
  if (crate.has(`${from}::${name}`)) return resolve(crate, `${from}::${name}`, rest);
  const imported = crate.get(from)?.names.get(name);
  const isAlias = imported && name !== "*" && imported[0] !== name;
  return isAlias ? resolve(crate, from, [...imported, ...rest]) : from;
}

/** @param {Crate} crate @returns {Map<string, Set<string>>} */
function importGraph(crate) {
  return new Map(
    [...crate].map(([from, { file, paths }]) => {
      const files = paths.flatMap((path) => crate.get(resolve(crate, from, path))?.file ?? []);
      return [file, new Set(files.filter((other) => other !== file))];
    }),
  );
}

/** Returns the strongly connected components. @param {Map<string, Set<string>>} imports @returns {string[][]} */
function cycles(imports) {
  const files = [...imports.keys()];
  const reached = new Map(files.map((file) => [file, new Set([file])]));
  // The iteration of a set includes the items that are added meanwhile.
  for (const set of reached.values()) {
    for (const file of set) for (const next of imports.get(file) ?? []) set.add(next);
  }
  return files
    .map((file) => files.filter((other) => reached.get(file)?.has(other) && reached.get(other)?.has(file)))
    .filter((component, index) => component[0] === files[index]);
}
