package raftnode

import (
	"bytes"
	"math"
	"os"
	"strconv"
)

// hostMemory returns the host's memory or the container's limit in bytes, whichever is less. It returns
// 0 if both are unknown, as on systems other than Linux.
func hostMemory() int64 {
	least := int64(math.MaxInt64)
	for _, f := range []struct {
		file, prefix string
		unit         int64
	}{
		{"/proc/meminfo", "MemTotal:", 1 << 10},
		{"/sys/fs/cgroup/memory.max", "", 1},
		{"/sys/fs/cgroup/memory/memory.limit_in_bytes", "", 1},
	} {
		text, _ := os.ReadFile(f.file)
		if words := bytes.Fields(bytes.TrimPrefix(text, []byte(f.prefix))); len(words) > 0 {
			// Accept only 50 bits, because cgroup v1 reports "no limit" as a huge number.
			if n, err := strconv.ParseInt(string(words[0]), 10, 50); err == nil && n > 0 {
				least = min(least, n*f.unit)
			}
		}
	}
	if least == math.MaxInt64 {
		return 0
	}
	return least
}
