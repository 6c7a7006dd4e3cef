# Sets `repo` and exports the environment of all suites.
# shellcheck shell=bash
repo=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
export INTEROP_OUT=${INTEROP_OUT:-$repo/target/interop}
export ZOOID=${ZOOID:-$repo/target/release/zooid}
# Suites change their working directory.
[[ $INTEROP_OUT == /* ]] || INTEROP_OUT=$PWD/$INTEROP_OUT
[[ $ZOOID == /* ]] || ZOOID=$PWD/$ZOOID
[[ -z ${DIST:-} || $DIST == /* ]] || DIST=$PWD/$DIST
export SERVER=${SERVER:-zooid}
if [[ $SERVER != zooid && $SERVER != java ]]; then
    echo "SERVER=$SERVER: expected zooid or java" >&2
    exit 2
fi
export DEFAULT_REFERENCE=3.9.5
export REFERENCE=${REFERENCE:-$DEFAULT_REFERENCE}
if [[ ! $REFERENCE =~ ^3\.[0-9]+\.[0-9]+$ ]]; then
    echo "REFERENCE=$REFERENCE: expected a release of Apache ZooKeeper, such as 3.10.0" >&2
    exit 2
fi
# A developer's own connection context and variables must not redirect a suite.
export XDG_CONFIG_HOME=$INTEROP_OUT/config
unset ZOOID_SERVER ZOOID_CONTEXT ZOOID_AUTH
export PYTHONPATH=$repo/interop PYTHONPYCACHEPREFIX=$INTEROP_OUT/pycache
# Only the plugins that pytest.ini names are loaded, whatever else is installed.
export PYTEST_DISABLE_PLUGIN_AUTOLOAD=1
