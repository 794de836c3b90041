//go:build check

package sdk

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/keyhash"
)

const hashKeysScript = "../deploy/hash-keys/hash_keys.py"

// Each customer has the same history in two policies, of which only one moves. The other shows what the customer had
// left, and what the bill must be.
func TestMovingToHashedKeysChangesNoAllowanceAndNoBill(t *testing.T) {
	t.Parallel()
	python := needPython(t)
	testutil.DependOn(t, hashKeysScript)
	script, err := filepath.Abs(hashKeysScript)
	testutil.Must(t, err)
	c := startCluster(t, 1, false)
	send := func(method, path, body string) {
		t.Helper()
		c.must(t, method, path, json.RawMessage(body), nil)
	}
	const limits = `"limits":[{"name":"day","rate":40,"per":"720h"},
		{"name":"month","algorithm":"fixed_window","rate":5,"per":"month","keep":3,"credits":true}],
		"plans":{"pro":[{"name":"month","rate":10}],"metered":[{"name":"month","rate":5,"overage":true}],
		"big":[{"name":"month","rate":12,"overage":true}]}`
	withCheck := func(source string) string { return `{` + limits + `,"check":{"key":["` + source + `:X-Key"]}}` }
	// take sends n requests as a proxy would, and returns how many were allowed.
	take := func(policy, key string, n int) (allowed int) {
		for range n {
			req, err := http.NewRequest("GET", c.nodes[0].URL()+"/v1/check/"+policy, nil)
			testutil.Must(t, err)
			req.Header.Set("X-Rlstore-Token", rootToken)
			req.Header.Set("X-Key", key)
			resp, err := http.DefaultClient.Do(req)
			testutil.Must(t, err)
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				allowed++
			}
		}
		return allowed
	}

	const contract = `set "limits":[{"name":"month","rate":14}]`
	otherDay := (time.Now().UTC().Day()+13)%28 + 1
	histories := map[string][]string{
		"sk_plain":              {"take 3"},
		"ab12.cd34":             {"take 2"},
		"{acme}k1":              {`set "plan":"pro"`, "take 4"},
		"Bearer sk_x":           {"take 1"},
		"sk_credits":            {"credit 6", "take 7"},
		"sk_idle":               {"credit 2", `set "plan":"pro"`},
		"sk_overage":            {`set "plan":"metered"`, "take 8"},
		"sk_upgraded":           {`set "plan":"metered"`, "take 8", `set "plan":"big"`},
		"sk_reset":              {"take 5", "reset", "take 2"},
		"sk_just_reset":         {"take 5", "reset"},
		"sk_new_day":            {"take 4", fmt.Sprintf(`set "plan":"pro","starts_on":%d`, otherDay), "take 1"},
		"sk_trial":              {`set "plan":"metered"`, `set "plan":"pro","ttl":"24h"`, "take 6"},
		"sk_leaving":            {`set "plan":"pro","until":"renewal","then":{"plan":"metered"}`, contract, "take 1"},
		"sk_banned":             {`set "plan":"pro"`, "take 1", `set "action":"ban"`},
		"sk_denied":             {"take 1", `set "action":"deny","ttl":"24h"`},
		"sk_in_git":             {`set "plan":"pro","from_file":true`},
		"sk_exempt":             {"take 2", `set "action":"allow"`},
		strings.Repeat("a", 32): {"credit 3", "take 6"},
		strings.Repeat("b", 32): {`set "action":"ban"`},
	}
	for _, policy := range []string{"moved", "twin"} {
		send("PUT", "/v1/policies/"+policy, withCheck("header"))
		for key, history := range histories {
			target := fmt.Sprintf(`"policy":%q,"key":%q`, policy, key)
			for _, event := range history {
				switch verb, arg, _ := strings.Cut(event, " "); verb {
				case "take":
					take(policy, key, int(arg[0]-'0'))
				case "set":
					send("PUT", "/v1/policies/"+policy+"/overrides", fmt.Sprintf(`{"key":%q,%s}`, key, arg))
				case "credit":
					send("POST", "/v1/credits", `{`+target+`,"id":"pay","reason":"invoice 7","amount":`+arg+`}`)
				case "reset":
					send("POST", "/v1/reset", `{`+target+`}`)
				}
			}
		}
	}

	dir, env := t.TempDir(), []string{"RLSTORE_ENDPOINTS=" + c.nodes[0].URL(), "RLSTORE_TOKEN=" + rootToken}
	mustStop := func(why string, args ...string) {
		t.Helper()
		if out, err := command(dir, env, append([]string{python, script}, args...)...); err == nil ||
			!strings.Contains(out, why) {
			t.Fatalf("%v should stop because of %q: %s", args, why, out)
		}
	}
	takeFromAll := func() {
		for key := range histories {
			if take("moved", key, 1) > 0 {
				take("twin", key, 1)
			}
		}
	}
	runTwice := func(step string) {
		for range 2 {
			t.Log(mustRun(t, dir, env, python, script, step, "moved", "--keys", ".*"))
			takeFromAll()
		}
	}
	mustStop("32 hex digits", "copy", "moved")
	send("PUT", "/v1/policies/moved/overrides", `{"key":"sk_free_*","plan":"pro"}`)
	mustStop("match no hash", "copy", "moved", "--keys", ".*")
	send("DELETE", "/v1/policies/moved/overrides?key=sk_free_*", `{}`)
	runTwice("copy")
	send("DELETE", "/v1/policies/moved/overrides?key=*&action=ban", `{}`)
	takeFromAll()
	mustStop("out of date", "copy", "moved")
	runTwice("undo")
	mustStop("too late", "finish", "moved")
	testutil.Must(t, os.Remove(filepath.Join(dir, "hash-keys-moved.json")))
	runTwice("copy")
	mustStop("still has header:", "finish", "moved")
	send("PUT", "/v1/policies/moved", withCheck("secret")) // without force
	takeFromAll()
	mustStop("first revert it", "undo", "moved")
	runTwice("finish")
	mustStop("too late", "undo", "moved")
	runTwice("copy")

	bill := func(policy string, keys ...string) (sum api.Usage) {
		for _, key := range keys {
			var list api.UsageList
			c.must(t, "GET", "/v1/usage?window=all&limit_name=month&policy="+policy+"&key="+url.QueryEscape(key), nil, &list)
			for _, u := range list.Usage {
				sum.Used += u.Used
				sum.Included += u.Included
				sum.FromCredits += u.FromCredits
				sum.Overage += u.Overage
			}
		}
		return sum
	}
	layers := func(policy, key string) (list []string) {
		var x api.Explanation
		c.must(t, "POST", "/v1/explain?include=kinds", map[string]string{"policy": policy, "key": key}, &x)
		for o := x.Override; o != nil; o = o.Then {
			if o.Kind != api.KindBoost { // the script adds some
				expires := o.ExpiresInMS > 0
				list = append(list, fmt.Sprint(o.Kind, o.Plan, o.StartsOn, o.Action, o.Limits, expires, o.FromFile))
			}
		}
		return list
	}
	for key := range histories {
		hash := keyhash.Of(key)
		if got, want := take("moved", key, 45), take("twin", key, 45); got != want {
			t.Errorf("%s was allowed %d takes, but had %d left", key, got, want)
		}
		if got, want := bill("moved", key, hash), bill("twin", key); got != want {
			t.Errorf("the bill of %s is %+v, want %+v", key, got, want)
		}
		if got, want := fmt.Sprint(layers("moved", hash)), fmt.Sprint(layers("twin", key)); got != want {
			t.Errorf("the layers of %s are %s, want %s", key, got, want)
		}
		if left := layers("moved", key); left != nil {
			t.Errorf("the raw key %s still has %s", key, left)
		}
	}
	var credits api.CreditList
	c.must(t, "GET", "/v1/credits?policy=moved", nil, &credits)
	for _, g := range credits.Grants {
		if g.Reason != "invoice 7" || g.Remaining != 0 {
			t.Errorf("a grant has lost its reason, or is still unspent: %+v", g)
		}
	}
}

