// The pages work without this script. It adds charts, the "/" shortcut, and smoother refreshes.

const step = 5; // seconds between points
const number = n => n?.toLocaleString("en", {maximumSignificantDigits: n < 100 ? 2 : 21}) ?? ""; // whatever the browser's language
const clock = t => new Date(t * 1000).toISOString().slice(11, 19);

// The lines of each chart. A value of null leaves a gap.
const lines = {
  takes: points => [
    {label: "Takes/s", color: "--accent", value: p => p.takes / step},
    {label: "Denials/s", color: "--bad", value: p => (p.denied - (p.shadowed ?? 0)) / step},
    // Dashed, so that the two kinds of denials differ in more than color.
    ...points.some(p => p.shadowed) ? [{label: "Shadow denials/s", color: "--warn", dash: [8, 6], value: p => (p.shadowed ?? 0) / step}] : [],
  ],
  latency: () => [
    {label: "Median", unit: " ms", color: "--accent", value: p => p && p.p50_us / 1000},
    {label: "99th percentile", unit: " ms", color: "--warn", dash: [8, 6], value: p => p && p.p99_us / 1000},
  ],
  failed: (points, isLeaderless) => {
    // Clients stop sending in an outage, apart from probes. A line along the axis would suggest that nothing fails.
    const nearZero = Math.max(...points) / 10;
    const isFlat = i => Math.max(...points.slice(i, i + 2)) <= nearZero; // keeps the foot of a spike
    const value = (n, i) => isLeaderless(i) && (n === 0 || isFlat(i)) ? null : n / step;
    return [{label: "Failed attempts/s", color: "--bad", value}];
  },
};

// Returns up to six powers of ten that enclose the values, at equal distances on a logarithmic axis.
function logMarks(values) {
  const exponents = values.filter(n => n > 0).map(Math.log10);
  if (!exponents.length) return [1, 10];
  const low = Math.floor(Math.min(...exponents));
  const decades = Math.max(1, Math.ceil(Math.max(...exponents)) - low);
  const stride = Math.ceil(decades / 5);
  return Array.from({length: Math.ceil(decades / stride) + 1}, (_, i) => 10 ** (low + i * stride));
}

// Returns round numbers from 0 up to at least the highest value.
function linearMarks(values) {
  const highest = Math.max(...values) || 1;
  const power = 10 ** Math.floor(Math.log10(highest / 4));
  const stride = [1, 2, 5, 10].map(n => n * power).find(n => 4 * n >= highest);
  return Array.from({length: Math.ceil(highest / stride) + 1}, (_, i) => i * stride);
}

// Returns round times, or both ends of the axis if fewer than two of those fit.
function timeMarks(chart, axis, min, max, stride) {
  const marks = [];
  for (let t = Math.ceil(min / stride) * stride; t <= max; t += stride) marks.push(t);
  return marks.length < 2 ? [min, max] : marks;
}

let charts = [];

function draw() {
  charts.forEach(chart => chart.destroy());
  charts = [...document.querySelectorAll(".chart")].map(drawChart);
}

function drawChart(box) {
  const {end, leaders, leaderless, incompleteUntil} = box.closest("section").dataset;
  const points = JSON.parse(box.dataset.points);
  const times = points.map((_, i) => end - (points.length - 1 - i) * step); // when each step ends
  const outages = JSON.parse(leaderless).map(span => [span.start, span.end].map(t => Date.parse(t) / 1000));
  const isLeaderless = i => outages.some(([from, to]) => from < times[i] && times[i] - step < to);
  const series = lines[box.dataset.chart](points, isLeaderless);
  const values = series.map(line => points.map(line.value));
  const isLog = box.dataset.chart === "latency";
  const marks = (isLog ? logMarks : linearMarks)(values.flat());
  const color = name => getComputedStyle(box).getPropertyValue(name);
  const amount = n => n == null ? "" : number(n) + (series[0].unit ?? "");
  const axis = {stroke: color("--muted"), font: "12px " + color("font-family"), ticks: {show: false}};
  return new uPlot({
    width: box.clientWidth,
    height: box.clientHeight,
    cursor: {y: false, drag: {x: false}},
    padding: [12, 44, 0, 0], // room for half of the last time
    scales: {y: {distr: isLog ? 3 : 1, range: () => [marks[0], marks.at(-1)]}},
    hooks: {
      drawAxes: [chart => {
        const strip = {top: 0, height: 7 * devicePixelRatio}; // in the padding, so that it covers no data
        shade(chart, [0, incompleteUntil], hatching(chart.ctx, color("--warn")), strip);
        outages.forEach(span => shade(chart, span, color("--bad") + "38"));
      }],
      draw: [chart => markLeaders(chart, JSON.parse(leaders) ?? [], color("--text"))],
    },
    series: [
      {label: "UTC", value: (_, t) => t ? clock(t) : ""},
      ...series.map(({label, dash, color: name}) => ({
        label, dash, value: (_, n) => amount(n), stroke: color(name), fill: dash ? null : color(name) + "1c", width: 2,
        points: {show: false, size: 6, fill: color(name), filter: findLonePoints},
      })),
    ],
    axes: [
      {
        ...axis, size: 30, gap: 9, space: 110, grid: {show: false},
        incrs: [5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600], // seconds
        splits: timeMarks, values: (_, times) => times.map(t => clock(t) + " UTC"),
      },
      // All charts have the same margin, so that their times line up.
      {
        ...axis, size: 72, grid: {stroke: color("--line"), width: 1},
        splits: () => marks, filter: () => marks, values: () => marks.map(amount),
      },
    ],
  }, [times, ...values], box);
}

