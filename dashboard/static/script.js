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
  failed: () => [{label: "Failed takes/s", color: "--bad", value: n => n / step}],
};

let charts = [];

function draw() {
  charts.forEach(chart => chart.destroy());
  charts = [...document.querySelectorAll(".chart")].map(drawChart);
}

function drawChart(box) {
  const {end, leaders} = box.closest("section").dataset;
  const points = JSON.parse(box.dataset.points);
  const series = lines[box.dataset.chart](points);
  const color = name => getComputedStyle(box).getPropertyValue(name);
  const amount = n => n == null ? "" : number(n) + (series[0].unit ?? "");
  const axis = {stroke: color("--muted"), font: "12px " + color("font-family"), ticks: {show: false}};
  return new uPlot({
    width: box.clientWidth,
    height: box.clientHeight,
    cursor: {y: false, drag: {x: false}},
    padding: [12, 44, 0, 0], // room for half of the last time
    scales: {y: {range: (_, min, max) => [0, max * 1.15 || 1]}},
    hooks: {draw: [chart => markLeaders(chart, JSON.parse(leaders) ?? [], color("--text"))]},
    series: [
      {label: "UTC", value: (_, t) => t ? clock(t) : ""},
      ...series.map(({label, dash, color: name}) => ({
        label, dash, value: (_, n) => amount(n), stroke: color(name), fill: dash ? null : color(name) + "1c", width: 2,
        points: {show: false, size: 4, fill: color(name), filter: findLonePoints},
      })),
    ],
    axes: [
      {...axis, size: 30, gap: 9, space: 110, grid: {show: false}, values: (_, times) => times.map(t => clock(t) + " UTC")},
      // All charts have the same margin, so that their times line up.
      {...axis, size: 72, space: 24, grid: {stroke: color("--line"), width: 1}, values: (_, marks) => marks.map(amount)},
    ],
  }, [points.map((_, i) => end - (points.length - 1 - i) * step), ...series.map(line => points.map(line.value))], box);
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

// A refresh keeps the focus, and waits while text is selected.
let focused;
addEventListener("htmx:beforeRequest", e => (document.hidden || String(getSelection())) && e.preventDefault());
addEventListener("htmx:beforeSwap", () => focused = document.querySelector("#live a:focus")?.href);
addEventListener("htmx:afterSwap", () => [...document.links].find(a => a.href === focused)?.focus({preventScroll: true}));
addEventListener("htmx:afterRequest", e => document.getElementById("stale").hidden = !!e.detail.successful);

// A date takes precedence over the list of windows, so choosing from the list clears it.
addEventListener("change", e => e.target.name === "window" && (e.target.form.date.value = ""));

addEventListener("keydown", e => {
  if (e.key === "/" && !e.target.matches("input")) {
    e.preventDefault();
    document.getElementById("search")?.focus();
  }
});
