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

// cachedCluster is a file in the user's cache directory. It lists the nodes of a cluster, so that commands
// can try the others if an endpoint doesn't respond.
type cachedCluster struct {
	ClusterID string   `json:"cluster_id"`
	Endpoints []string `json:"endpoints"` // as the user wrote them; nodes may advertise other addresses
	Nodes     []string `json:"nodes"`
}

func (c cachedCluster) includes(url string) bool {
	return slices.Contains(c.Endpoints, url) || slices.Contains(c.Nodes, url)
}

// cacheFile returns the path for the current endpoints, or "" if there is no cache.
func (a *app) cacheFile() string {
	if a.cacheDir == "" {
		return ""
	}
	key := sha256.Sum256([]byte(strings.Join(slices.Sorted(slices.Values(a.endpoints)), " ")))
	return filepath.Join(a.cacheDir, "rlstore", fmt.Sprintf("cluster-%x.json", key[:8]))
}

// loadCache returns the cluster that was last seen at any of the endpoints.
func (a *app) loadCache() (last cachedCluster) {
	if a.plainToken || a.cacheDir == "" {
		return last // a cached address may now belong to another program, which must not see the token
	}
	dir := filepath.Join(a.cacheDir, "rlstore")
	files, _ := os.ReadDir(dir)
	var newest time.Time
	for _, f := range files {
		var cached cachedCluster
		text, err := os.ReadFile(filepath.Join(dir, f.Name()))
		info, statErr := f.Info()
		if errors.Join(err, statErr) != nil || json.Unmarshal(text, &cached) != nil || !info.ModTime().After(newest) {
			continue
		}
		if slices.ContainsFunc(a.endpoints, cached.includes) {
			last, newest = cached, info.ModTime()
		}
	}
	return last
}

func (a *app) cacheEntry(c *api.Cluster) cachedCluster {
	return cachedCluster{ClusterID: c.ClusterID, Endpoints: a.endpoints, Nodes: a.nodeURLs(c)}
}

// nodeURLs returns the base URLs of all nodes. Like the client, it uses https for all of them if the
// endpoints do.
func (a *app) nodeURLs(c *api.Cluster) (urls []string) {
	for _, n := range c.Nodes {
		if rest, plain := strings.CutPrefix(n.HTTP, "http://"); plain && strings.HasPrefix(a.endpoints[0], "https://") {
			n.HTTP = "https://" + rest
		}
		urls = append(urls, n.HTTP)
	}
	return urls
}

// saveCache replaces the file if c differs from the cached cluster. It ignores errors, because the cache is
// optional.
func (a *app) saveCache(known cachedCluster, c *api.Cluster) {
	entry := a.cacheEntry(c)
	unchanged := entry.ClusterID == known.ClusterID && slices.Equal(entry.Nodes, known.Nodes)
	path := a.cacheFile()
	if path == "" || c.ClusterID == "" || unchanged {
		return
	}
	text, err := json.Marshal(entry)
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
