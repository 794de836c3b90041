package denials

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	coverageFile = "coverage.json"
	// maxGaps is how many gaps a node remembers. Beyond that, it joins the oldest ones.
	maxGaps = 100
)

// The causes of gaps. They are stored in coverageFile.
const (
	causeLost  = "lost" // the files were deleted, or never written
	causeCrash = "crash"
	causeOff   = "off"
)

// coverage says which periods the records cover. Without it, a lost record would look like a time without denials.
type coverage struct {
	SavedAt time.Time `json:"saved_at"`
	// OpenGap is the cause of the gap from SavedAt to the next start. It is causeCrash while the node runs, and
	// empty after a clean stop.
	OpenGap  string `json:"open_gap,omitempty"`
	Gaps     []gap  `json:"gaps,omitempty"` // oldest first
	HasFiles bool   `json:"has_files,omitempty"`
	// Removed says when this node first saw that a member was removed. The catalog doesn't have that time.
	Removed map[string]time.Time `json:"removed,omitempty"`
}

// gap is a period in which denials may not have been recorded.
type gap struct {
	Cause string    `json:"cause"`
	From  time.Time `json:"from,omitzero"`
	To    time.Time `json:"to"`
}

func (c *coverage) addGap(g gap) {
	c.Gaps = append(c.Gaps, g)
	if len(c.Gaps) > maxGaps {
		c.Gaps[1].From = c.Gaps[0].From
		c.Gaps = c.Gaps[1:]
	}
}

// loseAll records that everything before now is gone.
func (c *coverage) loseAll(now time.Time) {
	c.Gaps, c.HasFiles = []gap{{Cause: causeLost, To: now}}, false
}

func readCoverage(dir string) (c coverage, err error) {
	text, err := os.ReadFile(filepath.Join(dir, coverageFile))
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(text, &c)
	return c, err
}

// save doesn't sync the file. If a power failure damages it, the next start assumes a gap.
func (c *coverage) save(dir string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(dir, coverageFile)
	if err := os.WriteFile(path+".tmp", text, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

// MarkOff notes in dir that the node runs without a record. It creates nothing if there never was one.
func MarkOff(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	l := NewLog(dir, 0)
	l.loadCoverage(time.Now(), false)
	return l.saveCoverage(time.Now(), causeOff)
}

// Open finds out what the record has missed since the node last ran. Call it before the node takes requests. isNewNode
// says that the node has never run, so it can't have denied anything. The log is usable even after an error.
func (l *Log) Open(now time.Time, isNewNode bool) error {
	l.loadCoverage(now, isNewNode)
	return l.saveCoverage(now, causeCrash)
}

func (l *Log) loadCoverage(now time.Time, isNewNode bool) {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	c, err := readCoverage(l.dir)
	switch isMissing := errors.Is(err, os.ErrNotExist); {
	case isMissing && (isNewNode || len(l.listFiles()) > 0): // the records may predate the coverage file
	case isMissing:
		c.loseAll(now)
	case err != nil:
		c = coverage{Gaps: []gap{{Cause: causeCrash, To: now}}}
	case c.OpenGap != "":
		c.addGap(gap{c.OpenGap, c.SavedAt, now})
	}
	l.coverage = c
}

func (l *Log) saveCoverage(now time.Time, openGap string) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.noteFiles(now, l.listFiles())
	l.coverage.SavedAt, l.coverage.OpenGap = now, openGap
	return l.coverage.save(l.dir)
}

// noteFiles notices if someone has deleted the records. The caller holds flushMu.
func (l *Log) noteFiles(now time.Time, files []file) {
	if l.coverage.HasFiles && len(files) == 0 {
		l.coverage.loseAll(now)
	}
	l.coverage.HasFiles = len(files) > 0
}

// NoteRemoved takes the ids of all members that were removed. It returns when this node first saw each of them.
func (l *Log) NoteRemoved(now time.Time, ids []string) map[string]time.Time {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if l.coverage.Removed == nil {
		l.coverage.Removed = map[string]time.Time{}
	}
	for _, id := range ids {
		if _, ok := l.coverage.Removed[id]; !ok {
			l.coverage.Removed[id] = now
		}
	}
	return maps.Clone(l.coverage.Removed)
}

// Gaps returns a sentence for each cause of gaps in the period of q. node is this node's ID.
func (l *Log) Gaps(node string, q api.DenialQuery) (sentences []string) {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	for _, cause := range []string{causeLost, causeOff, causeCrash} {
		gaps := slices.DeleteFunc(slices.Clone(l.coverage.Gaps), func(g gap) bool {
			return g.Cause != cause || g.To.Before(q.Since) || !q.Until.IsZero() && g.From.After(q.Until)
		})
		if len(gaps) > 0 {
			sentences = append(sentences, gap{cause, gaps[0].From, gaps[len(gaps)-1].To}.describe(node))
		}
	}
	return sentences
}

func (g gap) describe(node string) string {
	utc := func(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
	period := "before " + utc(g.To)
	if !g.From.IsZero() {
		period = fmt.Sprintf("between %s and %s", utc(g.From), utc(g.To))
	}
	switch g.Cause {
	case causeOff:
		return fmt.Sprintf("Node %s ran with --denials-size off %s.", node, period)
	case causeCrash:
		return fmt.Sprintf("Node %s did not stop cleanly, so it may have lost denials %s.", node, period)
	}
	return fmt.Sprintf("Node %s has no record of the time %s; it was deleted or never written.", node, period)
}
