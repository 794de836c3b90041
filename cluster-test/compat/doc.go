// Package compat checks that everything a release offers still works: its Go API, its names, its data and its
// clients. The tests build each release from the git history, so no list of names has to be kept by hand.
//
// The state machines are also compared directly: package randomlog makes logs, and package script plays them in both
// source trees.
//
// To add a release, add its commit to releases in releases_test.go. If it has a new format, also raise
// releasedFormat in fsm/format_test.go, and teach package randomlog its features.
package compat
