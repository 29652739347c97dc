// Requests the reports of the nodes, and updates the page.

// Milliseconds between two updates, and until the other nodes have answered a first request.
const INTERVAL = 2000, WARM_UP = 600
// A node whose report is older than this, in milliseconds, has missed two requests.
const AGE_MAX = 5000

// The changes of the leader that any node knows, the latest first.
function leaderChanges(reports) {
  const terms = new Map()
  for (const report of reports) {
    for (const change of report.changes) {
      // The new leader knows best why it was elected, unless it has only just started.
      const rank = (change.is_first ? 0 : 2) + (report.node == change.leader ? 1 : 0)
      if (rank > (terms.get(change.term)?.rank ?? -1)) terms.set(change.term, { ...change, rank })
    }
  }
  return [...terms.values()].sort((one, other) => other.term - one.term)
}
// Adds to the content of cluster.json what several panels need. The first report is that of the node itself.
function summarize(reply) {
  const reports = reply.nodes.filter(report => !(reply.report_ages[report.node] > AGE_MAX)), own = reports[0]
  const leader = reports.filter(it => it.role == "leader").sort((one, other) => other.term - one.term)[0]
  const newest = leader ?? own
  const members = newest.members.map(member => ({
    ...member,
    report: reports.find(report => report.node == member.id),
    client_address: member.client_address ?? own.members.find(it => it.id == member.id)?.client_address,
  }))
  const memory = newest.key_memory ?? own.key_memory, changes = leaderChanges(reports)
  return { ...reply, reports, own, leader, newest, members, memory, changes, now: own.time }
}

// The URLs of the other members' dashboards, by their ids. A member that does not answer keeps its URL.
const dashboards = new Map()
const isLoopback = host => /^(localhost|127\.[\d.]+|\[::1\])$/.test(host)
function keepDashboards({ nodes, members, own }) {
  for (const { node, url } of nodes.slice(1)) {
    const [, host] = /^https?:\/\/([^/]+):\d+\/$/.exec(url) ?? []
    // A loopback address only leads to the other node if both run on the machine of the browser.
    if (host && url != own.url && (!isLoopback(host) || isLoopback(location.hostname))) dashboards.set(node, url)
    else dashboards.delete(node)
  }
  for (const id of dashboards.keys()) if (!members.some(member => member.id == id)) dashboards.delete(id)
}

// The cluster as the page shows it.
let shown = null
function show(reply) {
  shown = summarize(reply)
  keepSamples(shown)
  keepDashboards(shown)
  const panels = [showState, showTiles, showNodes, showBudget, showShards, showCharts, showBusiest, showStreams,
    showEtcd, showSlow, showChanges]
  panels.forEach(showPanel => showPanel(shown))
  fill(element("cluster"), `cluster “${shown.own.cluster}”, cluster version ${shown.own.cluster_version}`)
  fill(element("updated"), `seen by node ${reply.node} at ${timeOfDay(shown.now / 1000)}`)
  document.querySelector("main").className = ""
}
function showFailure(error) {
  document.querySelector("main").className = "stale"
  element("state").className = "bad"
  fill(element("headline"), "This node does not answer")
  const links = [...dashboards].sort(([one], [other]) => one - other)
    .flatMap(([id, href]) => [", ", Object.assign(make("a", "", "node " + id), { href })]).slice(1)
  fill(element("details"), error.message, ...links.length ? [make("br"), "Other dashboards: ", ...links] : [])
}
async function request() {
  const response = await fetch("cluster.json", { signal: AbortSignal.timeout(5000) })
  if (!response.ok) throw new Error((await response.text()).trim())
  return response.json()
}
const sleep = milliseconds => new Promise(resolve => setTimeout(resolve, milliseconds))
async function updateForever() {
  for (let answeredAt = -Infinity; ; await sleep(INTERVAL)) {
    try {
      // A request makes the node ask the others. After a pause, it has no recent reports of them yet.
      if (performance.now() - answeredAt > AGE_MAX - INTERVAL) await request().then(() => sleep(WARM_UP))
      const reply = await request()
      answeredAt = performance.now()
      show(reply)
    } catch (error) {
      showFailure(error)
    }
  }
}
createCharts(() => shown && showCharts(shown))
updateForever()
