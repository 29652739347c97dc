"""Tests real monitoring tools with a real cluster: Prometheus, redis_exporter and a browser.

Reading order: `http_port` (requests), `prometheus`, `tools` (exporter, redis-cli), `load`,
`browser` (Chromium), `dashboard`, `monitoring_command` (`./run.py monitoring`).
"""
