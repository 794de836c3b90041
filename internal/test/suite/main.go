// Command suite runs the steps of make test or make check. It shows their progress, and ends with a summary of what
// passed, failed and was skipped.
//
// Each argument is a list of make targets that run one after another. The lists run concurrently, because many tests
// spend most of their time waiting. The argument "then" waits for all earlier lists to finish. Every step runs, even
// after one has failed.
package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const progressInterval = 20 * time.Second

func main() {
	start := time.Now()
	r := newReport(os.Stdout)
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
				r.addStep(target, runStep(r, target))
			}
		})
	}
	lanes.Wait()
	if !r.summarize(time.Since(start)) {
		os.Exit(1)
	}
}

// runStep makes a target, whose tests then print their events as JSON.
func runStep(r *report, target string) error {
	cmd := exec.Command(cmp.Or(os.Getenv("MAKE"), "make"), "-s", target, "TEST_OUTPUT=-json")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting make: %w", err)
	}
	return cmp.Or(r.read(out), cmd.Wait())
}
