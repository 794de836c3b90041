// Package timerslack lets the kernel delay a server's timers a little, which raises its throughput.
//
// The reason is a thread that Go starts before any of our code: the runtime's monitor. While a goroutine is in a
// system call, the monitor wakes up every 20 µs. A node that syncs its log hundreds of times a second always has
// such a goroutine. With the default slack, the monitor then interrupts other work many thousands of times a
// second. Only exec can change the monitor's slack: threads inherit their slack, and it survives exec.
//
// See docs/decisions/0019.
package timerslack