func TestAHeldPermitDoesNotStopTheMoveToHashedKeys(t *testing.T) {
	t.Parallel()
	python := needPython(t)
	testutil.DependOn(t, hashKeysScript)
	script, err := filepath.Abs(hashKeysScript)
	testutil.Must(t, err)
	c := startCluster(t, 1, false)
	const limits = `{"limits":[{"name":"open","algorithm":"concurrency","max":2},{"name":"year","rate":9,"per":"8760h"}]}`
	c.must(t, "PUT", "/v1/policies/p", json.RawMessage(limits), nil)
	c.must(t, "POST", "/v1/permits", map[string]string{"policy": "p", "key": "sk_1"}, nil)
	dir, env := t.TempDir(), []string{"RLSTORE_ENDPOINTS=" + c.nodes[0].URL(), "RLSTORE_TOKEN=" + rootToken}
	mustRun(t, dir, env, python, script, "copy", "p")
	mustRun(t, dir, env, python, script, "finish", "p")
	var list api.UsageList
	c.must(t, "GET", "/v1/usage?policy=p&key="+keyhash.Of("sk_1"), nil, &list)
	testutil.Equal(t, "the rows of the hash", len(list.Usage), 1)
	testutil.Equal(t, "its usage", list.Usage[0].Used, 1)
}
