"""`run.py bench application`: the times of a client that sends one request after the other.

It uses the simulated disks and links of `latency`. Reading order: `client` (the requests), `plan`
(servers, and places of the client), `measure`, `report`.
"""
