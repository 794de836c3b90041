package backupcmd

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestOnlyALongRestorePrintsItsProgress(t *testing.T) {
	for takes, want := range map[time.Duration]string{time.Second: "", 7 * time.Second: "3s: loading\n6s: loading\n"} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			stop := showProgress(t.Context(), &out, func(context.Context) string { return "loading" })
			time.Sleep(takes)
			stop()
			testutil.Equal(t, "the output", out.String(), want)
		})
	}
}
