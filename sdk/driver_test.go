//go:build check

package sdk

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A program is the command of a driver. TESTING.md describes the protocol.
type program struct {
	name string
	args []string
}

// driverPrograms returns the drivers that can run on this machine. The others are skipped in subtests.
func driverPrograms(t *testing.T) (programs []program) {
	dependOnNode(t)
	dependOnPython(t)
	// A subtest reports what is missing, but doesn't run if -run selects a scenario.
	t.Run("needs Node.js", func(t *testing.T) { needNodeModules(t) })
	t.Run("needs Python", func(t *testing.T) { needPython(t, "h11") })
	wantsNode := strings.HasPrefix("node", *onlyDriver)
	if _, err := exec.LookPath("npm"); wantsNode && err == nil && installNodeModules() == nil {
		testutil.Must(t, buildNodePackage())
		programs = append(programs, program{"node", []string{"node", "node/test/driver.mjs"}})
	}
	if python, err := findPython("h11"); err == nil {
		for _, kind := range []string{"sync", "async"} {
			programs = append(programs, program{"python-" + kind, []string{python, "python/tests/driver.py", kind}})
		}
	}
	programs = append(programs, program{"go", []string{os.Args[0], goDriverArg}})
	return slices.DeleteFunc(programs, func(p program) bool { return !strings.HasPrefix(p.name, *onlyDriver) })
}

var onlyDriver = flag.String("driver", "", "run the scenarios only with go, node, python, python-sync or python-async")

// A mark is a deliberate difference between the clients.
type mark struct {
	Only    string // languages, with spaces; empty for all
	Because string
}

func (m mark) includes(t *testing.T, driver string) bool {
	if m.Only == "" {
		return true
	}
	if m.Because == "" {
		t.Fatalf(`the difference of %q needs a reason in "because"`, m.Only)
	}
	languages := strings.Fields(m.Only)
	for _, language := range languages {
		if !slices.Contains([]string{"go", "node", "python", "edge"}, language) {
			t.Fatalf("unknown language %q", language)
		}
	}
	language, _, _ := strings.Cut(driver, "-")
	return slices.Contains(languages, language)
}

type config struct {
	Endpoints     []string `json:"endpoints"`
	Token         string   `json:"token"`
	CAFile        string   `json:"ca_file,omitempty"`
	TimeoutMS     int      `json:"timeout_ms"`
	OnUnavailable string   `json:"on_unavailable,omitempty"`
	IsIndirect    bool     `json:"indirect"` // the client must not go around its endpoints

	warns []string // what the driver must write to standard error
}

// A call keeps its values as they are written, because some are invalid on purpose.
type call map[string]json.RawMessage

type answer struct {
	ID, Remaining        int
	Result, Source, Code string
	Receipt, Message     string
	details
}

// details are the fields that only some answers have.
type details struct {
	Credits   int
	Plan, Key string
	Replaced  string // the plans, actions or kinds, with commas
	Budgets   [2]int // what each has left
}

// A driver is a running program that makes calls with one of the clients.
type driver struct {
	name    string
	policy  string
	relay   *relay // nil if the driver talks to the nodes directly
	input   io.WriteCloser
	lastID  int
	receipt string // of the latest answer that had one
	started []int  // the calls that no step has waited for yet

	answers sync.Map      // by id
	ended   chan struct{} // closed when the process has ended
	err     error         // why it ended; read it after ended is closed
}

func startDriver(t *testing.T, p program, cfg config) *driver {
	cmd := exec.CommandContext(t.Context(), p.args[0], p.args[1:]...)
	cmd.Env = append(os.Environ(), "PYTHONPATH=python/src")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	input, err := cmd.StdinPipe()
	testutil.Must(t, err)
	output, err := cmd.StdoutPipe()
	testutil.Must(t, err)
	testutil.Must(t, cmd.Start())

	d := &driver{name: p.name, input: input, ended: make(chan struct{})}
	go func() {
		defer close(d.ended)
		err := d.readAnswers(output)
		if err != nil {
			_ = cmd.Process.Kill()
		}
		d.err = errors.Join(err, cmd.Wait())
	}()
	t.Cleanup(func() {
		<-d.ended
		if cfg.warns != nil && d.name != "go" { // the Go client is silent by default
			testutil.Contains(t, "the warnings of "+d.name, stderr.String(), cfg.warns...)
			return
		}
		// Outside of outages, warnings are about tasks or connections that were left behind.
		if stderr.Len() > 0 && cfg.OnUnavailable != "open" {
			t.Errorf("%s wrote to standard error:\n%.4000s", d.name, stderr.String())
		}
	})
	testutil.Must(t, json.NewEncoder(input).Encode(cfg))
	return d
}

func (d *driver) readAnswers(output io.Reader) error {
	for lines := json.NewDecoder(output); lines.More(); {
		var a answer
		if err := lines.Decode(&a); err != nil {
			return err
		}
		if _, twice := d.answers.LoadOrStore(a.ID, a); twice {
			return fmt.Errorf("call %d has two answers", a.ID)
		}
	}
	return nil
}

// send starts a call as often as the step says, and returns the ids.
func (d *driver) send(t *testing.T, c call, s step) (ids []int) {
	line := call{"policy": fmt.Appendf(nil, "%q", d.policy), "key": fmt.Appendf(nil, "%q", key)}
	if s.KeyBytes > 0 {
		line["key"] = fmt.Appendf(nil, "%q", strings.Repeat("k", s.KeyBytes))
	}
	if s.WithReceipt {
		line["receipt"] = fmt.Appendf(nil, "%q", d.receipt)
	}
	maps.Copy(line, c)
	var lines strings.Builder
	for range max(s.Times, 1) {
		d.lastID++
		ids = append(ids, d.lastID)
		line["id"] = fmt.Append(nil, d.lastID)
		testutil.Must(t, json.NewEncoder(&lines).Encode(line))
	}
	policies := strings.NewReplacer("$own", d.policy, "$org", d.policy+"-org")
	if _, err := io.WriteString(d.input, policies.Replace(lines.String())); err != nil {
		t.Fatalf("%s doesn't read its input: %v", d.name, err)
	}
	return ids
}

// answered reports whether all these calls have an answer.
func (d *driver) answered(ids []int) bool { return d.countAnswers(ids) == len(ids) }

func (d *driver) countAnswers(ids []int) (n int) {
	for _, id := range ids {
		if _, ok := d.answers.Load(id); ok {
			n++
		}
	}
	return n
}

// await waits for the answers to these calls.
func (d *driver) await(t *testing.T, ids []int) (answers []answer) {
	testutil.Eventually(t, d.name+" answers", func() bool {
		select {
		case <-d.ended:
			t.Fatalf("%s ended too early: %v", d.name, d.err)
		default:
		}
		return d.answered(ids)
	})
	for _, id := range ids {
		a, _ := d.answers.Load(id)
		answers = append(answers, a.(answer))
		d.receipt = cmp.Or(a.(answer).Receipt, d.receipt)
	}
	return answers
}

// wantCleanExit checks that nothing keeps the process alive after the end of its input.
func (d *driver) wantCleanExit(t *testing.T) {
	select {
	case <-d.ended:
		if d.err != nil {
			t.Errorf("%s: %v", d.name, d.err)
		}
	case <-time.After(20 * time.Second): // less than the default timeout, whose timer must not be left behind
		t.Errorf("%s doesn't exit after closing its client", d.name)
	}
}
