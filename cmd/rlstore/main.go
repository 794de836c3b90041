// Command rlstore runs the nodes of a rate-limit store, and has commands to use and manage it. Each
// command has its own file.
package main

import (
	"os"
	"path/filepath"
)

func main() {
	cache, _ := os.UserCacheDir() // "" if there is none
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr, lookup: os.LookupEnv, environ: os.Environ(), cache: cache}
	args := os.Args[1:]
	if filepath.Base(os.Args[0]) == "ratelimit" { // manifests for envoyproxy/ratelimit run /bin/ratelimit
		args = append([]string{"ratelimit"}, args...)
	}
	os.Exit(a.run(args))
}
