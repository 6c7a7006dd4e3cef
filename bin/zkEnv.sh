# shellcheck shell=sh
# Finds zooid, the configuration and the log directory, and sources zookeeper-env.sh and java.env, as zkEnv.sh of
# Apache ZooKeeper does. docs/reference/tools.md lists the variables.
#
# The scripts in this directory set ZOOBINDIR and zooid_script. Any other script that sources this file, such as an
# init script, must keep running: for it, this file never calls exit or exec.

if [ -z "${ZOOBINDIR-}" ]; then
    # Only bash tells a sourced file its own name. /usr/bin is the default of Apache ZooKeeper.
    # shellcheck disable=SC3028
    ZOOBINDIR=$(dirname "$(readlink -f "${BASH_SOURCE:-/usr/bin/zkEnv.sh}")")
fi

if [ "${1-}" = --config ] && [ $# -gt 1 ]; then
    ZOOCFGDIR=$2
    shift 2
fi
if [ -z "${ZOOCFGDIR-}" ]; then
    # Beside the name that was called, which may be a link, then beside the script itself.
    called=$ZOOBINDIR/..
    if [ -n "${zooid_script-}" ]; then called=$(cd "$(dirname "$0")/.." && pwd); fi
    for ZOOCFGDIR in "$called/conf" "$ZOOBINDIR/../conf" "$called/etc/zookeeper" /etc/zookeeper/conf /etc/zookeeper \
        "$called/conf"; do
        if [ -f "$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}" ]; then break; fi
    done
fi
export ZOOCFGDIR

# These files are written for bash.
if [ -n "${zooid_script-}" ] && [ -z "${BASH_VERSION-}" ] &&
    { [ -f "$ZOOCFGDIR/zookeeper-env.sh" ] || [ -f "$ZOOCFGDIR/java.env" ]; } &&
    command -v bash >/dev/null; then
    exec bash "$0" "$@"
fi
if [ -f "$ZOOCFGDIR/zookeeper-env.sh" ]; then
    . "$ZOOCFGDIR/zookeeper-env.sh"
fi
ZOOCFG=$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}
if [ -f "$ZOOCFGDIR/java.env" ]; then
    . "$ZOOCFGDIR/java.env"
fi
# zooid reads the settings in them, and ignores the rest.
export CLIENT_JVMFLAGS="${CLIENT_JVMFLAGS-}" JVMFLAGS="${JVMFLAGS-}" SERVER_JVMFLAGS="${SERVER_JVMFLAGS-}"
export ZOO_DATADIR_AUTOCREATE_DISABLE

ZOO_LOG_DIR=${ZOO_LOG_DIR:-$ZOOBINDIR/../logs}

for ZOOID in "${ZOOID-}" "$ZOOBINDIR/zooid" "$ZOOBINDIR/../target/release/zooid" "$(command -v zooid || true)"; do
    if [ -f "$ZOOID" ] && [ -x "$ZOOID" ]; then break; fi
done
if [ -n "${zooid_script-}" ] && [ ! -x "$ZOOID" ]; then
    echo "$0: there is no zooid in $ZOOBINDIR nor on PATH: put it there, or name it in the variable ZOOID" >&2
    exit 1
fi
