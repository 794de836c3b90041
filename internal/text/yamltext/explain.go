package yamltext

import (
	"fmt"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/text/human"
)

const useSpaces = "indent with spaces, not tabs"

// tabIndent matches indentation with a tab, also after the dash of a list.
var tabIndent = regexp.MustCompile(`^[ -]*\t[ \t]*`)

// bracketed matches a value without quotes that only begins like a mapping or a list: {acme}ann, or [fd77::4]:8101.
var bracketed = regexp.MustCompile(`(: +|- +|[\[,] *)((?:\{[^{}\s,'"]+\}|\[[\w:.%]+\])[^\s,\]}'"]+)`)

// suspect is a line with characters that may have broken its document.
type suspect struct {
	index     int // of the line, in the document
	corrected string
	advice    string
}

// explain replaces the errors that invisible or lookalike characters, or missing quotes, have caused with errors
// that name them.
//
// Such characters are fine in a comment, a key or a reason. So explain tries it out: it corrects all suspects, and
// blames a line only if undoing its correction changes the outcome.
func (d document) explain(failed result, check Check) []api.FieldError {
	lines := strings.Split(string(d.text), "\n")
	var suspects []suspect
	for i, line := range lines {
		if corrected, advice := correct(line); advice != "" {
			suspects = append(suspects, suspect{i, corrected, advice})
		}
	}
	if len(suspects) == 0 {
		return failed.errs
	}
	correctAllBut := func(from, to int) result {
		text := slices.Clone(lines)
		for _, s := range slices.Concat(suspects[:from], suspects[to:]) {
			text[s.index] = s.corrected
		}
		return document{[]byte(strings.Join(text, "\n")), d.line}.parse().check(check, true)
	}
	best := correctAllBut(0, 0)
	if !best.improves(failed) {
		return failed.errs
	}
	// Each cause takes a binary search, so a long document gets fewer of them.
	maxCauses := max(1, min(20, 16<<10/len(d.text)))
	var causes []api.FieldError
	for from := 0; len(causes) < maxCauses; from++ {
		from += sort.Search(len(suspects)-from, func(i int) bool {
			return !slices.Equal(correctAllBut(from, from+i+1).errs, best.errs)
		})
		if from == len(suspects) {
			break
		}
		causes = append(causes, api.FieldError{Line: d.line + suspects[from].index, Message: suspects[from].advice})
	}
	if len(causes) == 0 { // never turn an invalid document into a valid one
		return failed.errs
	}
	return append(causes, best.errs...)
}

// improves reports whether r has got rid of an error of old, without a syntax error that hides it.
func (r result) improves(old result) bool {
	if r.broken {
		return old.broken && r.errs[len(r.errs)-1].Line > old.errs[len(old.errs)-1].Line
	}
	remaining := map[api.FieldError]bool{}
	for _, e := range r.errs {
		remaining[e] = true
	}
	return slices.ContainsFunc(old.errs, func(e api.FieldError) bool { return !remaining[e] })
}

// correct returns a line as its author sees it, and advice about the first difference, or "" if there is none.
func correct(line string) (corrected, advice string) {
	switch content := strings.TrimSpace(line); {
	case strings.HasPrefix(content, "```"):
		return "", "this line is a code fence from Markdown; remove the line"
	case strings.HasPrefix(content, "//"):
		return "", "neither YAML nor JSON has // comments; remove the line"
	}
	if indent := tabIndent.FindString(line); indent != "" {
		spaces := strings.NewReplacer("-\t", "- ", "\t", "  ").Replace(indent)
		line, advice = spaces+line[len(indent):], "invalid YAML or JSON: "+useSpaces
	}
	if m := bracketed.FindStringSubmatch(line); m != nil {
		line = bracketed.ReplaceAllString(line, "$1'$2'") // single quotes do no harm inside a string of JSON
		advice = fmt.Sprintf("put quotes around %.80q, because YAML reads its %c as syntax", m[2], m[2][0])
	}
	var b strings.Builder
	runes := []rune(line)
	for i, r := range runes {
		what, plain := human.Lookalike(r)
		isApostrophe := r == '’' && i > 0 && i+1 < len(runes) &&
			unicode.IsLetter(runes[i-1]) && unicode.IsLetter(runes[i+1])
		if r == '\\' && i+1 < len(runes) && runes[i+1] == '/' {
			what = "a backslash before a slash, which only works in JSON; remove it"
		}
		if what == "" || isApostrophe {
			b.WriteRune(r)
			continue
		}
		b.WriteString(plain)
		if advice == "" {
			advice = fmt.Sprintf("column %d has %s", i+1, what)
		}
	}
	return b.String(), advice
}
