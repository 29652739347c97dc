"""Celery with quorate as the broker and for results: a worker, and tasks with an `eta`. See work.py
for the arguments and the output.
"""

import os
import sys

import work
from celery import Celery

# The worker process loads this file, too, and has other arguments.
URL = os.environ.setdefault("REDIS_URL", work.URL)
FOLDER = os.environ.setdefault("FOLDER", sys.argv[-1])

app = Celery("celery_jobs", broker=URL, backend=URL)


@app.task
def job(number: int) -> int:
    work.run_job(FOLDER, number)
    return 2 * number


def main() -> None:
    with work.Worker([sys.executable, "-B", "-m", "celery", "-A", "celery_jobs", "worker", "--pool",
                      "threads", "--concurrency", "4", "--loglevel", "INFO"],
                     cwd=os.path.dirname(os.path.abspath(__file__))):
        work.run_jobs(FOLDER, lambda number, delay: job.apply_async(
            (number,), countdown=delay or None))
        result = job.delay(21).get(timeout=work.END_TIMEOUT)
        print("ok results" if result == 42 else f"FAILED results: {result!r}", flush=True)


if __name__ == "__main__":
    main()
