// The state of the cluster, and its tables. Their argument `cluster` is the result of `summarize`.

const panel = id => element(id).lastElementChild
const lastSample = report => report.history?.at(-1)
// The share of the memory limit above which the page warns, unless keys are evicted.
const MEMORY_WARNING = 0.9
// Why a node does not use its data.
const CONDITIONS = new Map([
  ["diverged", "has other data than the majority, and waits for a snapshot"],
  ["disputed", "has other data than another node, and no majority agrees"],
  ["failed", "cannot execute a log entry"],
])

// Shows whether the cluster works, and how many more failures it survives.
function showState({ reports, leader, newest, members, memory, shards }) {
  const spare = leader?.tolerated_failures, missing = newest.missing_members ?? []
  const voters = members.filter(it => it.role != "learner").length + missing.length
  const foreign = [...new Set(reports.flatMap(report => report.foreign_nodes ?? []))]
  const refusedAt = memory?.limit ? memory.policy == "noeviction" && memory.limit : leader?.capacity
  const isMemoryLow = refusedAt && memory?.used > refusedAt * MEMORY_WARNING
  const warnings = [
    ...members.filter(it => !it.report && !foreign.includes(it.id)).map(it => `Node ${it.id} does not answer.`),
    ...missing.map(id => `Node ${id} should be a voter, but is not a member.`),
    ...foreign.map(id => `Node ${id} runs with the data of another cluster.`),
    ...reports.filter(report => report.is_superseded)
      .map(report => `Node ${report.node} is superseded: it has yielded to another cluster.`),
    ...reports.filter(report => report.is_disk_full).map(report => `The disk of node ${report.node} is full.`),
    ...reports.filter(report => CONDITIONS.has(report.condition))
      .map(report => `Node ${report.node} ${CONDITIONS.get(report.condition)}.`),
    ...isMemoryLow ? ["The keys are near the memory limit, at which writes are rejected."] : [],
    ...shards?.problem ? [`This shard has a problem: ${shards.problem}.`] : [],
  ]
  // Also a warning if fewer voters can fail than when all of them work.
  element("state").className = spare == null ? "bad"
    : spare < Math.floor((voters - 1) / 2) || warnings.length ? "warn" : "good"
  const since = leader?.changes[0]?.at
  fill(element("headline"), !leader ? "No leader: the cluster cannot serve commands"
    : since ? `Node ${leader.node} has been the leader for ${duration((leader.time - since) / 1000)}`
    : `Node ${leader.node} is the leader`)
  const tolerated = spare == null
    ? "Writes are impossible: too many voters are down, far behind, in repair or have full or hanging disks."
    : spare > 0 ? `The cluster survives ${spare} more ${spare == 1 ? "failure" : "failures"}.`
    : voters < 3 ? "The failure of a voter stops the cluster." : "The next failure stops the cluster."
  fill(element("details"), [tolerated, ...warnings].join(" "))
}

function tile(name, value, ...details) {
  const made = make("section", "", make("small", "", name), make("b", "", value), make("small", "", ...details))
  made.dataset.label = name
  return made
}
function memoryTile(memory) {
  const name = "Memory of the keys"
  if (!memory?.limit) return tile(name, bytes(memory?.used), memory ? "no limit" : "")
  const share = memory.used / memory.limit, evicts = memory.policy != "noeviction"
  const meter = Object.assign(make("meter"), { value: share, high: evicts ? 1 : MEMORY_WARNING })
  return tile(name, bytes(memory.used), meter, `${Math.round(share * 100)}% of ${bytes(memory.limit)}`,
    evicts ? `, ${compact(memory.evicted_keys)} evicted (${memory.policy})` : "")
}
// Before cluster version 10, nodes do not know whether a snapshot that was read has become a backup.
function backupTile({ reports, now }) {
  const name = "Last backup", informed = reports.filter(report => report.cluster_version >= 10)
  if (!informed.length) return tile(name, NO_DATA, "needs cluster version 10")
  const last = informed.flatMap(report => report.backups).sort((one, other) => other.at - one.at)[0]
  if (!last) return tile(name, NO_DATA, "none was verified")
  const age = duration((now - last.at) / 1000).split(" ").slice(0, 2).join(" ")
  return tile(name, age + " ago", `${bytes(last.bytes)}, verified`)
}
function showTiles(cluster) {
  const { reports, newest } = cluster, last = reports.map(lastSample)
  const latencyTile = (name, field) => {
    const [median, high] = [0, 1].map(place => highest(last.map(sample => sample?.[field]?.[place])))
    const details = high == null ? "no data in the last 10 s" : "median; 99%: " + latency(high)
    return tile(name, latency(median), details)
  }
  const errors = total(last.map(sample => sample?.q[1]))
  fill(element("tiles"),
    tile("Commands per second", number(total(reports.map(report => report.commands_per_second))),
      errors == null ? "" : plural(errors, "error") + " per second"),
    latencyTile("Read latency", "r"), latencyTile("Write latency", "w"), memoryTile(cluster.memory),
    tile("Keys", number(newest.keys), plural(total(reports.map(report => report.clients)), "client")),
    backupTile(cluster))
}

