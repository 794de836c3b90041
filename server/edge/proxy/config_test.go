package proxy

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnInvalidFlagIsRefusedWithItsName(t *testing.T) {
	testutil.Must(t, Config{}.Validate())
	for _, c := range []struct {
		want string
		edit func(*Config)
	}{
		{"<nil>", func(*Config) {}},
		{"<nil>", func(c *Config) { c.Addr, c.To, c.CORSOrigin = "unix:/a", "unix:/b", "*" }},
		{"<nil>", func(c *Config) { c.To, c.CORSOrigin = "http://app:8080/", "https://example.com:444" }},
		{"set both", func(c *Config) { *c = Config{Trust: []string{"none"}} }},
		{"--proxy-addr", func(c *Config) { c.Addr = "8080" }},
		{"--proxy-addr", func(c *Config) { c.Addr = "unix:" }},
		{"--proxy-to", func(c *Config) { c.To = "https://app:443" }},
		{"--proxy-to", func(c *Config) { c.To = "http://app:80/base" }},
		{"--proxy-to", func(c *Config) { c.To = "127.0.0.1:3000" }},
		{"own address", func(c *Config) { c.To = "http://127.0.0.1:8080" }},
		{"own address", func(c *Config) { c.To = "http://localhost:8201" }},
		{"own address", func(c *Config) { c.Addr, c.To = "unix:/a", "unix:/a" }},
		{"--proxy-policies", func(c *Config) { c.Policies = []string{"web,web"} }},
		{"--proxy-policies", func(c *Config) { c.Policies = []string{"web,"} }},
		{"--proxy-route", func(c *Config) { c.Routes = []string{"/search"} }},
		{"--proxy-route", func(c *Config) { c.Routes = []string{"/search="} }},
		{"--proxy-route", func(c *Config) { c.Routes = []string{"search=search"} }},
		{"wildcards", func(c *Config) { c.Routes = []string{"/search/*=search"} }},
		{"wildcards", func(c *Config) { c.Routes = []string{"/users/<int:id>=search"} }},
		{"wildcards", func(c *Config) { c.Routes = []string{"/users/{id:[0-9]+}=search"} }},
		{"wildcards", func(c *Config) { c.Routes = []string{"/files/:name.json=search"} }},
		{`"PSOT" is not a path`, func(c *Config) { c.Routes = []string{"PSOT /login=login"} }},
		{`"POST" is not a path`, func(c *Config) { c.Routes = []string{"/login=login POST"} }},
		{"<nil>", func(c *Config) { c.Policies, c.Routes = nil, []string{"post /v1/things:batch=login"} }},
		{"limit nothing", func(c *Config) { c.Policies = nil }},
		{"never a route", func(c *Config) { c.Policies, c.Routes, c.Exempt = nil, []string{"/=a"}, []string{"/b"} }},
		{"plain path", func(c *Config) { c.Exempt = []string{"/static/*"} }},
		{"plain path", func(c *Config) { c.Exempt = []string{"/users/:id/avatar"} }},
		{"plain path", func(c *Config) { c.Exempt = []string{"/healthz,/static/"} }},
		{"plain path", func(c *Config) { c.Exempt = []string{"/a/../b"} }},
		{"<nil>", func(c *Config) { c.Refund = []string{"site=401,5XX shop/web=404", "site=403"} }},
		{"POLICY=STATUSES", func(c *Config) { c.Refund = []string{"site=50x"} }},
		{"doesn't check", func(c *Config) { c.Refund = []string{"web=401"} }},
		{"--proxy-drain", func(c *Config) { c.Drain = -1 }},
		{"--proxy-trust", func(c *Config) { c.Trust = []string{"none", "10.0.0.0/8"} }},
		{"forge", func(c *Config) { c.Trust = []string{"0.0.0.0/0"} }},
		{"no address", func(c *Config) { c.Addr, c.Trust = "unix:/a", []string{"none"} }},
		{"--proxy-cors-origin", func(c *Config) { c.CORSOrigin = "https://example.com/" }},
		{"--proxy-cors-origin", func(c *Config) { c.CORSOrigin = "https://*.example.com" }},
	} {
		config := Config{Addr: ":8080", To: "http://127.0.0.1:3000", Policies: []string{"site, shop/web"}}
		c.edit(&config)
		testutil.Contains(t, fmt.Sprint(config), fmt.Sprint(config.Validate("127.0.0.1:8201", "")), c.want)
	}
}

func TestListenReplacesOnlyAStaleSocket(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // a socket's path must be short
	testutil.Must(t, err)
	defer os.RemoveAll(dir)
	socket, file := filepath.Join(dir, "socket"), filepath.Join(dir, "file")
	testutil.Must(t, os.WriteFile(file, nil, 0o600))
	crashed, err := Listen("unix:" + socket)
	testutil.Must(t, err)
	for _, path := range []string{socket, file} {
		_, err := Listen("unix:" + path)
		testutil.Contains(t, path, fmt.Sprint(err), "use an unused path")
	}
	crashed.(*net.UnixListener).SetUnlinkOnClose(false)
	crashed.Close()
	l, err := Listen("unix:" + socket)
	testutil.Must(t, err)
	l.Close()
}
