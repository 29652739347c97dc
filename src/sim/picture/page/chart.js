// Draws the lanes and the overview. Time runs from left to right.

const AXIS_HEIGHT = 42;
const REPLICA_HEIGHT = run.replicas.length > 9 ? 38 : 52;
const CLIENT_HEIGHT = 22;
const FONT = "12px system-ui, sans-serif";
// With more visible messages, arrows have no heads.
const HEADS_MAX = 1500;
const PIXELS_PER_LABEL = 14;
const VALUE_LENGTH = 10;
// With more visible faults, they only get a mark on the axis.
const EVENT_LINES_MAX = 12;

// The horizontal extent of the lanes, in pixels.
const plot = { left: 0, width: 1 };
const xOf = time => plot.left + (positionOf(time) - view.first) / view.span * plot.width;
const timeAt = x => timeOf(view.first + (x - plot.left) / plot.width * view.span);
const theme = name => getComputedStyle(document.body).getPropertyValue(`--${name}`);

function laneTop(index) {
  const replicas = Math.min(index, run.replicas.length);
  return AXIS_HEIGHT + replicas * REPLICA_HEIGHT + (index - replicas) * CLIENT_HEIGHT;
}

const centers = new Map([...lanes].map(([name, index]) => [name, (laneTop(index) + laneTop(index + 1)) / 2]));
const chartHeight = laneTop(lanes.size) + 4;

// Clears a canvas, and returns its context, with CSS pixels as the unit.
function penOf(canvas) {
  canvas.width = canvas.clientWidth * devicePixelRatio;
  canvas.height = canvas.clientHeight * devicePixelRatio;
  const pen = canvas.getContext("2d");
  pen.scale(devicePixelRatio, devicePixelRatio);
  pen.font = FONT;
  pen.textBaseline = "middle";
  return pen;
}

function line(pen, x1, y1, x2, y2) {
  pen.beginPath();
  pen.moveTo(x1, y1);
  pen.lineTo(x2, y2);
  pen.stroke();
}

// Returns a function that writes a label, unless it would cover an earlier one, and says whether it did.
function labeler(pen) {
  const taken = [];
  return (text, wanted, y, color, background = theme("card")) => {
    const width = pen.measureText(text).width + 6;
    const x = Math.max(plot.left, Math.min(wanted, plot.left + plot.width - width));
    if (taken.some(box => Math.abs(box.y - y) < 14 && x < box.x + box.width && box.x < x + width)) return false;
    taken.push({ x, y, width });
    pen.fillStyle = background;
    pen.fillRect(x, y - 7, width, 14);
    pen.fillStyle = color;
    pen.fillText(text, x + 3, y + 1);
    return true;
  };
}

function drawAxis(pen) {
  const least = (view.to - view.from) * 90 / plot.width;
  const step = [1, 2, 5, 10].map(factor => factor * 10 ** Math.floor(Math.log10(least))).find(it => it >= least);
  const digits = Math.max(0, 6 - Math.floor(Math.log10(step)));
  pen.strokeStyle = theme("line");
  pen.fillStyle = theme("muted");
  const isEven = steps.length > 2;
  const next = time => isEven ? timeAt(xOf(time) + 100) : time + step;
  for (let time = isEven ? view.from : Math.ceil(view.from / step) * step; time <= view.to; time = next(time)) {
    line(pen, xOf(time), 2, xOf(time), 18);
    pen.fillText(seconds(time, isEven ? Math.max(digits, 3) : digits), xOf(time) + 4, 10);
  }
  for (const y of centers.values()) line(pen, plot.left, y, plot.left + plot.width, y);
}

// The visible states with their rectangles, in the order in which they cover each other.
function visibleSpans() {
  return ["cut", "leader", "down"].flatMap(kind => spans
    .filter(span => span.kind === kind && span.time < view.to && span.until > view.from)
    .map(span => {
      const x = xOf(Math.max(span.time, view.from));
      const height = kind === "cut" ? REPLICA_HEIGHT - 2 : 18;
      const width = xOf(Math.min(span.until, view.to)) - x;
      return { ...span, x, y: centers.get(span.lane) - height / 2, width, height };
    }));
}

