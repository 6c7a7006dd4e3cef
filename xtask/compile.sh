#!/bin/sh
# Compiles a crate of the workspace for the tests. Cargo calls it in place of rustc: `RUSTC_WORKSPACE_WRAPPER`.
# Clippy is the compiler, so that no crate is checked a second time. The code of tests is not optimised, which a profile
# cannot say: that would take five times as long, and tests spend their time in the libraries.
case " $* " in
*" --test "*) exec clippy-driver "$@" -Copt-level=0 -Ccodegen-units=4 ;;
# libFuzzer refuses to run a program without any instrumentation.
*" fuzz/fuzz_targets/"*) exec fuzz/instrument.sh "$@" ;;
*) exec clippy-driver "$@" ;;
esac
