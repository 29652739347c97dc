"""Writes the picture of a run. The model.js of its page describes the data."""

import json
import os
import re
from typing import Any, Dict, List, Optional

from . import contents, places
from .dialect import thresholds
from .explanation import Explanation
from .journal import ARRIVED, fields_of, type_of
from .simulation import Simulation


def html(data: Dict[str, Any]) -> str:
    def part(name: str) -> str:
        if name == "data":
            # Without a `<`, the data cannot end its element.
            return json.dumps(data, separators=(",", ":")).replace("<", "\\u003c")
        with open(os.path.join(places.PAGE, name), encoding="utf-8") as source:
            return source.read()

    return re.sub(r"\{\{([a-z.]+)\}\}", lambda found: part(found[1]), part("page.html"))


def _values_in(raw: bytes, known: Dict[str, str]) -> List[str]:
    """The values of puts that a message visibly contains."""
    return [value for value in dict.fromkeys(contents.values_in(raw)) if value in known]


def data_of(simulation: Simulation, title: str, failure: Optional[Explanation]) -> Dict[str, Any]:
    def micros(moment: float) -> int:
        return round((moment - simulation.started) * 1e6)

    journal = simulation.journal
    key_of_value = {put.value: put.key for put in simulation.counters.operations if put.value}
    key_of_mid: Dict[str, str] = {}
    lanes = {client: "client " + client for client in simulation.clients}
    messages = []
    for moment, sender, receiver, raw, fate in journal.messages:
        fields = fields_of(raw)
        if sender in lanes:
            key_of_mid[fields["MID"]] = fields["key"]
        if sender in lanes or receiver in lanes:
            values = ["%.40s" % (fields["value"],)] if "value" in fields else []
            about = key_of_mid.get(str(fields.get("MID")), "")
        else:
            values = _values_in(raw, key_of_value)
            about = " ".join(values + [key_of_value[value] for value in values])
        messages.append({
            "time": micros(moment), "kind": type_of(fields),
            "from": lanes.get(sender, sender), "to": lanes.get(receiver, receiver),
            "arrived": micros(moment) if fate in ARRIVED else None,
            "text": raw.decode("utf-8", "replace"), "note": fate,
            "about": about, "values": values,
        })
    limits = thresholds(simulation.config, simulation.dialect)["total_msgs"]
    grade = ("The grade counts %d, a broadcast once for each receiver. Bonus: below %g. Full "
             "credit: below %g. Partial credit: below %g." % (simulation.messages, *limits))
    return {
        "title": "%s (%s, seed %d)" % (title, simulation.dialect.name, simulation.seed),
        "end": micros(max(simulation.ended, failure.time if failure else 0)),
        "replicas": simulation.identities, "messages": messages,
        "omitted": journal.omitted, "bounces": journal.bounces,
        "states": [dict(change._asdict(), time=micros(change.time)) for change in journal.states],
        "events": [(micros(moment), text) for moment, text in journal.events],
        "logs": sorted(((micros(moment), name, text) for name, it in simulation.replicas.items()
                        if it.process for output in (it.process.errors, it.process.printed)
                        for moment, text in output.lines()), key=lambda line: line[0]),
        "failure": failure and {
            "lines": failure.lines, "lane": failure.lane, "key": failure.key,
            "time": micros(failure.time), "since": micros(failure.since),
            "focus": failure.focus and dict(
                failure.focus._asdict(), time=micros(failure.focus.time)),
            "hasPassed": failure.has_passed},
        "grade": grade if simulation.is_graded else None,
    }


def write(path: str, data: Dict[str, Any]) -> None:
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as target:
        target.write(html(data))