// The ends of a message's arrow. One that was not delivered ends before the receiver's lane.
function arrowOf({ time, arrived, from, to }) {
  const y1 = centers.get(from), y2 = from === to ? y1 - 16 : centers.get(to);
  return [xOf(time), y1, xOf(arrived ?? time), arrived === null ? y2 - 15 * Math.sign(y2 - y1) : y2];
}

function drawArrow(pen, message, color, hasHead) {
  const [x1, y1, x2, y2] = arrowOf(message);
  pen.strokeStyle = pen.fillStyle = color;
  if (hasHead && message.arrived === null) pen.setLineDash([2, 3]);
  line(pen, x1, y1, x2, y2);
  if (!hasHead) return;
  pen.setLineDash([]);
  pen.fillRect(x1 - 1.5, y1 - 1.5, 3, 3);
  if (message.arrived === null) {
    for (const side of [-3, 3]) line(pen, x2 - 3, y2 - side, x2 + 3, y2 + side);
    return;
  }
  const angle = Math.atan2(y2 - y1, x2 - x1);
  pen.beginPath();
  pen.moveTo(x2, y2);
  for (const side of [-0.4, 0.4]) pen.lineTo(x2 - 8 * Math.cos(angle + side), y2 - 8 * Math.sin(angle + side));
  pen.fill();
}

function drawMessages(pen) {
  const hasHeads = view.visible.length <= HEADS_MAX;
  // In a dense picture, each pair of lanes gets one line for two pixels.
  const drawn = new Set();
  pen.globalAlpha = hasHeads ? 0.9 : 0.3;
  for (const message of view.visible) {
    const from = lanes.get(message.from), to = lanes.get(message.to);
    const cell = ((xOf(message.time) >> 1) * lanes.size + Math.min(from, to)) * lanes.size + Math.max(from, to);
    if (hasHeads || !drawn.has(cell)) drawArrow(pen, message, message.group.color, hasHeads);
    drawn.add(cell);
  }
  pen.globalAlpha = 1;
}

function drawMarks(pen, label) {
  const isVisible = time => view.from <= time && time <= view.to;
  pen.lineWidth = 2;
  for (const mark of marks.filter(({ time }) => isVisible(time))) {
    const x = xOf(mark.time);
    pen.strokeStyle = theme("bad");
    line(pen, x, 24, x, chartHeight);
    if (centers.has(mark.lane)) {
      pen.beginPath();
      pen.arc(x, centers.get(mark.lane), 11, 0, 2 * Math.PI);
      pen.stroke();
    }
    label(mark.label, x - 1, 30, theme("card"), theme("bad"));
  }
  if (view.selected) drawArrow(pen, view.selected, theme("text"), true);
  pen.lineWidth = 1;
  pen.strokeStyle = theme("muted");
  pen.setLineDash([5, 4]);
  const events = run.events.filter(([time]) => isVisible(time));
  for (const [time, text] of events) {
    line(pen, xOf(time), 37, xOf(time), laneTop(events.length > EVENT_LINES_MAX ? 0 : run.replicas.length));
    label(text, xOf(time), 30, theme("text"), theme("line"));
  }
}

function labelOf({ kind, values = [] }) {
  if (!values.length) return kind;
  const last = values.at(-1), shown = last.length > VALUE_LENGTH ? `${last.slice(0, VALUE_LENGTH - 2)}..` : last;
  return `${kind} "${shown}"${values.length > 1 ? ` +${values.length - 1}` : ""}`;
}

