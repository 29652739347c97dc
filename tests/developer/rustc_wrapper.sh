#!/usr/bin/env bash
# Runs rustc for `run.py test`. The unit tests are a second copy of each crate, and optimizing it takes longer
# than it saves. A profile of Cargo cannot turn that off for them alone, so the crates that they use would have
# to be compiled twice. This needs bash: dash drops variables such as CARGO_BIN_EXE_quorate-sim.
case " $* " in
# These tests run scripts up to their limits.
*" quorate_lua "*) exec "$@" ;;
*"/lib.rs "*" --test "*) exec "$@" -C opt-level=0 ;;
*) exec "$@" ;;
esac
