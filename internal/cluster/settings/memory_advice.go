package settings

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// MemoryFactor is how many times its bucket-memory a node needs.
const MemoryFactor = 4

// AdviseOnMemory is the one rule for advice on bucket-memory. It returns how to set the wanted value only if the nodes can
// afford that, and otherwise the memory that they need. affordable is 0 if it is unknown.
func AdviseOnMemory(wanted, affordable api.Bytes, howToSet string) string {
	if affordable == 0 || wanted <= affordable {
		return howToSet
	}
	wanted = (wanted + 1<<20 - 1) >> 20 << 20 // in whole MiB
	return fmt.Sprintf("give each node %s of memory to support a bucket-memory of %s",
		MemoryFactor*wanted, wanted)
}
