#!/usr/bin/env bash
# Runs rustc for `run.py test`. The unit tests are a second copy of each crate, and optimizing it takes longer
# than it saves. A profile of Cargo cannot turn that off for them alone, so the crates that they use would have
# to be compiled twice. For the same reason, they get their assertions here.
# This needs bash: dash drops variables such as CARGO_BIN_EXE_quorate-sim.
checks=(-C debug-assertions=on -C overflow-checks=on)
case " $* " in
# These tests run scripts up to their limits, and search many states.
*" quorate_lua "*" --test "* | *" model "*" --test "*) exec "$@" "${checks[@]}" ;;
*" --test "*) exec "$@" "${checks[@]}" -C opt-level=0 -C codegen-units=8 ;;
*) exec "$@" ;;
esac
