// The data of a run, and the part of it that is shown. Times are microseconds since the start.
//
//   title, end
//   replicas   the names of their lanes. All other senders and receivers are clients
//   messages   {time, arrived, from, to, kind, text, about?, note?, values?}. `arrived` is null if the message
//              was not delivered, and `note` says why. `about` is further text for the filter, and `values`
//              are the values of puts and gets in it
//   logs?      [time, lane, text]: the lines that the replicas have printed
//   omitted    the number of messages that were not kept
//   bounces?   the number of further ones that were left out, from requests that were redirected again and again
//   states     {time, lane, kind, text}. The kinds are leader, cut and down; an empty text ends the state
//   events     [time, text]
//   failure    null, or {time, lines, lane?, key?, since?, focus?, hasPassed?}. `since` is where its history
//              begins. The page opens at `focus`, which is {time, lane?, label}. A run that `hasPassed`
//              has only lost credit, and has no violation
//   grade?     a sentence about the number of messages
//
// All text comes from the program under test, so it is never inserted as HTML.

const byId = id => document.getElementById(id);
const run = JSON.parse(byId("data").textContent);
run.messages.sort((a, b) => a.time - b.time);
run.logs ??= [];
run.end = Math.max(run.end, run.messages.at(-1)?.time ?? 0, 1000);

const COLORS = ["#3b7ddd", "#8fb0d9", "#9b59d0", "#e07b1a", "#12a192", "#d6559b", "#7f9420", "#a0693f",
                "#22a9d6", "#c9a400", "#6a63e0", "#4d9e55"];
const OTHER_COLOR = "#8a94a1";
// Rarer types share one row.
const KINDS_MAX = 30;
const SPAN_MIN = 50;
// The part of the chart after the end of the run, which keeps a violation away from the edge.
const MARGIN = 0.04;

// Maps the name of each lane to its number. Replicas come first.
function findLanes() {
  const names = new Set();
  for (const message of run.messages) names.add(message.from).add(message.to);
  const clients = [...names].filter(name => !run.replicas.includes(name));
  clients.sort((a, b) => a.length - b.length || a.localeCompare(b));
  return new Map([...run.replicas, ...clients].map((name, number) => [name, number]));
}

// The types of messages, the most frequent first, with their numbers between replicas. Sets `message.group`.
function groupByKind() {
  const counts = new Map();
  for (const { kind } of run.messages) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  const names = [...counts.keys()].sort((a, b) => counts.get(b) - counts.get(a)).slice(0, KINDS_MAX);
  const create = (name, color = OTHER_COLOR) => ({ name, color, sent: 0, lost: 0, isShown: true });
  const found = new Map(names.map((name, rank) => [name, create(name, COLORS[rank])]));
  const others = create("other types");
  for (const message of run.messages) {
    message.group = found.get(message.kind) ?? others;
    if (isReplica(message.from) && isReplica(message.to)) {
      message.group.sent += 1;
      if (message.arrived === null) message.group.lost += 1;
    }
  }
  return counts.size > KINDS_MAX ? [...found.values(), others] : [...found.values()];
}

// The states, each with the time `until` at which it ends.
function findSpans() {
  const open = new Map();
  for (const state of run.states) {
    const name = `${state.kind} ${state.lane}`;
    if (open.has(name)) open.get(name).until = state.time;
    state.until = run.end;
    open.set(name, state);
  }
  return run.states.filter(state => state.text);
}

// A reply in the Redis protocol does not name its key, so the filter uses the client's last request.
function linkReplies() {
  const requests = new Map();
  for (const message of run.messages) {
    if (message.kind === "request" && !isReplica(message.from)) requests.set(message.from, message.text);
    if (message.kind === "reply") message.about ||= requests.get(message.to);
  }
}

const opening = run.failure?.focus;
const violation = run.failure && !run.failure.hasPassed && { ...run.failure, label: "violation" };
const marks = [opening, violation?.time !== opening?.time && violation].filter(Boolean);
const lanes = findLanes();
const isReplica = lane => lanes.get(lane) < run.replicas.length;
const groups = groupByKind();
const spans = findSpans();
linkReplies();

// `matching` are the messages that pass the filters, and `visible` those of them between `from` and `to`.
const view = { from: 0, to: run.end, matching: run.messages, visible: [], logs: [], selected: null };

// Messages come in bursts, which would cover each other. With even spacing, the times in `steps` have equal
// distances on the axis. Otherwise `steps` has only the start and the end.
let steps = [0, run.end];

function setSpacing(isEven) {
  const times = !isEven ? [] : [
    ...view.matching.flatMap(({ time, arrived }) => [time, arrived ?? time]),
    ...run.events.map(([time]) => time), ...spans.map(span => span.time), ...marks.map(mark => mark.time)];
  steps = Float64Array.from(new Set([0, run.end, ...times])).sort();
}

// The position of a time on the axis, in steps.
function positionOf(time) {
  let low = 0, high = steps.length - 1;
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (steps[middle] <= time) low = middle;
    else high = middle;
  }
  return low + (time - steps[low]) / (steps[high] - steps[low]);
}

function timeOf(position) {
  const low = Math.max(0, Math.min(Math.floor(position), steps.length - 2));
  return steps[low] + (position - low) * (steps[low + 1] - steps[low]);
}

// Also sets `view.first` and `view.span`, which are the same range in steps.
function setRange(from, to) {
  const last = steps.length - 1;
  view.span = Math.min(positionOf(Math.max(to, from + SPAN_MIN)) - positionOf(from), last / (1 - MARGIN));
  view.first = Math.max(0, Math.min(positionOf(from), last - view.span * (1 - MARGIN)));
  view.from = timeOf(view.first);
  view.to = timeOf(view.first + view.span);
  view.visible = view.matching.filter(({ time, arrived }) => time <= view.to && (arrived ?? time) >= view.from);
  view.logs = run.logs.filter(([time]) => view.from <= Math.max(time, 0) && Math.min(time, run.end) <= view.to);
}

function setFilter(text) {
  view.matching = run.messages.filter(
    message => message.group.isShown && (message.text.includes(text) || message.about?.includes(text)));
}

const seconds = (time, digits = 6) => `${(time / 1e6).toFixed(digits)} s`;
const number = value => value.toLocaleString("en");