function showNodes(cluster) {
  const { leader, members } = cluster, reported = value => ({ report }) => report && value(report)
  const address = ({ client_address, address }) => make("span", "", client_address ?? NO_DATA,
    make("small", "", address ? "peers: " + address.replace(/^(unix:).{2,}(.{16})$/, "$1…$2") : ""))
  const lease = ([isHeld, local, remote]) => make("span", "", isHeld ? "held" : "none",
    make("small", "", local + remote ? Math.floor(100 * local / (local + remote)) + "% local" : ""))
  fill(panel("nodes"), table([
    ["node", ({ id }) => make("span", "", swatch(colorOf(cluster, id)), id), "left"],
    ["role", ({ report }) => report?.role ?? "no answer", "left"],
    ["address", address, "left"],
    ["version", reported(it => it.version), "left"],
    ["entries behind", ({ id }) => number(leader?.lags[id])],
    ["commands/s", reported(it => number(it.commands_per_second))],
    ...members.some(it => it.report?.lease) ? [["read lease", reported(it => it.lease && lease(it.lease))]] : [],
    ["clients", reported(it => number(it.clients)
      + (it.clients_limit ? " of " + compact(it.clients_limit) : ""))],
    ["keys", reported(it => number(it.keys))],
    ["process memory", reported(it => bytes(it.memory || null))],
    ["log", reported(it => bytes(it.log_bytes))],
    ["snapshot", reported(it => bytes(it.snapshot_bytes || null))],
    ["disk free", reported(it => it.disk_size ? bytes(it.disk_free) : null)],
    ["running for", reported(it => duration(it.uptime))],
  ], members, member => member.report ? "" : "bad"))
}

function showBudget({ members, own }) {
  const consumer = name => ({ report }) => {
    const [used, share] = report?.budget?.consumers[name] ?? []
    return used == null ? null : bytes(used) + (share ? " of " + bytes(share) : "")
  }
  fill(panel("budget"), table([
    ["node", ({ id }) => id, "left"],
    ["budget", ({ report }) => bytes(report?.budget?.total || null)],
    ["keys", ({ report }) => bytes(report?.key_memory?.used)],
    ...Object.keys(own.budget.consumers).map(name => [name.replace("_", " "), consumer(name)]),
  ], members))
}

function showShards({ shards }) {
  element("shards").hidden = !shards
  if (!shards) return
  const ranges = it => it.ranges.replace(/^((?:[^,]+,){3}).+/, "$1…").replaceAll(",", ", ") || null
  const moves = ({ planned, arriving }) => [planned && `gets ${plural(planned, "slot")} from this shard`,
    arriving && `sends ${plural(arriving[0], "slot")} here (${arriving[1]}%)`].filter(Boolean).join(", ")
  fill(panel("shards"), table([
    ["shard", it => make("span", "", make("code", "", it.id), it.id == shards.own ? " (this one)" : ""), "left"],
    ["slots", it => number(it.slots)], ["ranges", ranges, "left"],
    ["last known leader", it => it.nodes[0] || null, "left"],
    ["nodes", it => it.nodes.length + (it.failed_nodes ? `, ${it.failed_nodes} down` : "")],
    ["moves", it => moves(it) || null, "left"],
  ], shards.all, it => it.failed_nodes ? "bad" : ""),
  shards.failure && note("This shard has given up its moves: " + shards.failure))
}

