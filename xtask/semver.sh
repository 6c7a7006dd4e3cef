#!/bin/sh
# Compares the API of the crates that users depend on with that of a release: `semver.sh COMMIT`.
set -eu
if ! git cat-file -e "$1^{commit}" 2>/dev/null; then
    git fetch origin "$1"
fi
# Without a release type, a new 0.x version would permit every break.
exec cargo semver-checks --baseline-rev "$1" --release-type minor \
    --package zooid-client --package zooid-recipes --package zooid-test
