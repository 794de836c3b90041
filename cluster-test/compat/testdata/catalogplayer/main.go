// Command catalogplayer is like player, for the scripts of package catalogscript.
package main

import (
	"encoding/gob"
	"errors"
	"io"
	"log"
	"os"

	"github.com/rlstore/rlstore/cluster-test/compat/catalogscript"
)

func main() {
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var script catalogscript.Script
		err := in.Decode(&script)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			log.Fatal(err)
		}
		states, err := catalogscript.Play(script)
		if err == nil {
			err = out.Encode(states)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
