#!/bin/sh
# Compiles a crate of the workspace for libFuzzer, as `cargo fuzz` does, but without the sanitizer, which needs a nightly
# toolchain. Cargo calls it in place of rustc: `RUSTC_WORKSPACE_WRAPPER`. Libraries of others stay as all tests have them.
# The other tests lint the libraries, and no target runs the replication protocol. xtask's example does not link libFuzzer.
case $CARGO_PKG_NAME in
zooid-fuzz) set -- clippy-driver "$@" -Dwarnings ;;
xtask) exec "$@" ;;
zooid-zab) exec "$@" -Copt-level=0 ;;
esac
exec "$@" --cfg=fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares
