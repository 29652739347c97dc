"""Converts a completed simulation to a flat record for printing and JSON."""

import time
from collections import defaultdict
from typing import Any, Dict, List, Optional, Tuple

from . import linearizability, lost_credit
from .checks import Check, correctness, tiers
from .client import REPEATS_SHOWN, Operation
from .dialect import thresholds
from .explanation import Explanation, explain
from .linearizability import NEVER, Access
from .simulation import Simulation

NO_LATENCY = float("inf")
# The checks that mean something if a run was stopped by a mistake, and if it has no grades.
MISTAKE_CHECKS = ("incorrect", "died")
UNGRADED_CHECKS = MISTAKE_CHECKS + ("no-puts", "progress")


def percentile(ordered: List[float], share: float) -> Optional[float]:
    """The value at a fraction of a sorted list. 0.5 is the course's median, sorted[n // 2]."""
    if not ordered:
        return None
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


def latencies(operations: List[Operation]) -> Dict[str, Any]:
    """Count, mean and percentiles of the completed operations, in seconds."""
    ordered = sorted(
        operation.answered - operation.invoked
        for operation in operations if operation.answered is not None
    )
    return {
        "count": len(ordered),
        "mean": sum(ordered) / len(ordered) if ordered else None,
        "p10": percentile(ordered, 0.10),
        "median": percentile(ordered, 0.50),
        "p99": percentile(ordered, 0.99),
    }


def history(operations: List[Operation], trusts_redirects: bool = True) -> Dict[str, List[Access]]:
    """Converts the operations to histories for the linearizability check, one for each key.

    A redirected request was certainly not executed. After a `fail` or without a reply, the outcome
    is unknown. Scenarios also allow a deposed leader to redirect a put that is in its log.
    """
    keys = defaultdict(list)
    for operation in operations:
        if operation.outcome == "redirect" and trusts_redirects:
            continue
        if not trusts_redirects and operation.repeats > REPEATS_SHOWN and operation.outcome != "ok":
            continue  # Its first attempts can already take effect at any time.
        known = operation.outcome == "ok"
        value = operation.value if operation.kind == "put" else operation.result
        if operation.kind == "get" and not isinstance(value, str):
            known, value = False, None
        keys[operation.key].append(Access(
            operation.kind, value, operation.invoked, operation.answered if known else NEVER,
            "%s %s" % (operation.client, operation.mid)))
    return keys


def _judge_history(simulation: Simulation) -> Tuple[Dict[str, Any], Optional[Operation]]:
    """The verdict, and the first get with a wrong value."""
    began = time.monotonic()
    operations = simulation.counters.operations
    culprit = linearizability.check_history(history(operations, not simulation.is_scenario))
    mids = [(simulation.journal.wrong_reply or {}).get("MID")]
    verdict = {"linearizable": culprit is None, "check_seconds": time.monotonic() - began}
    if culprit is not None:
        key, access = culprit
        verdict["culprit"] = "key %s: the %s of %s with value %s at %.3f s is not linearizable" % (
            key, access.kind, access.label, access.value, access.answered - simulation.started)
        mids.append(access.label.split()[1])
    wrong = [operation for operation in operations if operation.mid in mids]
    return verdict, min(wrong, key=lambda operation: operation.answered, default=None)


def figures(simulation: Simulation) -> Dict[str, Any]:
    """All counters and measurements."""
    counters = simulation.counters
    operations = counters.operations
    ok = [operation for operation in operations if operation.outcome == "ok"]
    open_now = [operation for client in simulation.clients.values()
                for operation in client.open.values()]
    failures = [operation for operation in operations if operation.outcome == "fail"]
    unanswered_gets = sum(operation.kind == "get" for operation in open_now)
    expected_puts = simulation.config.requests * (1 - simulation.config.mix)
    every = latencies(operations)
    ok_puts = [operation for operation in ok if operation.kind == "put"]
    return {
        "leaders": simulation.leaders,
        "incorrect": simulation.incorrect,
        "complaints": simulation.complaints,
        "died": len(simulation.died),
        "deaths": simulation.died,
        "killed": simulation.killed,
        "messages": simulation.messages,
        "messages_per_expected_put": simulation.messages / expected_puts if expected_puts else None,
        "dropped": simulation.dropped,
        "blocked": simulation.blocked,
        "undeliverable": simulation.undeliverable,
        "strangers": simulation.strangers,
        "missed_kills": simulation.missed_kills,
        "ended_early": simulation.ended_early,
        "stopped": simulation.journal.mistake is not None,
        "gets": counters.gets,
        "puts": counters.puts,
        "ungenerated_gets": counters.ungenerated_gets,
        "puts_acknowledged": len(ok_puts),
        "duplicates": counters.duplicates,
        "unanswered": len(open_now),
        "unanswered_gets": unanswered_gets,
        "unanswered_puts": len(open_now) - unanswered_gets,
        "redirects": sum(operation.outcome in ("redirect", "fail") for operation in operations),
        "failures": len(failures),
        "failed_gets": sum(operation.kind == "get" for operation in failures),
        "mean": every["mean"],
        "median": NO_LATENCY if every["median"] is None else every["median"],
        "ok_put": latencies(ok_puts),
        "ok_get": latencies([operation for operation in ok if operation.kind == "get"]),
    }


def summarise(simulation: Simulation) -> Tuple[Dict[str, Any], Optional[Explanation]]:
    """The complete record of a run, and why it failed or lost credit. It has tiers only if all
    checks pass.
    """
    simulation.journal.close()
    record = figures(simulation)
    checks = correctness(simulation.config, record)
    if simulation.journal.mistake or simulation.is_scenario:
        checks = [check for check in checks if check.name in MISTAKE_CHECKS]
    if simulation.is_scenario and (simulation.stall or simulation.ended_early):
        checks.append(Check(
            "progress", False, simulation.stall.text if simulation.stall else "too many messages"))
    passed = all(check.passed for check in checks)
    reached = tiers(thresholds(simulation.config, simulation.dialect), record) if passed else None
    verdict, wrong_get = _judge_history(simulation)
    record.update(verdict)
    explanation = explain(simulation, wrong_get, [
        check.text for check in checks
        if not check.passed and (simulation.is_graded or check.name in UNGRADED_CHECKS)])
    if explanation is None and reached and simulation.is_graded:
        explanation = lost_credit.explain(simulation, reached)
    if record["median"] == NO_LATENCY:
        record["median"] = None
    record.update(
        config=simulation.config.name,
        dialect=simulation.dialect.name,
        seed=simulation.seed,
        replicas=simulation.config.replicas,
        requests=simulation.config.requests,
        passed=passed,
        too_busy=bool(simulation.stall and simulation.stall.is_busy),
        checks=[{"name": check.name, "passed": check.passed, "text": check.text}
                for check in checks],
        tiers=None if simulation.is_scenario else reached,
        explanation=explanation.lines if explanation else [],
    )
    return record, explanation
