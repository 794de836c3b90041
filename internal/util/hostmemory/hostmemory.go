// Package hostmemory reports how much memory this process may use.
package hostmemory

import (
	"cmp"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// Limit returns the host's memory in bytes, or the limit of this process's container or systemd unit if that is
// less. It returns 0 if none is known, as on systems other than Linux. root is the root directory.
func Limit(root fs.FS) (least int64) {
	// valueIn finds prefix in a file and returns the rest of that line.
	valueIn := func(file, prefix string) string {
		text, _ := fs.ReadFile(root, file)
		_, rest, _ := strings.Cut(string(text), prefix)
		line, _, _ := strings.Cut(strings.TrimSpace(rest), "\n")
		return strings.TrimSuffix(line, " kB")
	}
	type source struct {
		file, prefix string
		unit         int64
	}
	sources := []source{
		{"proc/meminfo", "MemTotal:", 1 << 10},
		{"sys/fs/cgroup/memory.max", "", 1},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "", 1},
	}
	// The limit of a parent, such as a systemd slice, applies too.
	for cgroup := path.Join("/", valueIn("proc/self/cgroup", "0::")); cgroup != "/"; cgroup = path.Dir(cgroup) {
		sources = append(sources, source{path.Join("sys/fs/cgroup", cgroup, "memory.max"), "", 1})
	}
	for _, f := range sources {
		// Accept only 50 bits, because cgroup v1 reports "no limit" as a huge number.
		if n, err := strconv.ParseInt(valueIn(f.file, f.prefix), 10, 50); err == nil && n > 0 {
			least = min(cmp.Or(least, n*f.unit), n*f.unit)
		}
	}
	return least
}
