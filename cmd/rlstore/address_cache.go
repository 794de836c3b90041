package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
)

// cachedCluster is what a file in the user's cache directory knows about a cluster: if one node doesn't
// respond, the others may.
type cachedCluster struct {
	ClusterID string   `json:"cluster_id"`
	Endpoints []string `json:"endpoints"` // as the user wrote them; nodes may call themselves something else
	Nodes     []string `json:"nodes"`
}

// cacheFile returns the path for the current endpoints, or "" if there is no cache.
func (a *app) cacheFile() string {
	if a.cache == "" {
		return ""
	}
	key := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(a.endpoints)), " ")))
	return filepath.Join(a.cache, "rlstore", fmt.Sprintf("cluster-%x.json", key[:8]))
}

// loadCache returns the cluster that was last seen at any of the endpoints.
func (a *app) loadCache() (last cachedCluster) {
	if a.plainToken || a.cache == "" {
		return last // another program may have an old address by now, and must not get the token
	}
	dir := filepath.Join(a.cache, "rlstore")
	files, _ := os.ReadDir(dir)
	var newest time.Time
	for _, f := range files {
		var m cachedCluster
		text, err := os.ReadFile(filepath.Join(dir, f.Name()))
		info, gone := f.Info()
		if errors.Join(err, gone) != nil || json.Unmarshal(text, &m) != nil || !info.ModTime().After(newest) {
			continue
		}
		if slices.ContainsFunc(a.endpoints, func(e string) bool { return slices.Contains(m.Endpoints, e) || slices.Contains(m.Nodes, e) }) {
			last, newest = m, info.ModTime()
		}
	}
	return last
}

func (a *app) cacheEntry(c *api.Cluster) cachedCluster {
	return cachedCluster{ClusterID: c.ClusterID, Endpoints: a.endpoints, Nodes: a.addresses(c)}
}

// addresses returns the base URLs of all nodes. Like the client, it uses https for all of them if the
// endpoints do.
func (a *app) addresses(c *api.Cluster) (urls []string) {
	for _, n := range c.Nodes {
		if rest, plain := strings.CutPrefix(n.HTTP, "http://"); plain && strings.HasPrefix(a.endpoints[0], "https://") {
			n.HTTP = "https://" + rest
		}
		urls = append(urls, n.HTTP)
	}
	return urls
}

// saveCache replaces the file if something has changed. It can fail without harm.
func (a *app) saveCache(known cachedCluster, c *api.Cluster) {
	now := a.cacheEntry(c)
	path := a.cacheFile()
	if path == "" || c.ClusterID == "" || now.ClusterID == known.ClusterID && slices.Equal(now.Nodes, known.Nodes) {
		return
	}
	text, err := json.Marshal(now)
	if err != nil || os.MkdirAll(filepath.Dir(path), 0o700) != nil {
		return
	}
	f, err := os.CreateTemp(filepath.Dir(path), "new-*") // other commands may write the same file
	if err != nil {
		return
	}
	defer os.Remove(f.Name())
	_, err = f.Write(text)
	if errors.Join(err, f.Close()) == nil {
		_ = os.Rename(f.Name(), path)
	}
}
