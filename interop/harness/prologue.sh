# The first line of a suite's own `run` script: . "$(dirname "${BASH_SOURCE[0]}")/../../harness/prologue.sh"
# Sets `here` to the suite's directory, exports the environment, and installs the suite's dependencies.
# shellcheck shell=bash
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[1]}")" && pwd)
. "$(dirname "${BASH_SOURCE[0]}")/environment.sh"
# `cargo xtask test` runs all installs in advance.
[ "${INTEROP_INSTALLED:-}" = "${here##*/}" ] || "$repo/interop/run" --install "${here##*/}"

# For a suite without options, which would otherwise pass while ignoring a filter or a second suite.
reject_arguments() {
    [ $# = 0 ] || { echo "interop/run: the suite '${here##*/}' takes no arguments, but got: $*" >&2; exit 2; }
}
