"""Prints results: each run like the course's simulators, and a table at the end."""

import os
from typing import Any, Dict, List, Optional

from .checks import TIER_NAMES, TIER_TITLES


def milliseconds(seconds: Optional[float]) -> str:
    return "-" if seconds is None else "%.3f ms" % (seconds * 1000)


def _line(title: str, value: Any) -> str:
    return "%-44s %s" % (title + ":", value)


def _spread(figures: Dict[str, Any]) -> str:
    if not figures["count"]:
        return "-"
    return "%s   (p10 %s, p99 %s, %d replies)" % (
        milliseconds(figures["median"]), milliseconds(figures["p10"]),
        milliseconds(figures["p99"]), figures["count"])


def _ratio(value: Optional[float]) -> str:
    return "-" if value is None else "%.2f" % value


def run_text(result: Dict[str, Any], about: str) -> str:
    """The output for one run."""
    title = result["label"] + (" (%s)" % about if about else "")
    lines = ["", "# Simulation Finished: " + title, ""]
    if result["attempt"]:
        lines += ["Repeated %d times with another seed, because the random load had too few gets." %
                  result["attempt"], ""]
    lines += statistics_lines(result)
    lines += ["", "## Correctness Checks", ""]
    for check in result["checks"]:
        lines.append("[%s] %s: %s" % (
            "PASS" if check["passed"] else "FAIL", check["name"], check["text"]))
    lines += trouble_lines(result)
    lines += ["", "## Performance Tests", ""]
    if result["tiers"] is None:
        lines.append("Skipped, because a correctness check failed.")
    else:
        for name, tier in result["tiers"]:
            lines.append(_line(TIER_TITLES[name], "%s (tier %d)" % (TIER_NAMES[tier], tier)))
    if result["explanation"]:
        lines += ["", "## What Cost Credit" if verdict(result) else "## What Went Wrong"]
    if explanation_lines(result):
        lines += [""] + explanation_lines(result)
    return "\n".join(lines)


def explanation_lines(result: Dict[str, Any]) -> List[str]:
    """Why a run failed or lost credit, and where its picture is."""
    lines = list(result["explanation"])
    if "picture" in result:
        lines.append("Picture: " + min(os.path.relpath(result["picture"]), result["picture"],
                                       key=len))
    if "picture_error" in result:
        lines.append("The picture could not be written: " + result["picture_error"])
    return lines


def statistics_lines(result: Dict[str, Any]) -> List[str]:
    """The counters and medians of one run."""
    per_put = result["messages_per_expected_put"]
    return [
        "## Useful Information and Statistics", "",
        _line("Dialect, seed", "%s, %d" % (result["dialect"], result["seed"])),
        _line("Leaders", " ".join(result["leaders"])),
        _line("Replicas that died / were killed", "%d / %d" % (
            result["died"], len(result["killed"]))),
        _line("Messages between replicas", "%d (%s per expected put)" % (
            result["messages"], "-" if per_put is None else "%.2f" % per_put)),
        _line("Messages dropped / blocked", "%d / %d" % (result["dropped"], result["blocked"])),
        _line("Client get() / put() requests", "%d / %d" % (result["gets"], result["puts"])),
        _line("Duplicate replies", result["duplicates"]),
        _line("Unanswered get() / put() requests", "%d / %d" % (
            result["unanswered_gets"], result["unanswered_puts"])),
        _line("Redirects", result["redirects"]),
        _line("Failed get() / put() requests", "%d / %d" % (
            result["failed_gets"], result["failures"] - result["failed_gets"])),
        _line("Incorrect messages and replies", result["incorrect"]),
        _line("Mean / median latency, all replies", "%s / %s" % (
            milliseconds(result["mean"]), milliseconds(result["median"]))),
        _line("Median latency, successful puts", _spread(result["ok_put"])),
        _line("Median latency, successful gets", _spread(result["ok_get"])),
        _line("Latency floor (no replication), puts / gets", _floor_text(result)),
        _line("History linearizable", "yes" if result["linearizable"] else "NO"),
    ]


def _floor_text(result: Dict[str, Any]) -> str:
    floor = result.get("floor")
    if floor is None:
        return "not measured"
    return "%s / %s   (the replicas take %s / %s times as long)" % (
        milliseconds(floor["put"]), milliseconds(floor["get"]),
        _ratio(floor["put_ratio"]), _ratio(floor["get_ratio"]))


def trouble_lines(result: Dict[str, Any]) -> List[str]:
    """Details about errors; empty after a successful run."""
    lines = ["[FAIL] linearizable: " + result["culprit"]] if "culprit" in result else []
    lines += ["  died: " + death for death in result["deaths"]]
    lines += ["  incorrect: " + complaint for complaint in result["complaints"][:1]]
    hidden = result["incorrect"] - 1
    if hidden > 0:
        lines.append("  incorrect: and %d more" % hidden)
    if result["strangers"]:
        lines.append("  note: %d messages had the src of another replica" % result["strangers"])
    if result["missed_kills"]:
        lines.append("  note: %d kills of the leader were left out, because the field leader named "
                     "no running replica" % result["missed_kills"])
    if result["ended_early"]:
        lines.append("  note: ended early, because there were too many messages (max_packets)")
    return lines


def verdict(result: Dict[str, Any]) -> bool:
    """Whether a run passed the checks of the course and the linearizability check."""
    return result["passed"] and result["linearizable"]


TABLE_HEAD = ("%-16s %-4s %-7s %8s %5s %5s %6s %9s %9s %9s %9s %9s %6s %6s" % (
    "config", "", "m f d l", "messages", "f+u", "dup", "redir", "med all", "ok put", "ok get",
    "floor put", "floor get", "x put", "x get"))


def _short(seconds: Optional[float]) -> str:
    return "-" if seconds is None else "%.3f" % (seconds * 1000)


def table_row(result: Dict[str, Any]) -> str:
    """One run as a line of the table. Latencies are in milliseconds."""
    floor = result.get("floor") or {}
    tiers = " ".join(str(tier) for _, tier in result["tiers"] or []) or "- - - -"
    return "%-16s %-4s %-7s %8d %5d %5d %6d %9s %9s %9s %9s %9s %6s %6s" % (
        result["label"], "PASS" if verdict(result) else "FAIL", tiers, result["messages"],
        result["failures"] + result["unanswered"], result["duplicates"], result["redirects"],
        _short(result["median"]), _short(result["ok_put"]["median"]),
        _short(result["ok_get"]["median"]), _short(floor.get("put")), _short(floor.get("get")),
        _ratio(floor.get("put_ratio")), _ratio(floor.get("get_ratio")))


def table(results: List[Dict[str, Any]]) -> str:
    """All runs, the totals, and the number of passed runs."""
    lines = ["", "Latencies in ms. Tiers (0 is best): m messages, f failures and unanswered,"
             " d duplicates, l latency.", "", TABLE_HEAD]
    lines += [table_row(result) for result in results]
    lines.append("%-16s %-4s %-7s %8d %5d %5d %6d" % (
        "sum", "", "", sum(result["messages"] for result in results),
        sum(result["failures"] + result["unanswered"] for result in results),
        sum(result["duplicates"] for result in results),
        sum(result["redirects"] for result in results)))
    lines += ["", "Passed %d out of %d tests" % (sum(map(verdict, results)), len(results))]
    return "\n".join(lines)


def random_row(result: Dict[str, Any], passed: bool, about: str) -> str:
    """A random run as a line."""
    return "%-4s %s: %s" % ("PASS" if passed else "FAIL", about, ", ".join((
        "%d ok" % (result["ok_put"]["count"] + result["ok_get"]["count"]),
        "%d unanswered" % result["unanswered"], "%d failed" % result["failures"],
        "%d duplicates" % result["duplicates"], "%d redirects" % result["redirects"],
        "%d messages" % result["messages"], "put %s" % milliseconds(result["ok_put"]["median"]),
        "get %s" % milliseconds(result["ok_get"]["median"]))))
