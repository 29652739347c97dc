// The text around the chart, and the handlers of mouse, touch and keyboard.

const ROWS_AT_ONCE = 100;
// A message is recorded shortly before or after the event that it causes.
const FOCUS_TOLERANCE = 2000;

// Strings among the children become text nodes.
function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

const swatch = color => element("span", { className: "swatch", style: `background: ${color}` });
const route = message => `${message.from} ${message.arrived === null ? "×" : "→"} ${message.to}`;

// The object in a message, or null if it is not JSON or was shortened.
function fieldsOf({ text }) {
  try {
    return text.startsWith("{") ? JSON.parse(text) : null;
  } catch {
    return null;
  }
}

// The content of a message, without the fields that the chart shows.
function summaryOf(message) {
  const fields = fieldsOf(message);
  if (!fields) return message.text;
  const rest = Object.entries(fields).filter(([name]) => !["src", "dst", "leader", "type", "MID"].includes(name));
  return [message.kind, ...rest.map(([name, value]) => `${name}=${JSON.stringify(value)}`)].join(" ");
}

function select(message) {
  view.selected = message;
  byId("detail").hidden = !message;
  if (message) {
    const { time, arrived, note, text } = message, fields = fieldsOf(message);
    const fate = arrived === null ? "not delivered" : arrived > time && `arrived at ${seconds(arrived)}`;
    const head = [route(message), `sent at ${seconds(time)}`, fate, note].filter(Boolean).join(", ");
    byId("detail").textContent = `${head}\n${fields ? JSON.stringify(fields, null, 2) : text}`;
  }
  drawChart();
}

function listMessages(first) {
  const list = byId("messages"), next = first + ROWS_AT_ONCE;
  for (const message of view.visible.slice(first, next)) {
    const text = `${seconds(message.time)}  ${route(message)}  ${summaryOf(message).slice(0, 200)}`;
    list.append(element("button", { onclick: () => select(message) }, swatch(message.group.color), text));
  }
  const onclick = () => {
    list.lastChild.remove();
    listMessages(next);
  };
  if (next < view.visible.length) list.append(element("button", { onclick }, "Show more"));
}

// Lists the last lines of the visible time, because those lead to the violation.
function listLogs(count = ROWS_AT_ONCE) {
  const chosen = byId("log-lane").value, list = byId("logs");
  const lines = view.logs.filter(([, lane]) => !chosen || lane === chosen);
  byId("log-count").textContent = `${number(lines.length)} of ${number(run.logs.length)}`;
  list.replaceChildren(...lines.slice(-count).map(
    ([time, lane, text]) => element("pre", {}, `${seconds(time, 3)}  ${lane}  ${text}`)));
  if (count < lines.length) list.prepend(element("button", { onclick: () => listLogs(2 * count) }, "Show earlier"));
  if (count === ROWS_AT_ONCE) list.scrollTop = list.scrollHeight;
}

function fillLogs() {
  byId("output").hidden = !run.logs.length;
  byId("log-lane").append(...run.replicas.map(name => element("option", {}, name)));
  byId("log-lane").onchange = () => listLogs();
  if (run.logs.length) byId("legend").append(element("span", {}, "▾ log line"));
}

function show(from = view.from, to = view.to) {
  setRange(from, to);
  drawChart();
  drawOverview();
  byId("count").textContent = `${number(view.visible.length)} of ${number(run.messages.length)}`;
  byId("messages").replaceChildren();
  listMessages(0);
  listLogs();
}

// Without a center, zooms at the selected message or a mark, if one is visible.
function zoom(factor, center) {
  center ??= [view.selected?.time, ...marks.map(mark => mark.time), timeAt(plot.left + plot.width / 2)]
    .find(time => view.from <= time && time <= view.to);
  const [from, to] = [view.from, view.to].map(edge => timeAt(xOf(center) + (xOf(edge) - xOf(center)) * factor));
  if (to - from >= SPAN_MIN) show(from, to);
}

