// Package timerslack allows the kernel to delay a server's timers slightly, which increases throughput.
//
// While any goroutine is in a system call, the Go runtime's monitor thread wakes up every 20 µs. A node that syncs its
// log hundreds of times a second always has such a goroutine, so with the default timer slack, the monitor interrupts
// other work many thousands of times a second.
//
// The monitor starts before any of our code runs, so the only way to change its slack is to re-execute the process.
// This works because the slack survives exec and is inherited by new threads.
//
// See docs/decisions/0019.
package timerslack
