//go:build check

package sdk

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/doctest"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// Each rule has a policy of its name, which allows three takes. These are the answers to five.
const exact, failing = "+++--", "!!!!!"

var inOutage = map[string]string{"closed": failing, "open": "+++++", "local": exact}

// followedRules translates the cells of the table in docs/outages.md. Takes of the other rules fail.
var followedRules = map[string][]string{
	"follows the policy":               {"closed", "open", "local"},
	"follows `open`, but not `local`":  {"closed", "open"},
	"fails, except with `--fail-open`": {"closed", "open"},
	"fails":                            {"closed"},
}

// What a caller has done before the outage.
const used, unused, unborn = "has used the policy", "has used another policy", "starts in the outage"

// A cell is one caller's use of one policy.
type cell struct {
	way
	take      taker
	age, rule string
}

func (c cell) String() string { return fmt.Sprintf("%s, which %s, with %s", c.name, c.age, c.rule) }

// A bill has the bounds of a key's usage after the outage.
type bill struct{ least, most int64 }

type usedKey struct{ cell, key string }

type outage struct {
	*testing.T
	*cluster
	down  process.Cluster
	token string
	cells []cell
	keys  atomic.Int64
	bills sync.Map // the bill of each usedKey

	redisAddr string     // of the last node
	listing   sync.Mutex // nodes reject many listings at once
}

func TestEveryFrontEndFollowsTheTableOfOutages(t *testing.T) {
	programs := driverPrograms(t)
	for _, down := range []int{2, 3} {
		for _, fault := range []string{"killed", "frozen"} {
			t.Run(fmt.Sprint(down, " nodes ", fault), func(t *testing.T) {
				o := prepareOutage(t, down)
				ways := o.ways(programs)
				o.addCallers(ways, used)
				o.addCallers(ways, unused)
				o.forEach(func(c cell) {
					if c.age == unused {
						c.rule = "other"
					}
					o.await(c, exact, bill{3, 3})
				})

				for _, n := range o.down {
					testutil.Must(t, n.Proc.Freeze())
				}
				if fault == "killed" {
					time.AfterFunc(200*time.Millisecond, o.down.Kill) // by then, the takes are waiting
				}
				o.forEach(o.checkWaitingTake)
				o.addCallers(ways, unborn)
				o.forEach(func(c cell) {
					var first bill
					if fault == "frozen" && !o.isTotal() && c.row == packagesRow {
						// They try each unresponsive node once, and leave it long before their timeout. It may
						// count that take when it wakes up.
						first.most = int64(down)
					}
					o.await(c, o.want(c), first)
				})
				o.forEach(o.checkKnownOutage)

				o.heal(t)
				o.forEach(func(c cell) { o.await(c, exact, bill{3, 3}) })
				o.checkBills()
			})
		}
	}
}

func prepareOutage(t *testing.T, down int) *outage {
	o := &outage{T: t, cluster: startCluster(t, 3, false), redisAddr: process.FreeAddr()}
	last := o.nodes[2]
	last.Proc.Kill()
	last.Args = append(last.Args, "--redis-addr="+o.redisAddr)
	o.heal(t)
	o.down = o.nodes[:down]
	for name, rule := range map[string]string{"closed": "closed", "open": "open", "local": "local", "other": "closed"} {
		o.must(t, "PUT", "/v1/policies/"+name, api.Policy{
			Name: name, OnUnavailable: rule, Check: &api.Check{Key: []string{"header:User"}},
			Limits: []api.Limit{{Algorithm: api.AlgorithmFixedWindow, Rate: 3, Per: api.Month, Keep: 1}},
		}, nil)
	}
	o.must(t, "PUT", "/v1/policies/site", api.Policy{
		Name: "site", OnUnavailable: "open", Check: &api.Check{Key: []string{"header:User"}},
		Limits: []api.Limit{{Algorithm: api.AlgorithmFixedWindow, Rate: 1000, Per: api.Month}},
	}, nil)
	var created struct{ Token string }
	o.must(t, "POST", "/v1/tokens", api.NewToken{Name: "callers", Role: api.RoleTake}, &created)
	o.token = created.Token
	o.awaitTokenStatus(t, o.token, http.StatusOK)
	return o
}

