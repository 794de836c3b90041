package rltest_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const policies = `
name: api
limits: [{name: burst, rate: 10, per: 1s}]
---
name: day
time_zone: Europe/Berlin
limits: [{name: daily, algorithm: fixed_window, rate: 2, per: 24h}]
`

func take(t *testing.T, c *client.Client, policy, key string, cost int64) client.Decision {
	t.Helper()
	d, err := c.Take(t.Context(), policy, key, cost)
	testutil.Must(t, err)
	return d
}

func TestAdvanceRefillsBuckets(t *testing.T) {
	s := rltest.New(t, policies)
	c := s.Client()
	if d := take(t, c, "api", "k", 10); !d.Allowed || d.Remaining != 0 {
		t.Fatalf("got %+v, want it allowed with 0 left", d)
	}
	if d := take(t, c, "api", "k", 3); d.Allowed || d.RetryAfter != 300*time.Millisecond {
		t.Fatalf("got %+v, want a denial for 300ms", d)
	}
	s.Advance(300*time.Millisecond - 1)
	if d := take(t, c, "api", "k", 3); d.Allowed {
		t.Fatalf("got %+v, want a denial", d)
	}
	s.Advance(1)
	if d := take(t, c, "api", "k", 3); !d.Allowed || d.Remaining != 0 {
		t.Fatalf("got %+v, want it allowed with 0 left", d)
	}
}

func TestCalendarWindowsFollowTheStoresTime(t *testing.T) {
	// In Berlin, this is half an hour before midnight.
	s := rltest.New(t, policies, rltest.At(time.Date(2026, 7, 1, 21, 30, 0, 0, time.UTC)))
	c := s.Client()
	if d := take(t, c, "day", "k", 2); !d.Allowed {
		t.Fatalf("got %+v, want it allowed", d)
	}
	if d := take(t, c, "day", "k", 1); d.Allowed || d.RetryAfter != 30*time.Minute {
		t.Fatalf("got %+v, want a denial for 30m", d)
	}
	s.Advance(30 * time.Minute)
	if d := take(t, c, "day", "k", 1); !d.Allowed {
		t.Fatalf("got %+v, want it allowed", d)
	}
	if want := time.Date(2026, 7, 1, 22, 0, 0, 0, time.UTC); !s.Now().Equal(want) {
		t.Errorf("it is %v, want %v", s.Now(), want)
	}
}

func TestOnlyNoAnswerOutageAppliesTakes(t *testing.T) {
	for _, tc := range []struct {
		outage rltest.Outage
		want   error
		left   int64
	}{{rltest.NoLeader, client.ErrUnavailable, 9}, {rltest.NoAnswer, client.ErrOutcomeUnknown, 8}} {
		synctest.Test(t, func(t *testing.T) {
			s := rltest.New(t, policies)
			c := s.Client(client.WithTimeout(50 * time.Millisecond))
			take(t, c, "api", "k", 1)
			s.SetOutage(tc.outage)
			if _, err := c.Take(t.Context(), "api", "k", 1); !errors.Is(err, tc.want) {
				t.Errorf("outage %d: %v, want %v", tc.outage, err, tc.want)
			}
			s.SetOutage(rltest.Healthy)
			state, err := s.Client().Peek(t.Context(), "api", "k")
			if err != nil || state.Remaining != tc.left {
				t.Errorf("outage %d: %d left, want %d; %v", tc.outage, state.Remaining, tc.left, err)
			}
		})
	}
}

