#!/bin/sh
# Compares the API of the crates that users depend on with that of a release: `semver.sh COMMIT`.
# The breaks must be exactly those in `semver-accepted.txt`.
set -eu
if ! git cat-file -e "$1^{commit}" 2>/dev/null; then
    git fetch origin "$1"
fi
out=${CARGO_TARGET_DIR:-$PWD/target}/semver-checks
mkdir -p "$out"
# The tool gives each crate and version a target directory of its own, and would build the dependencies six times.
export CARGO_BUILD_BUILD_DIR="$out/build"
for package in zooid-client zooid-recipes zooid-test; do
    # Without a release type, a new 0.x version would permit every break. Status 100 means that there are breaks.
    cargo semver-checks --baseline-rev "$1" --release-type minor --color never --package "$package" >"$out/$package.txt" ||
        [ $? = 100 ]
    cat "$out/$package.txt" >&2
    # Each break is an indented line below its lint, and ends with its place.
    awk -v package="$package" '
        /^--- failure / { lint = $3; is_listing = 0 }
        is_listing && /^  / { sub(/^ +/, ""); sub(/,? (previously )?in .*/, ""); print package, lint, $0 }
        /^Failed in:/ { is_listing = 1 }
    ' "$out/$package.txt"
done >"$out/breaks.txt"
grep -v '^#' "$(dirname "$0")/semver-accepted.txt" | diff -u - "$out/breaks.txt"
