#!/usr/bin/env bash
# Prints the licenses of everything in a binary. Run it in the module that the binary was built from.
set -euo pipefail
(($# == 1)) || { echo "usage: $0 BINARY" >&2; exit 2; }
repo=$(dirname "$(realpath "$0")")/../..
export LC_ALL=C # so that every machine sorts alike

fail() {
	echo "$0: $*" >&2
	exit 1
}

# section TITLE FILE
section() {
	printf '\n======== %s ========\n\n' "$1"
	cat "$2"
}

# license_files DIRECTORY also lists those of subdirectories, where modules keep code that they have copied.
license_files() {
	(cd "$1" && find . -name testdata -prune -o -type f ! -name '*.go' -print) | cut -c3- |
		{ grep -iE '(^|/)((un)?licen[cs]e|copying|notice|patents)[^/]*$' || true; } | sort
}

info=$(go version -m "$1")
linked=$(awk '$1 == "dep" {print $2, $3}' <<<"$info")
[[ $linked ]] || fail "$1 names no modules; pass a binary that go build has made"
# shellcheck disable=SC2046 # one argument per module
modules=$(go list -m -f '{{.Path}} {{.Version}} {{.Dir}}' $(cut -d ' ' -f 1 <<<"$linked"))
[[ $(cut -d ' ' -f 1,2 <<<"$modules") == "$linked" ]] || fail "$1 has other versions than go.mod; build it again"

echo "This file has the licenses of rlstore and of the software that it contains."
echo "To get the source of a module, run: go mod download -json MODULE@VERSION"
section rlstore "$repo/LICENSE"
section "the dashboard's libraries" "$repo/httpapi/dashboard/static/lib/LICENSES.txt"

go_license=$(go env GOROOT)/LICENSE
# Some distributions move that file. The packages that Go vendors have the same text.
[[ -f $go_license ]] || go_license=$(go env GOROOT)/src/vendor/golang.org/x/net/LICENSE
section "Go's runtime and standard library" "$go_license"

while read -r module version dir; do
	[[ $dir ]] || fail "the source of $module is missing; run go mod download"
	files=$(license_files "$dir")
	grep -qiE '^((un)?licen[cs]e|copying)[^/]*$' <<<"$files" ||
		fail "$module has no license file in $dir, so we may not distribute it; use another module"
	while read -r file; do
		section "$module@$version: $file" "$dir/$file"
	done <<<"$files"
done <<<"$modules"