func TestOverridesExpireByTheStoresTime(t *testing.T) {
	s := rltest.New(t, "")
	c := s.Client()
	if _, err := c.Take(t.Context(), "api", "k", 1); !errors.Is(err, client.ErrUnknownPolicy) {
		t.Fatalf("got %v, want ErrUnknownPolicy", err)
	}
	p := api.Policy{Name: "api", Limits: []api.Limit{{Rate: 1, Per: api.Duration(time.Second)}}}
	if _, err := c.PutPolicy(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if _, err := c.PutOverride(t.Context(), "api", api.Override{
		Key: "vip", Limits: []api.Limit{{Rate: 5, Per: api.Duration(time.Second)}},
		TTL: api.Duration(time.Hour), Reason: "a customer",
	}); err != nil {
		t.Fatal(err)
	}
	if d := take(t, c, "api", "vip", 1); d.Limit != 5 {
		t.Errorf("limit %d, want the override's 5", d.Limit)
	}
	s.Advance(time.Hour)
	if d := take(t, c, "api", "vip", 1); d.Limit != 1 {
		t.Errorf("limit %d after the override expired, want 1", d.Limit)
	}
}

func TestStoreWorksAsAnHTTPTransport(t *testing.T) {
	s := rltest.New(t, policies)
	h := &http.Client{Transport: s}
	resp, err := h.Post("http://any/v1/take", api.MediaJSON, strings.NewReader(`{"policy":"api","key":"k"}`))
	testutil.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || !strings.HasPrefix(string(body), `{"allowed":true,`) {
		t.Errorf("got %s, %v; want an allowed take", body, err)
	}
	if got := resp.Header.Values("RateLimit"); len(got) != 1 || got[0] != `"burst";r=9;t=1;a=9;w=1` {
		t.Errorf("RateLimit: got %q, want 9 left and a reset in 1s", got)
	}
}

func TestOpenRejectsAnInvalidPolicy(t *testing.T) {
	_, err := rltest.Open("name: api\nlimits: [{rate: 0, per: 1s}]\n")
	var p *api.Problem
	if !errors.As(err, &p) || p.Code != api.InvalidPolicy {
		t.Errorf("got %v, want an invalid-policy problem", err)
	}
}

// The client sends all keys of a pool to one shard. Without the policy, they belong to different ones.
func TestADeletedPoolDoesNotBlockOtherPolicies(t *testing.T) {
	c := rltest.New(t, `
{name: pooled, limits: [{rate: 10, per: 1s}], pool: [{rate: 100, per: 1s}]}
---
{name: other, limits: [{rate: 10, per: 1s}]}
`).Client()
	_, err := c.Take(t.Context(), "pooled", "k", 1)
	testutil.Must(t, err)
	testutil.Must(t, c.DeletePolicy(t.Context(), "pooled"))

	var requests []client.Request
	for _, key := range strings.Fields("a b c d e f g h") {
		requests = append(requests, client.Request{Policy: "other", Key: key},
			client.Request{Policy: "pooled", Key: key, Anonymous: true}, client.Request{Policy: "pooled", Key: key})
	}
	results, err := c.TakeBatch(t.Context(), requests)
	testutil.Must(t, err)
	want := map[string]error{"pooled": client.ErrUnknownPolicy, "other": nil}
	for i, r := range requests {
		if !errors.Is(results[i].Err, want[r.Policy]) {
			t.Errorf("%s, key %s: got the error %v, want %v", r.Policy, r.Key, results[i].Err, want[r.Policy])
		}
	}
}

func TestNewAppliesTheOverridesOfADocument(t *testing.T) {
	c := rltest.New(t, `
name: api
limits: [{rate: 1, per: 1h}]
overrides:
  - {key: "vip:*", limits: [{rate: 5, per: 1h}]}
  - {network: 10.0.0.0/8, action: allow}
  - {key: 10.0.0.1, action: deny}
  - {key: "vip:evil:1", action: allow}
  - {key: "vip:evil:*", action: ban}
`).Client()
	for key, want := range map[string]bool{
		"other": false, "vip:1": true, "10.0.0.2": true, "10.0.0.1": false, "vip:evil:1": false,
	} {
		take(t, c, "api", key, 1)
		testutil.Equal(t, "second take of "+key, take(t, c, "api", key, 1).Allowed, want)
	}
}

func TestAnOutageBeginsAndEndsWithTheNextTake(t *testing.T) {
	want := map[rltest.Outage]error{rltest.NoLeader: client.ErrUnavailable, rltest.NoAnswer: client.ErrOutcomeUnknown}
	for first := range want {
		synctest.Test(t, func(t *testing.T) {
			s := rltest.New(t, policies)
			c := s.Client(client.WithTimeout(50 * time.Millisecond))
			for i, outage := range []rltest.Outage{first, rltest.Healthy, rltest.NoLeader, rltest.NoAnswer, rltest.Healthy} {
				s.SetOutage(outage)
				_, err := c.Take(t.Context(), "api", "k", 1)
				if i == 0 { // the client has never reached the store
					outage = rltest.NoLeader
				}
				testutil.ErrorIs(t, fmt.Sprint("step ", i, " after outage ", first), err, want[outage])
				time.Sleep(3 * time.Second) // virtual time, in which the client slows its retries
			}
		})
	}
}

func TestErrorsNameTheRemedyInGo(t *testing.T) {
	s := rltest.New(t, policies)
	c := s.Client()
	o := api.Override{Key: "k", Limits: []api.Limit{{Rate: 0, Per: api.Duration(time.Hour)}}}
	_, err := c.PutOverride(t.Context(), "api", o)
	testutil.Contains(t, "a rate of 0", fmt.Sprint(err), "api.ActionDeny")
	o.Limits[0].Rate = 5
	o.Until = s.Now().AddDate(2, 0, 0).Format(time.RFC3339)
	_, err = c.PutOverride(t.Context(), "api", o)
	testutil.Contains(t, "a late end", fmt.Sprint(err), "clock shows 2026-01-01", "rltest.At")
}
