"""The table at the end of `./run.py bench --quick`. It fits into 80 columns and 24 lines."""

from typing import List

from ..loads import GET, GET_64, GET_ONE, SET, SET_64, SET_ONE, Load
from ..results import Results
from ..variants import ETCD, OTHER_BUILD, QUORATE, REDIS_REPLICAS, VALKEY_REPLICAS, Variant
from .table import Table, figure, rate

# The systems with three servers.
VARIANTS = (QUORATE, OTHER_BUILD, REDIS_REPLICAS, VALKEY_REPLICAS, ETCD)
TITLES = {SET: "SET", SET_64: "SET, pipeline 64", GET: "GET", GET_64: "GET, pipeline 64",
          SET_ONE: "SET, one client", GET_ONE: "GET, one client"}
LOADS_MAX = 4
NAME_COLUMNS_MAX = 13

LEGEND = ("Each system below has three servers that sync every write. Messages are the TCP\n"
          "segments between them. The CPU time is that of all three for one request.")
NO_MESSAGES = "Messages were not counted: that needs ss (apt-get install iproute2)."


def _variants(results: Results, load: Load) -> List[Variant]:
    return [variant for variant in VARIANTS if (load.name, variant.name) in results.cells]


def _name(results: Results, variant: Variant) -> str:
    if variant == OTHER_BUILD:
        return "other build"
    return results.footprints[variant.system].version[:NAME_COLUMNS_MAX]


def _figures(results: Results, load: Load, variant: Variant) -> List[str]:
    cell = results.cells[load.name, variant.name]
    if cell.failure is not None:
        return ["failed", "-", "-", "-"]

    # Under a load of reads, only timers add entries.
    entries = None if load.is_read else cell.median("append_entries")
    return [rate(cell.median("rate")), rate(cell.median("messages")), figure(entries, 1),
            figure(cell.median("cpu"), 1)]


def table(results: Results) -> Table:
    """A row for each load and system. Loads with one client only appear if there is room."""
    loads = [load for load in TITLES if _variants(results, load)][:LOADS_MAX]
    width = max(map(len, TITLES.values()))

    made = Table(f"{'load':{width}}  system", "requests/s", "messages/s", "entries/append",
                 "CPU µs")
    for load in loads:
        for number, variant in enumerate(_variants(results, load)):
            title = "" if number else TITLES[load]
            made.add(f"{title:{width}}  {_name(results, variant)}",
                     *_figures(results, load, variant))
    return made


def show(results: Results) -> None:
    """Prints the legend first, so that the output ends with the table."""
    made = table(results)
    if not made.rows:
        return

    print("\n" + LEGEND)
    if not any(cell.values("messages") for cell in results.cells.values()):
        print(NO_MESSAGES)
    print("\n" + made.text())
