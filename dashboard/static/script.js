// The pages work without this script. It adds charts, the "/" shortcut, and smoother refreshes.

const step = 5; // seconds between points
let chart;

function draw() {
  chart?.destroy();
  chart = null;
  const box = document.querySelector(".chart");
  if (!box) return;
  const points = JSON.parse(box.dataset.points);
  const shadows = points.some(p => p.shadowed);
  const color = name => getComputedStyle(box).getPropertyValue(name);
  const line = (label, name) => ({label, value: (_, n) => number(n), stroke: color(name), fill: color(name) + "1c", width: 2, points: {show: false}});
  const axis = {stroke: color("--muted"), font: "12px " + color("font-family"), ticks: {show: false}};
  const clock = t => new Date(t * 1000).toISOString().slice(11, 19);
  const number = n => n?.toLocaleString("en") ?? ""; // as on the rest of the page, whatever the browser's language
  chart = new uPlot({
    width: box.clientWidth,
    height: box.clientHeight,
    cursor: {y: false, drag: {x: false}},
    padding: [12, 30, 0, 0], // room for half of the last time
    scales: {y: {range: (_, min, max) => [0, max * 1.15 || 1]}},
    series: [
      {label: "UTC", value: (_, t) => t ? clock(t) : ""},
      line("Takes/s", "--accent"),
      line("Denials/s", "--bad"),
      // Dashed, so that the two kinds of denials differ in more than color.
      ...shadows ? [{...line("Shadow denials/s", "--warn"), fill: null, dash: [8, 6]}] : [],
    ],
    axes: [
      {...axis, size: 28, space: 110, grid: {show: false}, values: (_, times) => times.map(clock)},
      {...axis, size: (_, labels) => 20 + 7 * (labels?.at(-1)?.length ?? 0), grid: {stroke: color("--line"), width: 1}, values: (_, rates) => rates.map(number)},
    ],
  }, [
    points.map((_, i) => box.dataset.end - (points.length - 1 - i) * step),
    points.map(p => p.takes / step),
    points.map(p => (p.denied - (p.shadowed ?? 0)) / step),
    ...shadows ? [points.map(p => (p.shadowed ?? 0) / step)] : [],
  ], box);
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
