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
	fixedWindows   = sometimes(45, 1)
	slidingWindows = sometimes(30, 1)
	concurrency    = sometimes(12, 1)
	months         = sometimes(15, 1)
	warnings       = sometimes(35, 1)
	hugeAmounts    = sometimes(1, 1)
	billingDays    = sometimes(40, 3)
	keep           = sometimes(60, 3)
	shadowLimits   = sometimes(15, 3)
	credits        = sometimes(40, 4)
	headroom       = sometimes(20, 4)
	moreWarnings   = sometimes(40, 4)
)

// The features of policies and overrides.
var (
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
)

// The features of requests.
var (
	costs         = sometimes(15, 1)
	waits         = sometimes(20, 1)
	overdraws     = sometimes(15, 1)
	requestIDs    = sometimes(20, 1)
	retries       = sometimes(8, 1)
	invalidOps    = sometimes(2, 1)
	strayKeys     = sometimes(3, 1)
	freshKeys     = sometimes(4, 1)
	wantsUsed     = sometimes(50, 3)
	budgets       = sometimes(25, 4)
	brokenBudgets = sometimes(3, 4)
	priority      = sometimes(25, 4)
	rejects       = sometimes(20, 4)
	extensions    = always(4) // receipts, and the other fields that need no feature of their own
)

// The features of batches and entries.
var (
	atomicBatches  = sometimes(15, 1)
	sessions       = sometimes(15, 1)
	longBatches    = sometimes(1, 1)
	lateStamps     = sometimes(2, 1)
	longPauses     = sometimes(2, 1)
	boundaries     = sometimes(4, 1)
	littleMemory   = sometimes(20, 1)
	fewCallerBytes = sometimes(15, 1)
)

// always returns a feature that no log leaves out.
func always(format uint8) *feature { return sometimes(100, format) }

func (g *generator) chooseFeatures() {
	g.percent = map[*feature]int{}
	for _, f := range features {
		g.percent[f] = min(f.percent*pick(g, 0, 0, 1, 1, 1, 1, 3), 85)
		if f.percent == 100 {
			g.percent[f] = 90
		}
	}
}

// uses decides whether to use a feature this time.
func (g *generator) uses(f *feature) bool {
	return g.has(f.format) && g.IntN(100) < g.percent[f]
}

// has reports whether the log may use what a format has added.
func (g *generator) has(format uint8) bool { return g.format >= format || g.ignoresFormat }
