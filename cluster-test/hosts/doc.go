// Package hosts tests the operations guides on hosts with real systemd, which systemd-nspawn boots on this machine's
// kernel. The tests read their commands from the guides, so a mistake in a guide fails a test.
//
// Run them with 'make hosts', as root on Debian or Ubuntu. run.sh lists what they need.
package hosts
