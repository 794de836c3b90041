package main

import (
	"log"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// newExactTimer returns a timerfd. Go's own timers are up to a millisecond late in an idle process, because it waits in
// epoll, which counts whole milliseconds.
func newExactTimer() (sleep func(time.Duration), stop func()) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		log.Printf("a relay has no exact timer: %v", err)
		return time.Sleep, func() {}
	}
	file := os.NewFile(uintptr(fd), "timer")
	sleep = func(d time.Duration) {
		if d <= 0 {
			return
		}
		err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(d.Nanoseconds())}, nil)
		if err == nil {
			var expirations [8]byte
			_, _ = file.Read(expirations[:])
		}
	}
	return sleep, func() { file.Close() }
}
