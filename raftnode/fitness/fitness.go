// Package fitness is the single definition of which nodes are eligible to lead a group. Leader balancing, leadership
// transfers, stepping down and the order of early elections all use [Of]. The placement breaks ties; see
// raftnode/group/balance.go.
package fitness

import "cmp"

// Facts is what a node knows about a candidate, which may be the node itself. The zero value is a healthy voter.
type Facts struct {
	Silent, Removed, UnderRepair, MayHaveLostLog, LacksVote bool

	CallsNoMajority bool // of the group's voters, although it may hear them

	DrainedOrFull   bool // it is drained, stopping or low on disk space
	LacksCatalog    bool // so it rejects takes
	BrokenLinks     Links
	SlowDisk        bool // a write is stuck, or was lately
	SlowerThanPeers bool // much slower, and for long; see raftnode/peers/speed.go
}

// Links counts the nodes that are up, but can't call a candidate, or can't be called by it. The former are worse, because their callers'
// takes would fail.
type Links struct {
	In  int `json:"in,omitempty"`
	Out int `json:"out,omitempty"`
}

// Fitness ranks the candidates of one group.
type Fitness struct {
	// Obstacle says what keeps the candidate from leading, or leaves it only the groups that nobody else can lead. It is "" if
	// nothing does, and otherwise continues "the node ...".
	Obstacle string

	grade       grade
	brokenLinks Links
	slowDisk    bool
	slower      bool
}

type grade int

const (
	able grade = iota
	lacksCatalog
	lastResort
	barred
)

// Of returns the fitness of a candidate. A broken link outweighs a slow disk: with the one, some takes fail, and with the other,
// they are slow.
func Of(f Facts) Fitness {
	fitness := Fitness{brokenLinks: f.BrokenLinks, slowDisk: f.SlowDisk, slower: f.SlowerThanPeers}
	switch {
	case f.Removed:
		return Fitness{Obstacle: "is being removed from the cluster", grade: barred}
	case f.Silent:
		return Fitness{Obstacle: "is not responding", grade: barred}
	case f.UnderRepair:
		return Fitness{Obstacle: "has lost its data", grade: barred}
	case f.MayHaveLostLog: // it could win only with every vote
		return Fitness{Obstacle: "may have lost the end of its log", grade: barred}
	case f.LacksVote:
		return Fitness{Obstacle: "has no vote", grade: barred}
	case f.CallsNoMajority:
		return Fitness{Obstacle: "can't connect to a majority of the nodes", grade: barred}
	case f.DrainedOrFull:
		return Fitness{Obstacle: "is draining or low on disk space", grade: lastResort}
	case f.LacksCatalog:
		fitness.grade = lacksCatalog
	}
	return fitness
}

// MayStand reports whether the candidate may stand for election.
func (f Fitness) MayStand() bool { return f.grade != barred }

// AcceptsHandovers reports whether another node may make the candidate the leader.
func (f Fitness) AcceptsHandovers() bool { return f.grade < lastResort }

// IsBest reports whether no candidate can be fitter.
func (f Fitness) IsBest() bool { return f == Fitness{} }

// HasFewerCallers reports whether more nodes can't call f than can't call other. If f led instead, more takes would fail.
func (f Fitness) HasFewerCallers(other Fitness) bool { return f.brokenLinks.In > other.brokenLinks.In }

// Flaw names the worst thing about a candidate that isn't the best. It continues "the node ...".
func (f Fitness) Flaw() string {
	switch {
	case f.Obstacle != "":
		return f.Obstacle
	case f.grade == lacksCatalog:
		return "lacks the latest policies"
	case f.brokenLinks != Links{}:
		return "has a broken link to another node"
	case f.slowDisk:
		return "has a slow disk"
	}
	return "is much slower than its peers"
}

// Compare sorts the fitter candidate first.
func (f Fitness) Compare(other Fitness) int {
	return cmp.Or(cmp.Compare(f.grade, other.grade), cmp.Compare(f.brokenLinks.In, other.brokenLinks.In),
		cmp.Compare(f.brokenLinks.Out, other.brokenLinks.Out), cmp.Compare(count(f.slowDisk), count(other.slowDisk)),
		cmp.Compare(count(f.slower), count(other.slower)))
}

// Beats reports whether f is fitter than other.
func (f Fitness) Beats(other Fitness) bool { return f.Compare(other) < 0 }

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}
