"""Converts the result of a command of `run.py` to an exit status."""

import os
import sys
from typing import Callable, List

from developer import interruption
from developer.command_options import (
    EXIT_FAILED, EXIT_INTERNAL, EXIT_USAGE, BuildFailed, UsageError,
)

from .campaign import ReplicaStartFailed, SimulationFailed
from .config import ConfigError


def of(dispatch: Callable[[List[str]], int], arguments: List[str]) -> int:
    interruption.install()
    try:
        return dispatch(arguments)
    except (UsageError, ConfigError) as error:
        print("run.py: %s" % error, file=sys.stderr)
        return EXIT_USAGE
    except ReplicaStartFailed as error:
        print("run.py: the replicas cannot be started: %s" % error, file=sys.stderr)
        return EXIT_USAGE
    except BuildFailed:
        print("run.py: the build failed", file=sys.stderr)
        return EXIT_FAILED
    except interruption.Interrupted as error:
        print("\nrun.py: interrupted (%s)" % error, file=sys.stderr)
        return 128 + error.number
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return EXIT_INTERNAL
    except SimulationFailed as error:
        print("run.py: internal error: %s" % error, file=sys.stderr)
        return EXIT_INTERNAL