// Labels with values get their place first, those of clients before others, and the wrong reply before all.
function labelMessages(label) {
  const fits = messages => messages.length <= plot.width / PIXELS_PER_LABEL;
  const hasClient = ({ from, to }) => !isReplica(from) || !isReplica(to);
  const valued = view.visible.filter(message => message.values?.length);
  const wrong = valued.filter(({ time }) => time === run.failure?.time);
  for (const message of new Set([wrong, valued.filter(hasClient), valued, view.visible].filter(fits).flat())) {
    const [x1, y1, x2, y2] = arrowOf(message), height = Math.abs(y2 - y1);
    if (x1 < plot.left) continue;
    for (let distance = Math.min(26, height / 2); distance < height; distance += REPLICA_HEIGHT) {
      const part = distance / height;
      const isPlaced = label(labelOf(message), x1 + (x2 - x1) * part + 2, y1 + (y2 - y1) * part, message.group.color);
      if (isPlaced || !message.values?.length) break;
    }
  }
}

function drawLogMarks(pen) {
  pen.fillStyle = theme("text");
  for (const [time, lane] of view.logs.length <= HEADS_MAX ? view.logs : []) {
    pen.fillText("▾", xOf(time) - 3, centers.get(lane) - 12);
  }
}

function drawChart() {
  const canvas = byId("chart");
  canvas.style.height = `${chartHeight}px`;
  const pen = penOf(canvas), label = labeler(pen);
  plot.left = Math.max(0, ...[...lanes.keys()].map(name => pen.measureText(name).width)) + 10;
  plot.width = Math.max(1, canvas.clientWidth - plot.left);
  for (const [name, y] of centers) {
    pen.fillStyle = theme(isReplica(name) ? "text" : "muted");
    pen.fillText(name, 0, y);
  }
  pen.rect(plot.left, 0, plot.width, chartHeight);
  pen.clip();
  drawAxis(pen);
  const boxes = visibleSpans();
  const fill = ({ kind, x, y, width, height }) => {
    pen.fillStyle = theme(kind);
    pen.fillRect(x, y, Math.max(width - 1, 1), height);
  };
  boxes.forEach(fill);
  drawMessages(pen);
  if (view.visible.length > HEADS_MAX) {
    // The lines would hide the states.
    boxes.map(box => ({ ...box, height: 18 })).forEach(fill);
  }
  for (const { kind, text, x, y, width } of boxes.reverse()) {
    if (pen.measureText(text).width + 10 < width) label(text, x + 3, y + 9, theme("text"), theme(kind));
  }
  drawLogMarks(pen);
  labelMessages(label);
  drawMarks(pen, label);
}

// The number of messages over the whole run, and the part that the chart shows.
function drawOverview() {
  const canvas = byId("overview"), pen = penOf(canvas);
  const { clientWidth: width, clientHeight: height } = canvas;
  const place = time => Math.min(time / run.end, 1) * (width - 2);
  const bars = new Array((width >> 2) + 1).fill(0);
  for (const { time } of view.matching) bars[place(time) >> 2] += 1;
  const highest = Math.max(1, ...bars);
  pen.fillStyle = theme("page");
  pen.fillRect(0, 0, width, height);
  pen.fillStyle = theme("down");
  bars.forEach((count, index) => pen.fillRect(index * 4, height, 3, -Math.sqrt(count / highest) * (height - 6)));
  pen.fillStyle = theme("text");
  for (const [time] of run.events) pen.fillRect(place(time), 0, 1.5, 7);
  pen.strokeStyle = theme("accent");
  pen.lineWidth = 2;
  pen.strokeRect(place(view.from) + 1, 1, place(view.to) - place(view.from), height - 2);
  pen.fillStyle = theme("bad");
  for (const { time } of marks) pen.fillRect(place(time) - 1, 0, 3, height);
}

// The message whose arrow is closest to a point of the chart, or null if none is near.
function messageAt(x, y) {
  let best = null, least = 10;
  for (const message of view.visible) {
    const [x1, y1, x2, y2] = arrowOf(message);
    const dx = x2 - x1, dy = y2 - y1;
    const part = Math.max(0, Math.min(1, ((x - x1) * dx + (y - y1) * dy) / (dx * dx + dy * dy)));
    const distance = Math.hypot(x1 + part * dx - x, y1 + part * dy - y);
    if (distance < least) [best, least] = [message, distance];
  }
  return best;
}
