/** Lines over time. The pointer or the arrow keys choose a time, whose values the legend shows. Dragging zooms in. */

import { bytes, number, short, time } from "../format.js";
import { html } from "../html.js";
import { useStore } from "../store.js";
import { theme } from "../theme.js";
import { useEffect, useRef, useState } from "../vendor/preact.js";
import UPlot from "../vendor/uplot.js";
import { locale, t } from "../words.js";

/**
 * @typedef {{ label: string, values: (number | null)[], color: string, isDashed?: boolean, link?: string }} Line
 *   `color` is the name of a CSS variable.
 * @typedef {(value: number | null) => string} Format
 */

const HEIGHT = 150;
const POWERS_OF_2 = Array.from({ length: 50 }, (_, power) => 2 ** power);
/** The charts of a page share their cursor and their zoom. */
const GROUP = "page";

function zoomOut() {
  for (const plot of UPlot.sync(GROUP).plots) plot.setData(plot.data);
}

/**
 * @param {{ title: string, times: number[], lines: Line[], format?: Format, isFitted?: boolean }} props `times` are milliseconds
 *   since 1970. With `isFitted` the axis spans the values, and does not begin at 0.
 */
export function Chart({ title, times, lines, format = short, isFitted = false }) {
  const place = useRef(/** @type {HTMLDivElement | null} */ (null));
  const plot = useRef(/** @type {UPlot | null} */ (null));
  const [chosen, choose] = useState(/** @type {number | null} */ (null));
  const [isZoomed, setIsZoomed] = useState(false);
  useStore(theme);
  const key = `${document.documentElement.dataset.theme} ${locale()} ${lines.map((line) => line.label).join()}`;
  const data = /** @type {UPlot.AlignedData} */ ([times.map((at) => at / 1000), ...lines.map((line) => line.values)]);

  useEffect(() => {
    const element = /** @type {HTMLDivElement} */ (place.current);
    /** @type {UPlot.Hooks.Arrays} */
    const hooks = {
      setCursor: [({ cursor }) => choose(cursor.idx ?? null)],
      setScale: [({ scales: { x }, data: [all] }) => setIsZoomed(Number(x.min) > all[0] || Number(x.max) < all[all.length - 1])],
    };
    const options = optionsOf(element, lines, format);
    const chart = new UPlot({ ...(isFitted ? fitted(options) : options), hooks }, data, element);
    plot.current = chart;
    const watcher = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    watcher.observe(element);
    return () => {
      watcher.disconnect();
      chart.destroy();
    };
  }, [key]);
  useEffect(() => {
    plot.current?.setData(data, !isZoomed);
    if (isZoomed) plot.current?.redraw();
  }, [times, lines]);

  const last = times.length - 1;
  const index = Math.min(chosen ?? last, last);
  const move = (/** @type {KeyboardEvent} */ event) => {
    const by = { ArrowLeft: -1, ArrowRight: 1, PageDown: -12, PageUp: 12, Home: -last, End: last }[event.key];
    if (by === undefined || event.altKey) return;
    event.preventDefault();
    const next = Math.max(0, Math.min(last, index + by));
    plot.current?.setCursor({ left: plot.current.valToPos(times[next] / 1000, "x"), top: 0 }, false);
    choose(next);
  };
  const shown = (/** @type {Line} */ line) => format(line.values[index] ?? null);
  const legend = (/** @type {Line} */ line) => html`<span>
    <i class=${line.isDashed ? "dashed" : ""} style=${{ color: `var(${line.color})` }}></i>
    ${line.link ? html`<a href=${line.link}>${line.label}</a>` : line.label} <b>${shown(line)}</b>
  </span>`;
  return html`
    <figure class="chart">
      <figcaption>
        <h3>${title}</h3>
        ${isZoomed && html`<button onClick=${zoomOut}>${t("Zoom out")}</button>`}
        <small>${chosen !== null && time(times[index])}</small>
        <p>${lines.map(legend)}</p>
      </figcaption>
      <div ref=${place} role="slider" tabindex="0" aria-label=${title} aria-valuemin="0" aria-valuemax=${last} aria-valuenow=${index}
        aria-valuetext=${`${time(times[index])}: ${lines.map((line) => `${line.label} ${shown(line)}`).join(", ")}`}
        onKeyDown=${move} onBlur=${() => plot.current?.setCursor({ left: -10, top: -10 })}></div>
    </figure>
  `;
}

/** @param {HTMLElement} element @param {Line[]} lines @param {Format} format @returns {UPlot.Options} */
function optionsOf(element, lines, format) {
  const color = (/** @type {string} */ name) => getComputedStyle(element).getPropertyValue(name).trim();
  const axis = {
    stroke: color("--soft"),
    grid: { stroke: color("--line"), width: 1 },
    ticks: { show: false },
    font: "12px system-ui",
  };
  const series = lines.map((line) => ({
    stroke: color(line.color),
    width: 2,
    dash: line.isDashed ? [6, 4] : undefined,
    points: { show: false, size: 5, fill: color(line.color), filter: isolated },
  }));
  return {
    width: element.clientWidth || 300,
    height: HEIGHT,
    cursor: { y: false, points: { size: 6 }, sync: { key: GROUP } },
    padding: [12, 30, 0, 0],
    legend: { show: false },
    scales: {
      // The library would stretch a single time over years.
      x: { range: ({ data: [all] }, from, to) => (all.length === 1 ? [all[0] - 60, all[0]] : [from, to]) },
      y: { range: (_, __, high) => [0, Math.max(high ?? 1, 1) * 1.05] },
    },
    axes: [
      { ...axis, size: 24, space: 70, values: (_, at) => at.map((one) => clock(one * 1000, at)) },
      {
        ...axis,
        size: 58,
        ...(format === bytes && { incrs: POWERS_OF_2 }),
        values: (_, at) => at.map((one) => (format === number ? short : format)(one)),
      },
    ],
    series: [{}, ...series],
  };
}

/** Fits the range of the axis to the values, and its width to their digits. @param {UPlot.Options} options @returns {UPlot.Options} */
function fitted({ scales, axes: [x, y] = [], ...rest }) {
  /** @type {UPlot.Axis.Size} */
  const size = (_, labels) => 16 + 8 * Math.max(3, ...(labels ?? []).map((label) => label.length));
  /** @type {UPlot.Range.Function} */
  const range = (_, low, high) => {
    const margin = Math.max((high - low) / 10, Math.abs(high) / 1e9);
    return high > low ? [low - margin, high + margin] : [low - margin - 1, high + margin + 1];
  };
  return { ...rest, scales: { ...scales, y: { range } }, axes: [x, { ...y, size, space: 22 }] };
}

/** The values between two gaps, which no line shows. @param {UPlot} plot @param {number} series */
const isolated = (plot, series) =>
  [...plot.data[series]].flatMap((value, at, all) =>
    value !== null && (all[at - 1] ?? all[at + 1] ?? null) === null ? [at] : [],
  );

/** The time of day, with seconds on a short axis, and only those on a very short one. Midnight is shown as its date. @param {number} at @param {number[]} ticks */
function clock(at, ticks) {
  if (ticks[1] - ticks[0] < 1) return new Date(Math.round(at)).toISOString().slice(16, 23);
  const text = new Date(at).toTimeString().slice(0, ticks[1] - ticks[0] < 60 ? 8 : 5);
  return text === "00:00" ? new Date(at).toLocaleDateString(locale(), { month: "short", day: "numeric" }) : text;
}
