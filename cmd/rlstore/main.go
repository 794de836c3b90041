// Command rlstore runs the nodes of a rate-limit store, and has commands to use and manage it.
package main

import (
	"os"
	"path/filepath"
)

func main() {
	cache, _ := os.UserCacheDir() // "" if there is none
	a := &app{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, lookupEnv: os.LookupEnv, cacheDir: cache}
	args := os.Args[1:]
	if filepath.Base(os.Args[0]) == "ratelimit" { // manifests for envoyproxy/ratelimit run /bin/ratelimit
		args = append([]string{"ratelimit"}, args...)
	}
	os.Exit(a.run(args))
}
