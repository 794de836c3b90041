package main

import (
	"context"
	"time"
)

var callerFaults = []fault{
	{"kill-callers", "some callers are killed during their requests, and new ones start", 0, 2 * time.Second, strikeCallers},
}

func strikeCallers(ctx context.Context, af *activeFault) error {
	af.note("for %v", af.Lasts)
	af.callersMu.Lock()
	defer af.callersMu.Unlock()
	af.killable.Kill()
	wait(ctx, af.Lasts)
	return af.startKillable()
}
