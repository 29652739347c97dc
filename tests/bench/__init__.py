"""Benchmarks that compare quorate with Redis and etcd on the same machine.

Absolute results vary between machines, and over time on the same machine. So all systems run the
same loads alternately, in several rounds, and the ratios of the medians are compared.

Reading order: `loads`, `systems` (starting and stopping the servers), `variants` (systems and
connection types), `drivers` (load generators), `usage` and `counters` (resources), `measurement`,
`rounds`, `report` (tables, chart, limits), `bench_command` (`./run.py bench`), `scaling`
(`./run.py bench scaling`), `latency` (simulated disks and networks), `application`,
`profile` (`./run.py profile`).
"""