func (o *outage) isTotal() bool { return len(o.down) == len(o.nodes) }

func (o *outage) addCallers(ways []way, age string) {
	for _, w := range ways {
		take := w.start()
		for rule := range inOutage {
			o.cells = append(o.cells, cell{w, take, age, rule})
		}
	}
}

func (o *outage) forEach(check func(cell)) {
	var all sync.WaitGroup
	for _, c := range o.cells {
		all.Go(func() { check(c) })
	}
	all.Wait()
	if o.Failed() {
		o.FailNow()
	}
}

// want returns what the page promises for five takes in the outage.
func (o *outage) want(c cell) string {
	column := 1
	switch {
	case c.row == envoyRow && c.age == unborn:
		return "?????" // its ports stay closed
	case o.isTotal() && c.age == used:
		column = 2
	case o.isTotal():
		column = 3
	}
	rows := doctest.TableRows(o.T, "../docs/outages.md", "Caller")
	row := rows[slices.IndexFunc(rows, func(r doctest.Row) bool { return r[0] == c.row })]
	if slices.Contains(followedRules[row[column]], c.rule) {
		return inOutage[c.rule]
	}
	return failing
}

// newKey returns a key in the caller's slot. In another shard, the caller would have to notice the outage again.
func (o *outage) newKey(c cell) string {
	for {
		if key := fmt.Sprint("key", o.keys.Add(1)); api.Slot(key) == api.Slot(c.name+c.age) {
			return key
		}
	}
}

func (o *outage) checkWaitingTake(c cell) {
	key := o.newKey(c)
	testutil.Equal(o, fmt.Sprint(c, ": the first take"), c.take(c.rule, key), o.want(c)[:1])
	o.bills.Store(usedKey{c.String(), key}, bill{0, 1})
}

// checkKnownOutage gives a caller that has noticed the outage no second try.
func (o *outage) checkKnownOutage(c cell) {
	key, got := o.newKey(c), ""
	for range exact {
		got += c.take(c.rule, key)
	}
	testutil.Equal(o, fmt.Sprint(c, ": later takes"), got, o.want(c))
	o.bills.Store(usedKey{c.String(), key}, bill{0, 0})
}

// await takes from new keys, until one gets the wanted answers without waiting for a timeout, and has this bill.
func (o *outage) await(c cell, want string, b bill) {
	var got string
	isRight := func() bool {
		key, start := o.newKey(c), time.Now()
		for got = ""; len(got) < len(want) && strings.HasPrefix(want, got); {
			got += c.take(c.rule, key)
		}
		if want == failing && strings.Contains(got, "+") {
			o.Errorf("%v: a take has passed", c)
		}
		undenied := int64(len(got) - strings.Count(got, "-"))
		if time.Since(start) > callersTimeout/2 {
			got += ", slowly"
		}
		if got != want || b.least > 0 && o.usage(c.rule)[key] != b.least { // a local bucket answers as the cluster does
			o.bills.Store(usedKey{c.String(), key}, bill{0, undenied})
			return false
		}
		o.bills.Store(usedKey{c.String(), key}, b)
		return true
	}
	if !poll.Within(o.Context(), time.Minute, 500*time.Millisecond, isRight) {
		o.Errorf("%v: got %s, want %s and a bill of %d", c, got, want, b.least)
	}
}

func (o *outage) usage(policy string) map[string]int64 {
	o.listing.Lock()
	defer o.listing.Unlock()
	var list api.UsageList
	o.must(o.T, "GET", "/v1/usage?window=all&policy="+policy, nil, &list)
	byKey := map[string]int64{}
	for _, row := range list.Usage {
		byKey[row.Key] += row.Used
	}
	return byKey
}

func (o *outage) checkBills() {
	usage := o.usage("other")
	for rule := range inOutage {
		maps.Copy(usage, o.usage(rule))
	}
	for used, bounds := range o.bills.Range {
		k, want := used.(usedKey), bounds.(bill)
		testutil.Between(o, k.cell+": the bill of "+k.key, usage[k.key], want.least, want.most)
	}
}
