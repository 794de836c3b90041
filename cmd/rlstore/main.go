// Command rlstore runs the nodes of a rate-limit store, and has commands to use and manage it. Each
// command has its own file.
package main

import "os"

func main() {
	cache, _ := os.UserCacheDir() // "" if there is none
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr, lookup: os.LookupEnv, environ: os.Environ(), cache: cache}
	os.Exit(a.run(os.Args[1:]))
}
