package cli

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/rlstore/rlstore/internal/util/safetext"
	"github.com/rlstore/rlstore/server/config"
)

// packageConfig is the file that the packaged service reads. Tests change it.
var packageConfig = "/etc/rlstore/rlstore.yaml"

// LocalNodeAdvice returns what to add to the error of a command that has tried the default endpoint, or nil.
func (a *App) LocalNodeAdvice() error {
	if advice := localNodeAdvice(); advice != "" && a.Endpoints[0] == DefaultEndpoint {
		return errors.New(advice)
	}
	return nil
}

// localNodeAdvice names the flags for the node that the package runs on this machine. It returns "" if no such node
// has been set up.
func localNodeAdvice() string {
	cfg, _ := config.Load(config.Sources{File: packageConfig}) // a mistake in another setting doesn't matter here
	if !cfg.IsSet("http-addr") && !cfg.IsSet("bootstrap-expect") && !cfg.IsSet("join") {
		return ""
	}
	flags := "--endpoints " + cfg.WithDefaults().HTTPAdvertise
	if cfg.CertsDir != "" && cfg.HTTPTLSCert == "" {
		flags += " --tls-ca " + safetext.ShellWord(filepath.Join(cfg.CertsDir, "ca.crt"))
	}
	if cfg.RootTokenFile != "" {
		flags += " --token-file " + safetext.ShellWord(cfg.RootTokenFile)
	}
	return fmt.Sprintf("%s has a node for this machine. If 'systemctl status rlstore' shows it running, "+
		"repeat the command as root with: %s", packageConfig, flags)
}
