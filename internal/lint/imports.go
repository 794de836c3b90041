package lint

import (
	"slices"
	"strconv"
	"strings"
)

// layer says what a directory may import. It also applies to its subdirectories, unless they have
// their own layer.
type layer struct {
	dir   string
	level int    // it may import only lower levels
	only  string // the only directories that it may import, separated by spaces; "" means all lower ones
	std   bool   // outside this module, only the standard library
}

// layers lists every directory. All of them may import level 0, unless std is set.
var layers = []layer{
	{dir: "cluster-test", level: 11},
	{dir: "bench", level: 11},
	{dir: "deploy", level: 11},
	{dir: "examples", level: 11},
	{dir: "cmd", level: 10,
		only: "internal/server raftnode/backup raftnode/rescue snapshot rlsapi internal/tracing internal/load internal/certs client " +
			"internal/describe internal/policy api"},
	{dir: "client/rltest",
		level: 10, only: "internal/memnode httpapi internal/limiter fsm client internal/policy " +
			"internal/access internal/auth internal/activity internal/describe api"},
	{dir: "cluster-test/oracle", level: 10, only: "internal/wire api"}, // must not share code with fsm
	{dir: "cluster-test/process", level: 10},
	{dir: "internal/server", level: 9},
	{dir: "httpapi", level: 8,
		only: "internal/limiter fsm internal/policy internal/access internal/auth " +
			"internal/describe internal/tracing internal/fair internal/wire api"},
	{dir: "raftnode", level: 8,
		only: "raftnode/clustertime raftnode/disk raftnode/member raftnode/mesh raftnode/peers raftnode/replica raftnode/bootstrap " +
			"raftnode/group raftnode/backup fsm internal/describe api"},
	{dir: "raftnode/backup", level: 7, only: "raftnode/group raftnode/clustertime fsm snapshot api"},
	{dir: "internal/load", level: 7, only: "client api"},
	{dir: "raftnode/rescue", level: 6, only: "raftnode/disk raftnode/member fsm snapshot api"},
	{dir: "internal/memnode", level: 6, only: "internal/limiter fsm internal/policy internal/wire api"},
	{dir: "rlsapi", level: 6, only: "internal/adapter internal/policy internal/tracing internal/wire api"},
	{dir: "respapi", level: 6, only: "internal/adapter internal/auth internal/wire api"},
	{dir: "internal/dashboard", level: 6, only: "internal/describe internal/access internal/auth api"},
	{dir: "raftnode/group", level: 6,
		only: "raftnode/replica raftnode/peers raftnode/mesh raftnode/disk raftnode/member raftnode/clustertime " +
			"fsm internal/policy internal/wire api"},
	{dir: "raftnode/replica", level: 5,
		only: "raftnode/clustertime raftnode/disk raftnode/member raftnode/mesh " +
			"fsm internal/policy snapshot internal/fair internal/wire api"},
	{dir: "raftnode/bootstrap",
		level: 5, only: "raftnode/disk raftnode/member raftnode/mesh raftnode/peers api"},
	{dir: "internal/auth", level: 5, only: "fsm internal/access api"},
	{dir: "client/rlgrpc", level: 5, only: "client api"}, // not std, because it needs grpc
	{dir: "client/rlotel", level: 5, only: "client"},
	{dir: "raftnode/peers", level: 4, only: "raftnode/clustertime raftnode/member raftnode/mesh api"},
	{dir: "internal/limiter", level: 4},
	{dir: "fsm", level: 4},
	{dir: "client", level: 4, std: true,
		only: "api internal/adapter internal/breaker internal/clientip internal/limitheader internal/membucket internal/wire"},
	{dir: "raftnode/disk", level: 4, only: "raftnode/member snapshot api"},
	{dir: "raftnode/member", level: 3, only: "api"},
	{dir: "raftnode/mesh", level: 3, only: "api"},
	{dir: "raftnode/clustertime", level: 3, only: "api"},
	{dir: "internal/describe", level: 3, std: true},
	{dir: "internal/activity", level: 3, std: true},
	{dir: "internal/tracing", level: 3},
	{dir: "internal/policy", level: 3},
	{dir: "internal/access", level: 3, std: true},
	{dir: "internal/adapter", level: 3, std: true},
	{dir: "internal/membucket", level: 3, only: "internal/wire internal/tokenmath api", std: true},
	{dir: "internal/wire", level: 2, only: "api internal/tokenmath", std: true},
	{dir: "internal/breaker", level: 2, std: true},
	{dir: "snapshot", level: 1},
	{dir: "internal/certs", level: 1},
	{dir: "internal/limitheader", level: 0, std: true},
	{dir: "internal/clientip", level: 0, std: true},
	{dir: "api", level: 1, std: true},
	{dir: "internal/fair", level: 1, std: true},
	{dir: "internal/tokenmath", level: 1, std: true},
	{dir: "internal", level: 0},
	{dir: ".", level: 0, std: true},
}

// layerOf returns the layer of a directory.
func layerOf(dir string) (layer, bool) {
	var best layer
	for _, p := range layers {
		if (dir == p.dir || strings.HasPrefix(dir, p.dir+"/")) && len(p.dir) > len(best.dir) {
			best = p
		}
	}
	return best, best.dir != ""
}

// findBadImports finds imports that the layers don't allow. Tests may import anything.
func findBadImports(t *tree) (found []string) {
	for _, p := range t.pkgs {
		from, known := layerOf(p.dir)
		if !known {
			pos := slices.Concat(p.files, p.tests)[0].Package
			found = append(found, t.finding(pos, "%s has no layer; add it to internal/lint/imports.go", p.dir))
			continue
		}
		for _, f := range p.files {
			for _, spec := range f.Imports {
				path, _ := strconv.Unquote(spec.Path.Value)
				why := whyForbidden(from, path)
				if why != "" {
					found = append(found, t.finding(spec.Pos(), "%s imports %s: %s", p.dir, path, why))
				}
			}
		}
	}
	return found
}

// whyForbidden returns the reason why a directory must not import path, or "".
func whyForbidden(from layer, path string) string {
	to, ours := strings.CutPrefix(path, module+"/")
	if !ours {
		first, _, _ := strings.Cut(path, "/")
		if from.std && strings.Contains(first, ".") {
			return "every importer would get this dependency; use the standard library, or a package of a higher layer"
		}
		return ""
	}
	target, known := layerOf(to)
	switch {
	case !known:
		return "that directory has no layer; add it to internal/lint/imports.go"
	case target.dir == from.dir:
		return ""
	case target.level == 0 && !from.std:
		return ""
	case target.level >= from.level:
		return "imports must point down; declare a small interface here, and connect the two in a higher package"
	case from.only != "" && !slices.Contains(strings.Fields(from.only), target.dir):
		return "it may only import " + strings.ReplaceAll(from.only, " ", ", ") +
			"; declare a small interface here, and connect the two in internal/server"
	}
	return ""
}
