package dashboard_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/config"
	"github.com/rlstore/rlstore/server/servertest"
)

// takeOverHTTP sends a take that the node decides itself, unlike one of the Go client.
func (f *fixture) takeOverHTTP(node int, policy, key string) (d api.Decision) {
	f.t.Helper()
	via := fixture{t: f.t, nodes: f.nodes[node%len(f.nodes):]}
	_, body := via.send("POST /v1/take", fmt.Sprintf(`{"policy": %q, "key": %q}`, policy, key),
		"Content-Type", api.MediaJSON, "Authorization", "Bearer "+rootToken)
	if json.Unmarshal([]byte(body), &d) != nil || d.Source == "" {
		f.t.Fatalf("a take in %s returned %s", policy, body)
	}
	return d
}

// awaitAgreement waits until a policy's top keys have the same denials as the record, and returns those keys.
func (f *fixture) awaitAgreement(policy string) (keys map[string]api.TopKey) {
	f.t.Helper()
	get := func(path string, answer any) {
		_, body := f.send("GET "+path+"?policy="+policy, "", "Authorization", "Bearer "+rootToken)
		testutil.Must(f.t, json.Unmarshal([]byte(body), answer))
	}
	testutil.EventuallyOK(f.t, "the top keys of "+policy+" agree with the denial record", func() error {
		var top api.Top
		var record api.DenialList
		get("/v1/top", &top)
		get("/v1/denials", &record)
		ranked, recorded := map[string]uint64{}, map[string]uint64{}
		keys = map[string]api.TopKey{}
		for _, k := range top.Keys {
			ranked[k.Key] = k.Denied
			keys[k.Key] = k
		}
		for _, d := range record.Denials {
			recorded[d.Key] += d.Count
		}
		if !maps.Equal(ranked, recorded) {
			return fmt.Errorf("the top keys have %v, and the record has %v", ranked, recorded)
		}
		return nil
	})
	return keys
}

func TestTopKeysAgreeWithTheDenialRecordInEveryMode(t *testing.T) {
	f := newFixture(t, 3, config.Config{})
	for name, settings := range map[string]string{
		"strict": "mode: strict", "leased": "mode: leased", "soft": "mode: soft", "auto": "mode: auto",
		"cached": "remember_denials: 10s", "blocking": "block_for: 1h", "shadow": "enforcement: shadow",
		"leased-shadow": "mode: leased, enforcement: shadow", "soft-shadow": "mode: soft, enforcement: shadow",
	} {
		f.put(name, "{limits: [{rate: 100, per: 24h}], "+settings+"}")
		f.override(name, api.Override{Key: "banned", Action: api.ActionBan})
		var want api.TopKey
		isFromMemory := false
		send := func() {
			d := f.takeOverHTTP(int(want.Taken+want.Denied)/50, name, "crawler")
			if d.Allowed && !d.Shadowed {
				want.Taken++
			} else {
				want.Denied++
			}
			if d.Shadowed {
				want.Shadowed++
			}
			isFromMemory = isFromMemory || d.Source == api.SourceLease || d.Source == api.SourceSoft
		}
		for range 200 {
			send()
		}
		for (name == "leased" || name == "soft") && !isFromMemory { // a slow machine needs longer to make the key hot
			if want.Denied > 5000 {
				t.Fatalf("%s: no take came from memory", name)
			}
			send()
		}
		for i := range 40 {
			f.takeOverHTTP(i, name, "banned")
			f.take(name, "go-client", 5)
		}
		keys := f.awaitAgreement(name)
		testutil.Between(t, name+": the banned key's denials", keys["banned"].Denied, 1, 40)
		testutil.Equal(t, name+": the denials", keys["crawler"].Denied, want.Denied)
		testutil.Equal(t, name+": the shadow denials", keys["crawler"].Shadowed, want.Shadowed)
		testutil.Equal(t, name+": the tokens", keys["crawler"].Taken, want.Taken)

		page := textOf(f.page("/ui/policies/" + name))
		wantInOrder(t, page, "Most denied keys", fmt.Sprint("crawler ", name, " ", want.Taken), "Heaviest keys")
	}
}

func TestTopKeysAgreeWithTheDenialRecordInAnOutage(t *testing.T) {
	t.Parallel()
	f, stopMajority := startStoppable(t)
	await := func(path, text string) {
		testutil.Eventually(t, path+" says "+text, func() bool {
			_, page := f.send("GET "+path, "")
			return strings.Contains(page, text)
		})
	}
	await("/ui/", "is healthy")
	f.Client = servertest.Client(t, f.nodes[0])
	f.put("local", "{limits: [{rate: 10, per: 24h}], on_unavailable: local}")
	f.put("open", "{limits: [{rate: 10, per: 24h}], on_unavailable: open}")
	f.override("open", api.Override{Key: "k", Action: api.ActionBan})
	await("/ui/policies/open", "These bans apply now")
	stopMajority()
	await("/ui/", "n2 and n3 did not respond") // until then, they may decide takes and leave with their counts
	await("/ui/", "no shard can process takes")
	for _, name := range []string{"local", "open"} {
		var denied uint64
		for range 50 {
			if !f.takeOverHTTP(0, name, "k").Allowed {
				denied++
			}
		}
		testutil.Between(t, name+": the denials", denied, 40, 50)
		testutil.Equal(t, name+": the ranked denials", f.awaitAgreement(name)["k"].Denied, denied)
	}
}

func TestAPolicysPageListsAKeyThatOnlyGetsDenied(t *testing.T) {
	f := newFixture(t, 1, config.Config{})
	f.override("shop/api", api.Override{Key: "scraper", Action: api.ActionDeny})
	for range 7 {
		f.take("shop/api", "scraper", 1)
	}
	wantInOrder(t, textOf(f.page("/ui/policies/shop/api")), "Most denied keys", "scraper shop/api 0 7", "Heaviest keys")
}
