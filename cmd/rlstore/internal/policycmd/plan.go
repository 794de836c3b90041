package policycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cmd/rlstore/internal/cli"
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policydoc"
)

// plan is what it takes to make the cluster match the files. diff prints it, and apply carries it out.
type plan struct {
	// One entry for each policy in the files.
	docs      []policydoc.Doc
	before    []api.Policy // at revision 0 if the policy is new
	overrides [][]overrideChange

	doomed []api.Policy // --prune deletes them
}

// overrideChange is an override that is created (old is nil), removed (new is nil) or replaced.
type overrideChange struct {
	id       api.OverrideID
	old, new *api.Override
}

// newPlan compares docs with the cluster. It reads a policy before its overrides, so if they change in between, the
// policy's revision is out of date and apply notices.
func newPlan(ctx context.Context, c *client.Client, docs []policydoc.Doc, prune *pruneOptions) (*plan, error) {
	p := &plan{docs: docs}
	for _, d := range docs {
		var stored []api.Override
		old, err := c.Policy(ctx, d.Policy.Name)
		if err == nil && d.HasOverrides {
			stored, err = c.Overrides(ctx, d.Policy.Name)
		}
		if err != nil && !errors.Is(err, client.ErrUnknownPolicy) {
			return nil, cli.WithSubject("policy "+d.Policy.Name, err)
		}
		p.before = append(p.before, old)
		p.overrides = append(p.overrides, compareOverrides(stored, d.Overrides))
	}
	if prune.enabled {
		list, err := c.Policies(ctx)
		if err != nil {
			return nil, err
		}
		for _, stray := range notInFiles(list.Policies, docs) {
			if prune.covers(stray.Name) {
				p.doomed = append(p.doomed, stray)
			}
		}
	}
	return p, nil
}

// compareOverrides returns the changes that make wanted the only permanent overrides.
//
// A temporary override stays, unless wanted has its key. A key has only one override, so if that one stayed, the key
// would have none after it expired, although diff had found no changes. So does a plan that no file has assigned.
func compareOverrides(stored, wanted []api.Override) (changes []overrideChange) {
	unlisted := make(map[api.OverrideID]*api.Override, len(stored))
	for i := range stored {
		unlisted[stored[i].ID()] = &stored[i]
	}
	for i := range wanted {
		o, id := &wanted[i], wanted[i].ID()
		old := unlisted[id]
		delete(unlisted, id)
		if old == nil || isTemporary(old) || old.Plan != o.Plan || old.StartsOn != o.StartsOn ||
			old.Action != o.Action || old.Reason != o.Reason || !slices.Equal(old.Limits, o.Limits) {
			changes = append(changes, overrideChange{id, old, o})
		}
	}
	for i := range stored {
		if old := unlisted[stored[i].ID()]; old != nil && belongsInFile(old) {
			changes = append(changes, overrideChange{old.ID(), old, nil})
		}
	}
	return changes
}

func isTemporary(o *api.Override) bool { return o.ExpiresInMS > 0 }

// belongsInFile reports whether apply removes an override that the file's list lacks.
func belongsInFile(o *api.Override) bool { return !isTemporary(o) && (o.Plan == "" || o.FromFile) }

// warn prints warnings about the plan. It returns the text that the user must confirm, or "", and reports whether the
// plan may undo somebody's edit.
func (p *plan) warn(w io.Writer) (mustConfirm string, mayUndo bool) {
	mustConfirm = warnAboutEdits(w, p.before, p.docs)
	for i, d := range p.docs {
		mayUndo = mayUndo || mayUndoEdits(&p.before[i], &d)
		var temporary []string
		for _, change := range p.overrides[i] {
			if change.old != nil && isTemporary(change.old) {
				temporary = append(temporary, change.id.String())
			}
		}
		if isStale(&p.before[i], &d) && len(p.overrides[i]) > 0 {
			mayUndo = true
			warnAboutUndoneOverrides(w, &p.before[i], &d, p.overrides[i])
		}
		warnAboutOverrides(w, &d.Policy, p.affectedOverrides(i))
		if len(temporary) > 0 {
			mayUndo = true
			fmt.Fprintf(w, "warning: policy %s: the file replaces the temporary %s for %s\n",
				d.Policy.Name, describe.Plural(len(temporary), "override", "overrides"), someNames(temporary))
		}
	}
	return mustConfirm, mayUndo
}

// affectedOverrides returns the overrides of docs[i] that change. If the policy's limits change, it adds the others,
// because they may no longer fit them.
func (p *plan) affectedOverrides(i int) []overrideChange {
	if slices.Equal(p.before[i].Limits, p.docs[i].Policy.Limits) {
		return p.overrides[i]
	}
	changed := map[api.OverrideID]bool{}
	for _, c := range p.overrides[i] {
		changed[c.id] = true
	}
	others := slices.DeleteFunc(asUnchanged(p.docs[i].Overrides), func(c overrideChange) bool { return changed[c.id] })
	return slices.Concat(p.overrides[i], others)
}

// maxNames is how many names a message lists.
const maxNames = 10

func someNames(names []string) string {
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
