package server_test

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

func TestEveryNodeWarnsOfAtomicBatchesThatASplitCanBreak(t *testing.T) {
	t.Parallel()
	nodes := servertest.Start(t, 3, config.Config{Shards: 1})
	c := servertest.Client(t, nodes[0])
	_, err := c.PutPolicyYAML(t.Context(), "api", []byte("limits: [{rate: 10, per: 1s}]"))
	testutil.Must(t, err)
	for warnings, tag := range []string{"{team}", ""} {
		takes := []client.Request{{Policy: "api", Key: tag + "a"}, {Policy: "api", Key: tag + "b"}}
		_, err = c.TakeBatch(t.Context(), takes, client.Atomic())
		testutil.Must(t, err)
		for _, node := range nodes {
			admin := servertest.Client(t, node, client.WithOnlyEndpoints())
			testutil.Eventually(t, fmt.Sprint(warnings, " warnings"), func() bool {
				plan, err := admin.Split(t.Context(), api.SplitRequest{To: 2, DryRun: true})
				return err == nil && plan.NewShards == 1 && len(plan.Warnings) == warnings
			})
		}
	}
}

// Each case follows the advice in the warning, if there is one, and then needs the room.
func TestKeysStillFitAfterASplitThatDoesNotWarn(t *testing.T) {
	t.Parallel()
	const keys = 3000
	for name, tc := range map[string]struct {
		prefix, maxKeys string
		split           api.SplitRequest
		raise           string // what the warning recommends
	}{
		"no tag":             {"k", "", api.SplitRequest{To: 3}, ""},
		"a tag":              {"{acme}", "", api.SplitRequest{To: 4}, "bucket-memory"},
		"a tag set apart":    {"{acme}", "", api.SplitRequest{Key: "{acme}0"}, "bucket-memory"},
		"a tag and max_keys": {"{acme}", "4000", api.SplitRequest{To: 2}, "its max_keys"},
	} {
		t.Run(name, func(t *testing.T) {
			c := servertest.Client(t, servertest.Start(t, 1, config.Config{Shards: 1})[0])
			raise := func(what, to string) {
				var err error
				if what == "bucket-memory" {
					var s api.Settings
					testutil.Must(t, s.BucketMemory.UnmarshalText([]byte(to)))
					_, err = c.SetSettings(t.Context(), s)
				} else {
					_, err = c.PutPolicyYAML(t.Context(), "api", []byte("limits: [{rate: 10, per: 24h}]\nmax_keys: "+to))
				}
				testutil.Must(t, err)
			}
			takeNewKeys := func(from, to int) {
				var takes []client.Request
				for i := from; i < to; i++ {
					takes = append(takes, client.Request{Policy: "api", Key: fmt.Sprint(tc.prefix, i)})
				}
				results, err := c.TakeBatch(t.Context(), takes)
				testutil.Must(t, err)
				for i, res := range results {
					testutil.Equal(t, "the source of "+takes[i].Key, res.Source, api.SourceStore)
				}
			}
			advice := func() []string {
				dryRun := tc.split
				dryRun.DryRun = true
				plan, err := c.Split(t.Context(), dryRun)
				testutil.Must(t, err)
				t.Log(plan.Warnings)
				return regexp.MustCompile(`room for only(?:.*tag "{acme}".*raise (.*), such as to (\w+))?`).
					FindStringSubmatch(strings.Join(plan.Warnings, "\n"))
			}

			raise("its max_keys", cmp.Or(tc.maxKeys, "1000000"))
			if tc.maxKeys == "" {
				raise("bucket-memory", "1MiB")
			}
			takeNewKeys(0, keys)
			if tc.raise != "" {
				found := advice()
				if found == nil || found[1] != tc.raise {
					t.Fatalf("no warning recommends to raise %s", tc.raise)
				}
				raise(found[1], found[2])
			}
			if advice() != nil {
				t.Fatal("the keys fit, but there is a warning")
			}
			_, err := c.Split(t.Context(), tc.split)
			testutil.Must(t, err)
			testutil.Eventually(t, "the shard has learned the setting", func() bool {
				res, err := c.TakeBatch(t.Context(), []client.Request{{Policy: "api", Key: tc.prefix + "new"}})
				return err == nil && res[0].Source == api.SourceStore
			})
			takeNewKeys(keys, keys+500)
		})
	}
}
