#!/bin/sh
# The C compiler of the tests: `CC`. It removes work from two builds that Cargo's profile cannot control.
case ${PROFILE:-}/${CARGO_PKG_NAME:-} in
# librdkafka always optimises with debug information, which takes several times as long.
debug/rdkafka-sys) exec cc "$@" -O0 -g0 ;;
# jemalloc compiles each file three times, and only `NAME.pic.o` is linked. The other two can be empty: `NAME.o` is
# unused, and `NAME.sym.o` lists internal symbols to prefix, in case a program has a second copy of jemalloc.
debug/tikv-jemalloc-sys)
    case $* in
    *" -o src/"*".pic.o "*) ;;
    *" -o src/"*".o "*)
        while [ "$1" != -o ]; do shift; done
        exec cc -c -o "$2" -x c /dev/null
        ;;
    esac
    ;;
esac
exec cc "$@"
