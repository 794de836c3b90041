package catalogfsm

import (
	"maps"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
)

// CheckTokenBackups returns a problem if a cluster with this format can neither save nor restore tokens.
func CheckTokenBackups(active uint8) *api.Problem {
	const needed = 3
	if active < needed {
		return api.NewProblem(api.Conflict, "a snapshot with access tokens needs format %d, but the cluster uses "+
			"format %d; upgrade all nodes, then run 'rlstore cluster finalize-upgrade'", needed, active)
	}
	return nil
}

// maxRevoked is how many revoked tokens a catalog remembers. Beyond that, it forgets the oldest.
const maxRevoked = 5 * maxTokens

// noteRevoked remembers the hashes of revoked tokens, if the format has room for them.
func (v *View) noteRevoked(hashes ...[32]byte) {
	if v.Format >= 4 {
		v.revoked = slices.Concat(v.revoked, hashes)
		v.revoked = v.revoked[max(0, len(v.revoked)-maxRevoked):]
	}
}

// adoptRevocations revokes the tokens that a backup knows to be revoked. An earlier restore may have added them.
func (v *View) adoptRevocations(saved *View) {
	known := v.revokedSet()
	news := slices.DeleteFunc(slices.Clone(saved.revoked), func(hash [32]byte) bool { return known[hash] })
	v.tokens = maps.Clone(v.tokens)
	for _, hash := range news {
		delete(v.tokens, hash)
	}
	v.revoked = slices.Concat(news, v.revoked) // so that the cluster's own are forgotten last
	v.noteRevoked()
}

func (v *View) revokedSet() map[[32]byte]bool {
	set := make(map[[32]byte]bool, len(v.revoked))
	for _, hash := range v.revoked {
		set[hash] = true
	}
	return set
}

// RestoreTokens makes a [FinishRestore] add the backup's tokens. It never changes a token. It skips:
//
//   - all tokens, if this cluster saved the backup. Any that are missing now were revoked or have expired.
//   - tokens that are known to be revoked
//   - tokens whose name or secret is in use
//   - tokens that have expired since the backup
type RestoreTokens struct {
	// Age is the time since the stamp of the backup's catalog, in nanoseconds. It is 0 after [Machine.PassTime].
	Age uint64 `json:"age_ns"`
}

// add adds the tokens of a backup that was saved at its cluster's time savedAt.
func (cmd *RestoreTokens) add(v, saved *View, savedAt, now uint64) *api.Problem {
	if saved.ClusterID == v.ClusterID {
		return nil
	}
	v.tokens = maps.Clone(v.tokens)
	inUse, revoked := map[string]bool{}, v.revokedSet()
	for _, t := range v.tokens { // order-free: a set
		inUse[t.Name] = true
	}
	for _, old := range saved.tokenList() {
		t, hash := *old, [32]byte(old.Hash)
		if inUse[t.Name] || v.tokens[hash] != nil || revoked[hash] {
			continue
		}
		if t.Expires != 0 {
			left := max(t.Expires, savedAt) - savedAt
			if left <= cmd.Age {
				continue
			}
			t.Expires = expiresAt(now, api.Duration(min(left-cmd.Age, math.MaxInt64)))
		}
		v.tokens[hash], inUse[t.Name] = &t, true
	}
	if len(v.tokens) > maxTokens {
		return api.NewProblem(api.Conflict, "with the snapshot's access tokens, the cluster would have more than %d, "+
			"so nothing was changed; revoke some first", maxTokens)
	}
	return nil
}

// TokensMissingIn returns the sorted names of v's tokens whose secrets another catalog doesn't know.
func (v *View) TokensMissingIn(other *View) (names []string) {
	for _, t := range v.tokenList() {
		if other.tokens[[32]byte(t.Hash)] == nil {
			names = append(names, t.Name)
		}
	}
	return names
}
