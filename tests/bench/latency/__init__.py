"""`run.py bench latency` and `goals`: servers with simulated disks and a simulated network.

Reading order: `hardware` (the profiles; with disk.c and link.c), `loads`, `systems`, `plan` (what
is measured), `measure`, `results`, `goals`, `report`. The loads with a real amount of data are in
`steady_plan`, `steady` and `steady_report`.
"""
