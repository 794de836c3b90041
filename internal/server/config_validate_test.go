package server

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

func TestInvalidSettingsAreRefused(t *testing.T) {
	for _, tt := range []struct {
		name  string
		flags map[string]string
		want  string
	}{
		{"node id with a space", map[string]string{"node-id": "n 1"}, `--node-id: invalid node id "n 1"`},
		{"long node id", map[string]string{"node-id": strings.Repeat("n", 65)}, `invalid node id`},
		{"no data directory", map[string]string{"data-dir": ""}, `--data-dir: a node needs a directory`},
		{"address without a port", map[string]string{"http-addr": "localhost"},
			`--http-addr: "localhost" is not host:port, such as 127.0.0.1:8101`},
		{"named port", map[string]string{"raft-addr": "localhost:http"}, `--raft-addr: "localhost:http" is not host:port`},
		{"port too large", map[string]string{"raft-addr": "localhost:70000"}, `is not host:port`},
		{"unspecified http address", map[string]string{"http-addr": "0.0.0.0:8101"},
			`http-advertise: other nodes cannot connect to "0.0.0.0:8101", ` +
				`which means all of this machine's addresses; set --http-advertise to one of them`},
		{"unspecified raft address", map[string]string{"raft-addr": ":9101"}, `set --raft-advertise to one of them`},
		{"unspecified in IPv6", map[string]string{"raft-addr": "[::]:9101"}, `set --raft-advertise to one of them`},
		{"unspecified IPv4-mapped address", map[string]string{"raft-advertise": "[::ffff:0.0.0.0]:9101"},
			`--raft-advertise: nobody can connect to "[::ffff:0.0.0.0]:9101"`},
		{"advertise unspecified", map[string]string{"http-advertise": "http://0.0.0.0:80"},
			`--http-advertise: nobody can connect to "0.0.0.0:80"`},
		{"advertise no host", map[string]string{"http-advertise": ":80"}, `nobody can connect to ":80"`},
		{"advertise port 0", map[string]string{"http-advertise": "h:0"}, `nobody can connect to port 0`},
		{"advertise a path", map[string]string{"http-advertise": "http://h:80/v1"}, `has more than a scheme, a host and a port`},
		{"advertise another scheme", map[string]string{"http-advertise": "ftp://h:80"}, `is not host:port or a URL`},
		{"same port twice", map[string]string{"raft-addr": "127.0.0.1:8101"}, `--raft-addr: 127.0.0.1:8101 conflicts with http-addr`},
		{"one port on all interfaces", map[string]string{"raft-addr": ":8101", "raft-advertise": "h:8101"}, `conflicts with http-addr`},
		{"negative bootstrap-expect", map[string]string{"bootstrap-expect": "-1"}, `--bootstrap-expect: -1 is negative`},
		{"join an unspecified address", map[string]string{"join": "h1:1,0.0.0.0:2"}, `--join: nobody can connect to "0.0.0.0:2"`},
		{"join without a port", map[string]string{"join": "h1"}, `--join: "h1" is not host:port, such as 127.0.0.1:9101`},
		{"no shards", map[string]string{"shards": "0"}, `--shards: 0 is out of range; use 1 to 16`},
		{"shards in words", map[string]string{"shards": "six"}, `--shards: "six" is not a whole number`},
		{"not a bool", map[string]string{"allow-inline-limits": "maybe"}, `--allow-inline-limits: "maybe" is not true or false`},
		{"log level", map[string]string{"log-level": "loud"}, `--log-level: "loud" is not debug, info, warn or error`},
		{"log format", map[string]string{"log-format": "xml"}, `--log-format: "xml" is not text or json`},
		{"certificate without a key", map[string]string{"http-tls-cert": "a.crt"},
			`--http-tls-cert: it must be used together with http-tls-key`},
		{"migration without certificates", map[string]string{"tls-migrate": "true"}, `--tls-migrate: there are no certificates`},
		{"plain URL of an API with TLS", map[string]string{"certs-dir": "c", "http-advertise": "http://h:80"},
			`--http-advertise: http://h:80 cannot be used`},
		{"cluster name with a dot", map[string]string{"cluster-name": "a.b"}, `--cluster-name: "a.b" cannot be part of a DNS name`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Load(Sources{Flags: tt.flags})
			if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
				t.Fatalf("error %v, want a single line with %s", err, tt.want)
			}
		})
	}
}

func TestAddressesForOtherMachinesNeedCertificatesAndTokens(t *testing.T) {
	dirWithAuth := t.TempDir()
	d, err := disk.Open(dirWithAuth)
	if err != nil {
		t.Fatal(err)
	}
	testutil.Must(t, disk.Identity{NodeID: "n1", Auth: true}.Save(d))
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		flags map[string]string
		want  string // "" if it is allowed
	}{
		{map[string]string{"http-addr": "10.0.0.1:1"}, "--http-addr: other machines can reach 10.0.0.1:1"},
		{map[string]string{"raft-addr": "10.0.0.1:1"}, "--raft-addr: other machines can reach 10.0.0.1:1"},
		{map[string]string{"raft-addr": ":1", "raft-advertise": "h:1"}, "--insecure"},
		{map[string]string{
			"http-addr":       "10.0.0.1:1",
			"raft-addr":       "10.0.0.1:2",
			"http-tls-cert":   "c",
			"http-tls-key":    "k",
			"root-token-file": "t",
		}, "--raft-addr"},
		{map[string]string{"http-addr": "10.0.0.1:1", "raft-addr": "10.0.0.1:2", "insecure": "true"}, ""},
		{map[string]string{"http-addr": "10.0.0.1:1", "raft-addr": "10.0.0.1:2", "certs-dir": "c"}, "--root-token-file"},
		{map[string]string{"http-addr": "10.0.0.1:1", "raft-addr": "10.0.0.1:2", "certs-dir": "c", "root-token-file": "t"}, ""},
		{map[string]string{"http-addr": "10.0.0.1:1", "raft-addr": "10.0.0.1:2", "certs-dir": "c", "data-dir": dirWithAuth}, ""},
		{map[string]string{"raft-addr": "10.0.0.1:2", "certs-dir": "c"}, ""},
		{map[string]string{"http-addr": "localhost:1", "raft-addr": "[::1]:2"}, ""},
	} {
		_, err := Load(Sources{Flags: tt.flags})
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: %v, want %q", tt.flags, err, tt.want)
		}
	}
}