function move(pixels) {
  show(timeAt(plot.left + pixels), timeAt(plot.left + plot.width + pixels));
}

function applyFilter() {
  setFilter(byId("filter").value.trim());
  setSpacing(byId("even").checked);
  const last = steps.length - 1;
  show(view.from, view.to > run.end ? timeOf(last + (last - positionOf(view.from)) * MARGIN) : view.to);
}

// Shows the history of the violation, but only as many messages before it as can have labels.
function showFailure() {
  const { time, since, lane } = run.failure;
  const earlier = view.matching.filter(message => message.time <= time);
  const count = Math.ceil(byId("chart").clientWidth / PIXELS_PER_LABEL / 2);
  const first = Math.max(0, Math.min(since ?? 0, time - 2000), earlier.at(-count)?.time ?? 0);
  const last = positionOf(time), span = last - positionOf(Math.min(first, time - SPAN_MIN));
  show(timeOf(last - span * 1.05), timeOf(last + span * 0.15));
  // Nothing was sent shortly before the violation, so the messages around it are shown.
  const around = view.matching.slice(Math.max(0, earlier.length - count), earlier.length + count);
  if (!view.visible.length && around.length) {
    show(Math.min(around[0].time - SPAN_MIN, view.from), Math.max(around.at(-1).time + SPAN_MIN, view.to));
  }
  select(earlier.findLast(message => message.time === time && message.from === lane) ?? null);
}

// Shows the messages around the focus, and selects the one that it is about.
function showFocus() {
  const { time, lane } = opening;
  const earlier = view.matching.filter(message => message.time <= time);
  const count = Math.ceil(byId("chart").clientWidth / PIXELS_PER_LABEL / 3);
  const around = view.matching.slice(Math.max(0, earlier.length - count), earlier.length + count);
  const first = positionOf(Math.min(around[0]?.time ?? time, time - SPAN_MIN));
  const last = positionOf(Math.max(around.at(-1)?.time ?? time, time + SPAN_MIN));
  show(timeOf(first - (last - first) * MARGIN), timeOf(last + (last - first) * MARGIN));
  const distance = message => Math.abs(message.time - time);
  const near = around.filter(message => [message.from, message.to].includes(lane) && distance(message) <= FOCUS_TOLERANCE);
  select(near.sort((a, b) => distance(a) - distance(b))[0] ?? null);
}

// Calls `onDrag` with the first, the previous and the current x of a drag, and `onClick` with x and y.
function followPointer(canvas, onDrag, onClick) {
  let drag = null;
  canvas.onpointerdown = ({ offsetX, pointerId }) => {
    drag = { first: offsetX, previous: offsetX, hasMoved: false };
    canvas.setPointerCapture(pointerId);
  };
  canvas.onpointermove = ({ offsetX }) => {
    if (!drag || !(drag.hasMoved ||= Math.abs(offsetX - drag.first) > 3)) return;
    onDrag(drag.first, drag.previous, offsetX);
    drag.previous = offsetX;
  };
  canvas.onpointerup = ({ offsetX, offsetY }) => {
    if (drag && !drag.hasMoved) onClick(offsetX, offsetY);
    drag = null;
  };
  canvas.onpointercancel = () => { drag = null; };
}

