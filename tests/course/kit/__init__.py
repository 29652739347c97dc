"""`run.py kit`: an archive for students, with the simulator and without a solution.

`kit_command` collects the files. Those in `files` are only for the kit.
"""
