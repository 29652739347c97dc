"""The commands for developers, and what all commands of `run.py` have in common.

`command_line` selects the command. `build` runs cargo, and `test_command` is `./run.py test`:
`levels` says what it runs, `rust_tests` and `python_tests` list the tests, `jobs` runs them, and
`report` prints the results. `packages` and `servers` install the programs that some tests need.
`command_options` and `interruption` are for all commands.
"""
