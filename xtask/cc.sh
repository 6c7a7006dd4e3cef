#!/bin/sh
# The C compiler of the tests: `CC`. It removes work from a build that Cargo's profile cannot control.
case ${PROFILE:-}/${CARGO_PKG_NAME:-} in
# librdkafka always optimises with debug information, which takes several times as long.
debug/rdkafka-sys) exec cc "$@" -O0 -g0 ;;
esac
exec cc "$@"
