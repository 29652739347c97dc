"""RQ with scheduled and failing jobs, and their results. See work.py for the arguments and the
output.
"""

from __future__ import annotations

import os
import sys
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import timedelta

import redis
import work
from rq import Queue
from rq.results import Result

# With a URL, redis-py repeats no command after a closed connection, and the worker exits.
URL = work.URL + ("?retry_on_timeout=true" if os.environ.get("BREAKS_CONNECTIONS") else "")


def job(folder: str, number: int) -> int:
    work.run_job(folder, number)
    if fails(number):
        raise ValueError(f"{number} fails on purpose")
    return 2 * number


def fails(number: int) -> bool:
    return number % 7 == 0


def is_right(number: int, result: Result | None) -> bool:
    if result is None:
        return False
    if fails(number):
        return result.type == Result.Type.FAILED and f"{number} fails" in str(result.exc_string)
    return result.type == Result.Type.SUCCESSFUL and bool(result.return_value == 2 * number)


def main() -> None:
    folder = sys.argv[-1]
    here = os.path.dirname(os.path.abspath(__file__))
    # A client may wait for a result until the end.
    connection = redis.Redis.from_url(URL, socket_timeout=2 * work.END_TIMEOUT)
    queue = Queue("jobs", connection=connection)
    results: dict[int, Future[Result | None]] = {}
    readers = ThreadPoolExecutor(work.WAITING_MAX)

    def add(number: int, delay: float) -> None:
        added = queue.enqueue_in(timedelta(seconds=delay), "rq_jobs.job", folder, number) \
            if delay else queue.enqueue("rq_jobs.job", folder, number)
        results[number] = readers.submit(added.latest_result, timeout=int(work.END_TIMEOUT))
    with readers, work.Worker([sys.executable, "-B", "-m", "rq.cli", "worker", "--url", URL,
                               "--with-scheduler", "--path", here, "jobs"], cwd=folder):
        work.run_jobs(folder, add)
        errors = {number: str(result.exception()) for number, result in results.items()
                  if result.exception()}
        wrong = [number for number, result in results.items()
                 if number not in errors and not is_right(number, result.result())]
    work.report("results and failures are right", len(wrong) + len(errors),
                f"{len(results)} jobs, wrong: {wrong[:9]}, errors: {errors}")


if __name__ == "__main__":
    main()
