//go:build check

package compat

import (
	"crypto/sha256"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/compat/script"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// playerOf returns the path of a program that plays the scripts of a package with the state machines of a release. Both
// import internal packages, so an overlay puts their files into the release's module.
func (v *version) playerOf(t *testing.T, scripts, program string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	const dir = "cluster-test/compat"
	files, err := filepath.Glob(scripts + "/*.go")
	testutil.Must(t, err)
	// Players never print steps or facts, and this file imports a package whose path differs between releases.
	files = slices.DeleteFunc(files, func(file string) bool { return file == "script/step_text.go" })

	replace, sum := map[string]string{}, sha256.New()
	for _, file := range append(files, program+"/main.go") {
		replace[filepath.Join(v.src, dir, file)] = filepath.Join(current.src, dir, file)
		sum.Write([]byte(testutil.ReadFile(t, file)))
	}
	path := filepath.Join(v.bin, fmt.Sprintf("player-%.10x", sum.Sum(nil)))
	createOnce(t, path, func(file string) {
		overlay, err := json.Marshal(map[string]any{"Replace": replace})
		testutil.Must(t, err)
		testutil.Must(t, os.WriteFile(file+".json", overlay, 0o600))
		mustRun(t, v.src, "go", "build", "-buildvcs=false", "-overlay", file+".json", "-o", file, "./"+dir+"/"+program)
	})
	return path
}

// startPlayer starts the player of a release, and returns a function that is like [script.PlayAll].
func (v *version) startPlayer(t *testing.T) func([]script.Step) [][]script.Fact {
	return connectTo[[]script.Step, [][]script.Fact](t, v.playerOf(t, "script", "testdata/player"))
}

// connectTo starts a player, and returns a function that sends it a script and returns its response.
func connectTo[Script, Response any](t *testing.T, path string) func(Script) Response {
	cmd := exec.Command(path)
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	testutil.Must(t, err)
	stdout, err := cmd.StdoutPipe()
	testutil.Must(t, err)
	testutil.Must(t, cmd.Start())
	t.Cleanup(func() {
		stdin.Close()
		cmd.Wait()
	})

	scripts, answers := gob.NewEncoder(stdin), gob.NewDecoder(stdout)
	return func(s Script) (response Response) {
		testutil.Must(t, scripts.Encode(s))
		testutil.Must(t, answers.Decode(&response))
		return response
	}
}
