package catalogfsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// denials returns an override for each text. Those that begin with "network " are for a network.
func denials(texts ...string) (list []api.Override) {
	for _, text := range texts {
		o := api.Override{Key: text, Action: api.ActionDeny}
		if network, ok := strings.CutPrefix(text, "network "); ok {
			o.Key, o.Network = "", network
		}
		list = append(list, o)
	}
	return list
}

// catalogWith returns a catalog whose policy p has these overrides.
func catalogWith(t testing.TB, list []api.Override) *Machine {
	m := New()
	applyNext(t, m, 0, Command{Init: &Init{ClusterID: "c", SlotMap: api.EvenSlotMap(1), Format: 3}})
	applyNext(t, m, 0, Command{PutPolicy: &PutPolicy{Policy: testPolicy(t, "p", 1)}})
	if res := applyNext(t, m, 0, Command{EditOverrides: &EditOverrides{Policy: "p", Put: list}}); res.Err != nil {
		t.Fatal(res.Err)
	}
	return m
}

func matchOf(v *View, key string) string {
	out := api.Explanation{Override: new(api.Override)}
	v.Policy("p").Explain(key, 0, &out)
	return out.Override.ID().String()
}

func TestAKeyWinsThenTheSmallestNetworkThenAPattern(t *testing.T) {
	m := catalogWith(t, denials("10.1.2.3", "10.1.2.*", "1*", "network 10.0.0.0/8", "network 10.1.0.0/16",
		"network 10.1.2.3/32", "network 2001:db8::/32", "network 2001:db8:0:1::/64", "network 2001:db8::/80"))
	for _, v := range []*View{m.View(), restart(t, m).View()} {
		for key, want := range map[string]string{
			"10.1.2.3":          "10.1.2.3",
			"::ffff:10.1.2.3":   "network 10.1.2.3/32",
			"10.1.2.4":          "network 10.1.0.0/16",
			"10.1.0.0/24":       "network 10.1.0.0/16",
			"10.1.0.0/15":       "network 10.0.0.0/8",
			"10.0.0.0/7":        "1*",
			"10.1.2.x":          "10.1.2.*",
			"10.1.2.4/login":    "10.1.2.*",
			"ip:10.1.2.4":       "",
			"2001:db8:0:1::/64": "network 2001:db8:0:1::/64",
			"2001:db8::/64":     "network 2001:db8::/32",
			"2001:DB8::1%eth0":  "network 2001:db8::/80",
			"2001:db9::/64":     "",
		} {
			testutil.Equal(t, key, matchOf(v, key), want)
		}
	}
}

func TestPagesListKeysAndThenNetworks(t *testing.T) {
	want := []string{"*", "10.0.0.0/8", "z", "network 9.0.0.0/8", "network 10.0.0.0/8", "network 10.0.0.0/9",
		"network ::/0"}
	p := catalogWith(t, denials(want...)).View().Policy("p")
	var got []string
	for page := p.OverrideList("", 1, 0).Overrides; len(page) > 0 && len(got) <= len(want); {
		got = append(got, page[0].ID().String())
		page = p.OverrideList(OverrideCursor(page[0].ID()), 1, 0).Overrides
	}
	testutil.Equal(t, "the list", strings.Join(got, ", "), strings.Join(want, ", "))
}

func TestNetworksExpireAndAreRestored(t *testing.T) {
	list := denials("network 10.0.0.0/8", "network 10.1.0.0/16")
	list[1].TTL = api.Duration(time.Second)
	backup := takeSnapshot(t, catalogWith(t, list))
	m := catalogWith(t, denials("network 10.1.1.0/24"))
	id := applyNext(t, m, 0, Command{BeginRestore: &BeginRestore{}}).Revision
	applyNext(t, m, 0, Command{AddRestoreChunk: &AddRestoreChunk{ID: id, Data: backup}})
	applyNext(t, m, 0, Command{FinishRestore: &FinishRestore{ID: id, Replace: true}})
	testutil.Equal(t, "after the restore", matchOf(m.View(), "10.1.1.1"), "network 10.1.0.0/16")
	applyNext(t, m, uint64(time.Second), Command{Expire: &Expire{}})
	testutil.Equal(t, "after a second", matchOf(m.View(), "10.1.1.1"), "network 10.0.0.0/8")
}

