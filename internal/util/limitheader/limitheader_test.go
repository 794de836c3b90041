package limitheader

import (
	"math"
	"net/http"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestAWindowOfCenturiesKeepsTheRate(t *testing.T) {
	h := http.Header{}
	Limits{{Name: "slow", Burst: 300_000, Rate: 1, Per: 24 * time.Hour, Window: math.MaxInt64}}.AddTo(h)
	testutil.Equal(t, "the policy", map[string][]string(h)["RateLimit-Policy"][0], `"slow";q=300000;w=25920000000`)
}
