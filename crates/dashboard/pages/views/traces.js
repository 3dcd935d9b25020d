/** Traces: what becomes of messages, and what clients send. */

import { scope } from "../api.js";
import { html } from "../html.js";
import { Page, Tabs } from "../parts/page.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { LogFile, LogTraces } from "./log-traces.js";
import { SlowSubscriptions, TopicMetrics } from "./measured.js";
import { TracedMessage, TracedMessages } from "./message-trace.js";

/** @param {{ parts: string[] }} props */
export function Traces({ parts: [tab = "messages", name] }) {
  if (tab === "log" && name !== undefined) return html`<${LogFile} name=${name} />`;
  if (scope()) return html`<${Page} title=${t("Traces")}><${LogTraces} /><//>`;
  if (tab === "messages" && name !== undefined) return html`<${TracedMessage} id=${name} />`;
  const tabs = {
    messages: { title: t("Message trace"), list: TracedMessages },
    log: { title: t("Log traces"), list: LogTraces },
    metrics: { title: t("Topic metrics"), list: TopicMetrics },
    slow: { title: t("Slow subscriptions"), list: SlowSubscriptions },
  };
  const current = /** @type {keyof typeof tabs} */ (tab in tabs ? tab : "messages");
  const titles = Object.entries(tabs).map(([name, { title }]) => ({ name, title }));
  return html`
    <${Page} title=${t("Traces")}>
      <${Tabs} tabs=${titles} current=${current} href=${(/** @type {string} */ name) => href(["traces", name])} />
      <${tabs[current].list} key=${current} />
    <//>
  `;
}
