// Texts and elements. Strings become text nodes and are never parsed as HTML: keys and names come from users.

// Shown for a value that is unknown.
const NO_DATA = "–"
const element = id => document.getElementById(id)

// Creates an HTML element. Its content is strings, numbers and other elements.
function make(tag, className, ...content) {
  const made = document.createElement(tag)
  if (className) made.className = className
  made.append(...content)
  return made
}
// Replaces the content of an element unless it is the same, so that selected text stays selected.
function fill(parent, ...content) {
  const next = make("div", "", ...content), old = parent.childNodes
  const isSame = old.length == next.childNodes.length
    && [...next.childNodes].every((child, place) => child.isEqualNode(old[place]))
  if (!isSame) parent.replaceChildren(...next.childNodes)
}
// A table. Each column has a name, a function that returns its content for a row, and optionally a class.
function table(columns, rows, classOf = () => "") {
  const cell = (row, [name, content, className]) => {
    const made = make("td", className, content(row) ?? NO_DATA)
    made.dataset.label = name
    return made
  }
  const head = make("tr", "", ...columns.map(([name, , className]) => make("th", className, name)))
  const body = rows.map(row => make("tr", classOf(row), ...columns.map(column => cell(row, column))))
  return make("table", "", make("thead", "", head), make("tbody", "", ...body))
}
const note = text => make("p", "soft", text)
function swatch(color) {
  const made = make("i")
  made.style.background = `var(--${color})`
  return made
}

const orNoData = format => value => value == null ? NO_DATA : format(value)
// A value with few digits, in the largest of these units in which it is at least 1. They differ by 1000.
const scaled = (digits, ...units) => orNoData(value => {
  let unit = 0
  for (; value >= 999.5 && unit < units.length - 1; unit++) value /= 1000
  return +value.toPrecision(value < 100 ? digits : 3) + units[unit]
})
const bytes = scaled(3, " B", " kB", " MB", " GB", " TB")
const latency = scaled(2, " µs", " ms", " s")
const compact = scaled(3, "", "k", "M", "G")
const number = orNoData(value => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 2 : 0 }))
const plural = (count, noun) => `${number(count)} ${noun}${count == 1 ? "" : "s"}`
const dateAndTime = milliseconds => new Date(milliseconds).toLocaleString()
const timeOfDay = seconds => new Date(seconds * 1000).toTimeString().slice(0, 8)

// A duration in its two largest units, such as "3 h 20 min".
function duration(seconds) {
  const units = [[86400, "d"], [3600, "h"], [60, "min"], [1, "s"]]
  const first = units.findIndex(([size]) => seconds >= size)
  if (first < 0) return "0 s"
  const [size, unit] = units[first], next = units[first + 1]
  const rest = next && Math.floor(seconds % size / next[0])
  return Math.floor(seconds / size) + " " + unit + (rest ? " " + rest + " " + next[1] : "")
}

// The sum and the maximum of the known values; null if no value is known.
const combine = step => values => values.reduce((all, it) => it == null ? all : step(all ?? 0, it), null)
const total = combine((one, other) => one + other), highest = combine(Math.max)
