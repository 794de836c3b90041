package check

import (
	"fmt"
	"math"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
)

// Input is the input of [Check].
type Input struct {
	History  *History
	Replicas []*Replica
	// Slack is how far cluster time may run ahead of the recorder's clock, in total.
	Slack time.Duration
	// Instances is how many processes of nodes and callers may have spent soft buckets. Each of them may have
	// been partitioned from the cluster for the whole run.
	Instances int
	// CallerMemory is what the nodes had in their [fsm.Options].
	CallerMemory int
	// TakesOnly selects [Takes], for a test that doesn't record what the replicas applied.
	TakesOnly bool
}

// checker is one run of [Check].
type checker struct {
	Input
	Violations

	catalog *oracle.Catalog
	shards  map[uint32]*shard
	places  []*place           // of all shards, each in order and after its parent
	byPlace map[position][]*Op // by the place in their answer
	staleAt map[position][]*Op // stale peeks by the entry before them, with offset 0
	placeOf map[*Op]*place     // nil if no log has the place in its answer

	latestTimeOfDay   int64 // that any shard has had; a wrong clock may have made it drop old usage
	earliestTimeOfDay int64 // in an outage, soft takes can come before the first operation of any log
}

// position is a commit without its time.
type position struct {
	shard  uint32
	index  uint64
	offset uint32
}

func positionOf(c *api.Commit) position { return position{c.Shard, c.Index, c.Offset} }

func (p position) String() string {
	return fmt.Sprintf("shard %d, index %d, offset %d", p.shard, p.index, p.offset)
}

// position returns the place that the answer names.
func (op *Op) position() position { return positionOf(op.Answer.Commit) }

// Check returns what is wrong with a history. It doesn't change its input.
func Check(in Input) Violations {
	if in.TakesOnly {
		return Takes(in.History, in.Slack)
	}
	c := newChecker(in)
	if !c.index() {
		return c.Violations
	}
	c.checkReplicas()
	ok := c.replayAll()
	c.checkOrder()
	if !ok { // everything after the entry that failed would look lost
		return c.Violations
	}
	c.checkEdits()
	c.checkOneShardPerKey()
	c.checkLostAnswers()
	c.checkChargedOnce()
	c.checkOwners(c.places)
	c.checkOffLog()
	c.checkRemembered()
	c.checkUsage()
	c.checkSets(c.places)
	for _, s := range c.shards {
		c.checkBounds(s.history)
		c.checkPermits(s.history)
	}
	return c.Violations
}

func newChecker(in Input) *checker {
	return &checker{
		Input: in, catalog: oracle.NewCatalog(), shards: map[uint32]*shard{}, earliestTimeOfDay: math.MaxInt64,
		byPlace: map[position][]*Op{}, staleAt: map[position][]*Op{}, placeOf: map[*Op]*place{},
	}
}

// index fills byPlace and staleAt. It returns false if a record makes no sense.
func (c *checker) index() bool {
	for _, op := range c.History.Ops {
		if why := op.malformed(); why != "" {
			c.add(MalformedHistory, "%s: %s", op, why)
			return false
		}
		if op.Code == api.TooManyRequests && !op.Greedy {
			c.add(Starved, "%s was rejected with %s, but its caller uses little", op, op.Code)
		}
		switch {
		case !op.placed():
		case op.Stale:
			after := position{shard: op.Answer.Commit.Shard, index: op.Answer.Commit.Index}
			c.staleAt[after] = append(c.staleAt[after], op)
		default:
			c.byPlace[op.position()] = append(c.byPlace[op.position()], op)
		}
	}
	return true
}
