package process_test

import (
	"net"
	"os/exec"
	"sync"
	"testing"

	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAnAddressIsFreeWhileProgramsStart(t *testing.T) {
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 4 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 500 {
		l, err := net.Listen("tcp", process.FreeAddr())
		testutil.Must(t, err)
		l.Close()
	}
}
