// Package compat checks two promises: the Go API, names, clients and nodes of the last release still work, and the data
// of every release still opens. The tests build each release from the git history, so no list of names has to be kept
// by hand.
//
// make check builds only the last release. The build tag release, which make release-check sets, adds all older ones.
//
// The state machines are also compared directly: package randomlog generates logs, and package script replays them in
// both source trees. Package catalogscript does the same for the catalog.
//
// To add a release, add its commit to releases in releases_test.go. If it has a new format, also raise
// releasedFormat in fsm/format_test.go, and add its features to package randomlog.
package compat
