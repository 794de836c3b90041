// Package clustertest tests clusters of real rlstore processes while they are killed, frozen and
// restarted, their clocks jump, or their files are damaged.
//
// Each test is named after a promise to users. The harness_*_test.go files hold the shared helpers.
package clustertest
