// Line charts with axes. A line is { name, color, points }; `points` maps seconds since 1970 to values.

// Seconds between two samples.
const PERIOD = 10
// The height of a chart, and the margins for the labels of its axes, in pixels.
const HEIGHT = 140, LEFT = 54, RIGHT = 6, TOP = 8, BOTTOM = 20

function shape(tag, attributes, text = "") {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag)
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value)
  made.textContent = text
  return made
}
// Round values from 0 to at least `top`, in at most four steps.
function ticks(top) {
  const power = 10 ** Math.floor(Math.log10(Math.max(top / 4, 1)))
  const step = [1, 2, 5, 10].map(factor => factor * power).find(size => size * 4 >= top)
  return Array.from({ length: Math.max(1, Math.ceil(top / step)) + 1 }, (_, place) => place * step)
}
// The path of a line. It has gaps where samples are missing; a single sample is a dot.
function trace(points, x, y) {
  return [...points].sort(([one], [other]) => one - other).map(([at, value]) => {
    const position = x(at).toFixed(1) + " " + y(value).toFixed(1)
    return points.has(at - PERIOD) ? "L" + position : "M" + position + "h0"
  }).join("")
}
function timeAxis({ from, to }, x, width) {
  const step = [60, 120, 300, 600, 900, 1800].find(size => x(from + size) - x(from) >= 48) ?? 3600
  const labels = []
  for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
    const text = x(at) < width - 16 ? timeOfDay(at).slice(0, 5) : ""
    labels.push(shape("line", { x1: x(at), x2: x(at), y1: HEIGHT - BOTTOM, y2: HEIGHT - BOTTOM + 4 }),
      shape("text", { x: x(at), y: HEIGHT - 4, "text-anchor": "middle", class: "time" }, text))
  }
  return labels
}
// Draws lines into the SVG of a section, and their values at the time `view.at` into its legend. `view` also
// has the range of time, and the times of elections.
function drawChart(section, lines, format, view) {
  const svg = section.querySelector("svg"), width = svg.clientWidth
  const top = highest(lines.flatMap(line => [...line.points.values()])), levels = ticks(top ?? 0)
  const x = at => LEFT + (at - view.from) / (view.to - view.from) * (width - LEFT - RIGHT)
  const y = value => HEIGHT - BOTTOM - value / levels.at(-1) * (HEIGHT - BOTTOM - TOP)
  const vertical = (at, kind) => shape("line", { x1: x(at), x2: x(at), y1: TOP, y2: y(0), class: kind })
  const valueAxis = levels.flatMap(level => [
    shape("line", { x1: LEFT, x2: width - RIGHT, y1: y(level), y2: y(level) }),
    shape("text", { x: LEFT - 6, y: y(level) + 4, "text-anchor": "end", class: "value" },
      level ? format(level) : "0"),
  ])
  const empty = shape("text", { x: (LEFT + width) / 2, y: HEIGHT / 2, "text-anchor": "middle" }, "no data")
  svg.replaceChildren(...top == null ? [empty] : valueAxis, ...timeAxis(view, x, width),
    ...view.elections.map(at => vertical(at, "election")),
    ...view.isPointed ? [vertical(view.at, "cursor")] : [],
    ...lines.map(line => shape("path", { d: trace(line.points, x, y), stroke: `var(--${line.color})` })))
  const entry = line => make("span", "", swatch(line.color), line.name + ": ",
    make("b", "", format(view.isPointed ? line.points.get(view.at) : latest(line.points, view.at))))
  fill(section.querySelector(".legend"), ...lines.map(entry))
}
// The value at this time, or one period earlier: the reports of other nodes arrive a little later.
const latest = (points, at) => points.get(at) ?? points.get(at - PERIOD)
// The position of the pointer in the range of time, from 0 to 1; null if it is outside.
function pointedShare(event) {
  const box = event.currentTarget.getBoundingClientRect()
  const share = (event.clientX - box.left - LEFT) / (box.width - LEFT - RIGHT)
  return share >= 0 && share <= 1 ? share : null
}
