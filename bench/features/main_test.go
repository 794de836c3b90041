//go:build check && linux

package main

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestEveryJobWithoutAnSDKSucceeds(t *testing.T) {
	bin, err := process.Build("cmd/rlstore")
	testutil.Must(t, err)
	w, err := newWorld(t.Context(), options{bin: bin}, 1000)
	t.Cleanup(w.close)
	testutil.Must(t, err)
	for _, j := range append(callJobs(), operatorJobs()...) {
		if j.via == nodeJS || strings.HasPrefix(j.via, "Python") {
			continue
		}
		if _, err := j.run(t.Context(), w); err != nil {
			t.Errorf("%s through %s: %v", j.feature, j.via, err)
		}
	}
}
