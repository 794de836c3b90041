// Command recheck runs the checker on the input that a failed test has saved, and prints all violations. It exits with
// status 1 if there are any.
//
//	go run ./cluster-test/recheck bin/failures/DIRECTORY
package main

import (
	"fmt"
	"os"

	"github.com/rlstore/rlstore/cluster-test/check"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: recheck DIRECTORY")
		os.Exit(2)
	}
	in, err := check.Load(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if found := check.Check(in); len(found) > 0 {
		fmt.Print(found)
		os.Exit(1)
	}
	fmt.Printf("no violations in %d operations\n", len(in.History.Ops))
}
