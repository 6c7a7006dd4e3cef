#!/usr/bin/env bash
# Installs a suite that has a pom.xml: `maven.sh DIRECTORY`. Its dependencies go to $INTEROP_OUT/SUITE/jars, and its
# compiled Java files to $INTEROP_OUT/SUITE/classes.
set -euo pipefail
shopt -s nullglob
suite=$(cd "$1" && pwd)
. "$suite/../../harness/environment.sh"
"$repo/interop/harness/oracle/install"

out=$INTEROP_OUT/${suite##*/} sources=("$suite"/*.java)
want=$(cat "${BASH_SOURCE[0]}" "$suite/pom.xml" "${sources[@]}" | sha256sum)
mkdir -p "$out"
exec 9>"$out/lock"
flock 9
[ "$(cat "$out/installed" 2>/dev/null)" != "$want" ] || exit 0
rm -rf "$out"/{installed,jars,classes}
mvn -q -B -f "$suite/pom.xml" validate org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
    -DincludeScope=runtime -DoutputDirectory="$out/jars"
[ ${#sources[@]} = 0 ] || javac --release 25 -proc:none -d "$out/classes" -cp "$out/jars/*" "${sources[@]}"
echo "$want" >"$out/installed"
