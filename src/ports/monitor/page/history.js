// The charts of the last hour. See `Sample` in history.rs for the fields of a sample.

const HOUR = 3600, RANGES = [[300, "5 min"], [900, "15 min"], [HOUR, "1 hour"]]
// The samples of each node by their time. They stay here when a node fails or restarts.
const samples = new Map()
// The range that the user has chosen, in seconds, and the position of the pointer; see `pointedShare`.
let chosenRange = null, pointer = null

const colorOf = (cluster, id) => "c" + cluster.members.findIndex(member => member.id == id) % 7
// The known values of these nodes since `from`. Of several values for the same time, the highest counts.
function pointsOf(ids, from, value) {
  const points = new Map()
  for (const sample of ids.flatMap(id => [...samples.get(id)?.values() ?? []])) {
    const known = highest([value(sample), points.get(sample.t)])
    if (sample.t >= from && known != null) points.set(sample.t, known)
  }
  return points
}
const perNode = value => (cluster, from) => cluster.members.map(({ id }) =>
  ({ name: "node " + id, color: colorOf(cluster, id), points: pointsOf([id], from, value) }))
const percentiles = field => (_, from) => [["median", "low"], ["99%", "high"]].map(([name, color], place) =>
  ({ name, color, points: pointsOf([...samples.keys()], from, sample => sample[field]?.[place]) }))
function memoryLines(cluster, from) {
  const used = pointsOf([...samples.keys()], from, sample => sample.m), limit = cluster.memory?.limit
  const line = { name: "present limit", color: "bad", points: new Map([...used.keys()].map(t => [t, limit])) }
  return [{ name: "used", color: "high", points: used }, ...limit ? [line] : []]
}
// The id of each chart, its title and subtitle, the format of its values, and a function for its lines.
const CHARTS = [
  ["rate", "Commands per second", "", compact, perNode(sample => sample.q[0])],
  ["reads", "Read latency", "slowest node", latency, percentiles("r")],
  ["writes", "Write latency", "slowest node", latency, percentiles("w")],
  ["memory", "Memory of the keys", "", bytes, memoryLines],
  ["clients", "Clients", "", compact, perNode(sample => sample.c)],
  ["syncs", "Disk sync", "99%", latency, perNode(sample => sample.s?.[1])],
]

// Adds the samples in the reports, and drops those that are too old or belong to removed nodes.
function keepSamples(cluster) {
  const isRecent = ([at]) => at > cluster.now / 1000 - HOUR && at <= cluster.now / 1000 + 2 * PERIOD
  const kept = cluster.members.map(({ id, report }) => {
    const received = (report?.history ?? []).map(sample => [sample.t, sample])
    return [id, new Map([...samples.get(id) ?? [], ...received].filter(isRecent))]
  })
  samples.clear()
  kept.forEach(([id, ofNode]) => samples.set(id, ofNode))
}
function showCharts(cluster) {
  const to = cluster.now / 1000, times = [...samples.values()].flatMap(ofNode => [...ofNode.keys()])
  const oldest = times.reduce((one, other) => Math.min(one, other), to)
  const range = chosenRange ?? RANGES.find(([seconds]) => to - seconds <= oldest)?.[0] ?? HOUR
  const from = to - range, isPointed = pointer != null
  const at = Math.floor((isPointed ? from + pointer * range : to) / PERIOD) * PERIOD
  const elections = cluster.changes.filter(change => !change.is_first).map(change => change.at / 1000)
    .filter(time => time >= from && time <= to)
  for (const [id, , , format, lines] of CHARTS) {
    drawChart(element(id), lines(cluster, from), format, { from, to, at, isPointed, elections })
  }
  element("history-note").textContent = isPointed ? "values at " + timeOfDay(at)
    : elections.length ? "dotted lines are changes of the leader" : ""
  RANGES.forEach(([seconds], place) => element("ranges").children[place].ariaPressed = seconds == range)
}
// Creates the charts and the buttons. They call `redraw` when the user has changed something.
function createCharts(redraw) {
  for (const [id, title, subtitle] of CHARTS) {
    const svg = shape("svg", { role: "img", "aria-label": title })
    svg.onpointermove = svg.onpointerdown = event => { pointer = pointedShare(event); redraw() }
    svg.onpointerleave = () => { pointer = null; redraw() }
    const heading = make("h2", "", title + " ", make("small", "", subtitle))
    element("charts").append(Object.assign(make("section", "", heading, svg, make("div", "legend")), { id }))
  }
  for (const [seconds, name] of RANGES) {
    const onclick = () => { chosenRange = seconds; redraw() }
    element("ranges").append(Object.assign(make("button", "", name), { onclick }))
  }
  window.onresize = redraw
}
