package algorithm

// PermitLevel returns the level of a concurrency limit with this many permits available. If there are none,
// nextFree is the stamp at which enough permits will have expired to allow a new one; otherwise, it is 0.
func PermitLevel(available int64, nextFree uint64) Level {
	return Level{Count: available, Extra: nextFree}
}

func (v Level) nextPermit() uint64 { return v.Extra }
