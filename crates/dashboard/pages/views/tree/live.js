/** The topics that a watch has seen, with their rates and latest messages. */

/**
 * @typedef {{ at: number, qos: number, retain?: boolean, payload: string, size: number, publisher: string, json?: string,
 *   json_error?: string }} Sample `json` is the payload as a schema decodes it.
 * @typedef {{ count: number, rate: number, byte_rate: number, estimated: boolean,
 *   topics: { topic: string, count: number, rate: number, messages: Sample[] }[] }} Traffic
 * @typedef {{ children: Map<string, LiveNode>, messages: Sample[], count: number, recent: number }} LiveNode
 *   `count` includes the levels below. `recent` is that count with a weight that falls with age.
 */

const NODES_MAX = 5000;
const LEVELS_MAX = 64;
/** Messages that are kept of each topic, and of the selected one. */
const KEPT = 10;
const KEPT_OF_FOCUS = 600;
/** Rates are averages over about this time. */
const AVERAGE_SECONDS = 5;

/** @returns {LiveNode} */
const emptyNode = () => ({ children: new Map(), messages: [], count: 0, recent: 0 });

export class LiveTree {
  root = emptyNode();
  payloads = { recent: 0 };
  isRunning = false;
  /** It stays true, because the counts stay incomplete. */
  isSampled = false;
  isEstimated = false;
  isFull = false;
  /** @type {string[]} */
  silent = [];
  /** The focus of the previous read, which holds for the next answer. @type {string | undefined} */
  #focus;
  #nodes = [this.root];
  #seconds = { recent: 0 };

  /** @param {string} filter */
  constructor(filter) {
    this.filter = filter;
  }

  /** Adds the answer of a read. @param {Traffic} traffic @param {number} seconds @param {string} [focus] */
  add(traffic, seconds, focus) {
    for (const one of [...this.#nodes, this.payloads, this.#seconds]) one.recent *= Math.exp(-seconds / AVERAGE_SECONDS);
    this.#seconds.recent += seconds;
    this.root.recent += traffic.rate * seconds;
    this.payloads.recent += traffic.byte_rate * seconds;
    // Only the focus needs all its messages. Of the other topics the page shows the count and the latest ones.
    const shown = traffic.topics.reduce((sum, one) => sum + (one.topic === this.#focus ? one.messages.length : one.count), 0);
    this.isSampled ||= traffic.estimated || shown < traffic.count;
    this.#focus = focus;
    this.isEstimated = traffic.estimated;
    for (const { topic, count, rate, messages } of traffic.topics) {
      const names = topic.split("/");
      const fits = this.#nodes.length < NODES_MAX && names.length <= LEVELS_MAX;
      if (!fits && topic !== focus && !this.find(topic)) {
        this.isFull = true;
        continue;
      }
      let node = this.root;
      for (const name of names) {
        node = node.children.get(name) ?? this.#addChild(node, name);
        node.count += count;
        node.recent += rate * seconds;
      }
      node.messages = [...node.messages, ...messages].sort((a, b) => a.at - b.at).slice(topic === focus ? -KEPT_OF_FOCUS : -KEPT);
    }
  }

  /** @param {LiveNode} parent @param {string} name */
  #addChild(parent, name) {
    const child = emptyNode();
    parent.children.set(name, child);
    this.#nodes.push(child);
    return child;
  }

  /** @param {string} topic */
  find(topic) {
    return topic.split("/").reduce((/** @type {LiveNode | undefined} */ node, name) => node?.children.get(name), this.root);
  }

  /** Removes a branch until it has traffic again. @param {string} topic */
  forget(topic) {
    const slash = topic.lastIndexOf("/");
    (slash < 0 ? this.root : this.find(topic.slice(0, slash)))?.children.delete(topic.slice(slash + 1));
  }

  /** @param {{ recent: number }} counter */
  rateOf({ recent }) {
    return recent / (this.#seconds.recent || 1);
  }
}

/** The later one of a retained and the last live message. @param {Sample | null | undefined} retained @param {LiveNode} [node] */
export function latest(retained, node) {
  const last = node?.messages.at(-1);
  if (!retained || !last) return retained ?? last;
  const isLonger = retained.size === last.size && retained.payload.length > last.payload.length;
  return retained.at > last.at || (retained.at === last.at && isLonger) ? retained : last;
}
