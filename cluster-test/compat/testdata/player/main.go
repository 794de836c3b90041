// Command player plays scripts with the state machine of the source tree that it is built in. It reads each script from
// its standard input, and writes the facts to its standard output, both with encoding/gob.
package main

import (
	"encoding/gob"
	"errors"
	"io"
	"log"
	"os"
	"runtime/debug"

	"github.com/rlstore/rlstore/cluster-test/compat/script"
)

func main() {
	debug.SetGCPercent(800) // the heap is small, and nearly all of it is garbage
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var steps []script.Step
		err := in.Decode(&steps)
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil {
			err = out.Encode(script.PlayAll(steps))
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
