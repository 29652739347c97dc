"""Compares a job queue in quorate with one in Valkey and Sentinel while leaders fail.

Reading order: `redis_py` (the program with the producers and consumers), `accounting` (which jobs
are lost or duplicated), `machines` (emulated networks and disks), `servers` (processes that can be
killed and restarted), `quorate` and `sentinel` (the two systems), `faults`, `trial` (one system
with its clients), `report`, `queue_command` (`./run.py queue`).
"""
