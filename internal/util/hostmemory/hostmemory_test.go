package hostmemory

import (
	"testing"
	"testing/fstest"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheSmallestMemoryLimitCounts(t *testing.T) {
	root := fstest.MapFS{}
	testutil.Equal(t, "without files", Limit(root), 0)
	for _, added := range []struct {
		file, text string
		want       int64
	}{
		{"proc/meminfo", "MemTotal:       8 kB\nMemFree:       1 kB\n", 8192},
		{"sys/fs/cgroup/memory.max", "max\n", 8192},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n", 8192},
		{"sys/fs/cgroup/memory.max", "4096\n", 4096},
		{"sys/fs/cgroup/system.slice/rlstore.service/memory.max", "2048\n", 4096},
		{"proc/self/cgroup", "0::/system.slice/rlstore.service\n", 2048},
		{"sys/fs/cgroup/system.slice/memory.max", "1024\n", 1024},
	} {
		root[added.file] = &fstest.MapFile{Data: []byte(added.text)}
		testutil.Equal(t, "with "+added.file, Limit(root), added.want)
	}
}