function connectControls() {
  const chart = byId("chart"), overview = byId("overview");
  const timeInRun = x => x / overview.clientWidth * run.end;
  followPointer(chart, (_, previous, x) => move(previous - x), (x, y) => {
    select(messageAt(x, y));
    byId("detail").scrollIntoView({ block: "nearest" });
  });
  followPointer(overview, (first, _, x) => show(timeInRun(Math.min(first, x)), timeInRun(Math.max(first, x))),
                x => move(xOf(timeInRun(x)) - plot.left - plot.width / 2));
  chart.addEventListener("wheel", event => {
    event.preventDefault();
    if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) move(event.deltaX);
    else zoom(Math.exp(event.deltaY / 250), timeAt(event.offsetX));
  }, { passive: false });
  const keys = { "+": () => zoom(0.5), "-": () => zoom(2), ArrowLeft: () => move(-80), ArrowRight: () => move(80) };
  chart.onkeydown = ({ key }) => keys[key]?.();
  byId("zoom-in").onclick = keys["+"];
  byId("zoom-out").onclick = keys["-"];
  byId("whole").onclick = () => show(0, Infinity);
  byId("filter").oninput = byId("even").onchange = applyFilter;
  byId("to-focus").onclick = showFocus;
  byId("to-failure").onclick = showFailure;
  byId("only-key").onclick = () => {
    byId("filter").value = run.failure.key;
    applyFilter();
    show(Math.min(view.from, run.failure.since ?? view.from));
  };
  window.onresize = matchMedia("(prefers-color-scheme: dark)").onchange = () => show();
}

function fillHeader() {
  document.title = byId("title").textContent = run.title;
  byId("verdict").textContent = byId("verdict").className = violation ? "failed" : "passed";
  byId("summary").textContent = `${seconds(run.end, 1)}, ${number(run.messages.length)} messages` +
    (run.omitted ? `; ${number(run.omitted)} more were not kept, and are not counted below` : "") +
    (run.bounces ? `; ${number(run.bounces)} further redirects, fails and repeated requests are left out` : "");
  if (!run.failure) return;
  byId("headline").textContent = run.failure.lines[0];
  byId("explanation").textContent = run.failure.lines.slice(1).join("\n");
  byId("failure").hidden = false;
  byId("to-failure").hidden = !violation;
  byId("to-focus").hidden = !opening;
  if (opening) byId("to-focus").textContent = `Go to "${opening.label}"`;
  byId("only-key").hidden = !run.failure.key;
}

function fillLegend() {
  for (const group of groups) {
    const button = element("button", { ariaPressed: true, title: "Hide or show" }, swatch(group.color), group.name);
    button.onclick = () => {
      button.ariaPressed = group.isShown = !group.isShown;
      applyFilter();
    };
    byId("legend").append(button);
  }
  for (const [kind, text] of [["leader", "leader"], ["cut", "partitioned"], ["down", "down"]]) {
    byId("legend").append(element("span", {}, swatch(`var(--${kind})`), text));
  }
  byId("legend").append(element("span", {}, "× not delivered"));
}

function fillEvents() {
  const leaders = spans.filter(span => span.kind === "leader")
    .map(({ time, lane, text }) => [time, `${lane} becomes ${text}`]);
  for (const [time, text] of [...run.events, ...leaders].sort((a, b) => a[0] - b[0])) {
    const onclick = () => show(Math.max(0, time - 250e3), Math.min(time + 750e3, run.end));
    byId("events").append(element("button", { onclick }, `${seconds(time, 3)}: ${text}`));
  }
}

function fillTotals() {
  const rows = groups.filter(group => group.sent).sort((a, b) => b.sent - a.sent);
  const sum = field => rows.reduce((total, row) => total + row[field], 0);
  const all = { name: "all", color: "none", sent: sum("sent"), lost: sum("lost") };
  for (const { name, color, sent, lost } of [...rows, all]) {
    const cells = [number(sent), `${Math.round(100 * sent / (all.sent || 1))} %`, number(lost)];
    byId("totals").append(element("tr", {}, element("td", {}, swatch(color), name),
                                  ...cells.map(text => element("td", {}, text))));
  }
  byId("grade").textContent = run.grade ?? "";
}

fillHeader();
fillLegend();
fillLogs();
fillEvents();
fillTotals();
connectControls();
// In the course's network, messages take no time.
setSpacing(byId("even").checked = run.messages.every(({ time, arrived }) => (arrived ?? time) === time));
if (opening) showFocus();
else if (run.failure) showFailure();
else show(0, Infinity);
