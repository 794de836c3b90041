#!/usr/bin/env bash
# Brings the policies, overrides and counts of a data directory from commit 027e2c9 (file layout 2) into a new cluster.
# It never changes that directory. See README.md beside this script.
set -euo pipefail
shopt -s nullglob

commit=027e2c934c3af2d7e9b85a1c17e2a55cc85178e4
here=$(dirname "$(realpath "$0")")
rlstore=${RLSTORE:-rlstore}

usage() {
	cat <<END
usage: RLSTORE_ENDPOINTS=URLS $0 OUTPUT_DIR DATA_DIR...
       $0 --export-only OUTPUT_DIR DATA_DIR...

Exports the data directories of one or more stopped nodes to OUTPUT_DIR, and imports the result into the cluster at
RLSTORE_ENDPOINTS. That replaces policies and counts of the same names. RLSTORE can name the rlstore binary.
END
}

fail() {
	echo "$*" >&2
	exit 1
}

# build_exporter sets exporter. It adds the files in _exporter to the old commit, and keeps the program for later runs.
build_exporter() {
	command -v git >/dev/null || fail "this script needs git; install it"
	local sum
	sum=$(cat "$here"/_exporter/*/*.go "$here"/_exporter/cmd/*/*.go | git hash-object --stdin)
	exporter=${XDG_CACHE_HOME:-$HOME/.cache}/rlstore-releases/$commit/exporter-$sum
	[[ -x $exporter ]] && return
	command -v go >/dev/null || fail "this script needs Go; install it"
	git -C "$here" cat-file -e "$commit^{commit}" ||
		fail "this script needs commit $commit; clone the repository, or run 'git fetch --unshallow'"
	echo "Building the exporter" >&2
	mkdir -p "$(dirname "$exporter")"
	source=$(mktemp -d "$exporter.XXXXXX")
	trap 'rm -rf "$source"' EXIT
	git -C "$here/../.." archive "$commit" | tar -x -C "$source"
	cp -R "$here/_exporter/." "$source"
	GOWORK=off go build -C "$source" -buildvcs=false -ldflags='-s -w' -o exporter ./cmd/exporter
	mv "$source/exporter" "$exporter"
}

# export_data sets export to a new directory with the files that _exporter/cmd/exporter/main.go describes.
export_data() {
	export=$("$exporter" "$output" "${data_dirs[@]}")
}

# chosen prints the path of an exported file, or of the user's corrected copy.
chosen() {
	if [[ -f $output/$1 ]]; then
		echo "using $output/$1 instead of the exported file" >&2
		echo "$output/$1"
	else
		echo "$export/$1"
	fi
}

# import_policy NAME imports a policy and its overrides.
import_policy() {
	local stem=${1//\//+} file
	"$rlstore" policy apply -f "$(chosen "$stem.policy.yaml")" --reason "migrated from file layout 2" || return
	for file in "$export/$stem".overrides-*.yaml; do
		"$rlstore" policy override set "$1" -f "$(chosen "${file##*/}")" >/dev/null || return
	done
}

# read_index NAME sets counts and first_end.
read_index() {
	read -r _ _ counts first_end < <(awk -v name="$1" '$1 "" == name' "$export/index")
}

# import_usage NAME imports the counts of a policy. An import sets the current window, so it must not get the counts
# of a window that has ended since the export.
import_usage() {
	local counts first_end
	read_index "$1"
	if ((first_end > 0 && first_end < $(date +%s) + 10)); then
		echo "A window of policy $1 is ending, so the data is exported again" >&2
		while (($(date +%s) <= first_end)); do sleep 1; done
		export_data || exit
		read_index "$1"
	fi
	((counts > 0)) || return 0
	"$rlstore" usage import "$1" -f "$(chosen "${1//\//+}.usage.csv")" --yes || return
	if ((first_end > 0 && first_end <= $(date +%s))); then
		echo "A window of policy $1 ended during the import, so its counts may be in the next window." \
			"Start again with an empty cluster." >&2
		return 1
	fi
}

export_only=false
case ${1-} in
-h | --help) usage && exit ;;
--export-only) export_only=true && shift ;;
esac
if (($# < 2)) || [[ $1 == -* ]]; then
	usage >&2
	exit 2
fi
output=$1 data_dirs=("${@:2}")
# Somebody who forgets OUTPUT_DIR would otherwise write into the first data directory.
[[ ! -e $output/node.json && ! -e $output/groups ]] || fail "$output is a data directory; name OUTPUT_DIR first"

if ! $export_only; then
	[[ ${RLSTORE_ENDPOINTS-} ]] || fail "set RLSTORE_ENDPOINTS to the URLs of the new cluster, or use --export-only"
	"$rlstore" policy list >/dev/null || fail "cannot use the cluster at $RLSTORE_ENDPOINTS; nothing was imported"
fi
build_exporter
export_data
echo "The files are in $export"
$export_only && exit

failures=()
while read -r -u 3 name overrides counts _; do
	if ! import_policy "$name" </dev/null; then
		failures+=("policy $name, with $overrides overrides and $counts counts")
	elif ! import_usage "$name" </dev/null; then
		failures+=("the $counts counts of policy $name")
	fi
done 3<"$export/index"
enforcement=$(<"$export/enforcement")
if [[ $enforcement != enforce ]]; then
	"$rlstore" cluster enforcement "$enforcement" --reason "migrated from file layout 2" ||
		failures+=("the cluster's enforcement, $enforcement")
fi

if ((${#failures[@]} > 0)); then
	printf 'Not imported, or only in part: %s\n' "${failures[@]}" >&2
	fail "See the errors above. If rlstore refuses a file, copy it to $output and correct the copy." \
		"Then run this script again."
fi
echo "Imported everything that was exported"
