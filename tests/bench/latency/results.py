"""The results of all rounds, which can be saved as JSON."""

import json
import statistics
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Dict, List, Optional, Union

from developer.command_options import UsageError

from .plan import Cell, Contender

# The figures of one round; `measure.sample` describes them.
Sample = Dict[str, float]
# The loads with a real amount of data have results of their own, with one row for each system.
Row = Union[Cell, Contender]


@dataclass
class LatencyResults:
    method: str = ""
    versions: List[str] = field(default_factory=list)
    # The measured round trip of each profile.
    round_trip_ms: Dict[str, float] = field(default_factory=dict)
    # By the name of the cell. A cell that has failed has no samples.
    samples: Dict[str, List[Sample]] = field(default_factory=dict)
    failures: Dict[str, str] = field(default_factory=dict)

    def values(self, cell: Row, figure: str) -> List[float]:
        """The figure of each round."""
        return [sample[figure] for sample in self.samples.get(cell.name, []) if figure in sample]

    def median(self, cell: Row, figure: str) -> Optional[float]:
        values = self.values(cell, figure)
        return statistics.median(values) if values else None

    def fail(self, cell: Row, reason: str) -> None:
        self.failures[cell.name] = reason
        self.samples.pop(cell.name, None)

    def write(self, path: str) -> None:
        Path(path).write_text(json.dumps(asdict(self), indent=1) + "\n", encoding="utf-8")

    @classmethod
    def read(cls, path: str) -> "LatencyResults":
        try:
            saved = json.loads(Path(path).read_text(encoding="utf-8"))
            return cls(**{name: type(empty)(saved[name]) for name, empty in asdict(cls()).items()})
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise UsageError(f"--from: {path} cannot be used ({error})") from error
