package dashboard_test

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func planName(i int) string { return fmt.Sprintf("plan/p%05d", i) }

func putPlans(tb testing.TB, c *client.Client, n int) {
	var puts errgroup.Group
	puts.SetLimit(32)
	for i := range n {
		puts.Go(func() error {
			_, err := c.PutPolicyYAML(tb.Context(), planName(i), []byte("limits: [{rate: 100, per: 1h}]"))
			return err
		})
	}
	testutil.Must(tb, puts.Wait())
}

func TestManyPoliciesAreRankedSearchedAndPaged(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	putPlans(t, f.Client, 210)
	for range 9 {
		_, err := f.Take(t.Context(), planName(207), "user:7", 1)
		testutil.Must(t, err)
	}
	cookie := f.login(rootToken)
	policyLink := regexp.MustCompile(`<td class="lead"><a href="/ui/policies/(.*?)"`)
	load := func(page string) (names []string, body string) {
		_, body = f.send("GET "+page, "", "Cookie", cookie)
		for _, link := range policyLink.FindAllStringSubmatch(body, -1) {
			names = append(names, link[1])
		}
		return names, body
	}

	testutil.Eventually(t, "the overview to start with the busiest policies", func() bool {
		names, _ := load("/ui/")
		return slices.Equal(names[:4], []string{planName(207), "bank/api", "shop/api", planName(0)})
	})
	names, body := load("/ui/")
	testutil.Equal(t, "the policies in the overview", len(names), 20)
	testutil.Contains(t, "the overview", body, "Show all 212")

	var found []string
	nextLink := regexp.MustCompile(`rel="next" href="(.*?)"`)
	for next := []string{"", "/ui/policies?contains=Plan"}; next != nil; next = nextLink.FindStringSubmatch(body) {
		names, body = load(next[1])
		testutil.Between(t, "the policies on a page", len(names), 1, 100)
		found = append(found, names...)
	}
	testutil.Equal(t, "the policies found", len(found), 210)
	for i, name := range found {
		testutil.Equal(t, "a policy found", name, planName(i))
	}

	_, body = load("/ui/key?key=user:7&policy=" + planName(207))
	testutil.Contains(t, "the key's page", body, "91 of 100 left", "leaves out 11.")
	_, body = load("/ui/key?key=user:7&policy=typo")
	testutil.Contains(t, "the key's page", body, "There is no policy", "leaves out 12.")
}

func TestAPolicyWithLargeCostsDoesNotHideTheKeysOfOthers(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	_, err := f.PutPolicyYAML(t.Context(), "llm", []byte("limits: [{rate: 9000000, per: 1h, unit: microdollars}]"))
	testutil.Must(t, err)
	takes := make([]client.Request, 3000)
	for i := range takes {
		takes[i] = client.Request{Policy: "llm", Key: fmt.Sprint("team:", i), Cost: 1e6}
	}
	for batch := range slices.Chunk(takes, 100) { // large batches are only sampled
		_, err = f.TakeBatch(t.Context(), batch)
		testutil.Must(t, err)
	}
	_, body := f.send("GET /ui/policies/shop/api", "", "Cookie", f.login(rootToken))
	testutil.Contains(t, "the page", body, ">user:42</a>")
}

// BenchmarkOverview loads the first page of a node with 10,000 policies, some of which have traffic.
func BenchmarkOverview(b *testing.B) {
	node := servertest.Start(b, 1, config.Config{})[0]
	c := servertest.Client(b, node)
	putPlans(b, c, 10_000)
	for _, active := range []int{100, 10_000} {
		takes := make([]client.Request, active)
		for i := range takes {
			takes[i] = client.Request{Policy: planName(i), Key: "user:42"}
		}
		_, err := c.TakeBatch(b.Context(), takes)
		testutil.Must(b, err)
		b.Run(fmt.Sprint("active=", active), func(b *testing.B) {
			var size int64
			for b.Loop() {
				resp, err := http.Get(node.HTTPURL() + "/ui/")
				testutil.Must(b, err)
				size, err = io.Copy(io.Discard, resp.Body)
				testutil.Must(b, err)
				resp.Body.Close()
				testutil.Equal(b, "the status", resp.StatusCode, http.StatusOK)
			}
			b.ReportMetric(float64(size), "B/page")
		})
	}
}
