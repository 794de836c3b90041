package config

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/disk"
)

// loadFlags loads a configuration from flags such as "--a=1 --b=2".
func loadFlags(line string) error {
	flags := map[string]string{}
	for flag := range strings.SplitSeq(strings.TrimPrefix(line, "--"), " --") {
		name, value, _ := strings.Cut(flag, "=")
		flags[name] = value
	}
	_, err := Load(Sources{Flags: flags})
	return err
}

func TestInvalidSettingsAreRefused(t *testing.T) {
	for _, tt := range []struct{ flags, want string }{
		{"--node-id=n 1", `--node-id: invalid node id "n 1"`},
		{"--node-id=" + strings.Repeat("n", 65), `invalid node id`},
		{"--data-dir=", `--data-dir: a node needs a directory`},
		{"--http-addr=localhost", `--http-addr: "localhost" is not host:port, such as 127.0.0.1:8101`},
		{"--raft-addr=localhost:http", `--raft-addr: "localhost:http" is not host:port`},
		{"--raft-addr=localhost:70000", `is not host:port`},
		{"--http-addr=0.0.0.0:8101",
			`--http-addr: 0.0.0.0:8101 means all of this machine's addresses; set --http-advertise to the one that`},
		{"--raft-addr=:9101", `--raft-addr: :9101 means all of this machine's addresses; set --raft-advertise`},
		{"--raft-addr=[::]:9101", `--raft-addr: [::]:9101 means all`},
		{"--raft-advertise=[::ffff:0.0.0.0]:9101", `--raft-advertise: nobody can connect to "[::ffff:0.0.0.0]:9101"`},
		{"--http-advertise=http://0.0.0.0:80", `--http-advertise: nobody can connect to "0.0.0.0:80"`},
		{"--http-advertise=:80", `nobody can connect to ":80"`},
		{"--http-advertise=h:0", `nobody can connect to port 0`},
		{"--http-advertise=http://h:80/v1", `has more than a scheme, a host and a port`},
		{"--http-advertise=ftp://h:80", `is not host:port or a URL`},
		{"--raft-addr=127.0.0.1:8101", `--raft-addr: 127.0.0.1:8101 conflicts with http-addr`},
		{"--raft-addr=:8101 --raft-advertise=h:8101", `conflicts with http-addr`},
		{"--bootstrap-expect=-1", `--bootstrap-expect: -1 is negative`},
		{"--join=h1:1,0.0.0.0:2", `--join: nobody can connect to "0.0.0.0:2"`},
		{"--join=h1", `--join: "h1" is not host:port, such as 127.0.0.1:9101`},
		{"--shards=0", `--shards: 0 is out of range; use 1 to 16`},
		{"--shards=six", `--shards: "six" is not a whole number`},
		{"--allow-inline-limits=maybe", `--allow-inline-limits: "maybe" is not true or false`},
		{"--denials-size=lots", `--denials-size: "lots" is neither 'off' nor a size`},
		{"--denials-size=1G", `G can mean a power of 1000 or of 1024; write 1GiB`},
		{"--denials-size=15MiB", `a size of at least 16MiB`},
		{"--log-level=loud", `--log-level: "loud" is not debug, info, warn or error`},
		{"--log-format=xml", `--log-format: "xml" is not text or json`},
		{"--http-tls-cert=a.crt", `--http-tls-cert: it must be used together with http-tls-key`},
		{"--tls-migrate=true", `--tls-migrate: there are no certificates`},
		{"--certs-dir=c --http-advertise=http://h:80", `--http-advertise: http://h:80 cannot be used`},
		{"--cluster-name=a..b", `--cluster-name: "a..b" cannot be part of a DNS name`},
	} {
		t.Run(tt.flags, func(t *testing.T) {
			err := loadFlags(tt.flags)
			if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\n") {
				t.Fatalf("error %v, want a single line with %s", err, tt.want)
			}
		})
	}
}

func TestAddressesForOtherMachinesNeedCertificatesAndTokens(t *testing.T) {
	dirWithAuth := t.TempDir()
	d, err := disk.Open(dirWithAuth)
	testutil.Must(t, err)
	testutil.Must(t, disk.NodeState{MemberID: "n1", AuthEnabled: true}.Save(d))
	testutil.Must(t, d.Close())
	const public = "--http-addr=10.0.0.1:1 --raft-addr=10.0.0.1:2 "
	for _, tt := range []struct{ flags, want string }{ // want is "" if it is allowed
		{"--http-addr=10.0.0.1:1", "--http-addr: other machines can reach 10.0.0.1:1"},
		{"--raft-addr=10.0.0.1:1", "--raft-addr: other machines can reach 10.0.0.1:1"},
		{"--raft-addr=:1 --raft-advertise=h:1", "--insecure"},
		{public + "--http-tls-cert=c --http-tls-key=k --root-token-file=t", "--raft-addr"},
		{public + "--insecure=true", ""},
		{public + "--certs-dir=c", "--root-token-file"},
		{public + "--certs-dir=c --root-token-file=t", ""},
		{public + "--certs-dir=c --data-dir=" + dirWithAuth, ""},
		{"--raft-addr=10.0.0.1:2 --certs-dir=c", ""},
		{"--http-addr=localhost:1 --raft-addr=[::1]:2", ""},
	} {
		err := loadFlags(tt.flags)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v: %v, want %q", tt.flags, err, tt.want)
		}
	}
}
