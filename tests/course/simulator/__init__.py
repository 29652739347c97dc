"""Simulates the networks course: runs replicas, simulates their network and clients, and grades
them.

Reading order: `config` and `timeline` (the parameters of a run), `dialect`, `wire` and
`message_form` (the protocol), `replica_process`, `network`, `client`, `simulation` (the event
loop), `checks` and `linearizability` (grading), `results` and `report` (statistics). `single_run`
is the process of one simulation, and `campaign` starts several of them. `course_runs`,
`random_runs` and `scenario_runs` are the commands of `run.py`.

`journal` records a run, for `explanation` and `picture`. `evidence` and `contents` read it, and
`diagnosis` derives hints from that. `lost_credit` explains grades, and `unanswered` lost requests.
`scripted` runs the `scenarios`, which are made of `steps`, and `dialect_probe` finds the dialect of
a program. `places` has the paths, and `exit_status` reports the errors of all commands.
"""
