// Command suite runs the steps of make test, make check or make release-check. It shows their progress, and ends with a
// summary of what passed, failed and was skipped, and of where the time went.
//
// Each argument is a list of make targets that run one after another. The lists run concurrently, because many tests
// spend most of their time waiting. The argument "then" waits for all earlier lists to finish. Every step runs, even
// after one has failed.
package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/test/evidence"
)

const progressInterval = 20 * time.Second

func main() {
	start := time.Now()
	var output bytes.Buffer // guarded by the report
	r := newReport(io.MultiWriter(os.Stdout, &output))
	go func() {
		for range time.Tick(progressInterval) {
			r.showProgress(time.Since(start))
		}
	}()
	var lanes sync.WaitGroup
	for _, lane := range os.Args[1:] {
		if lane == "then" {
			lanes.Wait()
			continue
		}
		lanes.Go(func() {
			for target := range strings.FieldsSeq(lane) {
				r.startStep(target)
				began := time.Now()
				cpu, err := runStep(r, target)
				r.addStep(step{target, time.Since(began), cpu}, err)
			}
		})
	}
	lanes.Wait()
	if r.summarize(time.Since(start)) {
		return
	}
	r.mu.Lock()
	dir := evidence.New("suite")
	if err := dir.Save("output.txt", output.Bytes()); err != nil {
		log.Fatal(err)
	}
	fmt.Println("this output is also in", dir)
	os.Exit(1)
}

// runStep makes a target, whose tests then print their events as JSON. It returns the CPU time of all its processes.
func runStep(r *report, target string) (cpu time.Duration, _ error) {
	cmd := exec.Command(cmp.Or(os.Getenv("MAKE"), "make"), "-s", target, "TEST_OUTPUT=-json")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("starting make: %w", err)
	}
	err = cmp.Or(r.read(out), cmd.Wait())
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), err
}