func TestAnEditThatExceedsABoundChangesNothing(t *testing.T) {
	m := catalogWith(t, denials("network 10.0.0.0/8"))
	before := m.View()
	edit := &EditOverrides{Policy: "p", Delete: []api.OverrideID{{Network: "10.0.0.0/8"}}}
	for i := range MaxPrefixes + 1 {
		edit.Put = append(edit.Put, denials(strings.Repeat("x", i)+"*")...)
	}
	if res := applyNext(t, m, 0, Command{EditOverrides: edit}); res.Err == nil || m.View() != before {
		t.Errorf("got %+v, want a problem and the same view", res)
	}
	testutil.Equal(t, "the match", matchOf(before, "10.0.0.1"), "network 10.0.0.0/8")
}

// randomNetwork returns a network of 8 to 32 bits whose address has only bits that are in mask.
func randomNetwork(r *rand.Rand, mask uint32) netip.Prefix {
	n := r.Uint32() & mask
	addr := netip.AddrFrom4([4]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)})
	return netip.PrefixFrom(addr, 8+r.IntN(25)).Masked()
}

// Views share the nodes of their indexes, so the test checks all of them after the last edit.
func TestNetworksMatchAsInALinearSearch(t *testing.T) {
	r := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	const mask = 0x01_81_81_81 // so that many networks overlap
	m, stored, views := catalogWith(t, nil), map[netip.Prefix]bool{}, map[*View][]netip.Prefix{}
	for range 100 {
		edit, seen := &EditOverrides{Policy: "p"}, map[netip.Prefix]bool{}
		for range 1 + r.IntN(20) {
			switch n := randomNetwork(r, mask); {
			case seen[n]:
			case stored[n] && r.IntN(3) > 0:
				edit.Delete, seen[n] = append(edit.Delete, api.OverrideID{Network: n.String()}), true
				delete(stored, n)
			default:
				o := api.Override{Network: n.String(), Action: api.ActionDeny, Reason: fmt.Sprint(len(views))}
				edit.Put, seen[n], stored[n] = append(edit.Put, o), true, true
			}
		}
		applyNext(t, m, 0, Command{EditOverrides: edit})
		views[m.View()] = slices.Collect(maps.Keys(stored))
	}
	for v, networks := range views {
		table := v.Policy("p").overrides
		for range 50 {
			key, best := randomNetwork(r, mask), netip.Prefix{}
			for _, n := range networks {
				if n.Contains(key.Addr()) && n.Bits() <= key.Bits() && n.Bits() > best.Bits() {
					best = n
				}
			}
			if got, want := table.match(key.String()), table.get(api.OverrideID{Network: best.String()}); got != want {
				t.Fatalf("revision %d: %s matches %+v, want %+v", v.Revision, key, got, want)
			}
		}
	}
}

// BenchmarkNetworkLookup looks up 1,000 keys that match, or that aren't addresses.
func BenchmarkNetworkLookup(b *testing.B) {
	for _, size := range []int{10, 100_000} {
		r, seen := rand.New(rand.NewPCG(1, 2)), map[netip.Prefix]bool{}
		var networks, addresses, users []string
		for len(networks) < size {
			if n := randomNetwork(r, 1<<32-1); !seen[n] {
				seen[n], networks = true, append(networks, "network "+n.String())
			}
		}
		list := denials(networks...)
		for i := range 1000 {
			addresses = append(addresses, netip.MustParsePrefix(list[r.IntN(size)].Network).Addr().String())
			users = append(users, fmt.Sprint("user:", i))
		}
		set := catalogWith(b, list).View().Policy("p").Set
		for name, keys := range map[string][]string{"addresses": addresses, "users": users} {
			b.Run(fmt.Sprintf("%s/networks=%d", name, size), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					set.ForKey(keys[i%len(keys)])
				}
			})
		}
	}
}
