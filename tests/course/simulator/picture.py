"""Writes the picture of a run. `quorate-sim` uses the same page; its model.js describes the data.
"""

import base64
import json
import os
import re
from typing import Any, Dict, Optional

from developer import build

from .dialect import thresholds
from .explanation import Explanation
from .journal import DELIVERED, REPEATED, fields_of, type_of
from .simulation import Simulation

PAGE = os.path.join(build.REPOSITORY, "src", "sim", "picture", "page")


def html(data: Dict[str, Any]) -> str:
    def part(name: str) -> str:
        if name == "data":
            # Without a `<`, the data cannot end its element.
            return json.dumps(data, separators=(",", ":")).replace("<", "\\u003c")
        with open(os.path.join(PAGE, name), encoding="utf-8") as source:
            return source.read()

    return re.sub(r"\{\{([a-z.]+)\}\}", lambda found: part(found[1]), part("page.html"))


def _encoded_words(text: Any) -> str:
    """The readable parts of base64. This is how quorate's appends contain keys."""
    try:
        return b" ".join(re.findall(rb"[ -~]{4,}", base64.b64decode(text + "=="))).decode()
    except (TypeError, ValueError):
        return ""


def data_of(simulation: Simulation, title: str, failure: Optional[Explanation]) -> Dict[str, Any]:
    def micros(moment: float) -> int:
        return round((moment - simulation.started) * 1e6)

    journal = simulation.journal
    keys = {operation.mid: operation.key for operation in simulation.counters.operations}
    lanes = {client: "client " + client for client in simulation.clients}
    messages = []
    for moment, sender, receiver, raw, fate in journal.messages:
        fields = fields_of(raw)
        messages.append({
            "time": micros(moment), "kind": type_of(fields),
            "from": lanes.get(sender, sender), "to": lanes.get(receiver, receiver),
            "arrived": micros(moment) if fate in (DELIVERED, REPEATED) else None,
            "text": raw.decode("utf-8", "replace"), "note": fate,
            "about": keys.get(str(fields.get("MID"))) or _encoded_words(fields.get("raft", "")),
        })
    limits = thresholds(simulation.config, simulation.dialect)["total_msgs"]
    grade = ("The grade counts %d, a broadcast once for each receiver. Bonus: below %g. Full "
             "credit: below %g. Partial credit: below %g." % (simulation.messages, *limits))
    return {
        "title": "%s (%s, seed %d)" % (title, simulation.dialect.name, simulation.seed),
        "end": micros(max(simulation.ended, failure.time if failure else 0)),
        "replicas": simulation.identities, "messages": messages, "omitted": journal.omitted,
        "states": [dict(change._asdict(), time=micros(change.time)) for change in journal.states],
        "events": [(micros(moment), text) for moment, text in journal.events],
        "failure": failure and dict(
            failure._asdict(), time=micros(failure.time), since=micros(failure.since)),
        "grade": grade if simulation.is_graded else None,
    }


def write(path: str, data: Dict[str, Any]) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as target:
        target.write(html(data))
