package bootstrap

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/member"
)

// Load reads node.json and checks it against cfg. On the first start it writes the file.
func Load(data disk.Disk, cfg Config) (*disk.IdentityFile, error) {
	file, err := disk.OpenIdentity(data, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	id, name := file.Get(), cfg.Name
	switch {
	case id.NodeID != "" && name != "" && id.NodeID.Name() != name:
		return nil, fmt.Errorf("data directory %s belongs to node %s, but --node-id is %s; use --node-id %[2]s or an empty directory",
			cfg.DataDir, id.NodeID, name)
	case id.Removed:
		return nil, fmt.Errorf("node %s was removed from its cluster; %s", id.NodeID, member.ReuseHint)
	case id.ClusterID == "" && cfg.Expect == 0 && len(cfg.Join) == 0:
		return nil, errors.New("this node is not in a cluster yet; to join one, use --join; " +
			"to start an N-node cluster, use --bootstrap-expect N, plus --join if N is more than 1")
	case id.NodeID != "":
		return file, nil
	case name == "":
		name = fmt.Sprintf("node-%08x", rand.Uint32())
	}
	return file, file.Update(func(id *disk.Identity) error { id.NodeID = member.NewID(name); return nil })
}
