// Package hosts follows the operator's pages on machines with real systemd, which systemd-nspawn boots on this one's
// kernel. Its tests read their commands from the pages, so a wrong page fails them.
//
// Run them with 'make hosts', as root on Debian or Ubuntu. run.sh lists what they need.
package hosts
