package discover

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// Cache is a directory that remembers the members of clusters between commands. It has a file for each address
// at which a cluster was seen. If Cache is "", nothing is remembered.
//
// Commands work without the cache, so errors are ignored. The next command that reaches the cluster replaces a
// damaged file.
type Cache string

// members are the nodes of a cluster.
type members struct {
	ClusterID string   `json:"cluster_id"`
	URLs      []string `json:"nodes"`
}

func (c Cache) file(url string) string {
	hash := sha256.Sum256([]byte(url))
	return filepath.Join(string(c), fmt.Sprintf("cluster-%x.json", hash[:8]))
}

// load returns the cluster that was last seen at the first known endpoint.
func (c Cache) load(endpoints []string) members {
	if c == "" {
		return members{}
	}
	for _, url := range endpoints {
		var m members
		if text, err := os.ReadFile(c.file(url)); err == nil && json.Unmarshal(text, &m) == nil {
			return m
		}
	}
	return members{}
}

// save records m for each of its own addresses, and for the endpoints, which may be other names for them.
func (c Cache) save(endpoints []string, m members) {
	if c == "" || m.ClusterID == "" || os.MkdirAll(string(c), 0o700) != nil {
		return
	}
	text, _ := json.Marshal(m) // only strings
	for _, url := range slices.Concat(endpoints, m.URLs) {
		if old, _ := os.ReadFile(c.file(url)); !bytes.Equal(old, text) {
			_ = os.WriteFile(c.file(url), text, 0o600)
		}
	}
}
