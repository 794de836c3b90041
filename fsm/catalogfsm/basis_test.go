package catalogfsm

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// subscriber returns a policy in which the key k has the plan pro from day 17, and then gets more layers.
func subscriber(t *testing.T, layers ...api.Override) *Policy {
	l := newOldLog(t, 0)
	l.apply(Command{SetFormat: &SetFormat{Format: 11, Secret: make([]byte, 16)}})
	for _, o := range append([]api.Override{{Plan: "pro", StartsOn: 17}}, layers...) {
		o.Key = "k"
		l.apply(Command{PutOverride: &PutOverride{Policy: "p", Override: o}})
	}
	return l.m.View().Policy("p")
}

const anHour = api.Duration(time.Hour)

func TestAMonthThatAContractAddsStartsOnThePlansDay(t *testing.T) {
	added := api.Limit{Name: "exports", Algorithm: api.AlgorithmFixedWindow, Rate: 5, Per: api.Month}
	p := subscriber(t, api.Override{Limits: []api.Limit{added}})
	testutil.Equal(t, "the day", p.LimitsFor("k").Limits[2].StartsOn, 17)
}

func TestOnlyThePlansDayCanBeginANewPeriod(t *testing.T) {
	raised := subscriber(t, api.Override{Limits: []api.Limit{{Name: "m", Rate: 900}}, TTL: anHour})
	testutil.Equal(t, "a raise keeps the plan's day", raised.LimitsFor("k").HasPlansDay, true)
	moved := subscriber(t, api.Override{Limits: []api.Limit{{Name: "m", StartsOn: 9}}, TTL: anHour})
	testutil.Equal(t, "a boost's day counts as the plan's", moved.LimitsFor("k").HasPlansDay, false)
}

func TestATrialHasItsPlansDayFromFormat13On(t *testing.T) {
	l := newOldLog(t, 0)
	l.apply(Command{SetFormat: &SetFormat{Format: 12, Secret: make([]byte, 16)}})
	for _, o := range []api.Override{
		{Key: "same", Plan: "pro", StartsOn: 17}, {Key: "same", Plan: "big", TTL: anHour},
		{Key: "own", Plan: "pro", StartsOn: 17}, {Key: "own", Plan: "big", TTL: anHour, StartsOn: 5},
		{Key: "none", Plan: "pro"}, {Key: "none", Plan: "big", TTL: anHour},
		{Key: "alone", Plan: "big", TTL: anHour, StartsOn: 5},
	} {
		l.apply(Command{PutOverride: &PutOverride{Policy: "p", Override: o}})
	}
	hasPlansDay := func(key string) bool { return l.m.View().Policy("p").LimitsFor(key).HasPlansDay }
	testutil.Equal(t, "in format 12, a trial has the plan's day", hasPlansDay("same"), false)

	l.apply(Command{SetFormat: &SetFormat{Format: 13, Secret: make([]byte, 16)}})
	for _, key := range []string{"same", "own", "none", "alone"} {
		testutil.Equal(t, "the trial of "+key+" has the plan's day", hasPlansDay(key), key == "same")
	}
}

func TestRenewalGoesByTheDayOfAContractDuringATrial(t *testing.T) {
	contract := api.Override{Limits: []api.Limit{{Name: "m", StartsOn: 9}}}
	p := subscriber(t, api.Override{Plan: "big", TTL: anHour}, contract)
	end, _ := p.Renewal(api.Override{Key: "k"}, time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC).UnixNano())
	testutil.Equal(t, "the day of the renewal", time.Unix(0, end).UTC().Day(), 9)
	testutil.Equal(t, "the day of the limit", p.LimitsFor("k").Limits[1].StartsOn, 9)
}

func TestNoBurstReopensAClosedLimit(t *testing.T) {
	closes := api.Override{Limits: []api.Limit{{Name: "s", Stated: "rate"}}}
	p := subscriber(t, api.Override{Limits: []api.Limit{{Name: "s", Burst: 500}}, TTL: anHour}, closes)
	testutil.Equal(t, "the limit is closed", p.LimitsFor("k").Limits[0].IsClosed(), true)
}

func TestATrialOfANetworkKeepsTheBillingDayOfAllKeys(t *testing.T) {
	l := newOldLog(t, 0)
	l.apply(Command{SetFormat: &SetFormat{Format: 11, Secret: make([]byte, 16)}})
	for _, o := range []api.Override{
		{Key: "*", Plan: "pro", StartsOn: 17}, {Network: "10.0.0.0/8", Plan: "big", TTL: anHour},
	} {
		l.apply(Command{PutOverride: &PutOverride{Policy: "p", Override: o}})
	}
	testutil.Equal(t, "the day", l.m.View().Policy("p").LimitsFor("10.0.0.1").Limits[1].StartsOn, 17)
}
