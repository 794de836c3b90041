#!/usr/bin/env bash
# Runs a release's own tests of the clients, the middleware and the commands against the working tree.
#
#	old-tests.sh [COMMIT]
#
# The default is the last release. The tests read that release's manual and examples, so its recipes run against the new
# code. Both first get the changes in reworded.txt. A test may fail only if excused.txt names it, with words from the
# changelog's newest section. PYTHON needs the group dev of sdk/python/pyproject.toml.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD
release=${1:-$(grep -oE '[0-9a-f]{40}' cluster-test/compat/releases_test.go | tail -n 1)}
tree=${XDG_CACHE_HOME:-$HOME/.cache}/rlstore-old-tests # always the same path, for Go's build cache
export RLSTORE_BIN=$root/bin/rlstore

tests='^(client/(rl[a-z]+/)?[^/]*_test\.go|cmd/rlstore/([^/]*_test\.go|testdata/)|sdk/(node/test|python/tests)/|sdk/scenarios\.json)'
manual='^((docs/.*|README|sdk/(node|python)/README)\.md$|examples/)'
old="$tests|$manual"
rm -rf "$tree"
mkdir -p "$tree"
git ls-files --cached --others --exclude-standard | grep -vE "$old" | tar -cT - | tar -xC "$tree"
git ls-tree -r --name-only "$release" | grep -E "$old" | xargs git archive "$release" | tar -xC "$tree"
git ls-tree -r --name-only "$release" | grep -E "$old" | (cd "$tree" && xargs perl -pi -e '
	BEGIN { open my $list, "<", "cluster-test/compat/reworded.txt" or die; @pairs = map { chomp; s/\\n/\n/g; [split /\t/] } grep { !/^#/ } <$list> }
	for my $pair (@pairs) { s/\Q$pair->[0]\E/$pair->[1]/g }')
ln -s "$root/sdk/node/node_modules" "$tree/sdk/node/"
cd "$tree"
: >failed

# run NAME SCRIPT COMMAND... runs a suite. The script for sed finds the names of failed tests in its output.
run() {
	local name=$1 script=$2
	shift 2
	echo "running the tests for $name; their output is in $tree/$name.log"
	"$@" >"$tree/$name.log" 2>&1 && return
	{ sed -nE "$script" "$tree/$name.log" | grep . || echo "the whole suite for $name"; } >>"$tree/failed"
}
# A suite that fails only through its tests is not listed, because they are.
node_failures='/^ *not ok [0-9]+ - /{s///;h;}; /^ *failureType: /{/subtestsFailed/!{g;p;};}'
(cd sdk/node && node build.mjs && run node "$node_failures" \
	node --test --test-reporter=tap --test-concurrency=1 --test-timeout=300000 test/*.test.mjs) &
node=$!
go_failures='s/^ *--- FAIL: ([^ ]+).*/\1/p; /^panic: |\[(build|setup) failed\]/p'
run go "$go_failures" go test -v -vet=off -tags check ./client ./client/rl*/ ./cmd/rlstore
(cd sdk/python && PYTHONPATH=src run python 's/ - .*//; s/^(FAILED|ERROR) tests.//p' "${PYTHON:-python3}" -m pytest -rfE)
wait $node
run scenarios "$go_failures" go test -v -vet=off -tags check -run Scenarios ./sdk

news=$(awk '/^## /{n++} n == 1' CHANGELOG.md)
status=0
while read -r test; do
	words=$(TEST=$test awk -F '\t' '$1 == ENVIRON["TEST"] {print $2}' cluster-test/compat/excused.txt)
	if [[ -n $words && $news == *"$words"* ]]; then
		echo "excused: $test"
	else
		echo "FAILED: $test"
		status=1
	fi
done < <(sort -u failed)
((status == 0)) || echo "Fix the product. If the old result was wrong, say so in the changelog and in excused.txt."
exit $status
