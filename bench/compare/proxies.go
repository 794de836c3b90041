package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/cluster-test/proxyrun"
)

const manual = proxyrun.Manual("docs")

// site is a row of the table: a proxy, what protects it, and the flood that it gets.
type site struct {
	name
	program    string
	limit      string // the default is 60 per minute
	hasEdge    bool
	hasCeiling bool // for Caddy, a per-address policy; for Envoy, the local filter
	makesUpKey bool // the flood has a new key in each request
	edits      []string
}

var sites = []site{
	{name: "haproxy", program: "haproxy"},
	{name: "haproxy-fast-limit", program: "haproxy", limit: "{rate: 100, per: 1s}"},
	{name: "haproxy-no-cache", program: "haproxy", edits: []string{"  lua-load", "setenv RLSTORE_CACHE_DENIALS off\nlua-load"}},
	{name: "caddy", program: "caddy"},
	{name: "caddy-edge", program: "caddy", hasEdge: true},
	{name: "traefik", program: "traefik"},
	{name: "traefik-ceiling", program: "traefik", hasCeiling: true},
	{name: "traefik-edge", program: "traefik", hasEdge: true},
	{name: "envoy", program: "envoy"},
	{name: "envoy-local-filter", program: "envoy", hasCeiling: true},
	{name: "haproxy-new-keys-ceiling", program: "haproxy", makesUpKey: true, hasCeiling: true},
	{name: "caddy-new-keys-edge", program: "caddy", makesUpKey: true, hasCeiling: true, hasEdge: true},
	{name: "traefik-new-keys-ceiling", program: "traefik", makesUpKey: true, hasCeiling: true},
}

// share returns the part of a CPU that each node gets. Caddy and Traefik need so much CPU time that one
// machine can send only a smaller flood through them.
func (r *run) share(s site) float64 {
	switch {
	case r.nodeCPUs > 0:
		return r.nodeCPUs
	case s.program == "caddy" || s.program == "traefik":
		return 0.06
	}
	return 0.12
}

var siteColumns = []string{"flood, a second", "% of the others decided", "their p99, ms"}

