#!/bin/sh
# Compiles a crate of the workspace for the tests. Cargo calls it in place of rustc: `RUSTC_WORKSPACE_WRAPPER`.
# Clippy is the compiler once for each source file, so that no separate lint pass is needed.
case " $* " in
# These tests simulate many hours of the crate's own code.
*" --crate-name zooid_backup "*" --test "*) exec clippy-driver "$@" -Copt-level=1 ;;
# The code of tests is not optimised, which a profile cannot say: that would take five times as long, and tests spend
# their time in the libraries.
*" --test "* | *" --crate-name client_checks "*) exec clippy-driver "$@" -Copt-level=0 ;;
# libFuzzer refuses to run a program without any instrumentation.
*" fuzz/fuzz_targets/"*) exec fuzz/instrument.sh "$@" ;;
# The build of their tests lints these. Clippy is not incremental, and it disables the optimisation of MIR.
*" crates/"*"/src/lib.rs "* | *" crates/"*"/src/main.rs "*) exec "$@" ;;
*) exec clippy-driver "$@" ;;
esac
