// @ts-check
// Finds circles among the source files of each crate, and fails if one is too large. Tests do not count.
//
// - Imports: a file imports the file that defines a name which it uses. `mod` lines and re-exports are no imports.
// - Calls: a file with an `impl` of a type calls `self.method()`, and another file defines that method for the same type.
//
// Usage: node tools/cycles.mjs [--show TYPE] [SRC_DIRECTORY...]
import { readdirSync, readFileSync } from "node:fs";

/** Maximum number of files that import each other. */
const FILES_MAX = 7;
/**
 * The number of files in the largest circle of calls of a type; `*` stands for all other types. These limits may only fall, so
 * the check also fails if a circle has become smaller than its limit.
 * @type {Record<string, number>}
 */
const CALLING_FILES = {
  "broker::Shard": 7,
  "replica::Sessions": 7,
  "cluster::Machine": 15,
  "node::Worker": 16,
  "sim::World": 9,
  "*": 6,
};

/**
 * @typedef {object} Module
 * @property {string} file
 * @property {string[][]} paths The paths that its code uses.
 * @property {Map<string, string[]>} names The path behind each name that a `use` declares.
 * @property {string[]} types The structs and enums that it defines.
 * @property {Impl[]} impls
 */
/**
 * @typedef {object} Impl
 * @property {string} type The name of the type, as it is written.
 * @property {string[]} methods The functions that the block defines.
 * @property {string[]} calls The functions that the block calls on `self` or `Self`.
 */
/** @typedef {Map<string, Set<string>>} Graph The files that each file depends on. */
/** @typedef {Map<string, Module>} Crate Modules by path, such as `crate::shard::worker`. */

const args = process.argv.slice(2);
const shown = args[0] === "--show" ? args.splice(0, 2)[1] : undefined;
/** The size of the largest circle of calls, for each key of CALLING_FILES. @type {Map<string, number>} */
const largest = new Map();
for (const directory of args.length > 0 ? args : readdirSync("crates").map((name) => `crates/${name}/src`)) {
  const crate = readCrate(directory);
  const imports = importGraph(crate);
  for (const cycle of cycles(imports).filter((files) => files.length > FILES_MAX)) {
    fail(`${directory}: ${cycle.length} files import each other; the limit is ${FILES_MAX}`);
    show(cycle, imports);
  }
  for (const [type, calls] of callGraphs(crate)) {
    const name = `${directory.split("/").at(-2)}::${type.split("::").at(-1)}`;
    const key = name in CALLING_FILES ? name : "*";
    for (const cycle of cycles(calls).filter((files) => files.length > 1)) {
      largest.set(key, Math.max(largest.get(key) ?? 0, cycle.length));
      const message = `${name}: ${cycle.length} files call each other; the limit is ${CALLING_FILES[key]}`;
      if (cycle.length > CALLING_FILES[key]) fail(message);
      else if (name.endsWith(`::${shown}`)) console.log(message);
      else continue;
      show(cycle, calls);
    }
  }
}
for (const [key, limit] of args.length > 0 ? [] : Object.entries(CALLING_FILES)) {
  const size = largest.get(key) ?? 0;
  if (size < limit) fail(`${key}: the largest circle of calls has ${size} files; lower its limit in tools/cycles.mjs`);
}

/** @param {string} message */
function fail(message) {
  console.log(message);
  process.exitCode = 1;
}

/** @param {string[]} cycle @param {Graph} graph */
function show(cycle, graph) {
  for (const file of cycle) console.log(`  ${file} -> ${cycle.filter((other) => graph.get(file)?.has(other)).join(" ")}`);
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
  const module = { file, paths: [], names: new Map(), types: [], impls: [] };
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
  module.types = [...code.matchAll(/\b(?:struct|enum) (\w+)/g)].map((match) => match[1]);
  for (const [, type, body] of code.matchAll(/^impl\b(?:<.*?> | )(?:.* for )?([\w:]+)[^{]*\{\n([\s\S]*?)^\}/gm)) {
    /** @param {RegExp} pattern @returns {string[]} */
    const all = (pattern) => [...body.matchAll(pattern)].map((match) => match[1] ?? match[2]);
    const calls = all(/\bself\s*\.(\w+)(?:\(|::<)|\bSelf::(\w+)/g);
    module.impls.push({ type, methods: all(/^ {4}\S*(?: \S+)*? ?\bfn (\w+)/gm), calls });
  }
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

/** @param {Crate} crate @returns {Graph} */
function importGraph(crate) {
  return new Map(
    [...crate].map(([from, { file, paths }]) => {
      const files = paths.flatMap((path) => crate.get(resolve(crate, from, path))?.file ?? []);
      return [file, new Set(files.filter((other) => other !== file))];
    }),
  );
}

/** Returns the calls between files, for each type by its path. @param {Crate} crate @returns {Map<string, Graph>} */
function callGraphs(crate) {
  /** @type {Map<string, (Impl & { file: string })[]>} */
  const types = new Map();
  for (const [from, { file, impls }] of crate) {
    for (const impl of impls) {
      const path = impl.type.split("::");
      const name = path[path.length - 1];
      let home = resolve(crate, from, path);
      // A module may have the type from `use super::*`.
      while (home !== "crate" && !crate.get(home)?.types.includes(name)) home = home.replace(/::\w+$/, "");
      const type = `${home}::${name}`;
      types.set(type, [...(types.get(type) ?? []), { ...impl, file }]);
    }
  }
  return new Map(
    [...types].map(([type, impls]) => {
      /** @type {Graph} */
      const graph = new Map(impls.map(({ file }) => [file, new Set()]));
      for (const { file, calls } of impls) {
        const callees = impls.filter((other) => other.file !== file && other.methods.some((name) => calls.includes(name)));
        for (const callee of callees) graph.get(file)?.add(callee.file);
      }
      return [type, graph];
    }),
  );
}

/** Returns the strongly connected components. @param {Graph} graph @returns {string[][]} */
function cycles(graph) {
  const files = [...graph.keys()];
  const reached = new Map(files.map((file) => [file, new Set([file])]));
  // The iteration of a set includes the items that are added meanwhile.
  for (const set of reached.values()) {
    for (const file of set) for (const next of graph.get(file) ?? []) set.add(next);
  }
  return files
    .map((file) => files.filter((other) => reached.get(file)?.has(other) && reached.get(other)?.has(file)))
    .filter((component, index) => component[0] === files[index]);
}
