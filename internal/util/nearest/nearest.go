// Package nearest suggests the closest match for a mistyped word.
package nearest

import "strings"

// Word returns the known word that is closest to a mistyped one, or "" if none is close: about one
// letter in three may be wrong. Case doesn't matter.
func Word(typed string, known []string) (best string) {
	least := (len(typed)+1)/3 + 1
	for _, k := range known {
		if len(typed) > 2*len(k) { // too long to match; a word from a request can be huge
			continue
		}
		if d := distance(strings.ToLower(typed), strings.ToLower(k)); d < least {
			best, least = k, d
		}
	}
	return best
}

// distance returns how many edits turn a into b. An edit inserts, deletes or replaces a byte, or swaps two neighbors.
func distance(a, b string) int {
	d := make([][]int, len(a)+1) // d[i][j] is the distance from a[:i] to b[:j]
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-2][j-2], d[i-1][j], d[i][j-1])
			default:
				d[i][j] = 1 + min(d[i-1][j-1], d[i-1][j], d[i][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