function showBusiest({ reports, members }) {
  const all = reports.flatMap(report => report.busiest ?? [])
  const rows = [...new Set(all.map(command => command.name))].map(name => {
    const sum = value => total(all.filter(command => command.name == name).map(value))
    const rate = sum(it => it.per_second), micros = rate ? sum(it => it.micros * it.per_second) / rate : null
    return { name, rate, micros, errors: sum(it => it.errors_per_second) }
  }).sort((one, other) => other.rate - one.rate).slice(0, 8)
  const missing = members.filter(member => !member.report?.busiest).map(member => "node " + member.id)
  fill(panel("busiest"), !rows.length ? note("No commands.") : table([
    ["command", it => make("code", "", it.name.replace("|", " ").toUpperCase()), "left"],
    ["calls/s", it => number(it.rate)], ["errors/s", it => number(it.errors)],
    // Commands that are answered in the turn in which they arrive are not measured.
    ["mean latency", it => latency(it.micros || null)],
  ], rows), missing.length ? note(`No data from ${missing.join(", ")}.`) : "")
}

function showStreams({ streams: found }) {
  if (!found) return fill(panel("streams"), note("To see them, a user needs the permission for XINFO GROUPS."))
  // One row for each group, and one for a stream without groups.
  const rows = found.streams.flatMap(stream => (stream.groups.length ? stream.groups : [{}])
    .map((group, place) => ({ ...group, stream: place ? null : stream })))
  const key = ({ key, database, groups, group_count }) => make("span", "", make("code", "", key),
    make("small", "", [database && "database " + database,
      group_count > groups.length && group_count + " groups"].filter(Boolean).join(", ")))
  const remark = !found.is_complete ? "The search of all keys is in progress."
    : found.has_more ? "There are more streams." : rows.length ? "" : "No streams."
  fill(panel("streams"), !rows.length ? "" : table([
    ["key", ({ stream }) => stream ? key(stream) : "", "left"],
    ["length", ({ stream }) => stream ? number(stream.length) : ""],
    ["group", ({ name, consumers }) => name == null ? null
      : make("span", "", make("code", "", name), make("small", "", plural(consumers, "consumer"))), "left"],
    ["lag", it => number(it.lag)], ["pending", it => number(it.pending)],
  ], rows), remark && note(remark))
}

function showEtcd({ reports, members }) {
  const counts = reports.map(report => report.etcd).filter(Boolean)
  element("etcd").hidden = !counts.length
  if (!counts.length) return
  const { keys, leases, revision } = counts.sort((one, other) => other.revision - one.revision)[0]
  fill(element("etcd").querySelector("small"), `${plural(keys, "key")}, ${plural(leases, "lease")}`,
    revision == null ? "" : ", revision " + number(revision))
  const ofNode = ({ id, report }) => ["node " + id, field => number(report?.etcd?.[field])]
  fill(panel("etcd"), table([["", field => field, "left"], ...members.map(ofNode),
    ["total", field => number(total(counts.map(it => it[field])))]], ["watches", "connections"]))
}

function showSlow({ reports, shows_commands }) {
  const all = reports.flatMap(report => report.slow.map(entry => ({ node: report.node, ...entry })))
  const items = all.sort((one, other) => other.micros - one.micros).slice(0, 6).map(entry =>
    make("li", "", make("b", "", latency(entry.micros)), " ", make("code", "", entry.command),
      make("div", "soft", `${dateAndTime(entry.at)}, node ${entry.node}`,
        entry.client ? ", client " + entry.client : "")))
  fill(panel("slow"), ...items.length ? items : [make("li", "soft", shows_commands ? "No command was slow."
    : "To see them, a user needs the permission for SLOWLOG.")])
}

function showChanges({ changes }) {
  fill(panel("changes"), ...changes.slice(0, 6).map(change =>
    make("li", "", `Node ${change.leader} became the leader: ${change.cause}.`,
      make("div", "soft", `${dateAndTime(change.at)}, term ${change.term}`))))
}
