package randomlog

// feature is something that a log may use.
type feature struct {
	percent int   // how often a typical log uses it, where it could
	format  uint8 // the first in which a node would send it
}

// features has all of them, in the order of their creation.
var features []*feature

func sometimes(percent int, format uint8) *feature {
	f := &feature{percent, format}
	features = append(features, f)
	return f
}

// The features of limits.
var (
	severalLimits  = sometimes(70, 1)
	fixedWindows   = sometimes(45, 1)
	slidingWindows = sometimes(30, 1)
	concurrency    = sometimes(9, 1)
	months         = sometimes(15, 1)
	warnings       = sometimes(35, 1)
	hugeAmounts    = sometimes(1, 1)
	billingDays    = sometimes(40, 3)
	keep           = sometimes(60, 3)
	shadowLimits   = sometimes(15, 3)
	credits        = sometimes(40, 4)
	headroom       = sometimes(20, 4)
	moreWarnings   = sometimes(40, 4)
	overage        = sometimes(25, 5)
	closedLimits   = sometimes(10, 5)
)

// The features of policies and overrides.
var (
	simplePolicies = sometimes(12, 1)
	pools          = sometimes(20, 1)
	maxKeys        = sometimes(15, 1)
	shadowPolicies = sometimes(12, 1)
	offPolicies    = sometimes(5, 1)
	memoryModes    = sometimes(25, 1)
	timeZones      = sometimes(25, 1)
	oddSets        = sometimes(4, 1)
	olderSets      = sometimes(6, 1)
	blocks         = sometimes(25, 3)
	actions        = sometimes(25, 3)
	switches       = sometimes(50, 3)
	plans          = sometimes(25, 4)
	layers         = sometimes(50, 5)
	planEnds       = sometimes(30, 6)
)

// The kinds of requests besides takes.
var (
	resets       = sometimes(1, 1)
	unblocks     = sometimes(1, 4)
	pauses       = sometimes(2, 6)
	imports      = sometimes(2, 3)
	voids        = sometimes(1, 4)
	grants       = sometimes(5, 4)
	syncs        = sometimes(4, 1)
	leases       = sometimes(5, 1)
	permits      = sometimes(5, 1)
	reservations = sometimes(12, 1)
	peeks        = sometimes(8, 1)
	refunds      = sometimes(15, 1)
)

// The features of requests.
var (
	costs         = sometimes(15, 1)
	waits         = sometimes(20, 1)
	overdraws     = sometimes(15, 1)
	requestIDs    = sometimes(20, 1)
	retries       = sometimes(8, 1)
	invalidOps    = sometimes(2, 1)
	strayKeys     = sometimes(2, 1)
	freshKeys     = sometimes(4, 1)
	wantsUsed     = sometimes(50, 3)
	budgets       = sometimes(25, 4)
	brokenBudgets = sometimes(2, 4)
	priority      = sometimes(25, 4)
	rejects       = sometimes(20, 4)
	repeats       = sometimes(10, 7) // of denials, from memory
	extensions    = sometimes(90, 4) // receipts, and other fields without a feature of their own. No log leaves them out
)

// The features of batches and entries.
var (
	atomicBatches  = sometimes(15, 1)
	sessions       = sometimes(15, 1)
	longBatches    = sometimes(1, 1)
	lateTimestamps = sometimes(2, 1)
	longPauses     = sometimes(2, 1)
	boundaries     = sometimes(4, 1)
	littleMemory   = sometimes(20, 1)
	fewCallerBytes = sometimes(15, 1)
	recalls        = sometimes(25, 5)
	skips          = sometimes(2, 5)
)

// What happens between entries of operations.
var (
	edits           = sometimes(8, 1)
	overrides       = sometimes(6, 1)
	deletions       = sometimes(1, 1)
	purges          = sometimes(1, 4)
	ticks           = sometimes(5, 1)
	clockJumps      = sometimes(2, 1)
	gaps            = sometimes(1, 4)
	memoryLimits    = sometimes(1, 1)
	disownedSlots   = sometimes(1, 1)
	webhooks        = sometimes(2, 4)
	acks            = sometimes(3, 4)
	forks           = sometimes(1, 4)
	reloads         = sometimes(2, 1)
	backups         = sometimes(1, 1)
	restores        = sometimes(1, 1)
	recoveries      = sometimes(1, 4)
	damagedEntries  = sometimes(1, 1)
	stalePeeks      = sometimes(15, 1)
	listings        = sometimes(4, 1)
	inspections     = sometimes(2, 1)
	replays         = sometimes(10, 1)
	forgedSnapshots = sometimes(1, 1)
	openCaptures    = sometimes(2, 1)
)

// uses decides whether to use a feature this time.
func (g *generator) uses(f *feature) bool {
	return g.has(f.format) && g.IntN(100) < g.percent[f]
}

// has reports whether the log may use what a format has added. Every node keeps that out of an older log, so what a machine
// would do with it there is no promise.
func (g *generator) has(format uint8) bool { return g.format >= format }