// measureProxies prints what other visitors notice while one visitor floods a proxy.
func (r *run) measureProxies(ctx context.Context, out io.Writer) error {
	chosen, err := choose("-stores", r.stores, sites)
	if err != nil {
		return err
	}
	app, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer app.Close()
	go http.Serve(app, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	capacity := map[float64]float64{} // checks per second, by share
	for _, s := range chosen {
		if capacity[r.share(s)] > 0 {
			continue
		}
		measure := func(addr string) { capacity[r.share(s)] = bestCheckRate(ctx, addr) }
		if err := r.withSite(ctx, sites[0], r.share(s), app.Addr().String(), measure); err != nil {
			return err
		}
	}

	results, steal := figures{}, startSteal()
	for round := range r.rounds {
		for _, s := range alternate(round, chosen) {
			err := r.withSite(ctx, s, r.share(s), app.Addr().String(), func(addr string) {
				cells := floodSite(ctx, s, addr, int(siteFloodFactor*capacity[r.share(s)]))
				log.Printf("round %d of %d: %s: %.1f", round+1, r.rounds, s, cells)
				for i, column := range siteColumns {
					results.add(s.String()+column, cells[i])
				}
			})
			if err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
		}
	}
	r.steal = steal()

	w := newTable(out)
	w.header(append([]string{"site", "capacity"}, siteColumns...)...)
	for _, s := range chosen {
		cells := []string{s.String(), amount(capacity[r.share(s)])}
		for _, column := range siteColumns {
			cells = append(cells, fmt.Sprintf("%.1f", results.median(s.String()+column)))
		}
		w.line(cells...)
	}
	fmt.Fprintf(w, "\nrounds: %d\n%s\n", r.rounds, r.machine(ctx))
	return w.Flush()
}

// withSite starts three throttled nodes and a proxy, calls use with the proxy's address, and stops them.
func (r *run) withSite(ctx context.Context, s site, share float64, app string, use func(addr string)) error {
	defer r.stop()
	cluster, err := r.startStore(ctx, store{program: r.rlstore})
	if err != nil {
		return err
	}
	addr := process.FreeAddr()
	if s.program == "envoy" {
		err = r.startEnvoySite(s, cluster, addr, app)
	} else {
		err = r.startProxySite(ctx, s, cluster, addr, app)
	}
	if err != nil {
		return err
	}
	if err := eventually(ctx, s.program, func() bool { return visitOnce(s, addr) }); err != nil {
		return err
	}
	if err := r.limitNodes(cluster.trio.cluster, share); err != nil {
		return err
	}
	use(addr)
	return ctx.Err()
}

func (r *run) startProxySite(ctx context.Context, s site, cluster *servers, addr, app string) error {
	if s.limit == "" {
		s.limit = "{rate: 60, per: 1m}"
	}
	for name, doc := range map[string]string{
		"web":  "{limits: [" + s.limit + "], check: {key: ['secret:X-Api-Key']}, remember_denials: 1s}",
		"site": "{limits: [{rate: 600, per: 1m}], remember_denials: 1s}",
	} {
		if _, err := cluster.trio.admin.PutPolicyYAML(ctx, name, []byte(doc)); err != nil {
			return err
		}
	}
	dir, err := r.newDir(s.program)
	if err != nil {
		return err
	}
	config := proxyrun.Config{
		Program: s.program, Shipped: "deploy/proxies", Dir: dir, Listen: addr, App: app,
		CA: cluster.ca, Token: cluster.token, Policy: "web", Edits: s.edits,
	}
	for _, n := range cluster.trio.cluster {
		config.Nodes = append(config.Nodes, n.HTTP)
	}
	if s.hasCeiling {
		if config.Edits, err = manual.Ceiling(s.program); err != nil {
			return err
		}
		if config.Edits == nil {
			config.Policy = "site,web"
		}
	}
	if s.hasEdge {
		config.Nodes, config.CA, config.Token = []string{process.FreeAddr()}, "", ""
		edge := []string{"edge", "--http-addr", config.Nodes[0], "--endpoints", strings.Join(cluster.trio.cluster.URLs(), ",")}
		if err := r.start(r.rlstore, slices.Concat(edge, cluster.clientFlags)...); err != nil {
			return err
		}
	}
	proxy, err := config.Start()
	r.procs = append(r.procs, proxy)
	return err
}

func (r *run) startEnvoySite(s site, cluster *servers, addr, app string) error {
	config, errConfig := manual.Block("envoy.yaml")
	local, errLocal := manual.Block("Local rate limit filter")
	rules, errRules := manual.Block("config/site.yaml")
	dir, errDir := r.newDir("envoy")
	if err := errors.Join(errConfig, errLocal, errRules, errDir); err != nil {
		return err
	}
	service := process.FreeAddr()
	env, err := configureEnvoy(dir, service)
	if err := errors.Join(err, os.WriteFile(dir+"/r/config/d.yaml", []byte(rules), 0o600)); err != nil {
		return err
	}
	command := []string{"RLSTORE_ENDPOINTS=" + cluster.url, r.rlstore, "ratelimit"}
	if err := r.start("env", slices.Concat(env, cluster.envoy, command)...); err != nil {
		return err
	}
	if s.hasCeiling {
		config = proxyrun.AddItem(config, "- name: ratelimit", local)
	}
	config = strings.Replace(config, "exact: ratelimit", "exact: node.rlstore", 1) // the service has a node's certificate
	addresses := map[string]string{"0.0.0.0:10000": addr, "127.0.0.1:3000": app, "ratelimit:8081": service}
	return r.start("envoy", proxyrun.EnvoyArguments(config, addresses, filepath.Dir(cluster.ca))...)
}
