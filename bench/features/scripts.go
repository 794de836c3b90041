package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/rlstore/rlstore/cluster-test/process"
)

const (
	nodeJS        = "Node.js"
	pythonThreads = "Python threads"
	pythonAsyncio = "Python asyncio"
)

// A script uses an SDK. For each line with a [call], it makes callsPerRun of them, and writes the number of denials to
// file descriptor 3.
type script struct {
	calls   io.Writer
	denials *bufio.Reader
}

func (w *world) runScript(via string, c call) (err error) {
	if w.scripts[via] == nil {
		if w.scripts[via], err = w.startScript(via); err != nil {
			return err
		}
	}
	s := w.scripts[via]
	var denials int
	if err = json.NewEncoder(s.calls).Encode(c); err == nil {
		_, err = fmt.Fscanln(s.denials, &denials)
	}
	if err != nil {
		return fmt.Errorf("the script has ended: %w\n%s", err, process.Log(filepath.Join(w.dir, "helpers.log")).Tail(0, 20))
	}
	if denials != 0 && denials != callsPerRun {
		return fmt.Errorf("%d of %d takes were denied", denials, callsPerRun)
	}
	return c.expect(denials == 0)
}

func (w *world) startScript(via string) (*script, error) {
	command := map[string][]string{
		nodeJS:        {"node", "sdk/node/bench/features.mjs"},
		pythonThreads: {w.python, "sdk/python/bench/features.py", "threads"},
		pythonAsyncio: {w.python, "sdk/python/bench/features.py", "asyncio"},
	}[via]
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Args = append(cmd.Args, strconv.Itoa(callers), strconv.Itoa(callsPerRun), strconv.Itoa(w.size))
	cmd.Env = append(os.Environ(), "PYTHONPATH=sdk/python/src")
	calls, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	denials, theirEnd, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirEnd.Close()
	cmd.ExtraFiles = []*os.File{theirEnd}
	_, err = w.start(cmd)
	return &script{calls, bufio.NewReader(denials)}, err
}
