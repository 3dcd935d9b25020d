/** Lines over time. */

import { short, time } from "../format.js";
import { html } from "../html.js";
import { useStore } from "../store.js";
import { theme } from "../theme.js";
import { useEffect, useRef } from "../vendor/preact.js";
import UPlot from "../vendor/uplot.js";

/** @typedef {{ label: string, values: (number | null)[], color: string }} Line `color` is the name of a CSS variable. */

const HEIGHT = 150;

/**
 * @param {{ title: string, times: number[], lines: Line[], format?: (value: number | null) => string }} props
 *   `times` are milliseconds since 1970.
 */
export function Chart({ title, times, lines, format = short }) {
  const place = useRef(/** @type {HTMLDivElement | null} */ (null));
  const plot = useRef(/** @type {UPlot | null} */ (null));
  const colors = useStore(theme);
  const key = `${colors} ${lines.map((line) => line.label).join()}`;
  const data = /** @type {UPlot.AlignedData} */ ([times.map((at) => at / 1000), ...lines.map((line) => line.values)]);

  useEffect(() => {
    const element = /** @type {HTMLDivElement} */ (place.current);
    const color = (/** @type {string} */ name) => getComputedStyle(element).getPropertyValue(name).trim();
    const grid = { stroke: color("--line"), width: 1 };
    const axis = { stroke: color("--soft"), grid, ticks: { show: false }, font: "12px system-ui" };
    const chart = new UPlot(
      {
        width: element.clientWidth || 300,
        height: HEIGHT,
        cursor: { y: false, points: { size: 6 } },
        legend: { show: false },
        scales: { y: { range: (_, low, high) => [Math.min(0, low ?? 0), Math.max(high ?? 1, 1) * 1.05] } },
        axes: [
          { ...axis, size: 24, space: 80, values: (_, at) => at.map((one) => clock(one * 1000, at)) },
          { ...axis, size: 48, values: (_, at) => at.map((one) => format(one)) },
        ],
        series: [
          {},
          ...lines.map((line) => ({ label: line.label, stroke: color(line.color), width: 2, points: { show: false } })),
        ],
      },
      data,
      element,
    );
    plot.current = chart;
    const watcher = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    watcher.observe(element);
    return () => {
      watcher.disconnect();
      chart.destroy();
    };
  }, [key]);
  useEffect(() => plot.current?.setData(data), [times, lines]);

  const last = (/** @type {Line} */ line) => format(line.values.at(-1) ?? null);
  const text = `${title}: ${lines.map((line) => `${line.label} ${last(line)}`).join(", ")}`;
  return html`
    <figure class="chart">
      <figcaption>
        <h3>${title}</h3>
        ${lines.map((line) => html`<span><i style=${{ background: `var(${line.color})` }}></i>${line.label} <b>${last(line)}</b></span>`)}
      </figcaption>
      <div ref=${place} role="img" aria-label=${text} title=${time(times.at(-1))}></div>
    </figure>
  `;
}

/** The time of day, with seconds on a short axis. @param {number} at @param {number[]} ticks */
const clock = (at, ticks) => new Date(at).toTimeString().slice(0, ticks[1] - ticks[0] < 60 ? 8 : 5);
