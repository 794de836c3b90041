package cli

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnANodesMachineTheErrorNamesItsFlags(t *testing.T) {
	defer func(path string) { packageConfig = path }(packageConfig)
	packageConfig = filepath.Join(t.TempDir(), "rlstore.yaml")
	const (
		guide = "http-addr: 10.0.0.1:8101\ncerts-dir: /certs\nroot-token-file: /token\n"
		flags = "with: --endpoints https://10.0.0.1:8101 --tls-ca /certs/ca.crt --token-file /token\n"
	)
	for name, tt := range map[string]struct{ endpoint, settings, want string }{
		"the guide's settings": {DefaultEndpoint, guide, flags},
		"a misspelled setting": {DefaultEndpoint, guide + "audit_log: log\n", flags},
		"a path with a space": {
			DefaultEndpoint, "http-addr: n1:8101\nroot-token-file: /my token\n", "--token-file '/my token'\n",
		},
		"all addresses": {
			DefaultEndpoint, "http-addr: :8101\nhttp-advertise: n1:8101\n", "with: --endpoints http://n1:8101\n",
		},
		"an unused package": {
			DefaultEndpoint, testutil.ReadFile(t, "../../../../deploy/package/rlstore.yaml"), "run 'rlstore dev'",
		},
		"another endpoint": {"http://127.0.0.1:1", guide, "start the cluster"},
	} {
		testutil.Must(t, os.WriteFile(packageConfig, []byte(tt.settings), 0o600))
		a := &App{globals: globals{Endpoints: []string{tt.endpoint}}}
		err := a.withAdvice(errors.Join(context.DeadlineExceeded, syscall.ECONNREFUSED))
		testutil.Contains(t, "the error with "+name, ErrorText(err)+"\n", tt.want)
	}
}
