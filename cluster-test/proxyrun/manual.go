package proxyrun

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Manual is the path of the docs directory.
type Manual string

// Block returns the code block whose first line is a comment with the given name.
func (m Manual) Block(name string) (string, error) {
	block := regexp.MustCompile("(?s)```\\w+\n((?:#|--|//) " + regexp.QuoteMeta(name) + "\n.*?)```")
	for _, page := range []string{"proxies.md", "redis.md", "envoy.md", "spring.md", "client-ip.md", "runbooks.md"} {
		text, err := os.ReadFile(filepath.Join(string(m), page))
		if err != nil {
			return "", err
		}
		if match := block.FindSubmatch(text); match != nil {
			return string(match[1]), nil
		}
	}
	return "", fmt.Errorf("the manual has no block named %q", name)
}

// Ceiling returns the [Config.Edits] that add the manual's per-address ceiling, or nil if the program has none.
func (m Manual) Ceiling(program string) ([]string, error) {
	switch program {
	case "haproxy":
		block, err := m.Block("ceiling.cfg")
		return []string{"  bind :8080\n", "  bind :8080\n" + block}, err
	case "traefik":
		block, err := m.Block("ceiling.yaml")
		middleware := strings.ReplaceAll(block, "\n", "\n    ")
		return []string{"[limit", "[ceiling, limit", "    limit:\n", "    " + middleware + "limit:\n"}, err
	}
	return nil, nil
}

// AddItem inserts a YAML block into a list, before the first item that begins with start.
func AddItem(config, start, block string) string {
	at := strings.Index(config, start)
	newline := config[strings.LastIndex(config[:at], "\n"):at]
	return config[:at] + strings.ReplaceAll(block, "\n", newline) + config[at:]
}

// EnvoyArguments returns the arguments that run Envoy with a configuration from the manual. addresses maps the
// manual's addresses to real ones, and caDir holds ca.crt.
func EnvoyArguments(config string, addresses map[string]string, caDir string) []string {
	socket := strings.NewReplacer(":", ", port_value: ").Replace
	for inManual, here := range addresses {
		config = strings.ReplaceAll(config, socket(inManual)+"}", socket(here)+"}")
	}
	config = strings.NewReplacer("/etc/rlstore", caDir, "STRICT_DNS", "STATIC").Replace(config) // so it needs no DNS
	return []string{"--concurrency", "1", "--disable-hot-restart", "-l", "warn", "--config-yaml", config}
}