// Fills the visible part of a span of Unix seconds.
function shade(chart, span, fill, {top, height} = chart.bbox) {
  const {ctx, scales: {x}} = chart;
  const [left, right] = span.map(t => chart.valToPos(Math.max(x.min, Math.min(t, x.max)), "x", true));
  ctx.save();
  ctx.fillStyle = fill;
  ctx.fillRect(left, top, Math.ceil(right - left), height);
  ctx.restore();
}

function hatching(ctx, color) {
  const size = Math.round(6 * devicePixelRatio);
  const tile = Object.assign(document.createElement("canvas"), {width: size, height: size}).getContext("2d");
  tile.strokeStyle = color;
  tile.lineWidth = devicePixelRatio;
  tile.moveTo(0, size);
  tile.lineTo(size, 0);
  tile.stroke();
  return ctx.createPattern(tile.canvas, "repeat");
}

// A point between two gaps has no line, so it gets a dot.
function findLonePoints(chart, series) {
  const values = chart.data[series];
  return [...values.keys()].filter(i => values[i] != null && values[i - 1] == null && values[i + 1] == null);
}

function markLeaders(chart, times, color) {
  const {ctx, bbox} = chart;
  ctx.save();
  ctx.strokeStyle = color;
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash([2 * devicePixelRatio, 3 * devicePixelRatio]);
  ctx.beginPath();
  for (const time of new Set(times)) {
    const x = chart.valToPos(Math.min(time, chart.scales.x.max), "x", true); // the last point is up to a step old
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
  }
  ctx.stroke();
  ctx.restore();
}

draw();
addEventListener("htmx:afterSwap", draw);
addEventListener("resize", draw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);

addEventListener("htmx:beforeRequest", e => document.hidden && e.preventDefault());

// A refresh waits while the visitor fills in a form. It also waits for a selection, unless the status has changed.
const statusMarks = ".health:not(#stale) h1, .notice, .tag, small.denying";
const statusOf = live => [...live.querySelectorAll(statusMarks)].map(e => e.textContent).join();
function isEditing(live) {
  const inputs = [...live.querySelectorAll("input:not([hx-preserve])")];
  return !!live.querySelector("details[open]") || inputs.some(e => e.matches(":focus") || e.value !== e.defaultValue);
}
const mustWait = (live, next) => isEditing(live) || !!String(getSelection()) && statusOf(live) === statusOf(next);
addEventListener("htmx:beforeOnLoad", e => {
  if (e.detail.xhr.getResponseHeader("HX-Redirect") && isEditing(e.detail.target)) e.preventDefault();
});

// An error such as "there is no such policy" replaces the page, but an unavailable node's leaves the old data.
addEventListener("htmx:beforeSwap", ({detail}) => {
  const next = new DOMParser().parseFromString(detail.serverResponse, "text/html").getElementById("live");
  detail.isError = !next || detail.xhr.status === 429 || detail.xhr.status >= 500;
  const waits = !detail.isError && mustWait(detail.target, next);
  detail.shouldSwap = !detail.isError && !waits;
  document.getElementById("paused").hidden = !waits;
});

// A refresh keeps the focus and the scroll positions.
const cards = () => [...document.querySelectorAll("section")];
const nameOf = card => card.querySelector("h2")?.firstChild.textContent;
let before;
addEventListener("htmx:beforeSwap", () => before = {
  link: document.querySelector("#live a:focus")?.href,
  top: scrollY,
  left: new Map(cards().map(card => [nameOf(card), card.scrollLeft])),
});
addEventListener("htmx:afterSwap", () => {
  [...document.links].find(a => a.href === before.link)?.focus({preventScroll: true});
  cards().forEach(card => card.scrollLeft = before.left.get(nameOf(card)) ?? 0);
  scrollTo(scrollX, before.top);
});

// A double click submits a form once. Its second click may land on the next page, whose buttons have moved.
const changesData = form => form?.matches("main form[method=post]");
addEventListener("click", e => e.detail > 1 && changesData(e.target.closest("button")?.form) && e.preventDefault());
let submittedAt = -Infinity;
addEventListener("submit", e => {
  if (!changesData(e.target)) return;
  if (e.timeStamp - submittedAt < 10_000) e.preventDefault(); // not forever, because the visitor can stop a request
  else submittedAt = e.timeStamp;
});

// The result of a form is reported once, because it may no longer be true after Back or a reload.
const address = new URL(location);
if (address.searchParams.has("done")) {
  ["done", "replaced", "bill"].forEach(name => address.searchParams.delete(name));
  history.replaceState(null, "", address);
}
addEventListener("pageshow", e => e.persisted && location.reload());

// After a failed refresh, the headline gives the age of the data. The browser's clock may differ from the node's.
let updatedAt = Date.now();
addEventListener("htmx:afterSwap", () => updatedAt = Date.now());
addEventListener("htmx:afterRequest", e => {
  if (!document.getElementById("stale")) return; // the page has stopped refreshing
  const seconds = (Date.now() - updatedAt) / 1000;
  const [unit, length] = [["hour", 3600], ["minute", 60]].find(([, n]) => seconds >= 2 * n) ?? ["second", 1];
  document.getElementById("age").textContent = `${Math.floor(seconds / length)} ${unit}s ago`;
  document.getElementById("stale").hidden = !!e.detail.successful;
});

// A date takes precedence over the list of windows, so choosing from the list clears it.
addEventListener("change", e => e.target.name === "window" && (e.target.form.date.value = ""));

// Each action has its own default end, which doesn't replace a date that the visitor has entered.
addEventListener("change", ({target}) => {
  if (target.name === "access") target.form.expires.defaultValue = target.selectedOptions[0].dataset.end ?? "";
});

addEventListener("keydown", e => {
  if (e.key === "/" && !e.target.matches("input")) {
    e.preventDefault();
    document.getElementById("search")?.focus();
  }
});
